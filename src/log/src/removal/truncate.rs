//! Truncation. It blocks, so a log that serves hands a copy of its state to a job and takes the result back.

use crate::appending::prelude::{write_index_tails, write_snapshot};
use crate::backup::unshare;
use crate::core::Log;
use crate::format::files::{FileKind, LEADER_EPOCH_CHECKPOINT, offsets_of};
use crate::format::intact::IntactBatches;
use crate::format::scan::{Scanned, Scanner};
use crate::format::snapshot;
use crate::gaps::GAPS_FILE;
use crate::reading::hints::Hints;
use crate::recovery::rebuild::{ProducerReplay, replay_producers};
use crate::recovery::recent_batches;
use crate::recovery::recover::create_segment_file;
use crate::recovery::txn_rebuild;
use crate::removal::disk;
use crate::removal::replace::SEGMENT_FILES;
use crate::removal::stray::Remover;
use crate::removal::{Cause, Disposal, Reason};
use crate::segment::{BatchMeta, Segment, TxnIndexState};
use crate::tiered::RemotePrefix;
use corelog_base::{Offset, TimestampMs};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::collections::VecDeque;
use std::io;

/// What a follower removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Truncation {
    /// Everything from the batch that holds this offset on.
    To(Offset),
    /// Everything; the log starts again at this offset.
    StartAt(Offset),
    /// Everything; the log starts again after the records in the remote tier.
    StartAfter(Box<RemotePrefix>),
}

/// Must be given back to [`Log::complete_truncation`].
pub struct TruncationJob {
    log: Log,
    truncation: Truncation,
    disposal: Disposal,
}

impl TruncationJob {
    /// Truncates, durably: a deleted segment that came back after a power cut would overlap new records. Blocking.
    pub fn run(&mut self) -> io::Result<()> {
        match &self.truncation {
            Truncation::To(offset) => drop(self.log.remove_from(*offset, self.disposal)?),
            Truncation::StartAt(offset) => self.log.remove_all(*offset, self.disposal)?,
            Truncation::StartAfter(prefix) => self.log.restart_after(prefix, self.disposal)?,
        }
        fs::sync_dir(&self.log.dir)
    }
}

impl Log {
    /// What becomes of the records that `truncation` removes. A leader's word does not justify deleting committed records, so
    /// `uncommitted_from` is `None` if an unclean election may have left any only here.
    pub fn disposal_for(&self, truncation: &Truncation, uncommitted_from: Option<Offset>) -> Disposal {
        match *truncation {
            Truncation::To(offset) if uncommitted_from.is_some_and(|from| offset.max(self.start) >= from) => {
                Disposal::Delete(Reason::Diverged(offset))
            }
            Truncation::StartAt(start) if start >= self.end_offset() => Disposal::Delete(Reason::BelowLogStart(start)),
            Truncation::StartAfter(ref prefix) => Disposal::Delete(Reason::Uploaded(prefix.end)),
            Truncation::To(_) | Truncation::StartAt(_) => Disposal::Keep(Cause::Truncation),
        }
    }

    /// `None` until the log is idle. Then no write, flush, compaction or retention starts until the job is back.
    pub fn begin_truncation(&mut self, truncation: Truncation, disposal: Disposal) -> Option<TruncationJob> {
        if !self.is_idle() {
            return None;
        }
        self.generation += 1;
        let log = Self {
            emptied: None,
            gaps: self.gaps.clone(),
            partition: self.partition.clone(),
            dir: self.dir.clone(),
            config: self.config.clone(),
            segments: self.segments.clone(),
            tiered: None,
            journal: self.journal.clone(),
            queue: VecDeque::new(),
            epochs: self.epochs.clone(),
            unsynced: self.unsynced.clone(),
            producers: self.producers.clone(),
            hints: Hints::default(),
            suspects: self.suspects.clone(),
            health: self.health.clone(),
            ..*self
        };
        (self.writing, self.flushing, self.replacing) = (true, true, true);
        Some(TruncationJob { log, truncation, disposal })
    }

    /// Takes the job's result. After a failure the log is offline.
    pub fn complete_truncation(&mut self, job: TruncationJob, result: &io::Result<()>) {
        if let Err(error) = result {
            (self.writing, self.flushing, self.replacing) = (false, false, false);
            self.fail(error);
        } else {
            let config = self.config.clone();
            *self = Self { offline: self.offline || job.log.offline, backup_hold: self.backup_hold, ..job.log };
            self.set_config(config);
        }
        self.generation += 1;
    }

