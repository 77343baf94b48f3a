//! The files of a closed segment, for its upload to the remote tier.

use crate::core::Log;
use crate::format::epochs::Epochs;
use crate::format::files::FileKind;
use crate::format::index::{Entry, OffsetEntry, TimeEntry};
use crate::format::scan::Scanner;
use crate::format::snapshot;
use crate::format::txn_index;
use crate::producers::Producers;
use crate::reading::segment_time::SegmentTime;
use crate::recovery::mend::build_indexes;
use crate::recovery::rebuild::replay_producers;
use crate::recovery::txn_rebuild::aborted_in;
use crate::segment::{Segment, Tail, TxnIndexState};
use corelog_base::{Offset, TimestampMs};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The next segment to upload. Borrows nothing of the log.
#[derive(Debug)]
pub struct UploadSource {
    /// Its base offset.
    pub base: Offset,
    /// The base offset of the next segment.
    pub next: Offset,
    /// Its bytes.
    pub size: u32,
    /// The leader epochs from the log start offset to `next`.
    pub epochs: Epochs,
    dir: Arc<Path>,
    /// The local segments up to this one.
    segments: Vec<(Offset, Tail)>,
    largest_time: Option<TimestampMs>,
    index_interval_bytes: u32,
    index_entries: (u32, u32),
    has_txn_index: bool,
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
            base: segment.base,
            next,
            size: segment.written.size,
            epochs,
            dir: self.dir.clone(),
            segments: self.segments.range(..=index).map(|segment| (segment.base, segment.written)).collect(),
            largest_time: segment.largest_time().filter(|_| segment.is_age_confirmed),
            index_interval_bytes: self.config.index_interval_bytes,
            index_entries: (segment.offset_index.entries_on_disk(), segment.time_index.entries_on_disk()),
            has_txn_index: segment.txn_index != TxnIndexState::Entries(0),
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
        let index = self.segment_index(self.tiered_offsets().filter(|_| is_usable)?.end);
        self.segments
            .get(index + 1)
            .filter(|next| next.base <= last_stable && self.segments[index].synced)
            .map(|_| index)
    }
}

impl UploadSource {
    /// Blocking. A missing index is an error: without its transaction index a segment would serve aborted records.
    pub fn read(&self) -> io::Result<UploadFiles> {
        let path = |kind: FileKind| kind.path(&self.dir, self.base);
        let index = |kind: FileKind, len: usize| {
            let mut bytes = if len == 0 { Vec::new() } else { fs::read(&path(kind))? };
            bytes.truncate(len);
            io::Result::Ok(bytes)
        };
        let log = File::open(&path(FileKind::Log), OpenMode::Read)?;
        let mut time_index = index(FileKind::TimeIndex, self.index_entries.1 as usize * TimeEntry::SIZE)?;
        let confirm = || SegmentTime::confirm(&self.dir, self.base, self.size).map(|time| time.latest());
        let max_timestamp = self.largest_time.map_or_else(confirm, Ok)?;
        let last_entry = time_index.chunks_exact(TimeEntry::SIZE).last().map(|it| TimeEntry::parse(it, self.base));
        if last_entry.is_some_and(|entry| entry.timestamp != max_timestamp) {
            time_index =
                build_indexes(&self.dir, self.base, self.size, self.index_interval_bytes)?.time_index.tail().into();
        }
        let txn_index = if self.has_txn_index { fs::read(&path(FileKind::TxnIndex))? } else { Vec::new() };
        let Some(mut aborted) = txn_index::decode(&txn_index, self.base) else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its transaction index is malformed"));
        };
        let replay =
            || self.with_earlier(|segments, snapshots| replay_producers(&self.dir, segments, snapshots, self.next));
        let producer_snapshot =
            snapshot::read(&self.dir, self.next).map_or_else(|| replay().map(|it| snapshot::encode(&it)), Ok)?;
        let has_markers = |producers: Producers| producers.iter().any(|(_, it)| it.coordinator_epoch >= 0);
        // No checksum covers the index, and the other replicas delete theirs after the upload.
        if self.has_txn_index || snapshot::decode(&producer_snapshot).is_some_and(has_markers) {
            let scanner = Scanner::new(log.clone(), 0, self.size.into(), false);
            aborted.extend(self.with_earlier(|segments, snapshots| {
                aborted_in(scanner, &self.dir, &segments[..segments.len() - 1], snapshots, self.base)
            })?);
            // The batches decide, if it is known which transactions were open at their start.
            if self.base == Offset::ZERO || snapshot::read(&self.dir, self.base).is_some() {
                aborted.reverse();
            }
            aborted.sort_by_key(|txn| txn.last);
            aborted.dedup_by_key(|txn| txn.last);
        }
        let offset_index = index(FileKind::OffsetIndex, self.index_entries.0 as usize * OffsetEntry::SIZE)?;
        let last_indexed = offset_index.chunks_exact(OffsetEntry::SIZE).last();
        let records_end =
            match self.records_end(&log, last_indexed.map_or(0, |it| OffsetEntry::parse(it, self.base).position))? {
                end if end == self.next => end,
                _ => self.records_end(&log, 0)?,
            };
        if records_end > self.next {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its last batch has offsets of the next segment"));
        }
        Ok(UploadFiles {
            log,
            records_end,
            max_timestamp,
            offset_index,
            time_index,
            txn_index: Some(txn_index::encode(&aborted)).filter(|bytes| !bytes.is_empty()),
            producer_snapshot,
        })
    }

    fn records_end(&self, log: &File, from: u32) -> io::Result<Offset> {
        let last = Scanner::new(log.clone(), from.min(self.size).into(), self.size.into(), false).last_offset()?;
        Ok(last.map_or(self.base, |last| Offset(last.0.saturating_add(1))))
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
