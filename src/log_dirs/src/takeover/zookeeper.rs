//! Converts a single ZooKeeper-era broker to KRaft. The metadata that ZooKeeper held is derived from the directories,
//! supplied by the user, or assumed; every assumption is reported.

use super::look::{DirLook, Look, PartitionLook};
use super::report::Report;
use super::topic_configs::TopicConfigs;
use crate::features::{FeatureError, Release};
use crate::{permissions, random_uuid};
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{LeaderEpoch, Offset, TimestampMs, Uuid};
use corelog_config::Config;
use corelog_config::meta_properties::{AnyMeta, META_PROPERTIES, MetaProperties};
use corelog_log::format::checkpoint::{CLEANED, OffsetCheckpoint};
use corelog_log::format::epochs::Epochs;
use corelog_log::format::files::{FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, write_partition_metadata};
use corelog_log::format::names::DirKind;
use corelog_log::format::snapshot;
use corelog_metadata::MetadataRecord;
use corelog_metadata::store::{self, StoreError};
use corelog_protocol::messages::{ConfigRecord, PartitionRecord, ProducerIdsRecord, TopicRecord};
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The release whose records are written: Apache Kafka 3.9 and all newer ones take the directory over from here.
const RELEASE: &str = "3.9-IV0";
/// What is left of the old `meta.properties`.
const OLD_META: &str = "meta.properties.zookeeper";
/// Producer ids are handed out in blocks of so many (`ProducerIdsBlock`).
const PRODUCER_ID_BLOCK: i64 = 1000;
/// The type of a topic's configuration in a ConfigRecord.
const TOPIC_RESOURCE: i8 = 2;

/// What `--check` says of such directories.
pub fn explain(look: &Look, report: &mut Report) {
    let _ = topics(look, report);
    report.plan(
        "corelog takeover will convert the node to KRaft: topics are derived from the partition directories, \
         missing topic ids are generated, and topic configurations come from --topic-configs",
    );
    report.plan(format!(
        "rollback is possible to KRaft only: Apache Kafka 3.9 and newer with process.roles=broker,controller, \
         node.id and controller.quorum.voters=<id>@<host>:<port> in its server.properties; {OLD_META} keeps the \
         previous meta.properties"
    ));
    assumptions(report);
}

fn assumptions(report: &mut Report) {
    for what in [
        "this was the only broker of its cluster: every topic's partitions are all here",
        "ACLs, SCRAM users, quotas and dynamic broker configurations are stored in ZooKeeper and are not taken over",
        "topics deleted in ZooKeeper have no partition directories left",
    ] {
        report.assumption(what);
    }
}

/// One topic as the folders show it.
#[derive(Debug, Default)]
struct Topic<'a> {
    id: Option<Uuid>,
    partitions: BTreeMap<i32, (&'a DirLook, &'a PartitionLook)>,
}

/// The topics by name; what contradicts itself is told as standing against it.
fn topics<'a>(look: &'a Look, report: &mut Report) -> BTreeMap<String, Topic<'a>> {
    let mut topics: BTreeMap<String, Topic<'a>> = BTreeMap::new();
    for dir in &look.dirs {
        for found in dir.partitions.iter().filter(|found| found.kind == DirKind::Live) {
            if &*found.partition.topic == CLUSTER_METADATA_TOPIC {
                report.against(format!(
                    "{} is a KRaft metadata log, but meta.properties belongs to a ZooKeeper-era node",
                    found.path.display()
                ));
                continue;
            }
            let topic = topics.entry(found.partition.topic.to_string()).or_default();
            match (topic.id, found.topic_id) {
                (Some(known), Some(id)) if known != id => {
                    report.against(format!(
                        "{} has a different topic id than the topic's other partitions",
                        found.path.display()
                    ));
                }
                (None, id) => topic.id = id,
                _ => {}
            }
            if let Some((_, other)) = topic.partitions.insert(found.partition.partition, (dir, found)) {
                report.against(format!("{} and {} are the same partition", other.path.display(), found.path.display()));
            }
        }
    }
    for (name, topic) in &topics {
        let expected = topic.partitions.last_key_value().map_or(0, |(last, _)| last + 1);
        if let Some(missing) = (0..expected).find(|index| !topic.partitions.contains_key(index)) {
            report.against(format!(
                "{name}-{missing} is missing although higher partitions exist: it is on another broker, and only \
                 single-broker clusters can be converted"
            ));
        }
    }
    let partitions: usize = topics.values().map(|topic| topic.partitions.len()).sum();
    let without = topics.values().filter(|topic| topic.id.is_none()).count();
    report.fact(format!("{} topics with {partitions} partitions, {without} of the topics without an id", topics.len()));
    topics
}

