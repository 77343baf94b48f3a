//! Step two of an append: one job writes everything that is queued, with one vectored write.

use crate::appending::queue::{Queued, QueuedBatch};
use crate::backup::BackupHold;
use crate::core::Log;
use crate::directories::health::DirHealth;
use crate::error::WriteError;
use crate::format::files::{FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};
use crate::format::index::{OffsetEntry, TimeEntry};
use crate::format::txn_index::{self, AbortedTxn};
use crate::producers::{FirstSequence, Undo};
use crate::removal::{Reason, disk};
use crate::segment::{Segment, TxnIndexState};
use bytes::{Buf, Bytes};
use corelog_base::{Offset, TimestampMs};
use corelog_ring::errno;
use corelog_ring::file::{Append, File, OpenMode, append_in_ring};
use corelog_ring::runtime::Disk;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A long job is written in parts of more than this, so that a slow disk shows progress. A smaller part might be written on the core.
const PART_BYTES: usize = 2 << 20;

/// A segment to close and one to open, before the data is written.
#[derive(Debug)]
struct Roll {
    dir: Arc<Path>,
    base: Offset,
    created: TimestampMs,
    snapshot: Vec<u8>,
}

/// An index page to write.
#[derive(Clone, Debug)]
struct IndexWrite {
    path: PathBuf,
    at: u64,
    bytes: Vec<u8>,
}

/// The files to prepare before the data: done on the blocking pool, and seldom.
#[derive(Debug)]
struct Prelude {
    dir: Arc<Path>,
    /// The segment file the data goes to, if it is not open yet.
    open: Option<(PathBuf, OpenMode)>,
    indexes: Vec<IndexWrite>,
    /// The entries for the job's abort markers.
    txn_index: Option<IndexWrite>,
    snapshot: Option<(PathBuf, Vec<u8>)>,
    epochs: Option<String>,
    syncs_topic_id: bool,
}

/// Everything that was queued for one segment, to be written at once. Owns what it needs: the shard runs it without
/// holding the log, and must give it back to [`Log::complete_write`] whatever became of it.
#[derive(Debug)]
pub struct WriteJob {
    /// Boxed, like `roll`: most jobs have neither, and a job is moved several times.
    prelude: Option<Box<Prelude>>,
    roll: Option<Box<Roll>>,
    file: Option<File>,
    position: u64,
    /// Without rolls. Usually the log's whole queue, so taking them allocates nothing.
    batches: VecDeque<Queued>,
    /// Bytes of the offset and the time index that the prelude writes.
    index_bytes: (usize, usize),
    /// The bytes of `batches`, and how many of them are in the file.
    len: usize,
    written: usize,
    /// Of an earlier step, for [`Self::run`] to handle.
    error: Option<io::Error>,
    /// Told of each part of a long job. Most have none.
    health: Option<DirHealth>,
}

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

