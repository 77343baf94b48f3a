//! Keeps changes away from the topics in which the brokers store their own state.

use super::{Error, Result};
use corelog_base::topic::{Service, is_internal};

pub fn is_own(topic: &str) -> bool {
    is_internal(topic) || Service::of_topic(topic).is_some()
}

/// `action` completes "Only the brokers may ...".
pub fn refuse(action: &str, topic: &str) -> Result<()> {
    match is_own(topic) {
        true => Err(Error::invalid(format!("Only the brokers may {action} {topic}: they keep their own state in it."))),
        false => Ok(()),
    }
}

/// A key that decides which records are removed may only get the value that keeps the state.
pub fn check_config(topic: &str, key: &str, value: Option<&str>) -> Result<()> {
    let safe = match key {
        "cleanup.policy" if Service::of_topic(topic) == Some(Service::TieredStorage) => "delete",
        "cleanup.policy" => "compact",
        "retention.ms" | "retention.bytes" => "-1",
        "remote.storage.enable" => "false",
        _ => return Ok(()),
    };
    if value == Some(safe) { Ok(()) } else { refuse(&format!("set {key} to anything but {safe} for"), topic) }
}