/// Why a conversion stopped.
#[derive(Debug, thiserror::Error)]
pub enum ConvertError {
    #[error("{0}: {1}")]
    Io(PathBuf, #[source] std::io::Error),
    #[error(
        "the topic configurations list {0}, which has no partition directory: check that the file is from this cluster"
    )]
    UnknownTopic(String),
    #[error(transparent)]
    Release(#[from] FeatureError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Writes what makes KRaft directories of them: `bootstrap.checkpoint` with topics, partitions and configurations,
/// `partition.metadata` where there is none, and last of all `meta.properties`. Interrupted, it can be run again.
///
/// # Errors
/// What was written till then does no harm.
pub fn convert(
    config: &Config,
    look: &Look,
    configs: &TopicConfigs,
    now: TimestampMs,
    report: &mut Report,
) -> Result<(), ConvertError> {
    let _locks = look
        .dirs
        .iter()
        .map(|dir| fs::lock(&dir.path.join(".lock")).map_err(|error| ConvertError::Io(dir.path.clone(), error)))
        .collect::<Result<Vec<_>, _>>()?;
    let metas = metas(config, look, report);
    let topics = topics(look, &mut Report::default());
    let mut records = Release::by_name(RELEASE)?.bootstrap_records(&[]);
    for (name, topic) in &topics {
        let id = topic.id.unwrap_or_else(random_uuid);
        if topic.id.is_none() {
            report.done(format!("topic {name} gets the id {id}"));
        }
        records.push(TopicRecord { name: name.as_str().into(), topic_id: id }.into());
        for (index, (dir, found)) in &topic.partitions {
            let directory = metas.get(&dir.path).and_then(|meta| meta.directory_id).unwrap_or(Uuid::ONE);
            records.push(partition(config.node.node_id, id, *index, directory, &found.path).into());
            if found.topic_id.is_none() {
                write_partition_metadata(&found.path, id).map_err(|e| ConvertError::Io(found.path.clone(), e))?;
                // A failure is reported below, once for the log directory.
                permissions::give_to_owner(&found.path, &[PARTITION_METADATA]);
                fs::sync_dir(&found.path).map_err(|e| ConvertError::Io(found.path.clone(), e))?;
            }
        }
        records.extend(topic_config(name, topic, configs, report));
    }
    if let Some(other) = configs.topics().find(|name| !topics.contains_key(*name)) {
        return Err(ConvertError::UnknownTopic(other.into()));
    }
    records.push(producer_ids(config.node.node_id, look, report)?);
    store::write_bootstrap_checkpoint(&config.metadata_log_dir, records, now)?;
    report.done(format!(
        "{} topics were written to {}, with metadata.version {RELEASE}",
        topics.len(),
        config.metadata_log_dir.join(store::BOOTSTRAP_CHECKPOINT).display()
    ));
    // The metadata log's directory last: before it is converted, nothing starts.
    let (last, others): (Vec<_>, Vec<_>) =
        metas.iter().partition(|(path, _)| path.as_path() == config.metadata_log_dir);
    for (path, meta) in others.into_iter().chain(last) {
        write_meta(path, meta)?;
        if let Some(warning) =
            permissions::give_to_owner(path, &[".lock", store::BOOTSTRAP_CHECKPOINT, OLD_META, META_PROPERTIES])
        {
            report.fact(warning);
        }
        report.done(format!(
            "{} was converted to KRaft; the old file is saved as {OLD_META}",
            path.join(META_PROPERTIES).display()
        ));
    }
    Ok(())
}

/// What each directory's `meta.properties` will say.
fn metas<'a>(config: &Config, look: &'a Look, report: &mut Report) -> BTreeMap<&'a PathBuf, MetaProperties> {
    let known = look.dirs.iter().find_map(|dir| match dir.meta.as_ref()? {
        AnyMeta::KRaft(meta) => Some(meta.cluster_id.clone()),
        AnyMeta::ZooKeeper(meta) => meta.cluster_id.clone(),
    });
    let cluster_id = known.unwrap_or_else(|| {
        let id = random_uuid().to_string();
        report.assumption(format!("no cluster id was found: using the new id {id}"));
        id
    });
    let of = |dir: &'a DirLook| {
        let directory_id = match &dir.meta {
            Some(AnyMeta::KRaft(meta)) => meta.directory_id,
            Some(AnyMeta::ZooKeeper(meta)) => meta.directory_id,
            None => None,
        };
        let directory_id = Some(directory_id.unwrap_or_else(random_uuid));
        (&dir.path, MetaProperties { cluster_id: cluster_id.clone(), node_id: config.node.node_id, directory_id })
    };
    look.dirs.iter().map(of).collect()
}