impl WriteJob {
    /// Bytes the job writes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// True when the job only rolls.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    fn batches(&self) -> impl Iterator<Item = &QueuedBatch> {
        self.batches.iter().filter_map(Queued::batch)
    }

    fn parts(&self) -> Vec<Bytes> {
        let mut parts = Vec::with_capacity(2 * self.batches.len());
        for batch in self.batches() {
            parts.extend(Some(batch.head.as_slice()).filter(|head| !head.is_empty()).map(Bytes::copy_from_slice));
            parts.push(batch.rest.clone());
        }
        parts
    }

    fn opened_new(&self) -> bool {
        self.roll.is_some() || self.position == 0
    }

    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        self.batches().flat_map(|batch| [batch.head.as_slice(), &batch.rest])
    }

    /// What an earlier short write has left, and its position.
    fn unwritten(&self) -> (SmallVec<IoSlice<'_>, 4>, u64) {
        let mut skipped = self.written;
        let rest = self.slices().filter_map(|slice| {
            let done = skipped.min(slice.len());
            skipped -= done;
            (done < slice.len()).then(|| IoSlice::new(&slice[done..]))
        });
        (rest.collect(), self.position + self.written as u64)
    }

    /// The segment, if all that remains is one write of a bounded size. Other jobs need [`Self::run`].
    pub fn simple_target(&self) -> Option<&File> {
        self.file.as_ref().filter(|_| self.prelude.is_none() && self.error.is_none() && self.health.is_none())
    }

    /// True if nothing is left for [`Self::run`].
    pub fn is_done(&self) -> bool {
        self.written == self.len && self.prelude.is_none() && self.error.is_none()
    }

    /// Writes what needs no wait, with one call on the core.
    pub fn try_on_core(&mut self) {
        let Some(file) = self.simple_target().filter(|_| !self.is_done()) else { return };
        let result = {
            let (parts, position) = self.unwritten();
            file.try_write_vectored(&parts, position)
        };
        self.note_write(result);
    }

    /// Writes what needs no wait, with one submission for all `jobs` whose device appends through the ring.
    /// What that leaves is tried on the core.
    pub fn try_in_ring(jobs: &mut [Self]) {
        let Some(first) = jobs.iter().find_map(|job| job.simple_target().filter(|it| it.appends_in_ring())) else {
            return;
        };
        let targets = jobs.iter().enumerate().filter_map(|(at, job)| Some((at, job.simple_target()?, job.unwritten())));
        let targets = Vec::from_iter(targets.filter(|(_, file, _)| file.device_number() == first.device_number()));
        let appends = targets.iter().map(|(_, file, (parts, position))| Append { file, parts, position: *position });
        let written = append_in_ring(&Vec::from_iter(appends));
        for (at, bytes) in Vec::from_iter(targets.into_iter().map(|(at, ..)| at).zip(written)) {
            jobs[at].written += bytes;
            jobs[at].try_on_core();
        }
    }

    /// Writes the rest of a job that has a [`Self::simple_target`]. Blocking.
    pub fn write_blocking(&mut self) {
        let Some(file) = self.simple_target() else { return };
        let result = {
            let (mut parts, position) = self.unwritten();
            file.write_blocking(&mut parts, position)
        };
        self.note_write(result.map(|()| self.len - self.written));
    }

    fn note_write(&mut self, result: io::Result<usize>) {
        match result {
            Ok(bytes) => self.written += bytes,
            Err(error) => self.error = Some(error),
        }
    }

    /// Performs the job. Blocking steps (opening, rolling, index pages) run on the blocking pool. When the disk is
    /// full, the torn tail has been cut off before this returns.
    pub async fn run(&mut self) -> Result<(), WriteError> {
        let txn_index =
            self.prelude.as_ref().and_then(|it| it.txn_index.as_ref()).map(|it| Box::new((it.path.clone(), it.at)));
        let result = self.write().await;
        match result {
            Ok(()) => Ok(()),
            Err(error) if errno::is_disk_full(&error) || errno::is_out_of_descriptors(&error) => {
                match Box::pin(self.cut_torn_tail(txn_index)).await {
                    Ok(()) => Err(WriteError::DiskFull(error)),
                    Err(again) => Err(WriteError::Failed(again)),
                }
            }
            Err(error) => Err(WriteError::Failed(error)),
        }
    }

    async fn write(&mut self) -> io::Result<()> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if let Some(prelude) = self.prelude.take() {
            if let Some(file) = Disk::of(&prelude.dir).run_append(move || Prelude::perform(*prelude)).await? {
                self.file = Some(file);
            }
        }
        let Some(file) = &self.file else { return Err(io::Error::other("the segment is not open")) };
        let (mut parts, mut skipped) = (self.parts(), self.written);
        for part in &mut parts {
            let done = skipped.min(part.len());
            part.advance(done);
            skipped -= done;
        }
        let mut rest = parts.into_iter().filter(|part| !part.is_empty()).peekable();
        while rest.peek().is_some() {
            let mut len = 0;
            let part = std::iter::from_fn(|| rest.next_if(|_| len <= PART_BYTES).inspect(|it| len += it.len()));
            file.write_vectored(Vec::from_iter(part), self.position + self.written as u64).await?;
            self.written += len;
            self.health.iter().for_each(DirHealth::note_written);
        }
        Ok(())
    }

    /// `txn_index` is the transaction index that the job may have written to, and its length before.
    async fn cut_torn_tail(&self, txn_index: Option<Box<(PathBuf, u64)>>) -> io::Result<()> {
        let (file, position) = (self.file.clone(), self.position);
        let begun = self.roll.as_ref().map(|roll| (roll.dir.clone(), roll.base));
        let threads = begun.as_ref().map(|(dir, _)| Disk::of(dir)).or(file.as_ref().map(File::disk));
        threads
            .unwrap_or_default()
            .run_append(move || {
                match begun {
                    // What is accepted next may still go to the segment before: a file of a segment that never began would
                    // cut that one off at the next start.
                    Some((dir, base)) => [FileKind::Log, FileKind::Snapshot]
                        .iter()
                        .try_for_each(|kind| disk::delete_file(&kind.path(&dir, base), Reason::TornEnd)),
                    None => file.map_or(Ok(()), |file| {
                        disk::cut(&file, Path::new("the active segment"), position, Reason::TornEnd)
                    }),
                }
            })
            .await?;
        let Some(index) = txn_index else { return Ok(()) };
        Box::pin(corelog_ring::retry::through_shortage(Disk::of(&index.0), index, |index| {
            cut_txn_index(&index.0, index.1)
        }))
        .await
        .1
    }
}

