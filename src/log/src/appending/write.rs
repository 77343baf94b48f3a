//! Step two of an append: a log hands out everything that is queued as one job, and takes its result.

use super::prelude::{IndexWrite, Prelude, index_writes};
use super::write_job::{PART_BYTES, Roll, WriteJob};
use crate::appending::queue::Queued;
use crate::backup::BackupHold;
use crate::core::Log;
use crate::error::WriteError;
use crate::format::files::FileKind;
use crate::format::index::{OffsetEntry, TimeEntry};
use crate::format::txn_index::{self, AbortedTxn};
use crate::producers::{FirstSequence, Undo};
use crate::segment::{Segment, TxnIndexState};
use corelog_base::Offset;
use corelog_ring::errno;
use corelog_ring::file::OpenMode;
use std::collections::VecDeque;

/// What became of a write job.
#[derive(Debug)]
pub struct Written {
    /// Everything before this offset is written.
    pub end: Offset,
    /// The job failed: everything accepted at or after `end` is gone, also what was queued behind the job.
    pub failed: Option<WriteError>,
    /// More is queued: take the next job.
    pub more: bool,
    /// A segment was closed: a flush is due, in the background.
    pub rolled: bool,
    /// The batches among those that are gone whose producers the log no longer knows.
    pub lost_first_batches: Vec<FirstSequence>,
}

impl Log {
    /// For a member, as in Kafka. Its topic may be replaced while it is down, so it cannot adopt a log whose id a power
    /// cut has taken, and would lose the records in it.
    pub fn sync_topic_id_before_first_write(&mut self) {
        self.unsynced.topic_id_first = self.unsynced.created;
    }

    /// Takes what is queued, up to the next roll, as one job. `None` when nothing is queued or a job is out.
    pub fn take_write(&mut self) -> Option<WriteJob> {
        if self.writing || self.queue.is_empty() || self.backup_hold == BackupHold::SegmentsAndWrites {
            return None;
        }
        let active = self.active();
        let mut job = WriteJob {
            prelude: None,
            roll: None,
            file: active.file.clone(),
            position: u64::from(active.written.size),
            batches: VecDeque::new(),
            index_bytes: (0, 0),
            len: 0,
            written: 0,
            error: None,
            health: None,
        };
        if self.needs_prelude() {
            self.take_batches_of_one_segment(&mut job);
            job.prelude = self.prepare(&mut job);
        } else {
            // The job takes the queue with its allocation, so an idle log holds none.
            job.batches = std::mem::take(&mut self.queue);
        }
        job.len = job.batches().map(|batch| batch.meta.size as usize).sum();
        job.health = (job.batches.len() > 1 && job.len > PART_BYTES).then(|| self.health.clone());
        self.writing = true;
        Some(job)
    }

    /// False where all that is queued goes to the open active segment, and no other file changes.
    fn needs_prelude(&self) -> bool {
        let active = self.active();
        active.file.is_none()
            || active.written.size == 0
            || active.offset_index.page_due()
            || active.time_index.page_due()
            || self.epochs_unwritten
            || self.epoch_begun
            || self.queue.iter().any(|queued| queued.batch().is_none_or(|batch| batch.aborted.is_some()))
    }

    #[cold]
    fn take_batches_of_one_segment(&mut self, job: &mut WriteJob) {
        if let Some(Queued::Roll { base, snapshot, created }) = self.queue.front_mut() {
            let (dir, snapshot) = (self.dir.clone(), std::mem::take(snapshot));
            job.roll = Some(Box::new(Roll { dir, base: *base, created: *created, snapshot }));
            (job.file, job.position) = (None, 0);
            self.queue.pop_front();
        }
        job.batches = match self.queue.iter().position(|queued| queued.batch().is_none()) {
            Some(count) => self.queue.drain(..count).collect(),
            None => std::mem::take(&mut self.queue),
        };
    }

