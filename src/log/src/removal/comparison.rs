//! Compares a stray log with the partition's log, batch by batch. Blocking.

use crate::format::files::{FileKind, segment_bases};
use crate::format::intact::{IntactBatch, IntactBatches};
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

/// The intact batches of all segments in a directory.
pub struct LogBatches {
    dir: PathBuf,
    bases: VecDeque<Offset>,
    current: Option<IntactBatches>,
    /// The offsets at which bytes were skipped, at most one for each segment.
    damaged_at: Vec<Offset>,
}

impl LogBatches {
    pub fn open(dir: &Path) -> io::Result<Self> {
        Ok(Self { dir: dir.to_owned(), bases: segment_bases(dir)?.into(), current: None, damaged_at: Vec::new() })
    }

    /// The next batch that ends after `offset`.
    pub fn next_from(&mut self, offset: Offset) -> io::Result<Option<IntactBatch>> {
        loop {
            match self.current.as_mut().map(IntactBatches::next_batch).transpose()?.flatten() {
                Some(batch) if batch.offsets.end > offset => return Ok(Some(batch)),
                Some(_) => continue,
                None => self.damaged_at.extend(self.current.take().and_then(|it| it.last_damage())),
            }
            let Some(base) = self.bases.pop_front() else { return Ok(None) };
            if self.bases.front().is_none_or(|next| *next > offset) {
                let file = File::open(&FileKind::Log.path(&self.dir, base), OpenMode::Read)?;
                self.current = Some(IntactBatches::new(file.clone(), 0..file.len()?, base, None));
            }
        }
    }

    /// The bytes of the batch that was returned last.
    pub fn read(&self, batch: &IntactBatch) -> io::Result<Vec<u8>> {
        self.current.as_ref().ok_or(io::ErrorKind::UnexpectedEof)?.read(batch)
    }
}

/// Looks up ascending offsets in a log.
pub struct LogCursor {
    batches: LogBatches,
    current: Option<IntactBatch>,
}

impl LogCursor {
    pub fn open(dir: &Path) -> io::Result<Self> {
        Ok(Self { batches: LogBatches::open(dir)?, current: None })
    }

    fn seek(&mut self, offset: Offset) -> io::Result<Option<&IntactBatch>> {
        if self.current.as_ref().is_none_or(|batch| batch.offsets.end <= offset) {
            self.current = self.batches.next_from(offset)?;
        }
        Ok(self.current.as_ref())
    }

    /// Whether the log has `batch`, intact and at the same offsets.
    pub fn contains(&mut self, batch: &IntactBatch) -> io::Result<bool> {
        Ok(self
            .seek(batch.offsets.end.plus(-1))?
            .is_some_and(|it| (it.offsets.end, it.crc) == (batch.offsets.end, batch.crc)))
    }
}

/// A comparison in steps, so that it can be given up.
pub struct Comparison {
    stray: LogBatches,
    log: LogCursor,
    start: Offset,
    is_replicated: bool,
    /// The end of the last batch that both have.
    pub shared_end: Offset,
    /// The stray log is redundant once the log starts here or later.
    pub needed_until: Offset,
}

impl Comparison {
    /// Records before `start` do not count. In a log that `is_replicated`, the batch at the offset of damaged bytes is the one
    /// that they held; elsewhere it is a later write.
    pub fn open(stray: &Path, log: &Path, start: Offset, is_replicated: bool) -> io::Result<Self> {
        let (stray, log) = (LogBatches::open(stray)?, LogCursor::open(log)?);
        Ok(Self { stray, log, start, is_replicated, shared_end: start, needed_until: start })
    }

    /// Compares about `bytes`. True at the end.
    pub fn step(&mut self, mut bytes: u64) -> io::Result<bool> {
        while bytes > 0 {
            let Some(batch) = self.stray.next_from(self.start)? else { return self.compare_damage().map(|()| true) };
            let end = if self.log.contains(&batch)? { &mut self.shared_end } else { &mut self.needed_until };
            *end = batch.offsets.end.max(*end);
            bytes = bytes.saturating_sub(batch.bytes.end - batch.bytes.start);
        }
        Ok(false)
    }

    fn compare_damage(&mut self) -> io::Result<()> {
        let mut log = LogCursor::open(&self.log.batches.dir)?;
        for &offset in &self.stray.damaged_at {
            if !self.is_replicated || log.seek(offset)?.is_some_and(|batch| batch.offsets.start > offset) {
                self.needed_until = self.needed_until.max(offset.plus(1));
            }
        }
        Ok(())
    }
}
