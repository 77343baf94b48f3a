//! Reads the catalog and all manifests.

use corelog_base::{Offset, TopicIdPartition, Uuid};
use corelog_remote_storage::catalog::{BrokerCatalog, ClusterCatalog, Stored};
use corelog_remote_storage::{ErrorKind, Pending, RemoteStorage, SegmentMetadata, StorageError, block_on};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const REQUESTS_AT_ONCE: usize = 64;

/// A key and a value.
pub(super) type Record = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The complete segments of one topic id, by partition.
pub(super) type TopicSegments = BTreeMap<i32, Vec<SegmentMetadata>>;

#[derive(Default)]
pub(super) struct Content {
    pub cluster: Option<Stored<ClusterCatalog>>,
    /// What all brokers have written, merged.
    pub brokers: BrokerCatalog,
    pub topics: BTreeMap<(String, Uuid), TopicSegments>,
    /// The start offsets of the segments that lack an object.
    pub incomplete: BTreeMap<TopicIdPartition, Vec<Offset>>,
    /// The records of `_schemas`.
    pub schemas: Vec<Record>,
    /// The topic ids in the catalogs of other clusters.
    pub topics_of_others: BTreeSet<Uuid>,
    pub notes: Vec<String>,
}

/// Runs `start` for many items at a time, and gives the results in order.
pub(super) fn for_each<I, T: Send>(
    items: &[I],
    start: impl Fn(&I) -> Pending<T>,
) -> impl Iterator<Item = Result<T, StorageError>> {
    let (mut items, mut running) = (items.iter(), VecDeque::new());
    std::iter::from_fn(move || {
        running.extend(items.by_ref().take(REQUESTS_AT_ONCE - running.len()).map(&start));
        running.pop_front().map(block_on)
    })
}

pub(super) fn read(storage: &RemoteStorage, source_cluster: Option<&str>, before_ms: i64) -> Result<Content, String> {
    let mut content = super::catalog::read(storage, source_cluster, before_ms)?;
    read_segments(storage, &mut content).map_err(|error| error.to_string())?;
    if content.cluster.is_none() && content.topics.is_empty() {
        return Err(format!(
            "{} holds neither segments nor a catalog: check the URL and its prefix",
            storage.location()
        ));
    }
    Ok(content)
}

fn read_segments(storage: &RemoteStorage, content: &mut Content) -> Result<(), StorageError> {
    let topics = block_on(storage.list_topics())?;
    let mut partitions = Vec::new();
    for ((name, topic_id), indexes) in
        topics.iter().zip(for_each(&topics, |(name, id)| storage.list_partitions(name, *id)))
    {
        partitions
            .extend(indexes?.into_iter().map(|partition| (name, TopicIdPartition { topic_id: *topic_id, partition })));
    }
    let mut segments = Vec::new();
    for listed in for_each(&partitions, |(name, partition)| storage.list_segments(name, *partition)) {
        for listed in listed? {
            if listed.is_complete {
                segments.push(listed.segment);
            } else {
                content.incomplete.entry(listed.segment.partition).or_default().push(listed.segment.start_offset);
            }
        }
    }
    for (segment, metadata) in
        segments.iter().zip(for_each(&segments, |segment| storage.read_metadata(segment.clone())))
    {
        match metadata {
            Ok(metadata) if metadata.segment == *segment && !metadata.leader_epochs.is_empty() => {
                let topic = content.topics.entry((segment.topic.to_string(), segment.partition.topic_id)).or_default();
                topic.entry(segment.partition.partition).or_default().push(metadata);
            }
            // It belongs to a longer prefix that begins with this one.
            Ok(_) => {}
            Err(error) if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) => {
                content.notes.push(format!("Skipped {segment}: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
