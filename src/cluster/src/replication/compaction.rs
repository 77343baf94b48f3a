//! Keeps the replicas of a compacted partition equal when one of them is far behind.
//!
//! The leader removes a tombstone or transaction marker `delete.retention.ms` after it first compacted it. A follower that
//! has the records before it and never gets it would keep a deleted key, or an open transaction. The removal shows only as
//! a gap in the fetched offsets. So a follower goes past a gap only where no such removal can be in it, and otherwise
//! copies the leader's log again. A leader keeps the tombstones and markers ahead of a follower that is catching up.

use corelog_base::{Instant, LeaderEpoch, Now, TimestampMs};
use corelog_log::{LogConfig, TimestampType};
use std::time::Duration;

/// A throttled follower may fetch a partition only every few minutes.
const HOLD_MIN: Duration = Duration::from_secs(600);
/// The leader has removed a follower from the ISR by then, and the metadata shows it.
const ELECTABLE_WAIT_MAX: Duration = Duration::from_secs(120);

fn delete_retention(config: &LogConfig) -> Duration {
    Duration::from_millis(config.delete_retention_ms.max(0).unsigned_abs())
}

/// How long after a lagging follower's last progress the leader keeps tombstones and markers for it.
pub fn tombstone_hold(config: &LogConfig) -> Duration {
    delete_retention(config).max(HOLD_MIN)
}

/// True where nothing that was appended after a record of `timestamp` can have outlived `delete.retention.ms`. Half of that
/// time is left for differences between the brokers' clocks.
pub fn is_within_delete_retention(timestamp: TimestampMs, config: &LogConfig, now: Now) -> bool {
    let ahead_ms_max = match config.timestamp_type {
        TimestampType::CreateTime => config.timestamp_after_max_ms,
        TimestampType::LogAppendTime => 0,
    };
    let age_ms = now.wall.0.saturating_sub(timestamp.0);
    timestamp.0 >= 0 && age_ms >= 0 && age_ms.saturating_add(ahead_ms_max) < config.delete_retention_ms / 2
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    epoch: LeaderEpoch,
    began: Instant,
    progressed: Instant,
}

/// A follower's copy of the leader's log, from an empty log up to the high watermark.
///
/// It holds for one leader epoch: another leader may long have removed a tombstone whose key this one still had.
#[derive(Debug, Default)]
pub struct LogCopy {
    attempt: Option<Attempt>,
    /// The leader epoch in which a copy took longer than `delete.retention.ms`.
    slow_in: Option<LeaderEpoch>,
    waiting_since: Option<Instant>,
}

impl LogCopy {
    /// Batches were appended to a log that `was_empty` before, and `is_complete` now.
    pub fn appended(
        &mut self,
        epoch: LeaderEpoch,
        was_empty: bool,
        is_complete: bool,
        config: &LogConfig,
        now: Instant,
    ) {
        let began = if was_empty { Some(now) } else { self.running(epoch, config, now).map(|it| it.began) };
        self.attempt = began.filter(|_| !is_complete).map(|began| Attempt { epoch, began, progressed: now });
        self.slow_in = self.slow_in.filter(|_| !is_complete);
        self.waiting_since = None;
    }

    /// True where the leader has removed no tombstone or marker that this copy needs.
    ///
    /// A Java leader keeps nothing for its followers, so a copy that outlasts `delete.retention.ms` starts again. It does so
    /// once, or a large log would never be copied.
    pub fn may_pass_gap(&self, epoch: LeaderEpoch, config: &LogConfig, now: Instant) -> bool {
        self.running(epoch, config, now)
            .is_some_and(|it| self.slow_in == Some(epoch) || now.since(it.began) < delete_retention(config))
    }

    /// The log may not pass a gap. False while it has to be kept, because the metadata calls this replica `electable`.
    ///
    /// Only committed records are compacted, so the replica lacks some and that metadata is normally just out of date. But an
    /// eligible leader replica that has lost files stays listed until it has caught up, so the wait has a bound.
    pub fn start_again(&mut self, epoch: LeaderEpoch, electable: bool, now: Instant) -> bool {
        if electable && now.since(*self.waiting_since.get_or_insert(now)) < ELECTABLE_WAIT_MAX {
            return false;
        }
        if self.attempt.take().is_some_and(|it| it.epoch == epoch) {
            self.slow_in = Some(epoch);
        }
        self.waiting_since = None;
        true
    }

    fn running(&self, epoch: LeaderEpoch, config: &LogConfig, now: Instant) -> Option<Attempt> {
        self.attempt.filter(|it| it.epoch == epoch && now.since(it.progressed) < tombstone_hold(config) / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);
    const HOUR_MS: i64 = 3_600_000;

    fn second(n: i64) -> Instant {
        Instant(0).plus_ms(n * 1000)
    }

    fn config() -> LogConfig {
        LogConfig { delete_retention_ms: 10_000, ..LogConfig::default() }
    }

    fn begun_at(copy: &mut LogCopy, at: i64) {
        copy.appended(EPOCH, true, false, &config(), second(at));
    }

    #[test]
    fn a_recent_record_vouches_for_a_gap_unless_its_timestamp_may_be_ahead() {
        let now = Now { wall: TimestampMs(100 * HOUR_MS), mono: second(0) };
        let within =
            |hour: i64, config: &LogConfig| is_within_delete_retention(TimestampMs(hour * HOUR_MS), config, now);
        let default = LogConfig::default();
        assert_eq!([101, 100, 90, 89, -1].map(|hour| within(hour, &default)), [false, true, true, false, false]);
        let unchecked = LogConfig { timestamp_after_max_ms: i64::MAX, ..default };
        assert!(!within(100, &unchecked));
        assert!(within(89, &LogConfig { timestamp_type: TimestampType::LogAppendTime, ..unchecked }));
    }

    #[test]
    fn a_copy_passes_gaps_in_its_leader_epoch_until_it_is_complete() {
        let mut copy = LogCopy::default();
        copy.appended(EPOCH, false, false, &config(), second(0));
        assert!(!copy.may_pass_gap(EPOCH, &config(), second(0)), "the log had records before");
        begun_at(&mut copy, 0);
        assert!(copy.may_pass_gap(EPOCH, &config(), second(9)));
        assert!(!copy.may_pass_gap(LeaderEpoch(4), &config(), second(9)));
        copy.appended(EPOCH, false, true, &config(), second(9));
        assert!(!copy.may_pass_gap(EPOCH, &config(), second(9)));
    }

    #[test]
    fn a_slow_copy_starts_again_once_and_then_only_after_a_pause_that_the_leader_may_not_cover() {
        let mut copy = LogCopy::default();
        begun_at(&mut copy, 0);
        assert!(!copy.may_pass_gap(EPOCH, &config(), second(10)) && copy.start_again(EPOCH, false, second(10)));
        begun_at(&mut copy, 10);
        for at in (300..3000).step_by(290) {
            assert!(copy.may_pass_gap(EPOCH, &config(), second(at)));
            copy.appended(EPOCH, false, false, &config(), second(at));
        }
        copy.appended(EPOCH, false, false, &config(), second(3300));
        assert!(!copy.may_pass_gap(EPOCH, &config(), second(3300)));
    }

    #[test]
    fn an_electable_replica_keeps_its_log_for_a_bounded_time() {
        let mut copy = LogCopy::default();
        assert_eq!([5, 124, 125].map(|at| copy.start_again(EPOCH, true, second(at))), [false, false, true]);
    }
}
