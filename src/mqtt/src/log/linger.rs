//! When a producer waits for more records. Pure.
//!
//! Only while so many connections publish that a core is the limit, even if each has one message in flight.

use corelog_base::Instant;
use std::cell::Cell;
use std::time::Duration;

/// The time between two rounds of requests while many connections publish.
const LINGER: Duration = Duration::from_millis(1);
const PUBLISHERS_MIN: u32 = 200;
/// Publishers are counted in periods of this length.
const PERIOD: Duration = Duration::from_millis(100);

/// Of one core.
#[derive(Default)]
pub struct Linger {
    period: Cell<u32>,
    publishers: Cell<u32>,
    /// The last period that had many publishers.
    busy_period: Cell<Option<u32>>,
    sent_at: Cell<Instant>,
}

fn period_of(now: Instant) -> u32 {
    (now.0 / PERIOD.as_nanos() as u64) as u32
}

impl Linger {
    /// A connection publishes. It keeps `counted_in`.
    pub fn note_publisher(&self, counted_in: &mut u32, now: Instant) {
        let period = period_of(now);
        if std::mem::replace(counted_in, period) != period {
            self.publishers.set(if self.period.replace(period) == period { self.publishers.get() + 1 } else { 1 });
            if self.publishers.get() >= PUBLISHERS_MIN {
                self.busy_period.set(Some(period));
            }
        }
    }

    pub(super) fn note_sent(&self, now: Instant) {
        self.sent_at.set(now);
    }

    /// Until when the next requests wait.
    pub(super) fn end(&self, now: Instant) -> Option<Instant> {
        self.busy_period.get().filter(|busy| period_of(now).wrapping_sub(*busy) <= 1)?;
        Some(self.sent_at.get().plus(LINGER)).filter(|end| *end > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_different_publishers_make_the_producer_wait() {
        let (linger, now, mut one) = (Linger::default(), Instant(0).plus(10 * PERIOD), 0);
        linger.note_sent(now);
        (0..10 * PUBLISHERS_MIN).for_each(|_| linger.note_publisher(&mut one, now));
        assert_eq!(linger.end(now), None);
        (1..PUBLISHERS_MIN).for_each(|_| linger.note_publisher(&mut 0, now));
        assert_eq!((linger.end(now), linger.end(now.plus(LINGER))), (Some(now.plus(LINGER)), None));
        linger.note_sent(now.plus(2 * PERIOD));
        assert_eq!(linger.end(now.plus(2 * PERIOD)), None);
    }
}
