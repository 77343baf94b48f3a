//! A log whose older records are in the remote tier (KIP-405). The log start offset and the leader epochs cover both tiers.
//!
//! ```text
//! log start <= local log start <= verified end <= tiered end <= written
//! ```

use crate::core::Log;
use crate::format::epochs::{EpochStart, Epochs};
use crate::segment::Segment;
use corelog_base::{Offset, TimestampMs};
use std::ops::Range;

/// How far the log is uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieredOffsets {
    /// All local records before this offset are in the remote tier too.
    pub end: Offset,
    /// This broker has read the remote segments before this offset from its own store.
    pub verified_end: Offset,
    /// The last offset that was uploaded. Deletion does not lower it.
    pub highest: Option<Offset>,
}

/// What an empty log has to know about the records before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemotePrefix {
    /// The log start offset.
    pub log_start: Offset,
    /// Where the local log begins.
    pub end: Offset,
    /// The leader epochs up to there.
    pub epochs: Epochs,
    /// The producers at that offset, as a `.snapshot` file.
    pub producer_snapshot: Vec<u8>,
}

/// A local segment that is not uploaded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingUpload {
    pub offsets: Range<Offset>,
    pub bytes: u64,
    /// By the retention of both tiers, once the earlier segments are gone.
    pub is_expired: bool,
}

impl Log {
    /// The first offset that can be read from this broker's disk.
    #[inline]
    pub fn local_start_offset(&self) -> Offset {
        match self.config.tiered {
            None => self.start,
            Some(_) => self.start.max(self.segments[0].base),
        }
    }

    /// True where `offset` can be read only from the remote tier.
    #[inline]
    pub fn is_remote(&self, offset: Offset) -> bool {
        (self.start..self.local_start_offset()).contains(&offset)
    }

    /// `None` until [`Self::set_tiered_end`], and again after a truncation.
    pub fn tiered_offsets(&self) -> Option<TieredOffsets> {
        self.tiered.as_deref().map(|known| TieredOffsets { end: known.end.max(self.start), ..*known })
    }

    /// Notes that finished remote segments hold all local records before `end`.
    pub fn set_tiered_end(&mut self, end: Offset) {
        if self.config.tiered.is_none() {
            return;
        }
        let end = end.min(self.written_offset());
        let highest =
            if end > self.start { Some(end.plus(-1)) } else { self.tiered.as_ref().and_then(|it| it.highest) };
        let verified_end = self.tiered.as_ref().map_or(Offset::ZERO, |it| it.verified_end.min(end));
        self.tiered = Some(Box::new(TieredOffsets { end, verified_end, highest }));
    }

    /// Lets retention delete the local records before `end`.
    pub fn set_verified_end(&mut self, end: Offset) {
        if let Some(known) = &mut self.tiered {
            known.verified_end = end.min(known.end);
        }
    }

    /// Call this periodically: the age of an active segment counts from the last call that found it empty.
    pub fn reset_age_if_empty(&mut self, now: TimestampMs) {
        if self.active().written.size == 0 {
            self.active_mut().written.created = now;
        }
    }

    /// Since when records have waited for their upload, by this broker's clock. The records' own timestamps may be anything.
    pub fn not_uploaded_since(&self) -> Option<TimestampMs> {
        let uploaded = self.tiered_offsets().filter(|known| self.is_copied() && known.end < self.written_offset())?;
        Some(self.segments[self.segment_index(uploaded.end)].written.created)
    }

    /// True where the active segment has to be rolled although nothing is appended, so that it can be uploaded. While other
    /// segments wait, that would only make more of them.
    pub fn is_due_for_upload(&self, now: TimestampMs) -> bool {
        let is_old = |since: TimestampMs| now.0.saturating_sub(since.0) > self.config.segment_ms;
        self.not_uploaded_since().is_some_and(is_old) && self.first_not_uploaded() + 1 == self.segments.len()
    }

    /// Apache Kafka cannot read past an empty remote segment, so the next segment is uploaded with the offsets of empty ones.
    pub(super) fn first_not_uploaded(&self) -> usize {
        let first = self.segment_index(self.uploaded_end());
        let fits_index = |next: &Segment| next.written.next.since(self.segments[first].base) <= i32::MAX.into();
        let pairs = self.segments.range(first..).zip(self.segments.range(first + 1..));
        first + pairs.take_while(|(segment, next)| segment.written.size == 0 && fits_index(next)).count()
    }

    /// Puts `earlier` before the leader epochs. An epoch file that a power cut took is rebuilt from the local segments alone.
    pub fn prepend_epochs(&mut self, earlier: &[EpochStart]) {
        self.epochs.prepend(earlier);
        self.epochs.truncate_from_start(self.start);
        self.epochs_unwritten = true;
    }

    /// Bytes of the local segments that are not uploaded completely, the active one included.
    pub fn bytes_not_tiered(&self) -> u64 {
        let from = self.segment_index(self.uploaded_end());
        self.segments.range(from..).map(|segment| u64::from(segment.written.size)).sum()
    }

    /// Oldest first, with the active segment.
    pub fn pending_uploads(&self, now: TimestampMs) -> Vec<PendingUpload> {
        let Some(config) = self.config.tiered.filter(|_| self.is_copied()) else { return Vec::new() };
        let mut later_bytes = self.bytes_not_tiered();
        let describe = |segment: &Segment| {
            let bytes = u64::from(segment.written.size);
            later_bytes -= bytes;
            let is_old =
                segment.age().is_some_and(|age| (0..now.0.saturating_sub(age.0)).contains(&config.retention_ms));
            let is_excess = u64::try_from(config.retention_bytes).is_ok_and(|max| later_bytes >= max);
            PendingUpload { offsets: segment.base..segment.written.next, bytes, is_expired: is_old || is_excess }
        };
        self.segments.range(self.segment_index(self.uploaded_end())..).map(describe).collect()
    }

    /// Segments and bytes that wait for their upload. The active segment does not count.
    pub fn copy_lag(&self) -> (usize, u64) {
        if !self.is_copied() {
            return (0, 0);
        }
        let segments = self.segments.len() - 1 - self.first_not_uploaded();
        (segments, self.bytes_not_tiered() - u64::from(self.active().written.size))
    }

    /// True where a closed segment has to be flushed before it may be uploaded or deleted.
    pub fn awaits_flush_for_tiering(&self) -> bool {
        self.is_copied() && self.segments.iter().rev().skip(1).any(|segment| !segment.synced)
    }

    /// True where a segment has to be uploaded before it may be deleted.
    pub(super) fn is_copied(&self) -> bool {
        self.config.tiered.is_some_and(|tiered| tiered.copies)
    }

    pub(super) fn uploaded_end(&self) -> Offset {
        self.tiered_offsets().map_or(self.start, |known| known.end)
    }

    /// The first local offset whose remote segment this broker has not read back.
    pub fn verified_end(&self) -> Offset {
        self.tiered.as_ref().map_or(Offset::ZERO, |known| known.verified_end).max(self.local_start_offset())
    }

    /// The oldest segments before `end` that are flushed, which makes the next segment's file durable too. A log without
    /// any segment would start again at its log start offset.
    pub(super) fn flushed_segments_before(&self, end: Offset) -> usize {
        self.segments.range(..self.segment_index(end)).take_while(|segment| segment.synced).count()
    }
}
