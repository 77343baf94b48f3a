//! Reads the catalog and all manifests.

use corelog_base::{Offset, TopicIdPartition, Uuid};
use corelog_remote_storage::catalog::{BrokerCatalog, ClusterCatalog, Stored};
use corelog_remote_storage::{ErrorKind, ListedSegment, Pending, RemoteStorage, SegmentMetadata, StorageError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const REQUESTS_AT_ONCE: usize = 64;

/// A key and a value.
pub(super) type Record = (Option<Vec<u8>>, Option<Vec<u8>>);

/// The complete segments of one topic id, by partition.
pub(super) type TopicSegments = BTreeMap<i32, Vec<SegmentMetadata>>;

#[derive(Default)]
pub(super) struct Content {
    pub cluster: Option<Stored<ClusterCatalog>>,
    /// The operator chose the catalog with `--catalog-before`.
    pub is_catalog_chosen: bool,
    /// What all brokers have written, merged.
    pub brokers: BrokerCatalog,
    pub topics: BTreeMap<(String, Uuid), TopicSegments>,
    /// Of all complete segments, also the damaged ones.
    pub segment_ids: BTreeSet<Uuid>,
    /// The start offsets of the segments that lack an object.
    pub incomplete: BTreeMap<TopicIdPartition, Vec<Offset>>,
    /// The records of `_schemas`.
    pub schemas: Vec<Record>,
    /// The topic ids in the catalogs of other clusters.
    pub topics_of_others: BTreeSet<Uuid>,
    pub notes: Vec<String>,
}

/// Runs a request for many items at a time, and gives the results in order.
pub(super) struct Requests<'a, I, T, F> {
    items: std::slice::Iter<'a, I>,
    start: F,
    running: VecDeque<(&'a I, Pending<T>)>,
}

impl<'a, I, T: Send, F: Fn(&I) -> Pending<T>> Requests<'a, I, T, F> {
    pub fn new(items: &'a [I], start: F) -> Self {
        Self { items: items.iter(), start, running: VecDeque::new() }
    }

    pub async fn next(&mut self) -> Option<(&'a I, Result<T, StorageError>)> {
        let items = self.items.by_ref().take(REQUESTS_AT_ONCE - self.running.len());
        self.running.extend(items.map(|item| (item, (self.start)(item))));
        let (item, result) = self.running.pop_front()?;
        Some((item, result.await))
    }
}

pub(super) async fn read(
    storage: &RemoteStorage,
    source_cluster: Option<&str>,
    before_ms: i64,
) -> Result<Content, String> {
    let mut content = super::catalog::read(storage, source_cluster, before_ms).await?;
    read_segments(storage, &mut content).await.map_err(|error| error.to_string())?;
    if content.cluster.is_none() && content.topics.is_empty() {
        return Err(format!(
            "{} holds neither segments nor a catalog: check the URL and its prefix",
            storage.location()
        ));
    }
    Ok(content)
}

/// Whether the complete segments are no longer those with the ids `known`.
pub(super) async fn has_changed(storage: &RemoteStorage, known: &BTreeSet<Uuid>) -> Result<bool, StorageError> {
    let complete = list_segments(storage).await?.into_iter().filter(|it| it.is_complete);
    Ok(BTreeSet::from_iter(complete.map(|it| it.segment.id)) != *known)
}

async fn list_segments(storage: &RemoteStorage) -> Result<Vec<ListedSegment>, StorageError> {
    let topics = storage.list_topics().await?;
    let mut partitions = Vec::new();
    let mut listings = Requests::new(&topics, |(name, id)| storage.list_partitions(name, *id));
    while let Some(((name, topic_id), indexes)) = listings.next().await {
        partitions
            .extend(indexes?.into_iter().map(|partition| (name, TopicIdPartition { topic_id: *topic_id, partition })));
    }
    let mut segments = Vec::new();
    let mut listings = Requests::new(&partitions, |(name, partition)| storage.list_segments(name, *partition));
    while let Some((_, listed)) = listings.next().await {
        segments.extend(listed?);
    }
    Ok(segments)
}

async fn read_segments(storage: &RemoteStorage, content: &mut Content) -> Result<(), StorageError> {
    let mut segments = Vec::new();
    for listed in list_segments(storage).await? {
        if listed.is_complete {
            content.segment_ids.insert(listed.segment.id);
            segments.push(listed.segment);
        } else {
            content.incomplete.entry(listed.segment.partition).or_default().push(listed.segment.start_offset);
        }
    }
    let mut manifests = Requests::new(&segments, |segment| storage.read_metadata(segment.clone()));
    while let Some((segment, metadata)) = manifests.next().await {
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
