//! Tells when decompressing or recompressing one partition's batches takes too much of a core.
//!
//! A check on the core is cheapest, but delays all other requests of that core. Checks count wherever they run, so a
//! partition stays hot while its load lasts.

use corelog_base::Instant;
use std::cell::Cell;
use std::time::Duration;

/// A partition becomes hot if its checks take more than one such part of a CPU.
const CPU_PARTS: u32 = 5;
/// Allows a burst of 50 ms of checks.
const HOT_ABOVE: Duration = Duration::from_millis(200);
/// Bounds how long a partition stays hot after its load has ended.
const LEVEL_MAX: Duration = Duration::from_secs(1);
/// A longer time may only mean that the thread lost its CPU.
const SAMPLE_MAX: Duration = Duration::from_millis(2);

/// A leaky bucket of the time that checks take.
#[derive(Default)]
pub(super) struct CheckLoad {
    empty_at: Cell<Instant>,
}

impl CheckLoad {
    pub(super) fn record(&self, took: Duration, now: Instant) {
        let empty_at = self.empty_at.get().max(now).plus(took.min(SAMPLE_MAX) * CPU_PARTS);
        self.empty_at.set(empty_at.min(now.plus(LEVEL_MAX)));
    }

    pub(super) fn is_hot(&self, now: Instant) -> bool {
        self.empty_at.get() > now.plus(HOT_ABOVE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one check in each millisecond, and counts those that found the partition hot.
    fn hot_checks(load: &CheckLoad, millis: std::ops::Range<i64>, took_us: u64) -> usize {
        let is_hot = |now: &Instant| {
            load.record(Duration::from_micros(took_us), *now);
            load.is_hot(*now)
        };
        millis.map(|ms| Instant(0).plus_ms(ms)).filter(is_hot).count()
    }

    #[test]
    fn a_light_load_is_never_hot_even_if_its_thread_is_preempted() {
        let load = CheckLoad::default();
        assert_eq!(hot_checks(&load, 0..10_000, 150) + hot_checks(&load, 10_000..10_001, 500_000), 0);
    }

    #[test]
    fn a_saturating_load_is_hot_until_soon_after_it_ends() {
        let load = CheckLoad::default();
        assert!(hot_checks(&load, 0..10_000, 900) > 9_900);
        assert!(hot_checks(&load, 10_000..20_000, 10) < 1_000);
    }
}
