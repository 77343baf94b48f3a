//! Compares a stray log with the partition's log, batch by batch. Blocking.

use super::missing_keys::MissingKeys;
use super::{Reason, disk};
use crate::format::epochs::Epochs;
use crate::format::files::{FileKind, segment_bases};
use crate::format::intact::{IntactBatch, IntactBatches};
use crate::gaps::GapHistory;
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

/// Deletes the first segment of `stray` whose batches are all in `log`, before `safe_end`. Up to there `log` is committed and
/// durable. False if there is no such segment.
pub fn delete_copied_segment(stray: &Path, log: &Path, safe_end: Offset) -> io::Result<bool> {
    for base in segment_bases(stray)?.into_iter().take_while(|base| *base < safe_end) {
        let file = File::open(&FileKind::Log.path(stray, base), OpenMode::Read)?;
        let (mut batches, mut log) =
            (IntactBatches::new(file.clone(), 0..file.len()?, base, None), LogCursor::open(log)?);
        let mut is_copied = true;
        while is_copied && let Some(batch) = batches.next_batch()? {
            is_copied = batches.last_damage().is_none() && batch.offsets.end <= safe_end && log.contains(&batch)?;
        }
        if is_copied && batches.last_damage().is_none() {
            return disk::delete_segment(stray, base, Reason::Copied).map(|()| true);
        }
    }
    Ok(false)
}

/// The log that a stray log is compared with.
#[derive(Clone, Debug, Default)]
pub struct ComparedLog {
    pub dir: PathBuf,
    /// Earlier records do not count.
    pub start: Offset,
    /// Of a tiered log: its start and its leader epochs. A batch from there to `start` is uploaded if the epochs agree with it.
    pub uploaded: Option<(Offset, Epochs)>,
    /// The batch at the offset of damaged bytes is then the one that they held. Otherwise it is a later write.
    pub is_replicated: bool,
    /// By the topic's current policy.
    pub is_compacted: bool,
    pub gaps: GapHistory,
}

/// The result of a whole comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compared {
    /// The end of the log's last batch that stands for one of the stray log.
    pub(super) shared_end: Offset,
    /// The end of the last record that the log lacks.
    pub(crate) needed_until: Option<Offset>,
}

impl Compared {
    /// For a stray log that cannot be read.
    pub const UNREADABLE: Self = Self { shared_end: Offset::ZERO, needed_until: Some(Offset(i64::MAX)) };

    /// `Some` if the stray log is intact and ends at `offset` or before.
    pub fn if_before(stray: &Path, offset: Offset) -> io::Result<Option<Self>> {
        let mut batches = LogBatches::open(stray)?;
        let is_before = batches.next_from(offset)?.is_none() && batches.damaged_at.is_empty();
        Ok(is_before.then_some(Self { shared_end: Offset::ZERO, needed_until: Some(offset) }))
    }

    pub fn shared_end(&self) -> Offset {
        self.shared_end
    }

    pub fn needed_until(&self) -> Option<Offset> {
        self.needed_until
    }

    pub fn has_missing_records(&self) -> bool {
        self.needed_until.is_some()
    }
}

/// A comparison in steps, so that it can be given up.
pub struct Comparison {
    log: ComparedLog,
    stray: LogBatches,
    cursor: LogCursor,
    /// The second pass over a compacted log, which looks for the keys of the batches that it lacks.
    second_pass: Option<LogBatches>,
    pub keys: MissingKeys,
    result: Compared,
}

impl Comparison {
    pub fn open(stray: &Path, log: ComparedLog) -> io::Result<Self> {
        let (stray, cursor) = (LogBatches::open(stray)?, LogCursor::open(&log.dir)?);
        let result = Compared { shared_end: log.start, needed_until: None };
        Ok(Self { log, stray, cursor, second_pass: None, keys: MissingKeys::default(), result })
    }

    /// Compares about `bytes`. Returns the result at the end.
    pub fn step(&mut self, mut bytes: u64) -> io::Result<Option<Compared>> {
        while bytes > 0 {
            let start = self.log.uploaded.as_ref().map_or(self.log.start, |(start, _)| *start);
            match self.second_pass.as_mut().unwrap_or(&mut self.stray).next_from(start)? {
                Some(batch) => {
                    self.add(&batch)?;
                    bytes = bytes.saturating_sub(batch.bytes.end - batch.bytes.start);
                }
                None if self.second_pass.is_none() && self.keys.end_stray() => {
                    self.second_pass = Some(LogBatches::open(&self.log.dir)?);
                }
                None => {
                    let others = self.keys.needed_until().max(self.damage_needed_until()?);
                    let needed_until = self.result.needed_until.max(others.filter(|end| *end > self.log.start));
                    return Ok(Some(Compared { needed_until, ..self.result }));
                }
            }
        }
        Ok(None)
    }

    fn add(&mut self, batch: &IntactBatch) -> io::Result<()> {
        let is_shared = if let Some(log) = &self.second_pass {
            self.keys.add_current(&log.read(batch)?)
        } else {
            let is_shared = match self.log.uploaded.as_ref().filter(|_| batch.offsets.end <= self.log.start) {
                Some((_, epochs)) => {
                    batch.header.is_none_or(|it| epochs.epoch_at(it.last_offset()) == Some(it.leader_epoch()))
                }
                None => self.cursor.contains(batch)?,
            };
            let is_by_key = self.log.is_compacted
                && (!is_shared || batch.header.is_some_and(|header| header.is_control()))
                && self.keys.add_stray(&self.stray.read(batch)?);
            self.result.needed_until =
                self.result.needed_until.max((!is_shared && !is_by_key).then_some(batch.offsets.end));
            is_shared
        };
        if is_shared {
            self.result.shared_end = self.result.shared_end.max(batch.offsets.end);
        }
        Ok(())
    }

    fn damage_needed_until(&self) -> io::Result<Option<Offset>> {
        let (mut log, mut end) = (LogCursor::open(&self.log.dir)?, None);
        for &offset in &self.stray.damaged_at {
            let gaps = &self.log.gaps;
            let is_compacted = offset < gaps.compacted_before && !gaps.is_lost(&(offset..offset.plus(1)));
            let is_gap = log.seek(offset)?.is_some_and(|batch| batch.offsets.start > offset);
            if !self.log.is_replicated || (is_gap && !is_compacted) {
                end = end.max(Some(offset.plus(1)));
            }
        }
        Ok(end)
    }
}
