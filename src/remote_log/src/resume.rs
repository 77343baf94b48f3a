//! Whether a new leader's log ends before the uploaded records.

use crate::{PartitionSegments, Segment};
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_metadata::recovery::is_inherited;
use corelog_remote_storage::SegmentMetadata;
use std::cmp::Ordering;
use std::ops::Range;

/// Where a log or a segment ends. Only committed records are uploaded, so of two ends the higher one has the true history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// Of the last record, if that is known.
    pub epoch: Option<LeaderEpoch>,
    pub offset: Offset,
}

impl LogEnd {
    pub fn of_manifest(metadata: &SegmentMetadata) -> Self {
        Self::of_segment(&Segment::new(metadata, crate::SegmentState::CopyFinished))
    }

    fn of_segment(segment: &Segment) -> Self {
        Self { epoch: Some(segment.epoch_at(segment.end.plus(-1))), offset: segment.end }
    }

    /// Orders histories. A later epoch wins, except across a recovery: the store's true owner goes on after its last record, so a
    /// shorter history in a far later epoch is that of a copy from which the store was taken back.
    pub fn cmp_history(self, other: Self) -> Ordering {
        let is_across_recovery = self.epoch.zip(other.epoch).is_some_and(|(a, b)| is_inherited(a.min(b), a.max(b)));
        if is_across_recovery { self.offset.cmp(&other.offset) } else { Ordering::Equal }.then(self.cmp(&other))
    }

    /// Whether a log with this end has to go on after `uploaded`.
    pub fn is_behind(self, uploaded: Self) -> bool {
        if self.epoch.is_some() { self < uploaded } else { self.offset < uploaded.offset }
    }
}

impl PartitionSegments {
    /// The finished segment with which the latest history ends. After an unclean election another may have higher offsets.
    pub fn last_from(&self, log_start: Offset) -> Option<(LogEnd, &Segment)> {
        self.finished_from(log_start)
            .map(|segment| (LogEnd::of_segment(segment), segment))
            .max_by(|a, b| a.0.cmp_history(b.0))
    }
}

/// A partition's retention for both tiers, to judge the segments that a recovery does not find.
#[derive(Clone, Copy, Debug)]
pub struct PastRetention {
    /// A segment without a record since then has expired.
    pub oldest_kept: Option<TimestampMs>,
    /// The least that `retention.bytes` leaves in the store.
    pub bytes_min: Option<u64>,
}

impl PastRetention {
    /// Whether retention can have deleted the `missing` first offsets. Otherwise their objects may still arrive.
    pub fn explains(self, missing: Range<Offset>, segments: Option<&PartitionSegments>) -> bool {
        let Some(segments) = segments else { return false };
        let (absent, stored): (Vec<_>, Vec<_>) =
            segments.finished_from(missing.start).partition(|it| it.end <= missing.end);
        let last_missing = match (absent.last().filter(|it| it.end == missing.end), &stored[..]) {
            (Some(last), _) => Some(last.max_timestamp.0),
            // An unknown segment is dated by the pace of the next two, with a margin.
            (None, [first, second, ..]) => {
                let pace = second.max_timestamp.0.saturating_sub(first.max_timestamp.0).max(0);
                Some(first.max_timestamp.0.saturating_sub(pace.saturating_mul(2)))
            }
            (None, _) => None,
        };
        let newest = last_missing.map(|last| absent.iter().map(|it| it.max_timestamp.0).fold(last, i64::max));
        let stored_bytes: u64 = stored.iter().map(|it| u64::from(it.size_bytes)).sum();
        newest.zip(self.oldest_kept).is_some_and(|(newest, oldest)| newest < oldest.0)
            || self.bytes_min.is_some_and(|min| stored_bytes >= min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn across_a_recovery_the_longer_history_wins() {
        let end = |epoch, offset| LogEnd { epoch: Some(LeaderEpoch(epoch)), offset: Offset(offset) };
        for (earlier, later) in
            [(end(150_000, 25), end(0, 70)), (end(0, 70), end(150_000, 70)), (end(0, 70), end(1, 25))]
        {
            assert_eq!((earlier.cmp_history(later), later.cmp_history(earlier)), (Ordering::Less, Ordering::Greater));
        }
    }

    #[test]
    fn the_later_epoch_wins_and_then_the_longer_log() {
        let end =
            |epoch: i32, offset| LogEnd { epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)), offset: Offset(offset) };
        let uploaded = end(5, 60);
        for (local, is_behind) in [
            (end(-1, 0), true),
            (end(5, 59), true),
            (end(4, 90), true),
            (end(5, 60), false),
            (end(6, 10), false),
            (end(-1, 60), false),
        ] {
            assert_eq!(local.is_behind(uploaded), is_behind, "{local:?}");
        }
    }
}
