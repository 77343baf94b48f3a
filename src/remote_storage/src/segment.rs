//! What identifies and describes a tiered segment.

use bytes::Bytes;
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_ring::file::File;
use std::sync::Arc;

/// Enough to find a segment's objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub topic: Arc<str>,
    pub partition: TopicIdPartition,
    pub id: Uuid,
    pub start_offset: Offset,
    pub custom_metadata: Option<Bytes>,
}

impl std::fmt::Display for RemoteSegment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "segment {} of {}-{} at offset {}", self.id, self.topic, self.partition.partition, self.start_offset)
    }
}

/// The fields of Kafka's `RemoteLogSegmentMetadata`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentMetadata {
    pub segment: RemoteSegment,
    /// Inclusive.
    pub end_offset: Offset,
    pub max_timestamp: TimestampMs,
    pub broker_id: BrokerId,
    pub event_timestamp: TimestampMs,
    /// Each epoch with its first offset in the segment.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// Before compression and encryption.
    pub size_bytes: u32,
    pub txn_index_empty: bool,
}

/// What is uploaded for a segment. The indexes are the bytes of Kafka's files, trimmed.
pub struct SegmentData {
    /// Its first [`SegmentMetadata::size_bytes`] are uploaded.
    pub log: File,
    pub offset_index: Bytes,
    pub time_index: Bytes,
    /// The snapshot at the next segment's base offset.
    pub producer_snapshot: Bytes,
    /// The text of `leader-epoch-checkpoint`, from the log start to the segment's end.
    pub leader_epochs: Bytes,
    pub transaction_index: Option<Bytes>,
}

/// The parts of an `.indexes` object, in their order there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexType {
    Offset,
    Timestamp,
    ProducerSnapshot,
    LeaderEpoch,
    Transaction,
}

impl IndexType {
    pub(crate) const ALL: [Self; 5] =
        [Self::Offset, Self::Timestamp, Self::ProducerSnapshot, Self::LeaderEpoch, Self::Transaction];
}

/// A segment that has at least one object in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedSegment {
    pub segment: RemoteSegment,
    /// All three objects are there. Otherwise its upload or its deletion has not finished.
    pub is_complete: bool,
}

/// How much of a segment is read to verify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBack {
    /// The manifest and the last byte of each other object.
    Ends,
    /// Every byte, unless the store has verified a checksum of the upload.
    UnlessChecksummed,
    /// Every byte. A bucket may have been copied or damaged since the upload.
    Whole,
}
