//! Reads batches from remote segments, by offset or by timestamp.

mod downloads;
mod read_ahead;
mod reader;

pub(crate) use downloads::Downloads;

use crate::error::Result;
use crate::executor::lock;
use crate::format::Damage;
use crate::segment::{IndexType, RemoteSegment};
use bytes::Bytes;
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_record::BatchView;
use corelog_record::header::LOG_OVERHEAD;
use corelog_record::legacy::is_legacy;
use corelog_record::legacy_records::LegacyView;
use corelog_ring::clock;
use read_ahead::{Cursor, Cursors, read_ahead};
use reader::{BatchReader, Start};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

/// How many following segments a read looks ahead into.
pub const READ_AHEAD_SEGMENTS: usize = 8;
/// A read returns no more, except for a first batch that is larger.
const READ_BYTES_MAX: usize = 8 << 20;
/// What a search by timestamp downloads first.
const SEARCH_BYTES: usize = 64 << 10;
/// How much of one batch a search decompresses.
const UNPACKED_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Debug)]
pub struct ReadRequest {
    pub segment: RemoteSegment,
    pub offset: Offset,
    pub max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub min_one_batch: bool,
    /// No batch is returned that starts at or after it.
    pub end_offset: Offset,
    /// The next remote segments in order, for read-ahead.
    pub following: Vec<RemoteSegment>,
}

#[derive(Clone, Debug)]
pub struct Batches {
    /// Whole batches. It may be empty.
    pub records: Bytes,
    /// The offset after the last batch, or the requested one if there is none.
    pub next_offset: Offset,
    /// Nothing follows in this segment.
    pub end_of_segment: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampMatch {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub leader_epoch: LeaderEpoch,
}

pub(crate) struct Reads {
    pub downloads: Arc<Downloads>,
    cursors: Mutex<Cursors>,
    read_ahead_bytes: usize,
}

impl Reads {
    pub fn new(downloads: Downloads, read_ahead_bytes: usize) -> Self {
        Self { downloads: Arc::new(downloads), cursors: Mutex::default(), read_ahead_bytes }
    }

    pub async fn batches(&self, request: &ReadRequest) -> Result<Batches> {
        let partition = request.segment.partition;
        let open = self.downloads.segment(&request.segment).await?;
        let cursor = lock(&self.cursors).take(partition, request.offset);
        let start = match cursor.filter(|cursor| cursor.segment == open.id) {
            Some(cursor) => Start::at(cursor.position, request.offset),
            None => self.look_up(&request.segment, request.offset).await?,
        };
        let run_bytes = cursor.map_or(0, |cursor| cursor.run_bytes);
        let window = lock(&self.cursors).window_bytes(run_bytes, self.read_ahead_bytes, self.downloads.blocks.capacity);
        let following = &request.following[..request.following.len().min(READ_AHEAD_SEGMENTS)];
        read_ahead(&self.downloads, &open, start.position, following, window);

        let max_bytes = request.max_bytes.min(READ_BYTES_MAX);
        let reader = BatchReader::new(&self.downloads, &open, start, max_bytes + LOG_OVERHEAD, true);
        let expected_bytes = max_bytes.min(open.chunks.segment_bytes.saturating_sub(start.position));
        let (batches, position) = collect(reader, request, max_bytes, expected_bytes).await?;
        if !batches.records.is_empty() {
            let (run_bytes, is_run) = (run_bytes.saturating_add(batches.records.len()), cursor.is_some());
            let cursor = Cursor { segment: open.id, position, run_bytes, is_run, used_at: clock::mono() };
            lock(&self.cursors).put(partition, batches.next_offset, cursor);
        }
        self.downloads.store.counters.update(|stats| stats.served_bytes += batches.records.len() as u64);
        Ok(batches)
    }

    /// A position at or before the batch that holds `offset`.
    async fn look_up(&self, segment: &RemoteSegment, offset: Offset) -> Result<Start> {
        let first = Start::at(0, segment.start_offset);
        if offset <= segment.start_offset {
            return Ok(first);
        }
        let index = self.downloads.index(segment, IndexType::Offset).await?;
        let entry = |bytes: &[u8; 8]| {
            let entry = u64::from_be_bytes(*bytes);
            let base_offset_max = Offset(segment.start_offset.0.saturating_add((entry >> 32) as i64));
            Start { position: entry as u32 as usize, base_offset_max, ..first }
        };
        let entries = index.as_chunks().0;
        let before = entries.partition_point(|bytes| entry(bytes).base_offset_max <= offset);
        // An entry of zeros is padding.
        let floor =
            entries[..before].last().map(entry).filter(|start| start.position > 0 && start.base_offset_max <= offset);
        Ok(floor.unwrap_or(first))
    }

