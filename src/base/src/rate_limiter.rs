//! A token bucket that any number of cores charge without a lock. Pure: the caller waits.
//!
//! Its level is kept as a time: the instant at which the rate will have paid for everything charged so far. The *debt*
//! is how far that instant lies ahead. The rate is an argument of each charge, because most rates are dynamic
//! configuration.

use crate::Instant;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The terms of a charge.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// At a rate of zero, any usage causes the maximum debt.
    pub units_per_second: f64,
    /// How much idle time is saved for a burst.
    pub credit_max: Duration,
    /// Debt beyond this is forgotten.
    pub debt_max: Duration,
}

impl Rate {
    /// When `units` more are paid, if all earlier ones are paid at `paid_at`.
    #[inline]
    fn paid_at_after(self, paid_at: Instant, units: u64, now: Instant) -> Instant {
        let forfeited = now.since(paid_at).saturating_sub(self.credit_max);
        let cost = Duration::from_nanos((units as f64 * 1e9 / self.units_per_second) as u64);
        paid_at.plus(forfeited).plus(cost).min(now.plus(self.debt_max))
    }
}

/// The usage of all who share one rate. A new limiter has its full credit.
#[derive(Debug, Default)]
pub struct RateLimiter {
    paid_at: AtomicU64,
}

impl RateLimiter {
    /// Records `units`.
    #[inline]
    pub fn charge(&self, units: u64, rate: Rate, now: Instant) {
        let charged = |paid_at| Some(rate.paid_at_after(Instant(paid_at), units, now).0);
        let _ = self.paid_at.try_update(Relaxed, Relaxed, charged);
    }

    /// Records `units` only if they are paid by `deadline`.
    ///
    /// # Errors
    /// How long after `deadline` they would be paid.
    pub fn try_charge(&self, units: u64, rate: Rate, deadline: Instant, now: Instant) -> Result<(), Duration> {
        let after = |paid_at| rate.paid_at_after(Instant(paid_at), units, now);
        let charged = |paid_at| Some(after(paid_at).0).filter(|paid_at| *paid_at <= deadline.0);
        self.paid_at.try_update(Relaxed, Relaxed, charged).map(drop).map_err(|paid_at| after(paid_at).since(deadline))
    }

    /// How long it takes until all usage is paid.
    #[inline]
    pub fn debt(&self, now: Instant) -> Duration {
        self.paid_at().since(now)
    }

    /// When all usage is paid, or was.
    #[inline]
    pub fn paid_at(&self) -> Instant {
        Instant(self.paid_at.load(Relaxed))
    }

    /// Multiplies the debt by `factor`, for a change of the rate. Credit stays as it is.
    pub fn scale_debt(&self, factor: f64, now: Instant) {
        let scaled = |paid_at: u64| Some(now.0.saturating_add((paid_at.checked_sub(now.0)? as f64 * factor) as u64));
        let _ = self.paid_at.try_update(Relaxed, Relaxed, scaled);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const START: Instant = Instant(0).plus(Duration::from_secs(1000));
    const RATE: Rate = Rate { units_per_second: 100.0, credit_max: Duration::ZERO, debt_max: Duration::MAX };

    fn charged(units: u64, rate: Rate) -> RateLimiter {
        let limiter = RateLimiter::default();
        limiter.charge(units, rate, START);
        limiter
    }

    #[test]
    fn charges_add_up_and_time_pays_them() {
        let limiter = charged(100, RATE);
        limiter.charge(200, RATE, START);
        assert_eq!([0, 1, 3, 4].map(|at| limiter.debt(START.plus(SECOND * at)).as_secs()), [3, 2, 0, 0]);
    }

    #[test]
    fn idle_time_is_saved_up_to_the_maximum_credit() {
        let rate = Rate { credit_max: SECOND * 2, ..RATE };
        let limiter = charged(300, rate);
        assert_eq!(limiter.debt(START), SECOND);
        let later = START.plus(SECOND * 2);
        limiter.charge(300, rate, later);
        assert_eq!(limiter.debt(later), SECOND * 2);
    }

    #[test]
    fn debt_is_bounded_at_any_rate() {
        for (units_per_second, debt) in [(0.0, SECOND), (f64::MIN_POSITIVE, SECOND), (f64::MAX, Duration::ZERO)] {
            let rate = Rate { units_per_second, debt_max: SECOND, ..RATE };
            assert_eq!(charged(u64::MAX, rate).debt(START), debt, "{units_per_second}");
        }
    }

    #[test]
    fn a_refused_charge_is_not_recorded() {
        let (limiter, deadline) = (charged(100, RATE), START.plus(SECOND * 2));
        assert_eq!(limiter.try_charge(400, RATE, deadline, START), Err(SECOND * 3));
        assert_eq!(limiter.try_charge(100, RATE, deadline, START), Ok(()));
        assert_eq!(limiter.paid_at(), deadline);
    }

    #[test]
    fn scaling_changes_debt_but_not_credit() {
        let limiter = charged(400, RATE);
        limiter.scale_debt(0.25, START);
        assert_eq!(limiter.debt(START), SECOND);
        limiter.scale_debt(0.25, START.plus(SECOND * 9));
        assert_eq!(limiter.paid_at(), START.plus(SECOND));
    }

    #[test]
    fn concurrent_charges_are_all_recorded() {
        let limiter = RateLimiter::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10_000).for_each(|_| limiter.charge(1, RATE, START)));
            }
        });
        assert_eq!(limiter.debt(START), SECOND * 400);
    }
}
