//! The records of `__remote_log_metadata`, in Kafka's bytes. Only types 0 and 1 are ever written: any other record ends a
//! Java broker's reader.

use crate::SegmentState;
use bytes::Bytes;
use corelog_base::java_hash::partition_of_key;
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_protocol::messages::remote_log_segment_metadata_record as added;
use corelog_protocol::messages::remote_log_segment_metadata_update_record as updated;
use corelog_protocol::{Decoder, EncodeError, Message, encode_to_bytes};
use corelog_record::{FetchedBatches, UnreadableBatch};
use corelog_remote_storage::{RemoteSegment, SegmentMetadata};

const FRAME_VERSION: u8 = 1;
const SEGMENT_TYPE: u8 = 0;
const UPDATE_TYPE: u8 = 1;
/// A batch of the metadata topic may unpack to so much.
const UNPACKED_BYTES_MAX: usize = 64 << 20;

/// A record that changes what is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRecord {
    /// Type 0 introduces a segment.
    Segment(SegmentMetadata, SegmentState),
    /// Type 1 changes its state, and replaces its custom metadata.
    Update { partition: TopicIdPartition, id: Uuid, state: SegmentState, custom_metadata: Option<Bytes> },
}

/// The partition of the metadata topic, which has `count`, for the segments of `partition`.
pub fn metadata_partition(partition: TopicIdPartition, count: i32) -> i32 {
    let id = u128::from_be_bytes(partition.topic_id.0);
    let fold = |half: u64| (half ^ (half >> 32)) as i32;
    let parts = [fold(id as u64), fold((id >> 64) as u64), partition.partition];
    let hash = parts.into_iter().fold(1i32, |hash, part| hash.wrapping_mul(31).wrapping_add(part));
    partition_of_key(&hash.to_be_bytes(), count.unsigned_abs() as usize) as i32
}

/// The value that introduces a segment whose upload starts.
pub fn encode_segment(metadata: &SegmentMetadata) -> Result<Bytes, EncodeError> {
    let RemoteSegment { topic, partition, id, start_offset, .. } = &metadata.segment;
    let topic_id_partition = added::TopicIdPartitionEntry {
        name: (&**topic).into(),
        id: partition.topic_id,
        partition: partition.partition,
    };
    let epoch = |&(epoch, offset): &(LeaderEpoch, Offset)| added::SegmentLeaderEpochEntry {
        leader_epoch: epoch.0,
        offset: offset.0,
    };
    let record = added::RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: added::RemoteLogSegmentIdEntry { topic_id_partition, id: *id },
        start_offset: start_offset.0,
        end_offset: metadata.end_offset.0,
        broker_id: metadata.broker_id.0,
        max_timestamp_ms: metadata.max_timestamp.0,
        event_timestamp_ms: metadata.event_timestamp.0,
        segment_leader_epochs: metadata.leader_epochs.iter().map(epoch).collect(),
        segment_size_in_bytes: metadata.size_bytes as i32,
        custom_metadata: None,
        remote_log_segment_state: SegmentState::CopyStarted as i8,
        txn_index_empty: metadata.txn_index_empty,
    };
    framed(SEGMENT_TYPE, &record)
}

/// The value that puts a segment into `state`.
pub fn encode_update(
    segment: &RemoteSegment,
    state: SegmentState,
    broker: BrokerId,
    at: TimestampMs,
) -> Result<Bytes, EncodeError> {
    let RemoteSegment { topic, partition, id, custom_metadata, .. } = segment;
    let topic_id_partition = updated::TopicIdPartitionEntry {
        name: (&**topic).into(),
        id: partition.topic_id,
        partition: partition.partition,
    };
    let record = updated::RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: updated::RemoteLogSegmentIdEntry { topic_id_partition, id: *id },
        broker_id: broker.0,
        event_timestamp_ms: at.0,
        custom_metadata: custom_metadata.clone(),
        remote_log_segment_state: state as i8,
    };
    framed(UPDATE_TYPE, &record)
}

fn framed(kind: u8, record: &impl Message) -> Result<Bytes, EncodeError> {
    Ok([&[FRAME_VERSION, kind, 0][..], &encode_to_bytes(record, 0)?].concat().into())
}

impl MetadataRecord {
    /// `None` for anything but a valid record of type 0 or 1.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let (&[FRAME_VERSION, kind, 0], body) = value.split_first_chunk()? else { return None };
        let decoder = &mut Decoder::new(Bytes::copy_from_slice(body));
        match kind {
            SEGMENT_TYPE => Self::of_segment(Message::decode(decoder, 0).ok()?),
            UPDATE_TYPE => Self::of_update(Message::decode(decoder, 0).ok()?),
            _ => None,
        }
    }

    fn of_segment(record: added::RemoteLogSegmentMetadataRecord) -> Option<Self> {
        let added::RemoteLogSegmentIdEntry { topic_id_partition: of, id } = record.remote_log_segment_id;
        if !(0..=record.end_offset).contains(&record.start_offset) {
            return None;
        }
        let epochs = record.segment_leader_epochs.iter();
        let metadata = SegmentMetadata {
            segment: RemoteSegment {
                topic: (*of.name).into(),
                partition: TopicIdPartition { topic_id: of.id, partition: of.partition },
                id,
                start_offset: Offset(record.start_offset),
                custom_metadata: record.custom_metadata,
            },
            end_offset: Offset(record.end_offset),
            max_timestamp: TimestampMs(record.max_timestamp_ms),
            broker_id: BrokerId(record.broker_id),
            event_timestamp: TimestampMs(record.event_timestamp_ms),
            leader_epochs: epochs.map(|entry| (LeaderEpoch(entry.leader_epoch), Offset(entry.offset))).collect(),
            size_bytes: record.segment_size_in_bytes.try_into().ok()?,
            txn_index_empty: record.txn_index_empty,
        };
        Some(Self::Segment(metadata, SegmentState::from_wire(record.remote_log_segment_state)?))
    }

    fn of_update(record: updated::RemoteLogSegmentMetadataUpdateRecord) -> Option<Self> {
        let updated::RemoteLogSegmentIdEntry { topic_id_partition: of, id } = record.remote_log_segment_id;
        Some(Self::Update {
            partition: TopicIdPartition { topic_id: of.id, partition: of.partition },
            id,
            state: SegmentState::from_wire(record.remote_log_segment_state)?,
            custom_metadata: record.custom_metadata,
        })
    }
}

/// The records of the whole batches in `bytes` with their offsets, and the offset after the last batch. Records that a later
/// Kafka may write, such as tombstones, are left out. Skipping an unreadable batch could lose segments.
pub fn decode_batches(bytes: Bytes) -> Result<(Vec<(Offset, MetadataRecord)>, Offset), UnreadableBatch> {
    let (mut records, mut batches) = (Vec::new(), FetchedBatches::new(bytes, Offset::ZERO, UNPACKED_BYTES_MAX));
    for batch in &mut batches {
        batch?.for_each_record(&mut |offset, record| match record.value.and_then(MetadataRecord::decode) {
            Some(decoded) => records.push((offset, decoded)),
            None => tracing::warn!(%offset, "skipping a record of __remote_log_metadata that describes no segment"),
        })?;
    }
    Ok((records, batches.position()))
}
