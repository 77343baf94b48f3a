//! The container image's entry point, `corelog env:` (docs/start/CONTAINERS.md).
//!
//! `env:` stands wherever a properties file does, so every command in the container sees the node's configuration and
//! no file with secrets has to be written.

mod format;
mod topics;
mod variables;

pub use format::{Formatted, format_if_told};
pub use topics::initial_topics;

use corelog_config::{Config, ConfigError, Given, Outside, Role, properties};
use corelog_ring::fs;
use corelog_ring::process::exec;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// In place of a properties file: the configuration comes from environment variables.
pub const ENVIRONMENT: &str = "env:";
/// Where Apache Kafka's image looks for a properties file. Variables override it.
const MOUNTED_FILE: &str = "/mnt/shared/config/server.properties";
const FILE_BYTES_MAX: u64 = 1 << 20;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Default to 1 on a standalone node.
const REPLICA_COUNTS: [&str; 5] = [
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

/// Whether the node is configured by environment variables.
pub fn is_entry_point(config: &Config) -> bool {
    config.properties_file.as_deref() == Some(Path::new(ENVIRONMENT))
}

/// The configuration that the process's environment describes.
pub fn load(overrides: Vec<(String, String)>, outside: &Outside) -> Result<Config, ConfigError> {
    let read = |path: &Path| {
        fs::read_regular(path, FILE_BYTES_MAX).map_err(|error| format!("cannot read {}: {error}", path.display()))
    };
    let mut keys = BTreeMap::new();
    if fs::exists(Path::new(MOUNTED_FILE)) {
        let bytes = read(Path::new(MOUNTED_FILE)).map_err(ConfigError::new)?;
        keys = properties::parse(&bytes).map_err(|why| ConfigError::new(format!("{MOUNTED_FILE}: {why}")))?;
    }
    let environment = environment().map_err(ConfigError::new)?;
    let warnings = variables::translate(&environment, &variables::Host { read: &read, run: &run }, &mut keys)
        .map_err(ConfigError::new)?;
    keys.extend(overrides);
    variables::add_defaults(&mut keys);
    let load = |defaults: &[&str]| {
        let overrides = defaults.iter().map(|key| (key.to_string(), "1".to_owned())).chain(keys.clone()).collect();
        Given { file: Some((ENVIRONMENT.into(), Vec::new())), overrides }.config(outside)
    };
    let mut config = load(&[])?;
    // A node with bootstrap servers may turn out to be part of a cluster when its metadata log is read.
    if config.role == Role::Standalone && !keys.contains_key("controller.quorum.bootstrap.servers") {
        config = load(&REPLICA_COUNTS)?;
    }
    config.warnings.extend(warnings);
    Ok(config)
}

fn environment() -> Result<BTreeMap<String, String>, String> {
    let mut variables = BTreeMap::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        match value.into_string() {
            Ok(value) => _ = variables.insert(name, value),
            Err(_) if name.starts_with("KAFKA_") => return Err(format!("{name} is not valid UTF-8")),
            Err(_) => {}
        }
    }
    Ok(variables)
}

/// A variable that is set to more than white space.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().trim().to_owned()).filter(|value| !value.is_empty())
}

/// The standard output of a shell command.
fn run(command: &str) -> Result<String, String> {
    let arguments = ["-c".into(), format!("exec 2>/dev/null\n{command}").into()];
    match exec::run(Path::new("/bin/bash"), &arguments, COMMAND_TIMEOUT) {
        Ok((true, printed)) if !printed.trim().is_empty() => Ok(printed.trim().to_owned()),
        Ok(_) => Err("the command failed or printed nothing; does the image have the programs that it runs?".into()),
        Err(error) => Err(format!("cannot run the command with /bin/bash: {error}")),
    }
}
