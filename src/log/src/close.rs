//! Closing a log cleanly. Blocking: the owner takes the log out of its cell, with no job out, and runs
//! these on the blocking pool.

use crate::appending::flush::{sync_all, unsynced_paths};
use crate::appending::prelude::{write_index_tails, write_snapshot};
use crate::core::{Log, Unsynced};
use crate::format::files::{FileKind, LEADER_EPOCH_CHECKPOINT};
use crate::format::snapshot;
use crate::removal::disk;
use crate::segment::TxnIndexState;
use corelog_base::Offset;
use corelog_ring::file::File;
use corelog_ring::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What the checkpoints shall say of a log that was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed {
    /// For `recovery-point-offset-checkpoint`.
    pub recovery_point: Offset,
    /// For `log-start-offset-checkpoint`.
    pub start_offset: Offset,
}

impl Log {
    /// Closes the log so that the next start (or Java's) finds it clean: index files complete and trimmed, a producer
    /// snapshot at the end, everything on the device. What was accepted and not written is not waited for.
    pub fn close(self) -> io::Result<Closed> {
        let (closed, loose) = self.finish()?;
        loose.sync()?;
        loose.journal_marker.as_deref().map_or(Ok(()), disk::delete_auxiliary)?;
        Ok(closed)
    }

    /// The first half of [`Self::close`]: all files are written, what is not on the device is named.
    pub fn finish(mut self) -> io::Result<(Closed, Loose)> {
        if self.is_offline() {
            return Err(io::Error::other("the log directory is offline"));
        }
        let end = self.written_offset();
        let dir = self.dir.clone();
        let dirty = end > self.flushed || self.epochs_unwritten || self.unsynced.any();
        let last = self.segments.len() - 1;
        let (mut written, mut paths) = (Vec::<File>::new(), Vec::new());
        for (i, segment) in self.segments.iter_mut().enumerate().filter(|(_, s)| !s.synced) {
            // Apache Kafka takes the age of a segment from this entry, which a flush does not write.
            segment.finish_time_index();
            let unchanged =
                i == last && !dirty && segment.offset_index.tail().is_empty() && segment.time_index.tail().is_empty();
            if unchanged && segment.txn_index != TxnIndexState::Entries(0) {
                // A flush leaves the active segment's indexes to recovery, but a clean start trusts this one.
                paths.push(FileKind::TxnIndex.path(&dir, segment.base));
            }
            if segment.written.size == 0 || unchanged {
                continue;
            }
            write_index_tails(segment, &dir)?;
            written.extend(segment.file.clone());
            paths.extend(unsynced_paths(segment, &dir));
        }
        written.iter().filter(|file| self.health.is_elsewhere(file)).try_for_each(File::sync_data)?;
        if self.epochs_unwritten {
            fs::write_replacing(&dir.join(LEADER_EPOCH_CHECKPOINT), self.epochs.encode().as_bytes())?;
            self.unsynced.epochs = true;
        }
        if self.unsynced.epochs {
            paths.push(dir.join(LEADER_EPOCH_CHECKPOINT));
        }
        // It also confirms the checkpoints of the log's end.
        let path = FileKind::Snapshot.path(&dir, end);
        if end > Offset::ZERO && (dirty || !fs::exists(&path)) {
            match write_snapshot(&path, &snapshot::encode(&self.producers)) {
                Ok(()) => paths.push(path),
                // A flushed log closes on a full disk too.
                Err(_) if !dirty => disk::delete_auxiliary(&path)?,
                Err(error) => return Err(error),
            }
        }
        paths.extend(self.unsynced.snapshots.iter().map(|s| FileKind::Snapshot.path(&dir, *s)));
        let loose = !paths.is_empty() || (self.unsynced.any() && end > Offset::ZERO);
        let journal_marker = self.journal.and_then(|journal| journal.marker).map(|marker| marker.path(&dir));
        let loose = Loose { dir: loose.then_some(dir), written, paths, created: self.unsynced.created, journal_marker };
        Ok((Closed { recovery_point: end, start_offset: self.start }, loose))
    }
}

/// Files of a closed log that are not on the device yet.
#[derive(Debug)]
pub struct Loose {
    /// The partition's directory; `None`: there is nothing to sync.
    dir: Option<Arc<Path>>,
    /// Still open from writing.
    written: Vec<File>,
    paths: Vec<PathBuf>,
    created: bool,
    pub(super) journal_marker: Option<PathBuf>,
}

impl Loose {
    /// How many syncs it takes.
    pub fn count(&self) -> usize {
        self.dir.as_ref().map_or(0, |_| self.written.len() + self.paths.len() + 1 + 2 * usize::from(self.created))
    }

    /// The other half of a close. Blocking.
    pub fn sync(&self) -> io::Result<()> {
        match &self.dir {
            Some(dir) => sync_all(&self.written, &self.paths, Some(dir), self.created),
            None => Ok(()),
        }
    }
}

impl Unsynced {
    pub(super) fn any(&self) -> bool {
        self.created || self.dir || self.epochs || !self.snapshots.is_empty()
    }
}
