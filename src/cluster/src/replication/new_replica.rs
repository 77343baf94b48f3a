//! When a replica that a reassignment adds has to sync, so that a move trades no copy on a disk for one in the page cache.
//!
//! Invariant: it tells its leader an offset with which it could join the ISR only when the log that it has copied is durable. Records
//! that arrive after that are as recent as those that the old replica has not written back.

use corelog_base::{Instant, Offset};
use std::time::Duration;

/// The kernel's default for `vm.dirty_expire_centisecs`.
const WRITE_BACK_DELAY: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct NewReplica {
    last: Option<CaughtUpFetch>,
}

/// A fetch at or above the high watermark.
#[derive(Clone, Copy, Debug)]
struct CaughtUpFetch {
    offset: Offset,
    required: Offset,
    at: Instant,
}

impl NewReplica {
    /// What has to be durable before a fetch from `end`. `high_watermark` is the leader's, if it has answered.
    /// `None` while the replica is too far behind to join. Under load it would never join if each fetch waited for a sync.
    pub fn required_offset(&mut self, end: Offset, high_watermark: Option<Offset>, now: Instant) -> Option<Offset> {
        let Some(high_watermark) = high_watermark else { return Some(end) };
        if end < high_watermark {
            return None;
        }
        // Above a high watermark that does not keep up, records can be of any age.
        let has_only_recent_records = |last: &CaughtUpFetch| {
            now.since(last.at) < WRITE_BACK_DELAY && (last.offset == end || last.offset < high_watermark)
        };
        let required = self.last.filter(has_only_recent_records).map_or(end, |last| last.required.min(end));
        self.last = Some(CaughtUpFetch { offset: end, required, at: now });
        Some(required)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each fetch is the log end, the high watermark and the second.
    fn required<const N: usize>(fetches: [(i64, Option<i64>, u64); N]) -> [Option<i64>; N] {
        let mut replica = NewReplica::default();
        fetches.map(|(end, high_watermark, second)| {
            let now = Instant(0).plus(Duration::from_secs(second));
            replica.required_offset(Offset(end), high_watermark.map(Offset), now).map(|offset| offset.0)
        })
    }

    #[test]
    fn a_fetch_waits_for_one_sync_at_the_high_watermark_and_again_after_a_long_lag() {
        let fetches = [(5, None, 0), (10, Some(19), 1), (20, Some(20), 2), (25, Some(24), 3), (90, Some(90), 33)];
        assert_eq!(required(fetches), [Some(5), None, Some(20), Some(20), Some(90)]);
    }

    #[test]
    fn each_fetch_waits_for_a_sync_while_the_high_watermark_stands_still() {
        assert_eq!(required([10, 20, 30].map(|end| (end, Some(10), 0))), [10, 20, 30].map(Some));
    }
}
