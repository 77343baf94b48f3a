//! Whether a new leader's log ends before the uploaded records.

use crate::{PartitionSegments, Segment};
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_metadata::recovery::is_inherited;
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

    /// The ends with which the true history may end. There are several only if a recovery's history is shorter than one before it.
    /// Offsets and epochs cannot tell which the store's owner has, so the caller takes the one that was uploaded last.
    pub fn candidates<T>(ends: impl IntoIterator<Item = (Self, T)>) -> Vec<(Self, T)> {
        let supersedes = |end: Self, other: Self| {
            let is_across_recovery = other.epoch.zip(end.epoch).is_some_and(|(old, new)| is_inherited(old, new));
            end >= other && (end.offset >= other.offset || !is_across_recovery)
        };
        let mut candidates = Vec::<(Self, T)>::new();
        for (end, item) in ends {
            candidates.retain(|(other, _)| !supersedes(end, *other));
            if !candidates.iter().any(|(other, _)| supersedes(*other, end)) {
                candidates.push((end, item));
            }
        }
        candidates
    }

    /// Whether a log with this end has to go on after `uploaded`.
    pub fn is_behind(self, uploaded: Self) -> bool {
        if self.epoch.is_some() { self < uploaded } else { self.offset < uploaded.offset }
    }
}

impl PartitionSegments {
    /// The finished segments with which the true history [may end](LogEnd::candidates). After an unclean election another may have
    /// higher offsets.
    pub fn last_from(&self, log_start: Offset) -> Vec<(LogEnd, &Segment)> {
        LogEnd::candidates(self.finished_from(log_start).map(|segment| (LogEnd::of_segment(segment), segment)))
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
    fn only_a_shorter_history_after_a_recovery_leaves_a_choice() {
        let end = |epoch, offset| LogEnd { epoch: Some(LeaderEpoch(epoch)), offset: Offset(offset) };
        for (later, count) in [(end(150_000, 25), 2), (end(150_000, 70), 1), (end(1, 25), 1)] {
            for ends in [[end(0, 20), end(0, 70), later], [later, end(0, 70), end(0, 20)]] {
                let candidates = LogEnd::candidates(ends.map(|it| (it, ())));
                assert!(candidates.len() == count && candidates.contains(&(later, ())), "{ends:?}");
            }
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
