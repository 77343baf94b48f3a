//! A broker's rate of uploads or of remote reads (KIP-956).

use corelog_base::rate_limiter::{Rate, RateLimiter};
use corelog_ring::{clock, runtime};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A quota that is lifted takes effect within this time.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
const CREDIT_MAX: Duration = Duration::from_secs(1);
const DEBT_MAX: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Quota {
    limiter: RateLimiter,
    /// The rate by which the debt was computed; 0 while there is no limit, which forgives the debt.
    rate: AtomicU64,
}

impl Quota {
    /// Waits until what was charged before is paid for. `rate` gives the bytes per second that are in force.
    pub(super) async fn until_allowed(&self, rate: impl Fn() -> Option<u64>) {
        while let Some(rate) = rate() {
            let before = self.rate.swap(rate, Ordering::Relaxed);
            if before != rate {
                self.limiter.scale_debt(before as f64 / rate as f64, clock::mono());
            }
            match self.limiter.debt(clock::mono()) {
                Duration::ZERO => return,
                debt => runtime::sleep(debt.min(RECHECK_INTERVAL)).await,
            }
        }
        self.rate.store(0, Ordering::Relaxed);
    }

    pub(super) fn charge(&self, bytes: u64, rate: Option<u64>) {
        if let Some(rate) = rate {
            let rate = Rate { units_per_second: rate as f64, credit_max: CREDIT_MAX, debt_max: DEBT_MAX };
            self.limiter.charge(bytes, rate, clock::mono());
        }
    }
}
