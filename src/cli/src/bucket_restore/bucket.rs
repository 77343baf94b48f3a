//! Reads the catalog and all manifests.

use bytes::Bytes;
use corelog_base::topic::SCHEMAS_TOPIC;
use corelog_base::{Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_record::FetchedBatches;
use corelog_remote_storage::catalog::{self, BrokerCatalog, ClusterCatalog, Stored};
use corelog_remote_storage::{
    ErrorKind, OBJECT_BYTES_MAX, Pending, RemoteStorage, SegmentMetadata, StorageError, block_on,
};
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

pub(super) fn read(storage: &RemoteStorage, source_cluster: Option<&str>) -> Result<Content, String> {
    let mut others = read_clusters(storage).map_err(|error| error.to_string())?;
    let cluster = choose_cluster(&mut others, source_cluster)?;
    let ids = others.iter().flat_map(|other| other.content.topics.values()).filter_map(|topic| Uuid::parse(&topic.id));
    let mut content = Content { cluster, topics_of_others: ids.collect(), ..Content::default() };
    read_brokers(storage, &mut content)
        .and_then(|()| read_schemas(storage, &mut content))
        .and_then(|()| read_segments(storage, &mut content))
        .map_err(|e| e.to_string())?;
    if content.cluster.is_none() && content.topics.is_empty() {
        return Err(format!(
            "{} holds neither segments nor a catalog: check the URL and its prefix",
            storage.location()
        ));
    }
    Ok(content)
}

/// Takes the named one out of `clusters`, or else the newest if all are restores of one another.
fn choose_cluster(
    clusters: &mut Vec<Stored<ClusterCatalog>>,
    named: Option<&str>,
) -> Result<Option<Stored<ClusterCatalog>>, String> {
    let describe = |it: &Stored<ClusterCatalog>| {
        format!("{} (changed {})", it.content.cluster_id.escape_debug(), TimestampMs(it.written_at_ms).utc())
    };
    let known = clusters.iter().map(describe).collect::<Vec<_>>().join(", ");
    if let Some(id) = named {
        let place = clusters.iter().position(|cluster| cluster.content.cluster_id == id);
        let place = place.ok_or_else(|| format!("The bucket has no catalog of cluster {id}. It has: [{known}]"))?;
        return Ok(Some(clusters.remove(place)));
    }
    let Some(newest) = clusters.pop() else { return Ok(None) };
    // Restores of different clusters may share the ids of internal topics.
    let shares_a_topic = |other: &Stored<ClusterCatalog>| {
        let mut topics = other.content.topics.iter().filter(|(name, _)| !name.starts_with("__"));
        topics.any(|(name, topic)| newest.content.topics.get(name).is_some_and(|own| own.id == topic.id))
    };
    if clusters.iter().all(shares_a_topic) {
        return Ok(Some(newest));
    }
    Err(format!("Several clusters have used this bucket: {known}. Name one with --source-cluster"))
}

/// The newest comes last.
fn read_clusters(storage: &RemoteStorage) -> Result<Vec<Stored<ClusterCatalog>>, StorageError> {
    let mut clusters = Vec::new();
    for name in block_on(storage.list_objects(catalog::DIRECTORY))?.iter().filter(|name| name.ends_with(".json")) {
        if let Some(bytes) = block_on(storage.get_object(name))? {
            clusters.push(catalog::decode::<ClusterCatalog>(name, &bytes)?);
        }
    }
    clusters.sort_by_key(|cluster| cluster.written_at_ms);
    Ok(clusters)
}

fn read_brokers(storage: &RemoteStorage, content: &mut Content) -> Result<(), StorageError> {
    let Some(Stored { content: cluster, .. }) = &content.cluster else { return Ok(()) };
    let names: Vec<_> = cluster.brokers.iter().map(|id| catalog::broker_object(&cluster.cluster_id, *id)).collect();
    let mut brokers = Vec::new();
    for (name, bytes) in names.iter().zip(for_each(&names, |name| storage.get_object(name))) {
        brokers.extend(bytes?.map(|bytes| catalog::decode::<BrokerCatalog>(name, &bytes)).transpose()?);
    }
    // A group that has changed its coordinator may be in two of them.
    brokers.sort_by_key(|broker| broker.written_at_ms);
    for Stored { content: broker, .. } in brokers {
        content.brokers.groups.extend(broker.groups);
        for (topic, starts) in broker.log_starts {
            let merged = content.brokers.log_starts.entry(topic).or_default();
            for (partition, start) in starts {
                merged.entry(partition).and_modify(|known| *known = start.max(*known)).or_insert(start);
            }
        }
    }
    Ok(())
}

/// A damaged copy does not keep the records from coming back.
fn read_schemas(storage: &RemoteStorage, content: &mut Content) -> Result<(), StorageError> {
    let entry = content.cluster.as_ref().and_then(|cluster| cluster.content.topics.get(SCHEMAS_TOPIC));
    let Some(name) = entry.and_then(|entry| Uuid::parse(&entry.id)).map(catalog::schemas_object) else { return Ok(()) };
    match records_of(block_on(storage.get_object(&name))?.unwrap_or_default()) {
        Ok(records) => content.schemas = records,
        Err(error) => {
            content.notes.push(format!("Skipped {SCHEMAS_TOPIC}: the object corelog/{name} is damaged: {error}"))
        }
    }
    Ok(())
}

fn records_of(object: Bytes) -> Result<Vec<Record>, Box<dyn std::error::Error>> {
    let (mut records, mut batches) = (Vec::new(), FetchedBatches::new(object, Offset::ZERO, OBJECT_BYTES_MAX));
    for batch in &mut batches {
        batch?.for_each_record(&mut |_, it| records.push((it.key.map(Vec::from), it.value.map(Vec::from))))?;
    }
    if batches.remaining().is_empty() { Ok(records) } else { Err("its last batch is truncated".into()) }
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
        segments.extend(listed?.into_iter().filter(|listed| listed.is_complete).map(|listed| listed.segment));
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
