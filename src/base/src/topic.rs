//! Naming a partition.

use super::Uuid;
use std::sync::Arc;

/// A partition by its topic's name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index, from 0.
    pub partition: i32,
}

impl TopicPartition {
    /// Names partition `partition` of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

/// As Kafka names the directory: `topic-partition`.
impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A partition by its topic's id: survives a delete and re-create under the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicIdPartition {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index, from 0.
    pub partition: i32,
}

/// The longest topic name Kafka takes, in characters.
pub const TOPIC_NAME_MAX: usize = 249;

/// Why a text is not a topic name, in Kafka's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    #[error("Topic name is invalid: the empty string is not allowed")]
    Empty,
    #[error("Topic name is invalid: '{0}' is not allowed")]
    Reserved(String),
    #[error("Topic name is invalid: the length of '{0}' is longer than the max allowed length {TOPIC_NAME_MAX}")]
    TooLong(String),
    #[error(
        "Topic name is invalid: '{0}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    )]
    IllegalCharacter(String),
}

/// Kafka's rule for topic names (`org.apache.kafka.common.internals.Topic.validate`): 1 to 249 of
/// `[a-zA-Z0-9._-]`, not `.` nor `..`.
pub fn validate_topic_name(name: &str) -> Result<(), TopicNameError> {
    if name.is_empty() {
        return Err(TopicNameError::Empty);
    }
    if name == "." || name == ".." {
        return Err(TopicNameError::Reserved(name.into()));
    }
    if name.len() > TOPIC_NAME_MAX {
        return Err(TopicNameError::TooLong(name.into()));
    }
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return Err(TopicNameError::IllegalCharacter(name.into()));
    }
    Ok(())
}

/// The internal topics of a broker: clients may read but not write them.
pub const GROUP_METADATA_TOPIC: &str = "__consumer_offsets";
/// The transaction coordinator's log.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// The share coordinator's log.
pub const SHARE_GROUP_STATE_TOPIC: &str = "__share_group_state";
/// The KRaft metadata log's topic, partition 0.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";
/// Records the segments in tiered storage. Kafka does not count it as internal.
pub const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";

/// The sessions of MQTT clients.
pub const MQTT_SESSIONS_TOPIC: &str = "__mqtt_sessions";
/// MQTT's retained messages.
pub const MQTT_RETAINED_TOPIC: &str = "__mqtt_retained";

/// The schema registry's state.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// A feature of the brokers that keeps its state in topics which Kafka does not count as internal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    SchemaRegistry,
    Mqtt,
    TieredStorage,
}

impl Service {
    /// The one list of those topics.
    #[inline]
    pub fn of_topic(name: &str) -> Option<Self> {
        match name {
            SCHEMAS_TOPIC => Some(Self::SchemaRegistry),
            MQTT_SESSIONS_TOPIC | MQTT_RETAINED_TOPIC => Some(Self::Mqtt),
            REMOTE_LOG_METADATA_TOPIC => Some(Self::TieredStorage),
            _ => None,
        }
    }
}

/// True for the topics of the MQTT listener's state. They are ordinary topics, except that only brokers write them.
pub fn is_mqtt_state(name: &str) -> bool {
    Service::of_topic(name) == Some(Service::Mqtt)
}

/// True for the topics only coordinators write.
pub fn is_internal(name: &str) -> bool {
    matches!(name, GROUP_METADATA_TOPIC | TRANSACTION_STATE_TOPIC | SHARE_GROUP_STATE_TOPIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_kafkas_rule() {
        for good in ["a", "a.b_c-9", "...", &"x".repeat(249)] {
            assert!(validate_topic_name(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a b", "ä", "a/b", &"x".repeat(250)] {
            assert!(validate_topic_name(bad).is_err(), "{bad}");
        }
    }
}