    pub async fn find_timestamp(
        &self,
        segment: &RemoteSegment,
        timestamp: TimestampMs,
        from: Offset,
    ) -> Result<Option<TimestampMatch>> {
        let open = self.downloads.segment(segment).await?;
        let index = self.downloads.index(segment, IndexType::Timestamp).await?;
        // No record up to the offset of an entry is later than the entry.
        let earlier = index.as_chunks::<12>().0.iter().map(time_entry).take_while(|(time, _)| *time < timestamp).last();
        let indexed = Offset(segment.start_offset.0.saturating_add(earlier.map_or(0, |(_, relative)| relative.into())));
        let start = self.look_up(segment, indexed.max(from)).await?;
        let mut reader = BatchReader::new(&self.downloads, &open, start, SEARCH_BYTES, false);
        while !reader.is_at_end() {
            let (position, mut bytes) = (reader.position(), Vec::new());
            let batch = reader.next(&mut bytes, usize::MAX, from).await?;
            let Some(batch) = batch.filter(|it| it.max_timestamp >= timestamp && it.last_offset >= from) else {
                continue;
            };
            let search = move || Ok(first_record(&bytes, timestamp, from));
            let found = self.downloads.store.executor.blocking(search).await?;
            if let Some((offset, timestamp)) = found.map_err(|damage| reader.damaged(position, &damage))? {
                return Ok(Some(TimestampMatch { offset, timestamp, leader_epoch: batch.leader_epoch }));
            }
        }
        Ok(None)
    }
}

/// The batches, and the position after the last. They are copied, so that a slow client pins no block.
async fn collect(
    mut reader: BatchReader<'_>,
    request: &ReadRequest,
    max_bytes: usize,
    expected_bytes: usize,
) -> Result<(Batches, usize)> {
    let (mut records, mut next_offset) = (Vec::with_capacity(expected_bytes + LOG_OVERHEAD), request.offset);
    let (mut position, mut end_of_segment) = (reader.position(), reader.is_at_end());
    while !end_of_segment && next_offset < request.end_offset {
        let len = records.len();
        // Until the first batch is found, a large one may be one to skip.
        let room = if len == 0 { usize::MAX } else { max_bytes.saturating_sub(len) };
        let batch = match reader.next(&mut records, room, request.offset).await {
            Err(error) if len == 0 => return Err(error),
            // The next read reports an error, after the consumer has got all that is before it.
            result => result.ok().flatten(),
        };
        let fits = records.len() <= max_bytes || request.min_one_batch && len == 0;
        match batch {
            Some(batch) if batch.last_offset < request.offset => records.clear(),
            Some(batch) if fits && batch.base_offset < request.end_offset => next_offset = batch.last_offset.plus(1),
            _ => {
                records.truncate(len);
                break;
            }
        }
        (position, end_of_segment) = (reader.position(), reader.is_at_end());
    }
    if records.len() < records.capacity() / 2 {
        records.shrink_to_fit();
    }
    Ok((Batches { records: records.into(), next_offset, end_of_segment }, position))
}

/// The timestamp and the relative offset.
fn time_entry(bytes: &[u8; 12]) -> (TimestampMs, u32) {
    let mut bytes = &bytes[..];
    (TimestampMs(bytes::Buf::get_i64(&mut bytes)), bytes::Buf::get_u32(&mut bytes))
}

fn first_record(
    batch: &[u8],
    timestamp: TimestampMs,
    from: Offset,
) -> std::result::Result<Option<(Offset, TimestampMs)>, Damage> {
    let is_match = |(offset, time): &(Offset, TimestampMs)| *offset >= from && *time >= timestamp;
    if is_legacy(batch) {
        let (view, mut scratch) = (LegacyView::parse_checked(batch).map_err(|error| format!("{error:?}"))?, Vec::new());
        let records = view.records(&mut scratch, UNPACKED_BYTES_MAX).map_err(|error| error.to_string())?;
        return Ok(records.iter().map(|record| (record.offset, record.timestamp)).find(is_match));
    }
    let batch = BatchView::parse(batch).map_err(|error| error.to_string())?;
    corelog_record::scan::scan(&batch, UNPACKED_BYTES_MAX as u64, |record| {
        Some((record.offset, record.timestamp)).filter(is_match).map_or(ControlFlow::Continue(()), ControlFlow::Break)
    })
    .map_err(|error| error.to_string())
}
