//! Where a log ends, without the fields of its last batch that nothing confirms.
//!
//! No checksum covers a base offset or a leader epoch, and only the next batch shows a wrong one. A single wrong bit there, or in
//! `leader-epoch-checkpoint`, could make a stale replica look like the latest.

use crate::Log;
use crate::format::files::FileKind;
use crate::format::scan::Scanner;
use corelog_base::{LeaderEpoch, Offset};
use corelog_ring::file::{File, OpenMode};
use std::io;
use std::path::Path;
use std::sync::Arc;

const INDEX_ENTRY_BYTES: u64 = 8;

/// A look at the last batches. Borrows nothing of the log.
pub struct EndCheck {
    dir: Arc<Path>,
    /// The base offset and size of the last segment with batches.
    segment: (Offset, u64),
    /// Otherwise the next segment's name confirms the end offset.
    is_active: bool,
    end: (LeaderEpoch, Offset),
    /// The first offset of the last record's epoch, and the epoch before it.
    epoch_change: Option<(Offset, LeaderEpoch)>,
}

impl Log {
    /// `None` if the log has no batch.
    pub fn end_check(&self) -> Option<EndCheck> {
        let segment = self.segment_sizes().filter(|(_, size)| *size > 0).last()?;
        let end = (self.end_epoch(), self.end_offset());
        let start = self.epochs().entries().iter().rfind(|it| it.start < end.1).map(|it| it.start);
        let epoch_change = start.and_then(|start| Some((start, self.epoch_at(start.plus(-1))?)));
        Some(EndCheck {
            dir: self.shared_dir(),
            segment,
            is_active: segment.0 == self.active_base(),
            end,
            epoch_change,
        })
    }
}

impl EndCheck {
    /// The epoch and end offset as if the last batch had begun neither a new epoch nor after a gap. Blocking.
    pub fn run(&self) -> io::Result<(LeaderEpoch, Offset)> {
        let ((base, size), (mut epoch, mut end)) = (self.segment, self.end);
        let file = File::open(&FileKind::Log.path(&self.dir, base), OpenMode::Read)?;
        let position = self.position_before_last_batch().ok().filter(|it| *it < size).unwrap_or(0);
        let mut scanner = Scanner::new(file, position, size, false);
        let (mut next, mut last) = (Some(base).filter(|_| position == 0), None);
        while let Some(batch) = scanner.next()? {
            let batch = batch.map_err(io::Error::other)?;
            last = batch.header.map(|header| (header, next));
            next = Some(batch.meta.last.plus(1));
        }
        let Some((header, expected_base)) = last else { return Ok(self.end) };
        let before_last = self.epoch_change.filter(|(start, _)| *start >= header.base_offset());
        epoch = before_last.map_or(epoch, |(_, earlier)| earlier).min(header.leader_epoch());
        if let Some(expected) = expected_base.filter(|it| self.is_active && *it < header.base_offset()) {
            end = end.plus(-header.base_offset().since(expected));
        }
        Ok((epoch, end))
    }

    /// That of the offset index's last entry but one.
    fn position_before_last_batch(&self) -> io::Result<u64> {
        let index = File::open(&FileKind::OffsetIndex.path(&self.dir, self.segment.0), OpenMode::Read)?;
        let Some(entry) = (index.len()? / INDEX_ENTRY_BYTES).checked_sub(2) else { return Ok(0) };
        let mut position = [0; 4];
        index.read_at(&mut position, entry * INDEX_ENTRY_BYTES + 4)?;
        Ok(u32::from_be_bytes(position).into())
    }
}
