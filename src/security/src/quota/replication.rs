//! The rate of throttled replication in one direction, shared by all cores (KIP-73).

use corelog_base::Instant;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Unused time that is saved: a follower only asks again when its fetch has timed out.
const CREDIT: Duration = Duration::from_secs(1);

/// The instant at which the rate will have paid for all bytes so far.
#[derive(Debug, Default)]
pub struct ReplicationQuota(AtomicU64);

impl ReplicationQuota {
    /// Records `bytes`. In-sync replicas are charged but never delayed, so debt beyond `window` is forgotten.
    pub fn charge(&self, bytes: usize, bytes_per_second: u64, window: Duration, now: Instant) {
        let cost = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
        let earliest = now.0.saturating_sub(Instant(0).plus(CREDIT).0);
        let charged = |paid_at: u64| Some(Instant(paid_at.max(earliest)).plus(cost).min(now.plus(window)).0);
        let _ = self.0.fetch_update(Relaxed, Relaxed, charged);
    }

    /// How long throttled replicas have to wait.
    pub fn throttle_time(&self, now: Instant) -> Duration {
        Instant(self.0.load(Relaxed)).since(now)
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
