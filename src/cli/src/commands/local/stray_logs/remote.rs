//! The topics in the object store that the node's metadata does not know as tiered.

use super::failed;
use crate::commands::{Streams, ToolError};
use crate::remote_ownership::open_store;
use corelog_base::{TopicIdPartition, Uuid};
use corelog_config::Config;
use corelog_log_dirs::{MetadataInfo, tiered};
use corelog_remote_storage::{RemoteStorage, StorageError, block_on};
use std::collections::BTreeSet;

/// All of them, or `only` one.
pub(super) fn list(config: &Config, only: Option<Uuid>, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let (storage, metadata) =
        (open_store(config).map_err(failed)?, MetadataInfo::read(config).map_err(|it| failed(it.to_string()))?);
    let known: BTreeSet<_> = tiered::topics(metadata.log.image()).map(|topic| topic.id).collect();
    let topics = block_on(storage.list_topics()).map_err(|error| failed(error.to_string()))?;
    writeln!(streams.document(), "{:<22} {:>9}  TOPIC", "TOPIC_ID", "SEGMENTS")?;
    for (name, id) in topics.iter().filter(|(_, id)| !known.contains(id) && only.is_none_or(|only| only == *id)) {
        let segments = count_segments(&storage, name, *id).map_err(|error| failed(error.to_string()))?;
        writeln!(streams.document(), "{id} {segments:>9}  {name}")?;
    }
    Ok(())
}

fn count_segments(storage: &RemoteStorage, name: &str, topic_id: Uuid) -> Result<usize, StorageError> {
    let count = |partition| Ok(block_on(storage.list_segments(name, TopicIdPartition { topic_id, partition }))?.len());
    block_on(storage.list_partitions(name, topic_id))?.into_iter().map(count).sum()
}