fn write_meta(dir: &Path, meta: &MetaProperties) -> Result<(), ConvertError> {
    let file = dir.join(META_PROPERTIES);
    let failed = |error: std::io::Error| ConvertError::Io(file.clone(), error);
    let old = fs::read(&file).map_err(failed)?;
    if matches!(AnyMeta::parse(&old), Ok(AnyMeta::ZooKeeper(_))) {
        fs::write_atomic(&dir.join(OLD_META), &old).map_err(failed)?;
    }
    fs::write_atomic(&file, meta.text().as_bytes()).map_err(failed)
}

/// A partition whose only replica is here, in an epoch after all it has seen.
fn partition(node: i32, topic: Uuid, index: i32, directory: Uuid, path: &Path) -> PartitionRecord {
    let epochs = fs::read(&path.join(LEADER_EPOCH_CHECKPOINT)).ok();
    let epochs = epochs.and_then(|bytes| Epochs::decode(&String::from_utf8_lossy(&bytes)));
    let seen = epochs.and_then(|epochs| epochs.latest()).map_or(LeaderEpoch(-1), |latest| latest.epoch);
    PartitionRecord {
        partition_id: index,
        topic_id: topic,
        replicas: vec![node],
        isr: vec![node],
        leader: node,
        leader_epoch: seen.0.saturating_add(1),
        partition_epoch: 0,
        directories: vec![directory],
        ..Default::default()
    }
}

/// The configuration of a topic: the user's, Kafka's own for internal topics, or what its folder betrays.
fn topic_config(name: &str, topic: &Topic<'_>, configs: &TopicConfigs, report: &mut Report) -> Vec<MetadataRecord> {
    let mut wanted: BTreeMap<String, String> = configs.of(name).cloned().unwrap_or_default();
    let mut assume = |key: &str, value: &str, report: &mut Report| {
        if !wanted.contains_key(key) {
            report.assumption(format!("topic {name} has {key}={value}"));
            wanted.insert(key.to_owned(), value.to_owned());
        }
    };
    let cleaned = topic.partitions.values().any(|(dir, found)| {
        OffsetCheckpoint::read(&dir.path, CLEANED).is_ok_and(|cleaned| cleaned.get(&found.partition).is_some())
    });
    match name {
        "__consumer_offsets" | "__transaction_state" => {
            assume("cleanup.policy", "compact", report);
            assume("compression.type", if name == "__consumer_offsets" { "producer" } else { "uncompressed" }, report);
            assume("segment.bytes", "104857600", report);
        }
        _ if cleaned && configs.of(name).is_none() => assume("cleanup.policy", "compact", report),
        _ if configs.of(name).is_none() => {
            report.assumption(format!("topic {name} has no configuration overrides: the broker's defaults apply"));
        }
        _ => {}
    }
    let record = |(key, value): (String, String)| {
        ConfigRecord {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.into(),
            name: key.as_str().into(),
            value: Some(value.as_str().into()),
        }
        .into()
    };
    wanted.into_iter().map(record).collect()
}

/// The first producer id nobody has: ZooKeeper knew it; the producers' snapshots show what was used.
fn producer_ids(node: i32, look: &Look, report: &mut Report) -> Result<MetadataRecord, ConvertError> {
    let mut largest = -1;
    for found in look.partitions() {
        let failed = |error: std::io::Error| ConvertError::Io(found.path.clone(), error);
        for entry in fs::read_dir(&found.path).map_err(failed)? {
            let Some((kind @ FileKind::Snapshot, offset)) = FileKind::parse(&entry.name) else { continue };
            let bytes = fs::read(&kind.path(&found.path, Offset(offset.0))).map_err(failed)?;
            let ids = snapshot::entries(&bytes).unwrap_or_default();
            largest = ids.into_iter().map(|(id, _)| id.0).fold(largest, i64::max);
        }
    }
    // One block on for ids handed out that no snapshot shows, one for the block that was being handed out.
    let next = (largest.max(0) / PRODUCER_ID_BLOCK + 2) * PRODUCER_ID_BLOCK;
    report.assumption(format!("new producer ids start at {next} (the largest in use is {largest})"));
    Ok(ProducerIdsRecord { broker_id: node, broker_epoch: -1, next_producer_id: next }.into())
}
