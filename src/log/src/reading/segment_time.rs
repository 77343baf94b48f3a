//! A segment's largest timestamp. No checksum covers the time index, so it only says where to begin reading. Blocking.

use crate::format::files::FileKind;
use crate::format::index::{Entry, OffsetEntry, TimeEntry, floor_in, last_entry};
use crate::format::intact::IntactBatches;
use corelog_base::{Offset, TimestampMs};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::Path;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SegmentTime {
    /// Of the intact batches.
    pub largest: Option<TimeEntry>,
    /// When the file was written, if a batch is damaged or missing, or none has a timestamp.
    pub modified: Option<TimestampMs>,
    pub is_index_wrong: bool,
    /// All its records or its last ones are missing, and other replicas may have them.
    pub is_short: bool,
}

impl SegmentTime {
    pub fn latest(&self) -> TimestampMs {
        self.largest.map(|entry| entry.timestamp).max(self.modified).unwrap_or(TimestampMs::NONE)
    }

    /// Reads the batches from the one that the time index names as the latest, or all if that is wrong.
    /// They should reach the offset `end`.
    pub fn confirm(dir: &Path, base: Offset, size: u32, end: Offset) -> io::Result<Self> {
        let path = FileKind::Log.path(dir, base);
        let (file, indexed) = (File::open(&path, OpenMode::Read)?, indexed_time(dir, base));
        let offset_index = fs::read(&FileKind::OffsetIndex.path(dir, base)).unwrap_or_default();
        let floor = indexed.and_then(|time| floor_in::<OffsetEntry>(&offset_index, time.offset, base));
        let mut from = floor.map_or(0, |(entry, _)| u64::from(entry.position));
        loop {
            let mut batches = IntactBatches::new(file.clone(), from..file.len()?.min(size.into()), base, None);
            let (mut found, mut intact_bytes, mut has_indexed) = (Self { is_short: true, ..Self::default() }, 0, false);
            while let Some(batch) = batches.next_batch()? {
                let timestamp = batch.max_timestamp;
                has_indexed |=
                    indexed.is_some_and(|it| it.timestamp == timestamp && batch.offsets.contains(&it.offset));
                found.is_short = batch.offsets.end < end;
                intact_bytes += batch.bytes.end - batch.bytes.start;
                if timestamp > found.latest() {
                    found.largest = Some(TimeEntry { timestamp, offset: batch.offsets.end.plus(-1) });
                }
            }
            let is_intact = from + intact_bytes == u64::from(size) && !found.is_short;
            if (has_indexed && is_intact) || std::mem::take(&mut from) == 0 {
                found.is_index_wrong =
                    is_intact && indexed.map(|it| it.timestamp) != found.largest.map(|it| it.timestamp);
                if !is_intact || found.largest.is_none() {
                    found.modified = Some(TimestampMs(fs::mtime_ms(&path)?));
                }
                return Ok(found);
            }
        }
    }
}

/// The last entry of the time index, if it can be read and has a timestamp.
pub(crate) fn indexed_time(dir: &Path, base: Offset) -> Option<TimeEntry> {
    let path = FileKind::TimeIndex.path(dir, base);
    let entries = (fs::len(&path).ok()? / TimeEntry::SIZE as u64) as u32;
    last_entry::<TimeEntry>(&path, entries, base).ok()?.filter(|entry| entry.timestamp.0 >= 0)
}
