//! Whether a new leader's log ends before the uploaded records.

use crate::{PartitionSegments, Segment};
use corelog_base::{LeaderEpoch, Offset};
use corelog_remote_storage::SegmentMetadata;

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
