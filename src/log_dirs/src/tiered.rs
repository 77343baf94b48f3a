//! Topics with tiered storage, which corelog must not open. It would raise a log's start offset to the first local segment,
//! and Apache Kafka deletes the remote segments below that offset.

use corelog_config::value::is_true;
use corelog_metadata::{MetadataImage, ResourceType, TopicImage};

pub const KEY: &str = "remote.storage.enable";

/// Why a member keeps a replica of such a topic offline.
pub const TIERED_CAUSE: &str = "the topic has remote.storage.enable=true, but corelog has no tiered storage";

/// Whether `topic` has tiered storage switched on.
pub fn is_tiered(image: &MetadataImage, topic: &str) -> bool {
    image.config_value(ResourceType::Topic, topic, KEY).is_some_and(is_true)
}

/// The topics that have tiered storage switched on.
pub(super) fn topics(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
    image
        .configured(ResourceType::Topic)
        .filter(|name| is_tiered(image, name))
        .filter_map(|name| Some(&**image.topic_by_name(name)?))
}

/// For a standalone node, which opens every partition.
pub(super) fn check_standalone(image: &MetadataImage) -> Result<(), String> {
    topics(image).next().map_or(Ok(()), |topic| Err(refusal(&topic.name)))
}

/// Why a standalone node cannot have `topic`.
pub fn refusal(topic: &str) -> String {
    format!(
        "topic {topic} has {KEY}=true, but corelog has no tiered storage, and a start would lose the records in the remote \
         tier. Under Apache Kafka, delete the topic, or give up those records with {KEY}=false and \
         remote.log.delete.on.disable=true. No log was changed"
    )
}
