//! Where a log ends, without a gap before its last batch.
//!
//! No checksum covers a base offset, and only the next batch shows a wrong one. In a compacted log, a single wrong bit could make a
//! stale replica look like the longest.

use crate::Log;
use crate::format::files::FileKind;
use crate::format::index::{Entry, OffsetEntry, last_entry};
use crate::format::scan::Scanner;
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A look at the last batches of the active segment. Borrows nothing of the log.
pub struct EndCheck {
    dir: Arc<Path>,
    base: Offset,
    size: u64,
    end: Offset,
}

impl Log {
    /// `None` if the active segment is empty, so that its name confirms the end.
    pub fn end_check(&self) -> Option<EndCheck> {
        let (base, size) = self.segment_sizes().last().filter(|(_, size)| *size > 0)?;
        Some(EndCheck { dir: self.shared_dir(), base, size, end: self.end_offset() })
    }
}

impl EndCheck {
    /// The end offset if the last batch followed the one before it. Blocking.
    pub fn run(&self) -> io::Result<Offset> {
        let file = File::open(&FileKind::Log.path(&self.dir, self.base), OpenMode::Read)?;
        let position = self.position_before_last_batch().ok().filter(|it| *it < self.size).unwrap_or(0);
        let mut scanner = Scanner::new(file, position, self.size, false);
        let (mut next, mut gap) = ((position == 0).then_some(self.base), 0);
        while let Some(batch) = scanner.next()? {
            let batch = batch.map_err(io::Error::other)?;
            // The old message formats name only their last offset.
            gap = next.filter(|_| batch.header.is_some()).map_or(0, |next| batch.meta.base.since(next).max(0));
            next = Some(batch.meta.last.plus(1));
        }
        Ok(self.end.plus(-gap))
    }

    /// That of the offset index's last entry but one.
    fn position_before_last_batch(&self) -> io::Result<u64> {
        let path = FileKind::OffsetIndex.path(&self.dir, self.base);
        let entries = (fs::len(&path)? / OffsetEntry::SIZE as u64) as u32;
        Ok(last_entry::<OffsetEntry>(&path, entries.saturating_sub(1), self.base)?.map_or(0, |it| it.position.into()))
    }
}
