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
    /// Its log end when it reached the high watermark, and when it was last there.
    caught_up: Option<(Offset, Instant)>,
}

impl NewReplica {
    /// What has to be durable before a fetch from `end`. `lag` is behind the high watermark, if the leader has answered.
    /// `None` while the replica is too far behind to join. Under load it would never join if each fetch waited for a sync.
    pub fn required_offset(&mut self, end: Offset, lag: Option<i64>, now: Instant) -> Option<Offset> {
        match lag {
            None => Some(end),
            Some(1..) => None,
            Some(_) => {
                let recent = self.caught_up.filter(|(_, at)| now.since(*at) < WRITE_BACK_DELAY);
                Some(self.caught_up.insert((recent.map_or(end, |(offset, _)| offset.min(end)), now)).0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_waits_for_one_sync_at_the_high_watermark_and_again_after_a_long_lag() {
        let mut replica = NewReplica::default();
        let fetches =
            [(5, None, 0), (10, Some(9), 1), (20, Some(0), 2), (25, Some(0), 3), (30, Some(9), 20), (90, Some(0), 33)];
        let required = fetches
            .map(|(end, lag, second)| replica.required_offset(Offset(end), lag, Instant(0).plus_ms(second * 1000)));
        assert_eq!(required, [Some(5), None, Some(20), Some(20), None, Some(90)].map(|it| it.map(Offset)));
    }
}
