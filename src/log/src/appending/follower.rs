//! Appending the leader's batches as they are.

use crate::appending::append::{AppendInfo, marker_of};
use crate::appending::queue::{Head, QueuedBatch};
use crate::core::Log;
use crate::error::AppendError;
use crate::segment::BatchMeta;
use bytes::Bytes;
use corelog_base::{LeaderEpoch, Now, Offset, TimestampMs};
use corelog_record::legacy::{LegacyEntry, LegacyError, is_legacy};
use corelog_record::{BatchError, BatchHeader, BatchView, HEADER_LEN};
use smallvec::SmallVec;

/// What a follower may append of a fetch response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchedBatches {
    /// So many bytes from the start.
    pub len: usize,
    /// Compaction has removed offsets between them.
    pub has_gaps: bool,
    /// Compaction has removed records from one of them.
    pub lacks_records: bool,
}

impl FetchedBatches {
    /// Ends before a batch that is cut off, and before one of an epoch after `leader_epoch`: the leader was deposed and its
    /// file rewritten while the response was being sent.
    pub fn scan(records: &[u8], mut next: Offset, leader_epoch: LeaderEpoch) -> Self {
        let mut found = Self::default();
        while let Some(rest) = records.get(found.len..) {
            let Some(batch) = BatchMeta::parse(rest) else {
                // The append says what is wrong with it.
                found.len += if found.len == 0 && rest.len() >= HEADER_LEN { rest.len() } else { 0 };
                break;
            };
            let header = BatchHeader::of(rest).filter(|_| !is_legacy(rest));
            if batch.size as usize > rest.len() || header.is_some_and(|header| header.leader_epoch() > leader_epoch) {
                break;
            }
            found.has_gaps |= header.is_some() && batch.base > next;
            found.lacks_records |= header.is_some_and(|it| i64::from(it.count()) <= batch.last.since(batch.base));
            found.len += batch.size as usize;
            next = Offset(batch.last.0.saturating_add(1));
        }
        found
    }
}

/// The checked batch at the front of `bytes`, without a view in message formats 0 and 1. `None` where it is cut off.
fn parse(bytes: &[u8]) -> Result<Option<(BatchMeta, Option<BatchView<'_>>)>, AppendError> {
    let view = if is_legacy(bytes) {
        match LegacyEntry::parse_checked(bytes) {
            Ok(_) => None,
            Err(LegacyError::Truncated) => return Ok(None),
            Err(error) => {
                return Err(AppendError::Malformed(format!("corrupt message of format 0 or 1: {error}")));
            }
        }
    } else {
        match BatchView::parse_checked(bytes) {
            Err(BatchError::Truncated { .. }) => return Ok(None),
            parsed => Some(parsed?),
        }
    };
    Ok(BatchMeta::parse(bytes).map(|meta| (meta, view)))
}

impl Log {
    /// Accepts a leader's batches as they are: offsets must ascend and not begin before the log's end; epochs and
    /// producer state are taken from them. A batch cut off at the end is left out.
    ///
    /// # Errors
    /// See [`AppendError`]; nothing changed then.
    pub fn append_as_follower(&mut self, records: Bytes, now: Now) -> Result<AppendInfo, AppendError> {
        if self.is_offline() {
            return Err(AppendError::Offline);
        }
        let (mut incoming, mut len, mut expected) = (SmallVec::<_, 1>::new(), 0, self.end_offset());
        while let Some((meta, view)) = parse(&records[len..])? {
            if meta.base < expected && incoming.is_empty() {
                return Err(AppendError::UnexpectedOffset { first: meta.base, expected });
            }
            if meta.base < expected || meta.last < meta.base || meta.last.0 == i64::MAX {
                return Err(AppendError::OffsetsOutOfOrder);
            }
            incoming.push((meta, view, records.slice(len..len + meta.size as usize)));
            (len, expected) = (len + meta.size as usize, meta.last.plus(1));
        }
        let first = incoming.first().ok_or_else(|| AppendError::Malformed("no complete batch to append".into()))?;
        let first_offset = first.0.base;
        for (meta, view, bytes) in incoming {
            let Some(batch) = view else {
                self.accept_legacy(meta, bytes, now);
                continue;
            };
            self.epochs_unwritten |= self.epochs.note(batch.header().leader_epoch(), meta.base);
            self.accept(batch.header(), (Head::None, bytes), meta.max_timestamp, marker_of(&batch), now);
        }
        self.check_invariants();
        Ok(AppendInfo {
            first_offset,
            last_offset: self.end_offset().plus(-1),
            log_append_time: TimestampMs::NONE,
            log_start_offset: self.start,
            duplicate: false,
            bytes: len as u32,
        })
    }

    fn accept_legacy(&mut self, meta: BatchMeta, bytes: Bytes, now: Now) {
        if self.accepted.should_roll(self.accepted_base, &meta, &self.config, now.wall) {
            // A compressed message names only its last offset.
            self.accept_roll(self.end_offset().max(meta.last.plus(-i64::from(i32::MAX))), now.wall);
        }
        self.accepted.advance(&meta, self.config.index_interval_bytes);
        let batch = QueuedBatch { head: Head::None, rest: bytes, meta, undo: None, aborted: None };
        self.enqueue(batch);
    }

    /// The largest timestamp in the last segment that has records.
    pub fn newest_segment_timestamp(&self) -> TimestampMs {
        let newest = self.segments.iter().rev().find(|segment| segment.written.size > 0);
        newest.map_or(TimestampMs::NONE, |segment| segment.written.max_time.timestamp)
    }

    /// Closes the segment behind the batches just accepted. Older releases take a gap in the active segment for damage, once the
    /// topic is no longer compacted.
    pub fn roll_after_accepted(&mut self, now: Now) {
        self.accept_roll(self.end_offset(), now.wall);
    }

    /// Forgets what only held under the previous leader: verifications in progress, and an epoch without records, which
    /// the next leader may not know.
    pub fn end_leader_epoch(&mut self) {
        self.producers.forget_verifications();
        self.epoch_begun |= self.epochs.truncate_from_end(self.end_offset());
    }
}
