//! The entry point of the container images (docs/deploy/CONTAINERS.md).
//!
//! The default image runs `corelog env:`. `env:` stands wherever a properties file does, so every command in the
//! container sees the node's configuration and no file with secrets has to be written. The drop-in image writes the
//! same keys to the files of the images that it replaces, because users' scripts read and edit those.

mod bitnami;
mod data_dir;
mod escapes;
mod format;
mod host;
mod listeners;
mod precedence;
mod ready;
#[cfg(test)]
mod tests;
mod topics;
mod translation;
mod variables;

pub use escapes::properties_file;
pub use format::{Formatted, format_if_told};
pub use ready::log_ready_lines;
pub use topics::initial_topics;
pub use translation::Translation;

use corelog_config::{Config, ConfigError, Given, Outside, Role};
use host::{environment, is_drop_in, variable};
use std::collections::BTreeMap;
use std::path::Path;

/// Variables by name, or configuration values by key.
type Map = BTreeMap<String, String>;

/// In place of a properties file: the configuration comes from environment variables.
pub const ENVIRONMENT: &str = "env:";

/// Whether the node is configured by environment variables.
pub fn is_entry_point(config: &Config) -> bool {
    config.properties_file.as_deref() == Some(Path::new(ENVIRONMENT))
}

/// In one of the images, how to word the failure of a start for a user who sets variables.
pub fn failure_wording(config: &Config) -> fn(&str) -> String {
    if is_entry_point(config) || is_drop_in() { variables::with_variable_names } else { str::to_owned }
}

/// The configuration that the process's environment describes.
pub fn load(overrides: Vec<(String, String)>, outside: &Outside) -> Result<Config, ConfigError> {
    let Translation { keys, warnings, .. } = translate(overrides).map_err(ConfigError::new)?;
    let load = |defaults: &[&str]| {
        let overrides = defaults.iter().map(|key| (key.to_string(), "1".to_owned())).chain(keys.clone()).collect();
        Given { file: Some((ENVIRONMENT.into(), Vec::new())), overrides }.config(outside)
    };
    let mut config = load(&[])?;
    // A node with bootstrap servers may turn out to be part of a cluster when its metadata log is read.
    if config.role == Role::Standalone && !keys.contains_key("controller.quorum.bootstrap.servers") {
        config = load(&translation::REPLICA_COUNTS)?;
    }
    config.warnings.extend(warnings);
    Ok(config)
}

/// The keys that the environment describes. They are not checked, because a script may still add to the file.
pub fn for_properties_file() -> Result<Translation, String> {
    let mut translation = translate(Vec::new())?;
    let keys = &translation.keys;
    let names_cluster = keys.contains_key("process.roles")
        || keys.contains_key("controller.quorum.bootstrap.servers")
        || keys.get("controller.quorum.voters").is_some_and(|voters| voters.contains(','));
    if !names_cluster {
        translation.default_to_one_replica();
    }
    if variable(topics::TOPICS).is_some() {
        let warning = format!("{} is ignored, as by Apache's, Confluent's and Bitnami's images", topics::TOPICS);
        translation.warnings.push(warning);
    }
    Ok(translation)
}

/// In the drop-in image a single `broker,controller` node runs its controller, as Kafka does: other brokers and health
/// checks connect to it.
pub fn open_controller_listener(mut config: Config) -> Config {
    let has_controller = config.settings.is_given("process.roles") && !config.listeners.controller.is_empty();
    if !(has_controller && config.is_standalone_by_default() && is_drop_in()) {
        return config;
    }
    config.clone().into_combined().unwrap_or_else(|error| {
        config.warnings.push(format!("the controller listener stays closed, so no other node can join: {error}"));
        config
    })
}

fn translate(overrides: Vec<(String, String)>) -> Result<Translation, String> {
    Translation::of(&environment()?, &host::this_machine(), overrides)
}
