//! The CPU time of simulated cores. It decides their load.

use corelog_base::Instant;
use std::time::Duration;

/// The CPU time that a core counts for its work.
#[derive(Clone, Copy, Debug, Default)]
pub struct CpuCosts {
    /// For each poll of a task.
    pub poll: Duration,
    /// For each write to a file.
    pub write: Duration,
    /// For each wake-up of a sleeping core.
    pub wake_up: Duration,
    /// Work that would end later than this from now is not counted. So a saturated core shows a load of 1, not its demand.
    pub backlog_max: Duration,
    /// A core's next turn begins when its work is done. Otherwise it begins after a random delay, whatever the work.
    pub delays_turns: bool,
}

/// What a core has done since it started.
#[derive(Clone, Copy, Debug, Default)]
pub struct CoreCounts {
    /// The CPU time that it has used.
    pub cpu_time: Duration,
    /// How often a packet, a message or a timer found it without work.
    pub wake_ups: u64,
    /// Messages that it put into mailboxes.
    pub messages: u64,
}

/// One core's CPU time. A cost is spread over the time that follows it.
#[derive(Default)]
pub(super) struct CpuClock {
    charged: Duration,
    pub(super) busy_until: Instant,
}

impl CpuClock {
    pub(super) fn charge(&mut self, cost: Duration, backlog_max: Duration, now: Instant) {
        let start = self.busy_until.max(now);
        let cost = cost.min(backlog_max.saturating_sub(start.since(now)));
        self.charged += cost;
        self.busy_until = start.plus(cost);
    }

    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.busy_until > now
    }

    pub(super) fn used(&self, now: Instant) -> Duration {
        self.charged - self.busy_until.max(now).since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_uses_at_most_one_cpu_and_drops_work_beyond_its_backlog() {
        let (mut clock, ms) = (CpuClock::default(), Duration::from_millis);
        (0..3).for_each(|_| clock.charge(ms(20), ms(50), Instant(0)));
        assert_eq!([0, 30, 90].map(|at| clock.used(Instant(0).plus(ms(at)))), [ms(0), ms(30), ms(50)]);
    }
}
