//! Writes a job's batches: through the ring, on the core or on a thread of the disk.

use super::prelude::Prelude;
use crate::appending::queue::{Queued, QueuedBatch};
use crate::directories::health::DirHealth;
use crate::error::WriteError;
use crate::format::files::FileKind;
use crate::removal::{Reason, disk};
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
pub(super) const PART_BYTES: usize = 2 << 20;

/// A segment to close and one to open, before the data is written.
#[derive(Debug)]
pub(super) struct Roll {
    pub(super) dir: Arc<Path>,
    pub(super) base: Offset,
    pub(super) created: TimestampMs,
    pub(super) snapshot: Vec<u8>,
}

/// Everything that was queued for one segment, to be written at once. Owns what it needs: the shard runs it without
/// holding the log, and must give it back to [`crate::Log::complete_write`] whatever became of it.
#[derive(Debug)]
pub struct WriteJob {
    /// Boxed, like `roll`: most jobs have neither, and a job is moved several times.
    pub(super) prelude: Option<Box<Prelude>>,
    pub(super) roll: Option<Box<Roll>>,
    pub(super) file: Option<File>,
    pub(super) position: u64,
    /// Without rolls. Usually the log's whole queue, so taking them allocates nothing.
    pub(super) batches: VecDeque<Queued>,
    /// Bytes of the offset and the time index that the prelude writes.
    pub(super) index_bytes: (usize, usize),
    /// The bytes of `batches`, and how many of them are in the file.
    pub(super) len: usize,
    pub(super) written: usize,
    /// Of an earlier step, for [`Self::run`] to handle.
    pub(super) error: Option<io::Error>,
    /// Told of each part of a long job. Most have none.
    pub(super) health: Option<DirHealth>,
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

    pub(super) fn batches(&self) -> impl Iterator<Item = &QueuedBatch> {
        self.batches.iter().filter_map(Queued::batch)
    }

    pub(super) fn parts(&self) -> Vec<Bytes> {
        let mut parts = Vec::with_capacity(2 * self.batches.len());
        for batch in self.batches() {
            parts.extend(Some(batch.head.as_slice()).filter(|head| !head.is_empty()).map(Bytes::copy_from_slice));
            parts.push(batch.rest.clone());
        }
        parts
    }

    pub(super) fn opened_new(&self) -> bool {
        self.roll.is_some() || self.position == 0
    }

    pub(super) fn slices(&self) -> impl Iterator<Item = &[u8]> {
        self.batches().flat_map(|batch| [batch.head.as_slice(), &batch.rest])
    }

    /// What an earlier short write has left, and its position.
    fn unwritten(&self) -> (SmallVec<IoSlice<'_>, 4>, u64) {
        let rest = without_first(self.written, self.slices()).map(IoSlice::new);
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
        let mut rest = without_first(self.written, self.parts().into_iter()).peekable();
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

/// What remains of `parts` behind their first `bytes`.
fn without_first<T: Buf>(mut bytes: usize, parts: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    parts.filter_map(move |mut part| {
        let skipped = bytes.min(part.remaining());
        part.advance(skipped);
        bytes -= skipped;
        part.has_remaining().then_some(part)
    })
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
