//! A closed segment's times, read from its files. Blocking.

use super::range::SegmentTimes;
use crate::format::files::FileKind;
use crate::format::index::{Entry, TimeEntry, last_entry};
use crate::removal::replace::ClosedSegment;
use corelog_base::TimestampMs;
use corelog_record::legacy::{LegacyEntry, is_legacy};
use corelog_record::{BatchHeader, HEADER_LEN};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The segments of the log in a directory.
pub struct FileTimes(pub Arc<Path>);

impl SegmentTimes for FileTimes {
    fn largest(&self, segment: &ClosedSegment) -> io::Result<TimestampMs> {
        let entries = (segment.time_index_bytes / TimeEntry::SIZE as u64) as u32;
        match last_entry::<TimeEntry>(&FileKind::TimeIndex.path(&self.0, segment.base), entries, segment.base)? {
            Some(entry) if entry.timestamp.0 >= 0 => Ok(entry.timestamp),
            _ => fs::mtime_ms(&FileKind::Log.path(&self.0, segment.base)).map(TimestampMs),
        }
    }

    fn first(&self, segment: &ClosedSegment) -> io::Result<TimestampMs> {
        let file = File::open(&FileKind::Log.path(&self.0, segment.base), OpenMode::Read)?;
        let mut bytes = [0; HEADER_LEN];
        file.read_at(&mut bytes, 0)?;
        if is_legacy(&bytes) {
            return Ok(LegacyEntry::parse_head(&bytes).map_or(TimestampMs::NONE, |entry| entry.timestamp));
        }
        Ok(BatchHeader::of(&bytes).map_or(TimestampMs::NONE, |header| header.max_timestamp()))
    }
}
