//! The files of a closed segment, for its upload to the remote tier.

use crate::core::Log;
use crate::format::epochs::Epochs;
use crate::format::files::FileKind;
use crate::format::scan::{Scanner, Unsound};
use crate::format::snapshot;
use crate::format::txn_index::{self, AbortedTxn};
use crate::recovery::rebuild::replay_producers;
use crate::recovery::txn_rebuild::aborted_in;
use crate::segment::{Segment, Tail};
use corelog_base::{Offset, TimestampMs};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The next segment to upload. Borrows nothing of the log.
#[derive(Debug)]
pub struct UploadSource {
    /// Where the remote segment starts: at `base`, or at the empty segments before it.
    pub start: Offset,
    /// Its base offset.
    pub base: Offset,
    /// The base offset of the next segment.
    pub next: Offset,
    /// Its bytes.
    pub size: u32,
    /// The leader epochs from the log start offset to `next`.
    pub epochs: Epochs,
    /// The directory of its log.
    pub dir: Arc<Path>,
    /// The local segments up to this one.
    segments: Vec<(Offset, Tail)>,
    index_interval_bytes: u32,
}

/// What is uploaded.
#[derive(Debug)]
pub struct UploadFiles {
    /// The segment.
    pub log: File,
    /// The offset after its last batch. It is before the next segment if the log was compacted, or has lost records.
    pub records_end: Offset,
    /// Its largest timestamp or, if its records have none, when it was written.
    pub max_timestamp: TimestampMs,
    /// `.index`
    pub offset_index: Vec<u8>,
    /// `.timeindex`
    pub time_index: Vec<u8>,
    /// `.txnindex`, unless that is empty.
    pub txn_index: Option<Vec<u8>>,
    /// The producers at the end of the segment.
    pub producer_snapshot: Vec<u8>,
}

impl Log {
    /// Whether [`Self::next_upload`] has a segment.
    pub fn has_upload(&self, last_stable: Offset) -> bool {
        self.upload_index(last_stable).is_some()
    }

    /// The first closed segment that is not uploaded, if it ends at `last_stable` or before. It must be flushed, or a power
    /// cut could leave the log shorter than the remote tier.
    pub fn next_upload(&self, last_stable: Offset) -> Option<UploadSource> {
        let index = self.upload_index(last_stable)?;
        let (segment, next) = (&self.segments[index], self.segments[index + 1].base);
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(next);
        Some(UploadSource {
            start: self.segments[self.segment_index(self.uploaded_end())].base,
            base: segment.base,
            next,
            size: segment.written.size,
            epochs,
            dir: self.dir.clone(),
            segments: self.segments.range(..=index).map(|segment| (segment.base, segment.written)).collect(),
            index_interval_bytes: self.config.index_interval_bytes,
        })
    }

    /// Whether `remote.copy.lag.ms` and `remote.copy.lag.bytes` both hold back the next upload (KIP-1241).
    pub fn is_upload_delayed(&self, now: TimestampMs) -> bool {
        let Some(tiered) = self.config.tiered.filter(|it| it.copy_lag_ms != 0) else { return false };
        let segment = &self.segments[self.segment_index(self.uploaded_end())];
        let age_ms = now.0.saturating_sub(segment.age().unwrap_or(segment.written.created).0);
        // A timestamp in the future must not keep a segment from the store.
        let is_old = tiered.copy_lag_ms > 0 && !(0..tiered.copy_lag_ms).contains(&age_ms);
        let newer_bytes = self.bytes_not_tiered() - u64::from(segment.written.size);
        !is_old && u64::try_from(tiered.copy_lag_bytes).ok().is_none_or(|lag| newer_bytes < lag)
    }

    fn upload_index(&self, last_stable: Offset) -> Option<usize> {
        let is_usable = self.is_copied() && !self.is_offline() && !self.is_replacing();
        let index = self.tiered_offsets().filter(|_| is_usable).map(|_| self.first_not_uploaded())?;
        self.segments
            .get(index + 1)
            .filter(|next| next.base <= last_stable && self.segments[index].synced)
            .map(|_| index)
    }
}

impl UploadSource {
    /// Builds all indexes from the batches: no checksum covers their files, and the other replicas delete theirs after the upload.
    /// Blocking.
    pub fn read(&self) -> io::Result<UploadFiles> {
        let path = FileKind::Log.path(&self.dir, self.base);
        let log = File::open(&path, OpenMode::Read)?;
        let (mut has_gap, mut has_markers) = (false, false);
        let (scanner, empty) =
            (Scanner::new(log.clone(), 0, self.size.into(), false), Segment::new(self.start, TimestampMs::NONE));
        let segment = scanner.build_indexes(empty, self.index_interval_bytes, |batch, next| {
            has_gap |= batch.meta.base > next;
            has_markers |= batch.header.is_some_and(|header| header.is_control());
            let fits =
                batch.meta.base >= next.max(self.base) && (batch.meta.base..self.next).contains(&batch.meta.last);
            fits.then_some(()).ok_or(Unsound::OutOfOrder("a batch has a wrong base offset"))
        })?;
        let aborted = self.aborted(&log, has_markers, has_gap || segment.written.next < self.next)?;
        let replay =
            || self.with_earlier(|segments, snapshots| replay_producers(&self.dir, segments, snapshots, self.next));
        Ok(UploadFiles {
            log,
            records_end: segment.written.next,
            max_timestamp: segment.largest_time().map_or_else(|| fs::mtime_ms(&path).map(TimestampMs), Ok)?,
            offset_index: segment.offset_index.tail().into(),
            time_index: segment.time_index.tail().into(),
            txn_index: Some(txn_index::encode(&aborted)).filter(|bytes| !bytes.is_empty()),
            producer_snapshot: snapshot::read(&self.dir, self.next)
                .map_or_else(|| replay().map(|it| snapshot::encode(&it)), Ok)?,
        })
    }

    fn aborted(&self, log: &File, has_markers: bool, has_gap: bool) -> io::Result<Vec<AbortedTxn>> {
        let mut aborted = Vec::new();
        if has_markers {
            let scanner = Scanner::new(log.clone(), 0, self.size.into(), false);
            aborted = self.with_earlier(|segments, snapshots| {
                aborted_in(scanner, &self.dir, &segments[..segments.len() - 1], snapshots, self.base)
            })?;
        }
        let knows_open_transactions = self.base == Offset::ZERO || snapshot::read(&self.dir, self.base).is_some();
        if has_gap || !knows_open_transactions {
            // The file knows of batches that are gone, so its entries come first.
            aborted.splice(..0, txn_index::read(&FileKind::TxnIndex.path(&self.dir, self.base), self.base)?);
            aborted.sort_by_key(|txn| txn.last);
            aborted.dedup_by_key(|txn| txn.last);
        }
        Ok(aborted)
    }

    /// Calls `read` with the segments up to this one, and their producer snapshots.
    fn with_earlier<T>(&self, read: impl FnOnce(&[Segment], &[Offset]) -> T) -> T {
        let segment = |&(base, written): &(Offset, Tail)| Segment { written, ..Segment::new(base, written.created) };
        let segments: Vec<_> = self.segments.iter().map(segment).collect();
        let has_snapshot = |base: &Offset| fs::exists(&FileKind::Snapshot.path(&self.dir, *base));
        let snapshots: Vec<_> = segments.iter().map(|segment| segment.base).filter(has_snapshot).collect();
        read(&segments, &snapshots)
    }
}
