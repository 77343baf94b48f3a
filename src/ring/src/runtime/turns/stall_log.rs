//! Logs long turns, with what the thread did meanwhile.
//!
//! Reading the thread's times takes system calls, so a turn is measured from a sample that is a little older than it.

use super::UNKNOWN;
use super::history::{LongTurn, StallCause};
use super::steps::task_name;
use corelog_base::Instant;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LONG_TURN: Duration = Duration::from_millis(100);
/// Within this time of a line, a turn is logged only if it is twice as long, or is the fault of another task.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A core takes a sample when its turns add up to this within [`WORK_WINDOW`], which an idle core's do not.
const WORK_PER_SAMPLE: Duration = Duration::from_millis(20);
const WORK_WINDOW: Duration = Duration::from_secs(5);

static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// No core logs a stall after this, so that a stopping process decides its last line.
pub fn stop_logging_stalls() {
    IS_STOPPED.store(true, Ordering::Relaxed);
}

/// Totals since the thread started.
#[derive(Clone, Copy)]
pub(super) struct ThreadTimes {
    cpu: Duration,
    /// Runnable, but without a CPU. `None` if the kernel does not tell.
    cpu_wait: Option<Duration>,
}

impl ThreadTimes {
    #[cold]
    pub(super) fn read() -> Self {
        Self {
            cpu: Duration::from_nanos(crate::clock::cpu_of_this_thread()),
            cpu_wait: crate::clock::cpu_wait_of_this_thread(),
        }
    }
}

/// Decides when one core samples its times, and which turns it logs.
#[derive(Default)]
pub(super) struct StallLog {
    sample: Option<ThreadTimes>,
    work_since_sample: Duration,
    window_end: Instant,
    work_in_window: Duration,
    quiet_until: Instant,
    last_logged: Duration,
    /// The tasks whose own stalls were logged in this interval.
    blamed: Vec<&'static str>,
    suppressed: u64,
}

impl StallLog {
    #[inline]
    pub(super) fn turn_ended(
        &mut self,
        now: Instant,
        took: Duration,
        read: impl FnOnce() -> ThreadTimes,
    ) -> Option<LongTurn> {
        if now >= self.window_end {
            (self.window_end, self.work_in_window) = (now.plus(WORK_WINDOW), Duration::ZERO);
        }
        self.work_in_window += took;
        if self.work_in_window < WORK_PER_SAMPLE && self.sample.is_some() {
            self.work_since_sample += took;
            return None;
        }
        self.sampled(now, took, read())
    }

    #[cold]
    fn sampled(&mut self, now: Instant, took: Duration, after: ThreadTimes) -> Option<LongTurn> {
        // After a long idle time, the difference would describe the earlier turns instead of this one.
        let before = self.sample.replace(after).filter(|_| self.work_since_sample * 2 <= took);
        (self.work_since_sample, self.work_in_window) = (Duration::ZERO, Duration::ZERO);
        if took < LONG_TURN {
            return None;
        }
        let cpu = before.map(|before| after.cpu.saturating_sub(before.cpu).min(took));
        let off_cpu = took - cpu.unwrap_or_default();
        let cpu_wait = before.and_then(|before| Some(after.cpu_wait?.saturating_sub(before.cpu_wait?).min(off_cpu)));
        let blocked = cpu_wait.map(|wait| off_cpu - wait);
        Some(LongTurn { task: UNKNOWN, ended: now, took, cpu, cpu_wait, blocked })
    }

    /// If `turn` gets a line, the number of turns that got none since the last one.
    fn admit(&mut self, turn: &LongTurn) -> Option<u64> {
        let is_own = turn.cause() != StallCause::Machine || turn.cpu.max(turn.blocked) >= Some(LONG_TURN);
        if turn.ended >= self.quiet_until || turn.took >= self.last_logged * 2 {
            (self.quiet_until, self.last_logged) = (turn.ended.plus(LOG_INTERVAL), turn.took);
            self.blamed.clear();
        } else if !is_own || self.blamed.contains(&turn.task) {
            self.suppressed += 1;
            return None;
        }
        self.blamed.extend(is_own.then_some(turn.task));
        Some(std::mem::take(&mut self.suppressed))
    }

    /// Not a warning, because a busy machine stalls a healthy node too.
    #[cold]
    pub(super) fn write(&mut self, turn: &LongTurn) {
        if IS_STOPPED.load(Ordering::Relaxed) {
            return;
        }
        let Some(suppressed) = self.admit(turn) else { return };
        let task = (turn.task != UNKNOWN).then(|| task_name(turn.task));
        let ms = |time: Option<Duration>| time.map(|time| time.as_millis() as u64);
        let thread = std::thread::current();
        tracing::info!(
            thread = thread.name(),
            task = task.as_deref(),
            cpu_ms = ms(turn.cpu),
            blocked_ms = ms(turn.blocked),
            cpu_wait_ms = ms(turn.cpu_wait),
            suppressed,
            "an event loop iteration took {} ms",
            turn.took.as_millis()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    fn times(cpu: u64, cpu_wait: u64) -> ThreadTimes {
        ThreadTimes { cpu: ms(cpu), cpu_wait: Some(ms(cpu_wait)) }
    }

    /// Runs 10,000 turns of 100 microseconds, and counts the samples.
    fn run_short_turns(log: &mut StallLog, every_ms: u64) -> u32 {
        let mut samples = 0;
        for turn in 0..10_000 {
            let read = || {
                samples += 1;
                times(1000, 500)
            };
            assert!(log.turn_ended(at(turn * every_ms), Duration::from_micros(100), read).is_none());
        }
        samples
    }

    #[test]
    fn a_busy_core_samples_by_its_work_and_splits_a_long_turn() {
        let mut log = StallLog::default();
        assert!((49..=51).contains(&run_short_turns(&mut log, 1)));
        let report = log.turn_ended(at(10_100), ms(100), || times(1010, 530)).unwrap();
        assert_eq!([report.cpu, report.cpu_wait, report.blocked], [10, 30, 60].map(|it| Some(ms(it))));
    }

    #[test]
    fn an_idle_core_samples_once_and_does_not_use_a_stale_sample() {
        let mut log = StallLog::default();
        assert_eq!(run_short_turns(&mut log, 100), 1);
        let report = log.turn_ended(at(1_000_100), ms(100), || times(2000, 500)).unwrap();
        assert_eq!([report.cpu, report.cpu_wait, report.blocked], [None; 3]);
    }

    #[test]
    fn lines_are_rate_limited_unless_a_turn_is_much_longer() {
        let mut log = StallLog::default();
        let suppressed =
            [(1, 99), (2, 100), (3, 150), (4, 100), (5, 900), (6, 900), (15, 100)].map(|(second, took)| {
                log.turn_ended(at(second * 1000), ms(took), || times(0, 0)).and_then(|it| log.admit(&it))
            });
        assert_eq!(suppressed, [None, Some(0), None, None, Some(2), None, Some(1)]);
    }

    #[test]
    fn another_task_is_logged_at_once_unless_it_only_waited_for_a_cpu() {
        let mut log = StallLog::default();
        let logged = [("a", 0), ("b", 0), ("a", 300), ("b", 100), ("a", 300)].map(|(task, cpu)| {
            let [cpu, cpu_wait, blocked] = [cpu, 300 - cpu, 0].map(|it| Some(ms(it)));
            log.admit(&LongTurn { task, ended: at(1), took: ms(300), cpu, cpu_wait, blocked }).is_some()
        });
        assert_eq!(logged, [true, false, true, true, false]);
    }
}
