//! Whether a new leader's log ends before the uploaded records.

use crate::{PartitionSegments, Segment};
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_remote_storage::SegmentMetadata;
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

    /// Whether a log with this end has to go on after `uploaded`.
    pub fn is_behind(self, uploaded: Self) -> bool {
        if self.epoch.is_some() { self < uploaded } else { self.offset < uploaded.offset }
    }
}

impl PartitionSegments {
    /// The finished segment with which the latest history ends. After an unclean election another may have higher offsets.
    pub fn last_from(&self, log_start: Offset) -> Option<(LogEnd, &Segment)> {
        self.finished_from(log_start).map(|segment| (LogEnd::of_segment(segment), segment)).max_by_key(|(end, _)| *end)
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
        let known = segments.into_iter().flat_map(|it| it.finished_from(missing.start));
        let (absent, stored): (Vec<_>, Vec<_>) = known.partition(|it| it.end <= missing.end);
        let stored_bytes: u64 = stored.iter().map(|it| u64::from(it.size_bytes)).sum();
        self.oldest_kept.is_some_and(|oldest| absent.iter().all(|it| it.max_timestamp < oldest))
            || self.bytes_min.is_some_and(|min| segments.is_none() || stored_bytes >= min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