    /// Cuts the log so that it ends at `target` or, where a batch spans it, before that batch. What was accepted and
    /// not written is dropped. True when the log became shorter. For records that diverge from the leader's, and are not committed.
    pub fn truncate_to(&mut self, target: Offset) -> io::Result<bool> {
        self.remove_from(target, Disposal::Delete(Reason::Diverged(target)))
    }

    fn remove_from(&mut self, target: Offset, disposal: Disposal) -> io::Result<bool> {
        self.assert_no_job()?;
        self.queue.clear();
        self.reset_accepted();
        if target >= self.written_offset() {
            self.epochs_unwritten |= self.epochs.truncate_from_end(self.written_offset());
            return Ok(false);
        }
        self.revoke_journal_marker()?;
        if self.segments.front().is_some_and(|s| s.base > target) {
            // A tiered log keeps its start offset, or it would give up the remote records when it leads.
            self.remove_all(target.min(self.start), disposal)?;
            return Ok(true);
        }
        let (dir, partition, interval) = (self.dir.clone(), self.partition.clone(), self.config.index_interval_bytes);
        let mut remover = Remover::new(&dir, &partition, disposal);
        while self.active().base > target {
            let Some(segment) = self.segments.pop_back() else { break };
            remover.remove_segment(segment.base)?;
        }
        let snapshots = offsets_of(&self.dir, FileKind::Snapshot)?;
        let segments = self.segments.make_contiguous();
        let mut replay = ProducerReplay::from_snapshot(&dir, segments, &snapshots, target)?;
        replay.read(&dir, segments.split_last().map_or(&[], |(_, closed)| closed))?;
        let active = self.active_mut();
        SEGMENT_FILES.iter().try_for_each(|kind| unshare(&kind.path(&dir, active.base)))?;
        let file = File::open(&active.path(&dir), OpenMode::ReadWrite)?;
        let cut = cut_segment(active, &file, target, interval, &mut replay)?;
        remover.cut_segment(cut.base, cut.written.size.into(), cut.written.next)?;
        *active = cut;
        active.txn_index = TxnIndexState::Entries(txn_rebuild::cut(&dir, active)?);
        write_index_tails(active, &dir)?;
        active.file = Some(file);
        let end = self.written_offset();
        self.epochs.truncate_from_end(end);
        fs::write_replacing(&self.dir.join(LEADER_EPOCH_CHECKPOINT), self.epochs.encode().as_bytes())?;
        self.start = self.start.min(end);
        self.flushed = self.flushed.min(end);
        self.delete_snapshots_after(end)?;
        if end == self.start {
            self.forget_gaps()?;
        }
        self.producers = if replay.from <= end {
            replay.producers
        } else {
            // Compaction has removed the batches just before the snapshot.
            replay_producers(&dir, self.segments.make_contiguous(), &snapshots, end)?
        };
        recent_batches::restore(&dir, self.segments.make_contiguous(), &mut self.producers, TimestampMs(0))?;
        self.after_truncation();
        Ok(true)
    }