/// An entry without its marker would make the producer's later transactions look aborted. The file is opened only if it has
/// grown, because the write may have failed for lack of descriptors.
fn cut_txn_index(path: &Path, len: u64) -> io::Result<()> {
    if len == 0 {
        disk::delete_auxiliary(path)
    } else if corelog_ring::fs::len(path)? > len {
        disk::cut_auxiliary(&File::open(path, OpenMode::ReadWrite)?, path, len)
    } else {
        Ok(())
    }
}

impl Prelude {
    /// Blocking. The epoch file comes before the first batch of its epoch.
    fn perform(self) -> io::Result<Option<File>> {
        if self.syncs_topic_id {
            corelog_ring::fs::sync_file(&self.dir.join(PARTITION_METADATA))?;
        }
        self.indexes.iter().try_for_each(|write| write_end(&write.path, &write.bytes, write.at))?;
        if let Some((path, bytes)) = self.snapshot {
            write_snapshot(&path, &bytes)?;
        }
        if let Some(text) = self.epochs {
            corelog_ring::fs::write_replacing(&self.dir.join(LEADER_EPOCH_CHECKPOINT), text.as_bytes())?;
        }
        let segment = self.open.map(|(path, mode)| File::open(&path, mode)).transpose()?;
        // Last, so that no lack of descriptors follows it: cutting the entries again takes one too.
        self.txn_index.iter().try_for_each(|write| write_end(&write.path, &write.bytes, write.at))?;
        Ok(segment)
    }
}

/// The pages of both indexes that are not in their files; `all`: also when there is nothing, so that both files
/// exist.
fn index_writes(segment: &Segment, dir: &Path, all: bool) -> Vec<IndexWrite> {
    let write = |kind: FileKind, entries: u32, size: usize, tail: &[u8]| IndexWrite {
        path: kind.path(dir, segment.base),
        at: u64::from(entries) * size as u64,
        bytes: tail.to_vec(),
    };
    let (offset, time) = (&segment.offset_index, &segment.time_index);
    let mut writes = vec![
        write(FileKind::OffsetIndex, offset.entries_on_disk(), 8, offset.tail()),
        write(FileKind::TimeIndex, time.entries_on_disk(), 12, time.tail()),
    ];
    writes.retain(|w| all || !w.bytes.is_empty());
    writes
}

/// Writes an index page or a snapshot, and cuts what stood behind it: nothing valid does.
fn write_end(path: &Path, bytes: &[u8], at: u64) -> io::Result<()> {
    let file = File::open(path, OpenMode::Create)?;
    file.write_at(bytes, at)?;
    let end = at + bytes.len() as u64;
    // Cutting a file that ends there already would be a change of its inode.
    if file.len()? == end { Ok(()) } else { disk::cut_auxiliary(&file, path, end) }
}

/// Writes a producer snapshot. A crash may leave a part of it: its checksum tells. Blocking.
pub(crate) fn write_snapshot(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_end(path, bytes, 0)
}

/// Writes what is missing in a segment's index files. Blocking.
pub(crate) fn write_index_tails(segment: &mut Segment, dir: &Path) -> io::Result<()> {
    for write in index_writes(segment, dir, true) {
        write_end(&write.path, &write.bytes, write.at)?;
    }
    let lens = (segment.offset_index.tail().len(), segment.time_index.tail().len());
    segment.offset_index.tail_written::<OffsetEntry>(lens.0);
    segment.time_index.tail_written::<TimeEntry>(lens.1);
    Ok(())
}
