//! Exponential back-off with jitter (Kafka's `ExponentialBackoff`). Pure.

use std::time::Duration;

/// The pauses between attempts: they double from `min` to `max`, and vary by 20 %.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    current: Duration,
}

impl Backoff {
    /// Starts at `min`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, current: min }
    }

    /// The pause after one more failure; never above `max`.
    pub fn next(&mut self, random: u64) -> Duration {
        let pause = (self.current / 1000).saturating_mul(800 + (random % 401) as u32);
        self.current = self.current.saturating_mul(2).min(self.max);
        pause.min(self.max)
    }

    /// After a success.
    pub fn reset(&mut self) {
        self.current = self.min;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_and_start_over_after_a_reset() {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(500));
        assert_eq!([200, 0, 400, 400, 0].map(|random| backoff.next(random).as_millis()), [100, 160, 480, 500, 400]);
        backoff.reset();
        assert_eq!(backoff.next(200).as_millis(), 100);
    }
}
