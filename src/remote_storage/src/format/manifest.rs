//! The `.rsm-manifest` object: how a segment's other two objects are laid out.

use super::Damage;
use super::chunk_index::{ChunkIndex, ChunkIndexJson};
use super::encryption::WrappedKey;
use crate::segment::{RemoteSegment, SegmentMetadata};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSION: &str = "1";
const CHECKSUMS_VERSION: u32 = 1;
/// The smallest range of a segment without compression or encryption that is downloaded, and checked, by itself.
pub(crate) const CHECKSUM_INTERVAL_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub chunks: ChunkIndex,
    /// By [`crate::IndexType`].
    pub indexes: [Option<IndexRange>; 5],
    pub is_compressed: bool,
    pub key: Option<WrappedKey>,
    /// Reading does not need it, and early versions of the plugin did not write it.
    pub metadata: Option<SegmentMetadata>,
    /// Only corelog writes them.
    pub checksums: Option<Checksums>,
}

/// A part of the `.indexes` object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexRange {
    pub position: u32,
    pub size: u32,
}

/// CRC-32C of the bytes before compression and encryption. They cover what a batch's own checksum does not: its
/// offset, length and leader epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checksums {
    /// The segment has a checksum for every so many bytes. If it is compressed or encrypted, this is the chunk size.
    pub interval_bytes: usize,
    pub log: Vec<u32>,
    pub indexes: [u32; 5],
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document<Metadata> {
    version: String,
    chunk_index: ChunkIndexJson,
    segment_indexes: IndexesJson,
    compression: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption: Option<WrappedKey>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_log_segment_metadata: Option<Metadata>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct IndexesJson {
    offset: Option<IndexRange>,
    timestamp: Option<IndexRange>,
    producer_snapshot: Option<IndexRange>,
    leader_epoch: Option<IndexRange>,
    transaction: Option<IndexRange>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MetadataJson {
    remote_log_segment_id: SegmentIdJson,
    start_offset: i64,
    end_offset: i64,
    max_timestamp_ms: i64,
    broker_id: i32,
    event_timestamp_ms: i64,
    segment_leader_epochs: BTreeMap<i32, i64>,
    #[serde(default)]
    txn_idx_empty: bool,
    /// The plugin refuses unknown fields at the top level, but not here.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    corelog_checksums: Option<ChecksumsJson>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SegmentIdJson {
    topic_id_partition: TopicIdPartitionJson,
    id: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct TopicIdPartitionJson {
    topic_id: String,
    topic_partition: TopicPartitionJson,
}

#[derive(Serialize, Deserialize)]
struct TopicPartitionJson {
    topic: String,
    partition: i32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ChecksumsJson {
    version: u32,
    interval_bytes: u32,
    log: String,
    indexes: [u32; 5],
}

impl Manifest {
    pub fn is_transformed(&self) -> bool {
        self.is_compressed || self.key.is_some()
    }

    pub fn encode(&self) -> Result<Vec<u8>, Damage> {
        let [offset, timestamp, producer_snapshot, leader_epoch, transaction] = self.indexes;
        let checksums = self.checksums.as_ref().map(ChecksumsJson::new);
        let document = Document {
            version: VERSION.into(),
            chunk_index: self.chunks.to_json()?,
            segment_indexes: IndexesJson { offset, timestamp, producer_snapshot, leader_epoch, transaction },
            compression: self.is_compressed,
            encryption: self.key.clone(),
            remote_log_segment_metadata: self.metadata.as_ref().map(|metadata| MetadataJson::new(metadata, checksums)),
        };
        serde_json::to_vec(&document).map_err(|error| error.to_string())
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Damage> {
        let document: Document<serde_json::Value> = serde_json::from_slice(bytes)
            .map_err(|error| format!("it is not a manifest (at line {}, column {})", error.line(), error.column()))?;
        if document.version != VERSION {
            return Err(format!("its version is not {VERSION}"));
        }
        let chunks = ChunkIndex::from_json(document.chunk_index)?;
        let IndexesJson { offset, timestamp, producer_snapshot, leader_epoch, transaction } = document.segment_indexes;
        let described = document.remote_log_segment_metadata.unwrap_or_default();
        let mut manifest = Self {
            indexes: [offset, timestamp, producer_snapshot, leader_epoch, transaction],
            is_compressed: document.compression,
            key: document.encryption,
            metadata: MetadataJson::deserialize(&described).ok().and_then(|json| json.parse(chunks.segment_bytes)),
            checksums: None,
            chunks,
        };
        let checksums = &described["corelogChecksums"];
        if checksums["version"] == CHECKSUMS_VERSION {
            let checksums = ChecksumsJson::deserialize(checksums).ok().and_then(|json| json.parse(&manifest));
            manifest.checksums = Some(checksums.ok_or("its checksums are invalid")?);
        }
        Ok(manifest)
    }
}

impl MetadataJson {
    fn new(metadata: &SegmentMetadata, corelog_checksums: Option<ChecksumsJson>) -> Self {
        let RemoteSegment { topic, partition, id, start_offset, .. } = &metadata.segment;
        let topic_partition = TopicPartitionJson { topic: topic.to_string(), partition: partition.partition };
        let topic_id_partition = TopicIdPartitionJson { topic_id: partition.topic_id.to_string(), topic_partition };
        Self {
            remote_log_segment_id: SegmentIdJson { topic_id_partition, id: id.to_string() },
            start_offset: start_offset.0,
            end_offset: metadata.end_offset.0,
            max_timestamp_ms: metadata.max_timestamp.0,
            broker_id: metadata.broker_id.0,
            event_timestamp_ms: metadata.event_timestamp.0,
            segment_leader_epochs: metadata.leader_epochs.iter().map(|(epoch, offset)| (epoch.0, offset.0)).collect(),
            txn_idx_empty: metadata.txn_index_empty,
            corelog_checksums,
        }
    }

    fn parse(self, segment_bytes: usize) -> Option<SegmentMetadata> {
        let SegmentIdJson { topic_id_partition: named, id } = self.remote_log_segment_id;
        let TopicPartitionJson { topic, partition } = named.topic_partition;
        let epochs = self.segment_leader_epochs.into_iter();
        let metadata = SegmentMetadata {
            segment: RemoteSegment {
                topic: topic.into(),
                partition: TopicIdPartition { topic_id: Uuid::parse(&named.topic_id)?, partition },
                id: Uuid::parse(&id)?,
                start_offset: Offset(self.start_offset),
                custom_metadata: None,
            },
            end_offset: Offset(self.end_offset),
            max_timestamp: TimestampMs(self.max_timestamp_ms),
            broker_id: BrokerId(self.broker_id),
            event_timestamp: TimestampMs(self.event_timestamp_ms),
            leader_epochs: epochs.map(|(epoch, offset)| (LeaderEpoch(epoch), Offset(offset))).collect(),
            size_bytes: segment_bytes as u32,
            txn_index_empty: self.txn_idx_empty,
        };
        ((0..=self.end_offset).contains(&self.start_offset) && self.end_offset < i64::MAX).then_some(metadata)
    }
}

impl ChecksumsJson {
    fn new(checksums: &Checksums) -> Self {
        let log: Vec<u8> = checksums.log.iter().flat_map(|crc| crc.to_be_bytes()).collect();
        let interval_bytes = checksums.interval_bytes as u32;
        Self { version: CHECKSUMS_VERSION, interval_bytes, log: STANDARD.encode(log), indexes: checksums.indexes }
    }

    fn parse(self, manifest: &Manifest) -> Option<Checksums> {
        let (interval_bytes, bytes) = (self.interval_bytes as usize, STANDARD.decode(self.log).ok()?);
        let log: Vec<u32> = bytes.as_chunks().0.iter().map(|crc| u32::from_be_bytes(*crc)).collect();
        let is_valid = interval_bytes > 0
            && log.len() == manifest.chunks.segment_bytes.div_ceil(interval_bytes)
            && (!manifest.is_transformed() || interval_bytes == manifest.chunks.chunk_bytes);
        is_valid.then_some(Checksums { interval_bytes, log, indexes: self.indexes })
    }
}