    /// Deletes everything and begins anew, empty, at `offset`.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset) -> io::Result<()> {
        self.remove_all(offset, Disposal::Delete(Reason::BelowLogStart(offset)))
    }

    fn remove_all(&mut self, offset: Offset, disposal: Disposal) -> io::Result<()> {
        self.remove_all_segments(offset, disposal)?;
        self.active_mut().file = Some(create_segment_file(&self.dir.clone(), offset)?);
        self.epochs.clear();
        fs::write_replacing(&self.dir.join(LEADER_EPOCH_CHECKPOINT), self.epochs.encode().as_bytes())?;
        self.start = offset;
        self.flushed = offset;
        self.delete_snapshots_after(Offset(-1))?;
        self.producers.clear();
        self.after_truncation();
        Ok(())
    }

    /// Deletes everything and begins anew, empty, after the records in the remote tier. Blocking and durable: the segment
    /// is created last, so that after a crash the log either has the state of `prefix` or ends before it.
    pub fn restart_after(&mut self, prefix: &RemotePrefix, disposal: Disposal) -> io::Result<()> {
        let producers = snapshot::decode(&prefix.producer_snapshot)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the producer snapshot is malformed"))?;
        self.remove_all_segments(prefix.end, disposal)?;
        self.delete_snapshots_after(Offset(-1))?;
        fs::sync_dir(&self.dir)?;
        (self.start, self.flushed) = (prefix.log_start.min(prefix.end), prefix.end);
        (self.epochs, self.producers) = (prefix.epochs.clone(), producers);
        self.epochs.truncate_from_end(prefix.end);
        self.epochs.truncate_from_start(self.start);
        let snapshot_path = self.file_path(FileKind::Snapshot, prefix.end);
        write_snapshot(&snapshot_path, &prefix.producer_snapshot)?;
        fs::sync_file(&snapshot_path)?;
        fs::write_atomic(&self.dir.join(LEADER_EPOCH_CHECKPOINT), self.epochs.encode().as_bytes())?;
        self.active_mut().file = Some(create_segment_file(&self.dir.clone(), prefix.end)?);
        self.after_truncation();
        fs::sync_dir(&self.dir)
    }

    /// Leaves an empty segment at `offset`, which has no file yet.
    fn remove_all_segments(&mut self, offset: Offset, disposal: Disposal) -> io::Result<()> {
        self.assert_no_job()?;
        self.queue.clear();
        self.revoke_journal_marker()?;
        let mut remover = Remover::new(&self.dir, &self.partition, disposal);
        // From the newest: a crash in between leaves a log without a hole.
        for segment in std::mem::take(&mut self.segments).iter().rev() {
            remover.remove_segment(segment.base)?;
        }
        drop(remover);
        self.segments.push_back(Segment::new(offset, self.accepted.created));
        self.forget_gaps()
    }

    /// For a log that has become empty.
    fn forget_gaps(&mut self) -> io::Result<()> {
        let Some(old) = self.gaps.take() else { return Ok(()) };
        disk::delete_auxiliary(&self.dir.join(GAPS_FILE))?;
        self.gaps = old.only_unaccepted_loss().shared();
        // After a failure the warning lasts until a restart.
        self.gaps.iter().for_each(|gaps| _ = gaps.write(&self.dir));
        Ok(())
    }

    fn after_truncation(&mut self) {
        self.tiered = None;
        self.epochs_unwritten = false;
        self.epoch_begun = false;
        (self.unsynced.dir, self.unsynced.epochs) = (true, true);
        self.hints.clear();
        self.charge_producers();
        self.reset_accepted();
        self.check_invariants();
    }

    fn delete_snapshots_after(&self, end: Offset) -> io::Result<()> {
        let mut later = offsets_of(&self.dir, FileKind::Snapshot)?.into_iter().filter(|offset| *offset > end);
        later.try_for_each(|offset| disk::delete_auxiliary(&FileKind::Snapshot.path(&self.dir, offset)))
    }

    fn assert_no_job(&self) -> io::Result<()> {
        if self.writing || self.flushing || self.replacing {
            return Err(io::Error::other(format!(
                "{}: cannot be truncated while I/O on the log is in progress",
                self.partition
            )));
        }
        Ok(())
    }
}

/// The segment as it is when it ends before the batch that holds `target`; its indexes wait in memory. The batches
/// that stay are added to `replay`. Damaged bytes between them stay too, for a repair.
fn cut_segment(
    segment: &Segment,
    file: &File,
    target: Offset,
    interval: u32,
    replay: &mut ProducerReplay,
) -> io::Result<Segment> {
    let mut cut = Segment::new(segment.base, segment.written.created);
    let mut batches =
        IntactBatches::new(file.clone(), 0..file.len()?.min(segment.written.size.into()), segment.base, None);
    let scanner_at =
        |position| Scanner::new(file.clone(), position, segment.written.size.into(), false).without_read_ahead();
    while let Some(batch) = batches.next_batch()?.filter(|batch| batch.offsets.start <= target) {
        if let size @ 1.. = batch.bytes.start as u32 - cut.written.size {
            let (base, last) = (cut.written.next, batch.offsets.start.plus(-1));
            // The header of a damaged batch may still tell what its producer did.
            let mut scanner = scanner_at(cut.written.size.into());
            let damaged =
                scanner.next()?.and_then(Result::ok).filter(|it| (it.meta.base, it.meta.last) == (base, last));
            damaged.iter().for_each(|damaged| replay.add(damaged));
            cut.batch_written(&BatchMeta { base, last, size, max_timestamp: TimestampMs::NONE }, interval);
        }
        if batch.offsets.end > target {
            break;
        }
        let (position, size, header) = (batch.bytes.start, (batch.bytes.end - batch.bytes.start) as u32, batch.header);
        let last = batch.offsets.end.plus(-1);
        let meta = BatchMeta {
            base: header.map_or(last, |it| it.base_offset()),
            last,
            size,
            max_timestamp: batch.max_timestamp,
        };
        cut.batch_written(&meta, interval);
        if !header.is_some_and(|header| header.is_control()) {
            replay.add(&Scanned { position, size, header, meta, whole: None });
        } else if let Some(Ok(marker)) = scanner_at(position).next()? {
            replay.add(&marker);
        }
    }
    Ok(cut)
}
