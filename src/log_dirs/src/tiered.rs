//! Topics with tiered storage, which a node without an object store must not serve: it could neither read their older
//! records nor upload new ones.

use corelog_config::value::is_true;
use corelog_metadata::{MetadataImage, ResourceType, TopicImage};

pub const KEY: &str = "remote.storage.enable";

/// Why a member keeps a replica of such a topic offline.
pub const TIERED_CAUSE: &str = "the topic has remote.storage.enable=true, but tiered storage is off on this broker";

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

/// Why a node without tiered storage cannot have `topic`.
pub fn refusal(topic: &str) -> String {
    format!(
        "topic {topic} has {KEY}=true, but tiered storage is off, so its records in the remote tier could not be read. \
         Set corelog.remote.url, or remote.log.storage.system.enable=true with the keys of the object store. No log \
         was changed"
    )
}
