//! The rate of throttled replication in one direction, shared by all cores (KIP-73).

use corelog_base::Instant;
use corelog_base::rate_limiter::{Rate, RateLimiter};
use std::time::Duration;

/// Unused time that is saved: a follower only asks again when its fetch has timed out.
const CREDIT: Duration = Duration::from_secs(1);

/// The bytes that throttled partitions have replicated.
#[derive(Debug, Default)]
pub struct ReplicationQuota(RateLimiter);

impl ReplicationQuota {
    /// Records `bytes`. In-sync replicas are charged but never delayed, so debt beyond `window` is forgotten.
    pub fn charge(&self, bytes: usize, bytes_per_second: u64, window: Duration, now: Instant) {
        let rate = Rate { units_per_second: bytes_per_second.max(1) as f64, credit_max: CREDIT, debt_max: window };
        self.0.charge(bytes as u64, rate, now);
    }

    /// How long throttled replicas have to wait.
    pub fn throttle_time(&self, now: Instant) -> Duration {
        self.0.debt(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_holds_for_a_follower_that_asks_twice_a_second_and_debt_is_bounded() {
        let (quota, window) = (ReplicationQuota::default(), Duration::from_secs(11));
        let (mut now, mut bytes) = (Instant(0), 0);
        for _ in 0..200 {
            now = now.plus_ms(500);
            while quota.throttle_time(now).is_zero() {
                quota.charge(100, 1000, window, now);
                bytes += 100;
            }
        }
        assert_eq!(bytes, 100_100);
        quota.charge(1 << 30, 0, window, now);
        assert_eq!(quota.throttle_time(now), window);
    }
}
