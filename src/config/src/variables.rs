//! `CORELOG_*` environment variables that set a key. They override the properties file, and `--override` overrides them.

use super::Outside;
use super::settings::Settings;
use corelog_base::logging::parse_levels;
use corelog_ring::Backend;
use std::collections::BTreeMap;

const LEVEL: &str = "CORELOG_LOG_LEVEL";
const VARIABLES: [(&str, &str); 7] = [
    (Backend::VARIABLE, "corelog.io.backend"),
    (LEVEL, "corelog.logging.level"),
    ("CORELOG_LOG_FORMAT", "corelog.logging.format"),
    ("CORELOG_LOG_OUTPUT", "corelog.logging.output"),
    ("CORELOG_LOG_FILE", "corelog.logging.file"),
    ("CORELOG_MQTT_LISTENER", "corelog.mqtt.listener"),
    ("CORELOG_REGISTRY_LISTENER", "corelog.registry.listener"),
];

/// The keys and values that the environment sets. They are checked here so that an error can name the variable.
pub(super) fn read(outside: &Outside) -> Result<BTreeMap<String, String>, String> {
    let mut given = BTreeMap::new();
    for (variable, key) in VARIABLES {
        let Some(value) = (outside.env)(variable).filter(|value| !value.is_empty()) else { continue };
        let invalid = |reason: String| format!("environment variable {variable}: {reason}");
        if variable == LEVEL {
            parse_levels(&value).map_err(|error| invalid(error.to_string()))?;
        }
        given.insert(key.to_owned(), value);
        Settings::new(&given).map_err(|reasons| invalid(reasons.join("; ")))?;
    }
    Ok(given)
}
