//! The keys of the properties file that have no effect, because the cluster's metadata has another value.

use super::dynamic::LiveSettings;
use super::settings::{ConfigSource, Setting, Settings};
use super::synonyms::SYNONYMS;
use super::value::Value;

/// With eligible leader replicas, Kafka refuses to delete it.
const ALWAYS_STORED: &str = "min.insync.replicas";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverriddenKey {
    pub key: String,
    /// The same key, or one that precedes it, such as `log.retention.ms` for `log.retention.hours`.
    stored_key: String,
    /// The file's and the stored one. `None` if they may be secret.
    values: Option<(String, String)>,
    is_for_all_brokers: bool,
}

impl OverriddenKey {
    pub fn cause(&self) -> String {
        let scope = if self.is_for_all_brokers { "all brokers" } else { "this broker" };
        match &self.values {
            Some((given, stored)) => {
                format!(
                    "the file's value {given:?} has no effect: {}={stored:?} is stored for {scope}",
                    self.stored_key
                )
            }
            None => format!("the file's value has no effect: another one is stored for {scope}"),
        }
    }

    /// The flags of `corelog configs` that put the file's value in force.
    pub fn remedy(&self, node_id: i32) -> String {
        let entity =
            if self.is_for_all_brokers { "--entity-default".into() } else { format!("--entity-name {node_id}") };
        let change = match &self.values {
            Some((given, _)) if self.is_for_all_brokers && self.key == ALWAYS_STORED => {
                format!("--add-config {ALWAYS_STORED}={}", given.trim())
            }
            _ => format!("--delete-config {}", self.stored_key),
        };
        format!("--alter --entity-type brokers {entity} {change}")
    }
}

/// `start` are the settings with which the node has started.
pub fn overridden_keys(start: &Settings, live: &LiveSettings) -> Vec<OverriddenKey> {
    let given = start.all().iter().filter(|setting| setting.source == ConfigSource::StaticBroker);
    // Such as a listener's own key store.
    let with_prefix = start.unknown.iter().filter_map(|(key, text)| {
        let (stored, is_for_all_brokers) =
            [false, true].into_iter().find_map(|all| Some((live.set_for(all).get(key)?, all)))?;
        (stored.trim() != text.trim()).then(|| OverriddenKey {
            key: key.clone(),
            stored_key: key.clone(),
            values: None,
            is_for_all_brokers,
        })
    });
    given.filter_map(|setting| overridden(setting, live)).chain(with_prefix).collect()
}

fn overridden(given: &Setting, live: &LiveSettings) -> Option<OverriddenKey> {
    let name = given.key.name;
    let alone = [(name, 1)];
    let chain = SYNONYMS.iter().map(|(_, chain)| *chain).find(|chain| chain.iter().any(|(key, _)| *key == name));
    let chain = chain.unwrap_or(&alone);
    let unit = chain.iter().find(|(key, _)| *key == name)?.1;
    let (is_for_all_brokers, &(stored_key, stored_unit)) = [false, true]
        .into_iter()
        .find_map(|all| Some((all, chain.iter().find(|(key, _)| live.set_for(all).contains_key(*key))?)))?;
    let stored = live.settings.get(stored_key)?;
    let is_same = match (&given.value, &stored.value) {
        // A negative time means no limit, in any unit.
        (Value::Int(..0), Value::Int(..0)) if unit != stored_unit => true,
        (Value::Int(given), Value::Int(stored)) => given.saturating_mul(unit) == stored.saturating_mul(stored_unit),
        (given, stored) => given == stored,
    };
    let values = given.text.clone().zip(stored.text.clone()).filter(|_| !given.key.sensitive());
    (!is_same).then(|| OverriddenKey { key: name.into(), stored_key: stored_key.into(), values, is_for_all_brokers })
}
