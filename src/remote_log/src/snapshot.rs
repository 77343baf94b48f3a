//! The index as a file, so that a start reads only the newest records of the metadata topic.
//! docs/internals/STORAGE_FORMAT.md describes it.

use crate::segment::Extra;
use crate::{PartitionSegments, Position, RemoteIndex, Segment, SegmentState};
use bytes::{Buf, BufMut, TryGetError};
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_log::format::epochs::EpochStart;

/// In a log directory. Apache Kafka ignores it.
pub const SNAPSHOT_FILE: &str = "corelog-remote-log-metadata";

const VERSION: u16 = 1;
const SEGMENT_BYTES_MIN: usize = 54;
const TXN_INDEX_EMPTY: u8 = 1;
const HAS_EXTRA: u8 = 2;

/// Why a snapshot cannot be used. The metadata topic is read from its start then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("it has the unknown version {0}")]
    Version(u16),
    #[error("it is truncated or corrupt")]
    Corrupt,
}

impl From<TryGetError> for SnapshotError {
    fn from(_: TryGetError) -> Self {
        Self::Corrupt
    }
}

impl RemoteIndex {
    /// The bytes of a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.segment_count * (SEGMENT_BYTES_MIN + 2));
        out.put_u16(VERSION);
        out.put_slice(&self.topic_id.0);
        out.put_u32(self.positions.len() as u32);
        self.positions.iter().for_each(|position| out.put_i64(position.next.0));
        for partition in self.partitions.values() {
            out.put_slice(&partition.id.topic_id.0);
            out.put_i32(partition.id.partition);
            put_bytes(&mut out, Some(partition.topic.as_bytes()));
            out.put_i64(partition.deleted_end.0);
            out.put_u32(partition.segments.len() as u32);
            partition.iter().for_each(|segment| put_segment(&mut out, segment));
        }
        let crc = crc32c::crc32c(&out);
        out.put_u32(crc);
        out
    }

    /// The index of a snapshot. None of its positions is ready.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let (mut body, crc) = bytes.split_last_chunk().ok_or(SnapshotError::Corrupt)?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*crc) {
            return Err(SnapshotError::Corrupt);
        }
        let input = &mut body;
        match input.try_get_u16()? {
            VERSION => {}
            other => return Err(SnapshotError::Version(other)),
        }
        let mut index = Self { topic_id: uuid(input)?, ..Self::default() };
        for _ in 0..input.try_get_u32()? {
            index.positions.push(Position { next: Offset(input.try_get_i64()?), is_ready: false });
        }
        while !input.is_empty() {
            let id = TopicIdPartition { topic_id: uuid(input)?, partition: input.try_get_i32()? };
            let topic = get_bytes(input)?.and_then(|name| str::from_utf8(name).ok()).ok_or(SnapshotError::Corrupt)?;
            let (deleted_end, count) = (Offset(input.try_get_i64()?), input.try_get_u32()? as usize);
            let mut segments = PartitionSegments::new(id, topic.into(), count.min(input.len() / SEGMENT_BYTES_MIN));
            segments.deleted_end = deleted_end;
            for _ in 0..count {
                index.segment_count += usize::from(segments.add(get_segment(input)?));
            }
            index.partitions.insert(id, segments);
        }
        Ok(index)
    }
}

fn put_segment(out: &mut Vec<u8>, segment: &Segment) {
    out.put_slice(&segment.id.0);
    [segment.start.0, segment.end.0, segment.max_timestamp.0].into_iter().for_each(|number| out.put_i64(number));
    out.put_u32(segment.size_bytes);
    out.put_i32(segment.broker.0);
    out.put_i32(segment.first_epoch.0);
    out.put_u8(segment.state as u8);
    let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    out.put_u8(flag(segment.txn_index_empty, TXN_INDEX_EMPTY) | flag(segment.extra.is_some(), HAS_EXTRA));
    if let Some(extra) = &segment.extra {
        out.put_u32(extra.later_epochs.len() as u32);
        for entry in &extra.later_epochs {
            out.put_i32(entry.epoch.0);
            out.put_i64(entry.start.0);
        }
        put_bytes(out, extra.custom_metadata.as_deref());
    }
}

fn get_segment(input: &mut &[u8]) -> Result<Segment, SnapshotError> {
    let (id, start, end) = (uuid(input)?, Offset(input.try_get_i64()?), Offset(input.try_get_i64()?));
    let (max_timestamp, size_bytes) = (TimestampMs(input.try_get_i64()?), input.try_get_u32()?);
    let (broker, first_epoch) = (BrokerId(input.try_get_i32()?), LeaderEpoch(input.try_get_i32()?));
    let state = SegmentState::from_wire(input.try_get_i8()?).filter(|_| Offset::ZERO <= start && start <= end);
    let (state, flags) = (state.ok_or(SnapshotError::Corrupt)?, input.try_get_u8()?);
    let extra = if flags & HAS_EXTRA == 0 { None } else { Some(Box::new(get_extra(input)?)) };
    let txn_index_empty = flags & TXN_INDEX_EMPTY != 0;
    Ok(Segment { id, start, end, max_timestamp, size_bytes, broker, state, txn_index_empty, first_epoch, extra })
}

fn get_extra(input: &mut &[u8]) -> Result<Extra, SnapshotError> {
    let mut later_epochs = Vec::new();
    for _ in 0..input.try_get_u32()? {
        later_epochs.push(EpochStart { epoch: LeaderEpoch(input.try_get_i32()?), start: Offset(input.try_get_i64()?) });
    }
    Ok(Extra { later_epochs, custom_metadata: get_bytes(input)?.map(Box::from) })
}

fn uuid(input: &mut &[u8]) -> Result<Uuid, SnapshotError> {
    Ok(Uuid(input.try_get_u128()?.to_be_bytes()))
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.put_i32(bytes.map_or(-1, |bytes| bytes.len() as i32));
    out.put_slice(bytes.unwrap_or_default());
}

fn get_bytes<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, SnapshotError> {
    let Ok(len) = usize::try_from(input.try_get_i32()?) else { return Ok(None) };
    input.split_off(..len).map(Some).ok_or(SnapshotError::Corrupt)
}
