//! Writing the indexes of a closed segment anew, after a look-up found that one of them does not agree with the segment.
//!
//! They are made from the segment's heads on the blocking pool, each is written beside the old one, synced, and renamed
//! over it: a crash leaves the old or the new one. Meanwhile look-ups go through the segment itself.

use crate::core::Log;
use crate::format::files::FileKind;
use crate::format::index::{Index, OffsetEntry, TimeEntry};
use crate::format::scan::Scanner;
use crate::removal::disk;
use crate::segment::Segment;
use corelog_base::{Offset, TimestampMs};
use corelog_ring::fs;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The segments whose indexes look-ups found wrong. Shared by a log and its look-ups.
#[derive(Clone, Debug, Default)]
pub struct Suspects(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    any: AtomicBool,
    bases: Mutex<BTreeSet<Offset>>,
}

impl Suspects {
    /// An index of the segment `base` is wrong. True when that is news.
    pub(crate) fn add(&self, base: Offset) -> bool {
        self.0.any.store(true, Ordering::Relaxed);
        self.0.bases.lock().unwrap_or_else(PoisonError::into_inner).insert(base)
    }

    fn first(&self) -> Option<Offset> {
        self.0.bases.lock().unwrap_or_else(PoisonError::into_inner).first().copied()
    }

    fn remove(&self, base: Offset) {
        let mut bases = self.0.bases.lock().unwrap_or_else(PoisonError::into_inner);
        bases.remove(&base);
        self.0.any.store(!bases.is_empty(), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn prefetch(&self) {
        corelog_ring::prefetch::value(&self.0.any);
    }

    fn any(&self) -> bool {
        self.0.any.load(Ordering::Relaxed)
    }
}

/// One segment's indexes to be made. Owns what it needs.
#[derive(Debug)]
pub struct Mending {
    dir: Arc<Path>,
    base: Offset,
    size: u32,
    interval: u32,
    generation: u64,
}

/// What came of it.
#[derive(Debug)]
pub struct Mended {
    offset_entries: u32,
    time_entries: u32,
}

impl Log {
    /// True when [`Self::begin_mend`] has something to do.
    #[inline]
    pub fn has_suspects(&self) -> bool {
        self.suspects.any()
    }

    /// The next closed segment whose indexes are to be written anew. Keep the cleaner from the log until
    /// [`Self::complete_mend`]: a compacted segment has the name of one that it replaces.
    pub fn begin_mend(&mut self) -> Option<Mending> {
        while let Some(base) = self.suspects.first() {
            let closed = self.closed_index_of(base).map(|at| &self.segments[at]);
            match closed.filter(|_| !self.is_offline() && !self.is_replacing()) {
                // The active segment's indexes are written by whoever appends; a start makes them anew.
                None => self.suspects.remove(base),
                Some(segment) => {
                    let (dir, generation) = (self.shared_dir(), self.generation());
                    let interval = self.config().index_interval_bytes;
                    return Some(Mending { dir, base, size: segment.written.size, interval, generation });
                }
            }
        }
        None
    }

    /// Takes the new indexes into use; `None`: they could not be made. Gives the job back if its segment is not what it
    /// was: its files are to be removed, then.
    pub fn complete_mend(&mut self, job: Mending, mended: Option<Mended>) -> Option<Mending> {
        self.suspects.remove(job.base);
        let mended = mended?;
        let same = self.generation() == job.generation;
        let closed = self.closed_index_of(job.base).and_then(|at| self.segments.get_mut(at));
        let Some(segment) = closed.filter(|s| same && s.written.size == job.size) else {
            return Some(job);
        };
        segment.offset_index = Index::on_disk(mended.offset_entries);
        segment.time_index = Index::on_disk(mended.time_entries);
        self.hints.clear();
        None
    }

    fn closed_index_of(&self, base: Offset) -> Option<usize> {
        self.segments.binary_search_by_key(&base, |s| s.base).ok().filter(|at| at + 1 < self.segments.len())
    }
}

impl Mending {
    /// The segment.
    pub fn base(&self) -> Offset {
        self.base
    }

    /// Makes the indexes. Blocking.
    ///
    /// # Errors
    /// `InvalidData` where the segment itself is damaged: nothing is changed. Else of the file system.
    pub fn run(&self) -> io::Result<Mended> {
        let empty = Segment::new(self.base, TimestampMs::NONE);
        let segment =
            Scanner::open(&empty.path(&self.dir), self.size)?.build_indexes(empty, self.interval, |_, _| Ok(()))?;
        let (offsets, times) = (&segment.offset_index, &segment.time_index);
        fs::write_atomic(&FileKind::OffsetIndex.path(&self.dir, self.base), offsets.tail())?;
        fs::write_atomic(&FileKind::TimeIndex.path(&self.dir, self.base), times.tail())?;
        Ok(Mended { offset_entries: offsets.entries::<OffsetEntry>(), time_entries: times.entries::<TimeEntry>() })
    }

    /// Removes indexes whose segment is gone. Blocking.
    pub fn remove(&self) -> io::Result<()> {
        if fs::exists(&FileKind::Log.path(&self.dir, self.base)) {
            return Ok(());
        }
        disk::delete_auxiliary(&FileKind::OffsetIndex.path(&self.dir, self.base))?;
        disk::delete_auxiliary(&FileKind::TimeIndex.path(&self.dir, self.base))
    }
}
