//! Returns free heap pages to the kernel after the node has grown, for instance by many new replicas.

use corelog_ring::{allocator, runtime};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Less growth than this leaves too few free pages to be worth a release.
const GROWTH_BYTES_MIN: u64 = 32 << 20;

/// Releases what opening the logs has left free, and again after each growth, for ever.
pub(super) async fn release_after_growth() {
    allocator::release_free_memory().await;
    let Some(resident) = allocator::resident_bytes() else { return };
    let mut growth = Growth::new(resident);
    loop {
        runtime::sleep(CHECK_INTERVAL).await;
        if allocator::resident_bytes().is_some_and(|resident| growth.has_ended(resident)) {
            allocator::release_free_memory().await;
        }
    }
}

/// A release locks each heap for milliseconds. So only a new maximum counts, which a steady load does not reach again.
struct Growth {
    /// Resident bytes before the last release.
    maximum: u64,
    /// Resident bytes at the last check.
    previous: u64,
}

impl Growth {
    fn new(resident: u64) -> Self {
        Self { maximum: resident, previous: resident }
    }

    /// True once if the memory has exceeded its maximum by an eighth, and has stopped growing.
    fn has_ended(&mut self, resident: u64) -> bool {
        let step = GROWTH_BYTES_MIN.max(self.maximum / 8);
        let previous = std::mem::replace(&mut self.previous, resident);
        let has_ended = resident >= self.maximum + step && resident < previous + GROWTH_BYTES_MIN;
        if has_ended {
            self.maximum = resident;
        }
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The checks, by their resident MiB, after which memory is released.
    fn releases(start: u64, checks: &[u64]) -> Vec<u64> {
        let mut growth = Growth::new(start << 20);
        checks.iter().copied().filter(|resident| growth.has_ended(resident << 20)).collect()
    }

    #[test]
    fn memory_is_released_once_when_it_has_stopped_growing() {
        assert_eq!(releases(50, &[150, 290, 419, 420, 380, 381]), [420]);
    }

    #[test]
    fn small_growth_and_a_recurring_peak_release_nothing() {
        assert_eq!(releases(50, &[60, 70, 81, 81]), [0; 0]);
        assert_eq!(releases(800, &[830, 860, 890, 899, 900]), [900]);
        assert_eq!(releases(50, &[300, 301, 60, 300, 301, 60, 320, 321]), [301]);
    }
}
