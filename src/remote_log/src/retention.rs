//! Where a leader's log has to start, and which remote segments it deletes.

use crate::{Lineage, Segment, SegmentState};
use corelog_base::{Offset, TimestampMs};
use corelog_log::format::epochs::EpochStart;
use std::ops::Range;

/// The limits for both tiers together.
#[derive(Clone, Copy, Debug)]
pub struct RetentionLimits {
    /// A segment without a record since then has expired.
    pub oldest_kept: Option<TimestampMs>,
    /// `retention.bytes`.
    pub bytes_max: Option<u64>,
    /// Of the remote segments in the lineage, and of what is only in local segments.
    pub bytes: u64,
}

/// Results that need a pass over all of a partition's segments, kept between scans.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The first offsets before the local log that neither tier has.
    pub first_gap: Option<Range<Offset>>,
    /// Of the segments in the lineage, from the log start offset on.
    pub bytes: u64,
    inputs: Inputs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Inputs {
    changes: u64,
    starts: [Offset; 2],
    /// The first and the latest. Where an epoch starts, the log before it is settled.
    epochs: [Option<EpochStart>; 2],
}

impl<'a> Lineage<'a> {
    /// Returns `earlier` if the segments, the start offsets and the leader epochs are unchanged.
    pub fn summarize(self, log_start: Offset, local_start: Offset, earlier: Option<Summary>) -> Summary {
        let epochs = [self.epochs.entries().first().copied(), self.epochs.latest()];
        let inputs = Inputs { changes: self.segments.changes, starts: [log_start, local_start], epochs };
        earlier.filter(|earlier| earlier.inputs == inputs).unwrap_or_else(|| Summary {
            first_gap: self.first_gap(log_start, local_start),
            bytes: self.distinct_spans(log_start).map(|span| u64::from(span.segment.size_bytes)).sum(),
            inputs,
        })
    }

    /// Where the log really starts: a former leader may have deleted segments before this replica learned of its log start
    /// offset, or a crash may have taken the checkpoint.
    ///
    /// That no segment is known is not enough, since the metadata or this replica may be incomplete. The deletion must be
    /// on record, or the leader epochs must have been trimmed there.
    pub fn first_existing(self, log_start: Offset, local_start: Offset) -> Offset {
        let first = self.segments.finished_from(log_start).next().map_or(local_start, |segment| segment.start);
        let trimmed = self.epochs.entries().first().map_or(Offset::ZERO, |entry| entry.start);
        first.min(self.segments.deleted_end.max(trimmed)).clamp(log_start, local_start)
    }

    pub(crate) fn first_gap(self, log_start: Offset, local_start: Offset) -> Option<Range<Offset>> {
        let mut end = log_start;
        for span in self.spans(log_start) {
            if end >= local_start || span.from > end {
                return Some(end..span.from.min(local_start)).filter(|gap| !gap.is_empty());
            }
            end = end.max(span.end);
        }
        Some(end..local_start).filter(|gap| !gap.is_empty())
    }

    /// The log start offset that `limits` ask for. As in Kafka, a segment goes only if the excess is at least its size.
    pub fn retained_from(self, log_start: Offset, limits: RetentionLimits) -> Offset {
        let mut excess = limits.bytes_max.map_or(0, |max| limits.bytes.saturating_sub(max));
        let mut start = log_start;
        for span in self.distinct_spans(log_start) {
            let size = u64::from(span.segment.size_bytes);
            let is_old = limits.oldest_kept.is_some_and(|oldest| span.segment.max_timestamp < oldest);
            let is_expired = is_old || (excess > 0 && excess >= size);
            // Beyond a gap in the remote tier, local records that are not uploaded would be given up too.
            if span.from > start || !(is_expired || span.end <= start) {
                break;
            }
            (start, excess) = (start.max(span.end), excess.saturating_sub(size));
        }
        start
    }

    /// The segments to delete: those before `log_start`, those whose deletion has begun, and abandoned uploads.
    ///
    /// An upload counts as abandoned only when finished segments hold all its offsets. A former leader may still finish
    /// it, and replicas could then delete their copies of records that no other segment has.
    pub fn deletable(self, log_start: Offset) -> impl Iterator<Item = &'a Segment> {
        let oldest = self.segments.iter().take_while(move |segment| segment.start < log_start);
        let is_replaced = move |it: &Segment| self.chain(it.start.max(log_start)).any(|span| span.end >= it.end);
        let unfinished = self.segments.unfinished().filter(move |segment| {
            segment.end > log_start && (segment.state == SegmentState::DeleteStarted || is_replaced(segment))
        });
        oldest.filter(move |segment| segment.end <= log_start).chain(unfinished)
    }
}