    /// Decides what must be done before the job writes.
    #[cold]
    fn prepare(&mut self, job: &mut WriteJob) -> Option<Box<Prelude>> {
        let (dir, last) = (&self.dir, self.segments.len() - 1);
        let rolling = job.roll.is_some();
        let active = &mut self.segments[last];
        if rolling {
            active.finish_time_index();
        }
        let mut indexes = Vec::new();
        if rolling || active.offset_index.page_due() || active.time_index.page_due() {
            job.index_bytes = (active.offset_index.tail().len(), active.time_index.tail().len());
            indexes = index_writes(active, dir, rolling);
        }
        let aborted: Vec<AbortedTxn> = job.batches().filter_map(|batch| batch.aborted.as_deref().copied()).collect();
        let txn_index = (!aborted.is_empty()).then(|| {
            let (base, entries) = job.roll.as_ref().map_or((active.base, active.txn_entries()), |roll| (roll.base, 0));
            IndexWrite {
                path: FileKind::TxnIndex.path(dir, base),
                at: u64::from(entries) * txn_index::ENTRY_LEN as u64,
                bytes: txn_index::encode(&aborted),
            }
        });
        let open = match &job.roll {
            Some(roll) => Some((FileKind::Log.path(dir, roll.base), OpenMode::Create)),
            None => {
                // Creating a segment that was deleted by hand would leave a hole in place of its records.
                let mode = if job.position == 0 { OpenMode::Create } else { OpenMode::ReadWrite };
                job.file.is_none().then(|| (active.path(dir), mode))
            }
        };
        let snapshot =
            job.roll.as_mut().map(|r| (FileKind::Snapshot.path(dir, r.base), std::mem::take(&mut r.snapshot)));
        let unwritten = std::mem::take(&mut self.epochs_unwritten) | std::mem::take(&mut self.epoch_begun);
        let epochs = unwritten.then(|| self.epochs.encode());
        self.unsynced.epochs |= epochs.is_some();
        let needed =
            open.is_some() || !indexes.is_empty() || txn_index.is_some() || snapshot.is_some() || epochs.is_some();
        let syncs_topic_id = self.unsynced.topic_id_first && job.position == 0;
        (needed || syncs_topic_id)
            .then(|| Box::new(Prelude { dir: dir.clone(), open, indexes, txn_index, snapshot, epochs, syncs_topic_id }))
    }

    /// Takes a job back. On success its batches are written and readable. On failure everything accepted behind them
    /// is dropped: the cursors, the producers and the epochs go back to what is written. After
    /// [`WriteError::Failed`] the log is offline; the shard takes the whole log directory offline.
    pub fn complete_write(&mut self, job: WriteJob, result: Result<(), WriteError>) -> Written {
        self.writing = false;
        let rolled = job.roll.is_some();
        let mut lost_first_batches = Vec::new();
        let failed = match result {
            Ok(()) => {
                self.job_written(job);
                None
            }
            Err(error) => {
                lost_first_batches = self.roll_back(job);
                match &error {
                    WriteError::Failed(e) => self.fail(e),
                    WriteError::DiskFull(e) if errno::is_disk_full(e) => self.health.set_full(),
                    WriteError::DiskFull(_) => {}
                }
                Some(error)
            }
        };
        self.check_invariants();
        let rolled = rolled && failed.is_none();
        Written { end: self.written_offset(), failed, more: !self.queue.is_empty(), rolled, lost_first_batches }
    }

    fn job_written(&mut self, job: WriteJob) {
        let interval = self.config.index_interval_bytes;
        let active = self.active_mut();
        if job.index_bytes != (0, 0) {
            active.offset_index.tail_written::<OffsetEntry>(job.index_bytes.0);
            active.time_index.tail_written::<TimeEntry>(job.index_bytes.1);
        }
        if let Some(roll) = &job.roll {
            // The old file stays open until it is synced: a file opened anew may not be told of a write that failed.
            active.modified = None;
            self.segments.push_back(Segment::new(roll.base, roll.created));
            self.unsynced.snapshots.push(roll.base);
        }
        if job.opened_new() {
            self.unsynced.dir = true;
        }
        self.used = true;
        job.file.iter().for_each(|file| file.note_appended(job.position, job.len, job.slices()));
        let uses_journal = self.flushes_every_write() && job.roll.is_none();
        match &mut self.journal {
            Some(journal) if uses_journal => journal.written(job.position, job.parts()),
            Some(journal) => journal.release(),
            None => {}
        }
        let active = self.active_mut();
        let aborted_before = active.txn_entries();
        for batch in job.batches() {
            active.batch_written(&batch.meta, interval);
            if batch.aborted.is_some() {
                active.txn_index = TxnIndexState::Entries(active.txn_entries() + 1);
            }
        }
        active.file = job.file;
        let (base, next, size) = (active.base, active.written.next, active.written.size);
        if active.txn_entries() > aborted_before {
            self.unsynced.txn_index = true;
            self.unsynced.dir |= aborted_before == 0;
        }
        self.hints.note_end(base, next, size);
    }

    #[cold]
    fn roll_back(&mut self, job: WriteJob) -> Vec<FirstSequence> {
        let lost = job.batches.into_iter().chain(self.queue.drain(..));
        let undo: Vec<Undo> = lost.filter_map(|queued| queued.into_batch()?.undo).collect();
        let first_batches = undo.iter().filter_map(Undo::first_sequence).collect();
        for one in undo.into_iter().rev() {
            self.producers.undo(one);
        }
        self.charge_producers();
        self.reset_accepted();
        self.epochs.pull_back(self.written_offset());
        self.epochs_unwritten = true;
        first_batches
    }
}
