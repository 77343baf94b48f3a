//! Topics with tiered storage, which a node without an object store must not serve: it could neither read their older
//! records nor upload new ones.

use corelog_base::Uuid;
use corelog_config::value::is_true;
use corelog_metadata::{MetadataImage, ResourceType, TopicImage};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::{Path, PathBuf};

pub const KEY: &str = "remote.storage.enable";

const DELETION_ORDER_PREFIX: &str = "corelog-remote-delete.";

/// Why a member keeps a replica of such a topic offline.
pub const TIERED_CAUSE: &str = "the topic has remote.storage.enable=true, but tiered storage is off on this broker";

/// Whether `topic` has tiered storage switched on.
pub fn is_tiered(image: &MetadataImage, topic: &str) -> bool {
    image.config_value(ResourceType::Topic, topic, KEY).is_some_and(is_true)
}

/// The topics that have tiered storage switched on.
pub fn topics(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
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

/// The empty file in a log directory that lets its broker delete the remote segments of a topic.
pub fn deletion_order_path(log_dir: &Path, topic_id: Uuid) -> PathBuf {
    log_dir.join(format!("{DELETION_ORDER_PREFIX}{topic_id}"))
}

/// Creates those files durably. Blocking.
pub fn write_deletion_orders(log_dir: &Path, topic_ids: &[Uuid]) -> io::Result<()> {
    topic_ids.iter().try_for_each(|id| File::open(&deletion_order_path(log_dir, *id), OpenMode::Create).map(drop))?;
    fs::sync_dir(log_dir)
}

/// The topics that have such a file. Blocking.
pub fn read_deletion_orders(log_dir: &Path) -> io::Result<Vec<Uuid>> {
    let entries = fs::list_dir(log_dir, |_| false)?;
    Ok(entries.iter().filter_map(|entry| Uuid::parse(entry.name.strip_prefix(DELETION_ORDER_PREFIX)?)).collect())
}
