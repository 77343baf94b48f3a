//! A closed segment's times, read from its files. Blocking.

use super::range::SegmentTimes;
use crate::format::files::FileKind;
use crate::format::scan::Scanner;
use crate::reading::segment_time::{SegmentTime, indexed_time};
use crate::removal::replace::ClosedSegment;
use corelog_base::TimestampMs;
use corelog_ring::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The segments of the log in a directory.
pub struct FileTimes(pub Arc<Path>);

impl SegmentTimes for FileTimes {
    fn largest(&self, segment: &ClosedSegment, horizon: TimestampMs) -> io::Result<TimestampMs> {
        let modified = TimestampMs(fs::mtime_ms(&FileKind::Log.path(&self.0, segment.base))?);
        let indexed = indexed_time(&self.0, segment.base).map_or(modified, |entry| entry.timestamp);
        // No checksum covers the index, so it alone does not make a recent file old.
        if indexed <= horizon && horizon < modified {
            return SegmentTime::confirm(&self.0, segment.base, segment.size, segment.base).map(|time| time.latest());
        }
        Ok(indexed)
    }

    fn first(&self, segment: &ClosedSegment) -> io::Result<TimestampMs> {
        Scanner::open(&FileKind::Log.path(&self.0, segment.base), segment.size)?.first_timestamp()
    }
}
