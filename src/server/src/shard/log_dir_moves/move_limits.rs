//! What all moves between log directories share, on whatever core they run: how many run at once
//! (`num.replica.alter.log.dirs.threads`), and how much they copy together
//! (`replica.alter.log.dirs.io.max.bytes.per.second`). Pure: the caller waits.

use corelog_base::Instant;
use corelog_base::rate_limiter::{Rate, RateLimiter};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// A move waits no longer at a time: the rate may change meanwhile.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// See the module.
#[derive(Debug, Default)]
pub struct MoveLimits {
    running: AtomicUsize,
    limiter: RateLimiter,
    /// The rate at which the debt was charged.
    bytes_per_second: AtomicU64,
}

impl MoveLimits {
    /// Takes a place for a move, if fewer than `most` run.
    pub fn begin(&self, most: usize) -> bool {
        self.running.try_update(Relaxed, Relaxed, |running| (running < most).then(|| running + 1)).is_ok()
    }

    /// Gives the place back.
    pub fn end(&self) {
        let _ = self.running.try_update(Relaxed, Relaxed, |running| running.checked_sub(1));
    }

    /// How much a move may copy at once, so that pauses stay short; 0: nothing for now.
    pub fn chunk(bytes_per_second: u64, most: u32) -> u32 {
        u32::try_from(bytes_per_second).unwrap_or(most).min(most)
    }

    /// A move copied `bytes`.
    pub fn copied(&self, bytes: u64, bytes_per_second: u64, now: Instant) {
        let bytes_per_second = bytes_per_second.max(1);
        self.follow_rate(bytes_per_second, now);
        let rate =
            Rate { units_per_second: bytes_per_second as f64, credit_max: Duration::ZERO, debt_max: Duration::MAX };
        self.limiter.charge(bytes, rate, now);
    }

    /// How long a move has to wait before it asks again; zero: it may copy.
    pub fn pause(&self, bytes_per_second: u64, now: Instant) -> Duration {
        if bytes_per_second == 0 {
            return PAUSE_MAX;
        }
        self.follow_rate(bytes_per_second, now);
        self.limiter.debt(now).min(PAUSE_MAX)
    }

    /// A higher rate pays the debt sooner. A lower one applies from the next chunk on.
    fn follow_rate(&self, bytes_per_second: u64, now: Instant) {
        let before = self.bytes_per_second.swap(bytes_per_second, Relaxed);
        if before < bytes_per_second {
            self.limiter.scale_debt(before as f64 / bytes_per_second as f64, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn so_many_run_at_once() {
        let limits = MoveLimits::default();
        assert!(limits.begin(2) && limits.begin(2));
        assert!(!limits.begin(2));
        limits.end();
        assert!(limits.begin(2));
        assert!(!limits.begin(0));
    }

    #[test]
    fn all_moves_together_keep_the_rate() {
        let limits = MoveLimits::default();
        let mut now = Instant(5);
        let mut copied = 0;
        // Two moves take turns, each pausing as told.
        for _ in 0..200 {
            let pause = limits.pause(10 * MB, now);
            now = now.plus(pause);
            if limits.pause(10 * MB, now).is_zero() {
                limits.copied(MB / 2, 10 * MB, now);
                copied += MB / 2;
            }
        }
        let seconds = now.since(Instant(5)).as_secs_f64();
        let rate = copied as f64 / seconds / MB as f64;
        assert!((9.5..=10.6).contains(&rate), "{rate} MiB/s");
    }

    #[test]
    fn a_rate_of_nothing_holds_and_none_does_not() {
        let limits = MoveLimits::default();
        assert_eq!((MoveLimits::chunk(0, 1 << 20), limits.pause(0, Instant(0))), (0, PAUSE_MAX));
        limits.copied(100 * MB, u64::MAX, Instant(0));
        assert!(limits.pause(u64::MAX, Instant(0)) < Duration::from_millis(1));
        assert_eq!(MoveLimits::chunk(u64::MAX, 1 << 20), 1 << 20);
        assert_eq!(MoveLimits::chunk(1000, 1 << 20), 1000);
        limits.copied(100 * MB, 1, Instant(0));
        assert_eq!(limits.pause(1, Instant(0)), PAUSE_MAX, "the rate may change");
        assert!(limits.pause(1000 * MB, Instant(0)) <= Duration::from_millis(101), "a raised rate applies at once");
    }
}
