//! One client quota: a [`RateLimiter`] with Kafka's bursts, throttle times and metrics.
//!
//! Kafka divides usage by at least `quota.window.num - 1` samples, so a client that was idle may use that many seconds'
//! worth at once. Here that burst is an advance on the seconds that follow. If it were given on top, the first 30
//! seconds would exceed the quota by a third. Only controller mutations get it on top, as in Kafka (KIP-599).

use super::QuotaType;
use corelog_base::Instant;
use corelog_base::rate_limiter::{Rate, RateLimiter};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Debt beyond this is forgotten, so that one huge request does not lock a user out for days.
pub(super) const DEBT_MAX: Duration = Duration::from_secs(600);

/// `quota.window.num` samples of `quota.window.size.seconds`, or the controller's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindow {
    /// The number of samples.
    pub samples: u32,
    /// The length of one.
    pub sample: Duration,
}

/// The usage of all clients that share one quota.
#[derive(Debug)]
pub struct Bucket {
    /// Units a second, as the bits of an `f64`.
    rate: AtomicU64,
    limiter: RateLimiter,
    /// Usage that is paid by this instant is not throttled.
    advance_until: AtomicU64,
    /// When the last excess was paid.
    exceeded_until: AtomicU64,
    used: AtomicU64,
    throttled: AtomicU64,
    throttled_ms: AtomicU64,
    limits: Limits,
}

#[derive(Debug)]
struct Limits {
    /// How much unused time is saved.
    credit: Duration,
    advance: Duration,
    debt: Duration,
    throttle: Duration,
}

impl Limits {
    fn of(quota_type: QuotaType, QuotaWindow { samples, sample }: QuotaWindow) -> Self {
        let whole = sample.saturating_mul(samples);
        let advance = whole.saturating_sub(sample).max(sample);
        let bytes = Self { credit: sample, advance, debt: DEBT_MAX, throttle: Duration::MAX };
        match quota_type {
            QuotaType::Produce | QuotaType::Fetch => bytes,
            // Kafka bounds these pauses, so that heartbeats still get through.
            QuotaType::Request | QuotaType::Connection => Self { debt: whole, throttle: sample, ..bytes },
            QuotaType::ControllerMutation => Self { credit: whole, advance: Duration::ZERO, ..bytes },
        }
    }
}

impl Bucket {
    /// An unused bucket for `rate` units a second.
    pub fn new(quota_type: QuotaType, rate: f64, window: QuotaWindow) -> Self {
        Self {
            rate: rate.to_bits().into(),
            limiter: RateLimiter::default(),
            advance_until: 0.into(),
            exceeded_until: 0.into(),
            used: 0.into(),
            throttled: 0.into(),
            throttled_ms: 0.into(),
            limits: Limits::of(quota_type, window),
        }
    }

    /// Units a second.
    pub fn rate(&self) -> f64 {
        f64::from_bits(self.rate.load(Relaxed))
    }

    /// A higher rate pays the debt sooner. A lower one does not prolong it: the client kept to the quota it had.
    pub(super) fn set_rate(&self, rate: f64, now: Instant) {
        let factor = f64::from_bits(self.rate.swap(rate.to_bits(), Relaxed)) / rate;
        if factor < 1.0 {
            self.limiter.scale_debt(factor, now);
        }
    }

    /// Records `units` and returns the throttle time.
    pub fn charge(&self, units: u64, now: Instant) -> Duration {
        self.limiter.charge(units, self.begin_charge(now), now);
        self.used.fetch_add(units, Relaxed);
        let throttle = self.throttle_time(now);
        if !throttle.is_zero() {
            self.exceeded_until.store(self.limiter.paid_at().0, Relaxed);
        }
        throttle
    }

    /// Records `units` only if they fit into the quota.
    ///
    /// # Errors
    /// The throttle time that they would have caused.
    pub fn try_charge(&self, units: u64, now: Instant) -> Result<(), Duration> {
        let rate = self.begin_charge(now);
        let charged = self.limiter.try_charge(units, rate, self.allowed_until(now), now);
        charged.map(|()| _ = self.used.fetch_add(units, Relaxed)).map_err(|excess| excess.min(self.limits.throttle))
    }

    /// How long a client has to wait to be within the quota again.
    pub fn throttle_time(&self, now: Instant) -> Duration {
        self.limiter.debt(self.allowed_until(now)).min(self.limits.throttle)
    }

    /// Counts a throttled request, for the metrics.
    pub fn count_throttle(&self, time: Duration) {
        self.throttled.fetch_add(1, Relaxed);
        self.throttled_ms.fetch_add(time.as_millis() as u64, Relaxed);
    }

    /// What the quota allows in one sample.
    pub fn units_per_sample(&self) -> u64 {
        (self.rate() * self.limits.credit.as_secs_f64()) as u64
    }

    /// Units charged, throttled requests, and the sum of their throttle times.
    pub(super) fn totals(&self) -> (u64, u64, Duration) {
        (self.used.load(Relaxed), self.throttled.load(Relaxed), Duration::from_millis(self.throttled_ms.load(Relaxed)))
    }

    /// How long it has been as good as a new one.
    pub(super) fn idle_for(&self, now: Instant) -> Duration {
        now.since(self.limiter.paid_at()).saturating_sub(self.limits.credit)
    }

    fn allowed_until(&self, now: Instant) -> Instant {
        now.max(Instant(self.advance_until.load(Relaxed)))
    }

    /// The terms of a charge. Starts an advance if the bucket was idle; cores that race start the same one.
    fn begin_charge(&self, now: Instant) -> Rate {
        let Limits { credit, advance, debt, .. } = self.limits;
        let credit_max = if advance.is_zero() || self.idle_for(now).is_zero() {
            credit
        } else {
            // A throttled client that only stalled for a moment has not earned a whole burst.
            let earned = now.since(Instant(self.exceeded_until.load(Relaxed))).max(credit);
            self.advance_until.fetch_max(now.plus(advance.min(earned)).0, Relaxed);
            // The advance replaces the credit.
            Duration::ZERO
        };
        let debt_max = self.allowed_until(now).since(now).saturating_add(debt);
        Rate { units_per_second: self.rate(), credit_max, debt_max }
    }
}
