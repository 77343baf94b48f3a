//! Stalls of the machine itself: times in which a CPU ran nothing, not even a timer, as when the host takes it away.

use crate::cpu;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

/// A stall is measured too short by up to this. More wake-ups would disturb the brokers.
const PERIOD: Duration = Duration::from_millis(5);
const STALL_MIN: Duration = Duration::from_millis(2);
const KEPT_MAX: usize = 10_000;

static SEEN: Mutex<History> = Mutex::new(History::EMPTY);

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct Stall {
    pub cpu: usize,
    /// From the start of the measurement.
    pub ended_ms: u64,
    pub ms: u64,
}

struct History {
    /// The CPU, end and length of the latest stalls.
    stalls: VecDeque<(usize, Instant, Duration)>,
    disturbed_until: Option<Instant>,
}

impl History {
    const EMPTY: Self = Self { stalls: VecDeque::new(), disturbed_until: None };

    /// A probe woke `elapsed` after its last turn. For `queued` of that, other threads had its CPU, which is no stall.
    fn note(&mut self, cpu: usize, now: Instant, elapsed: Duration, queued: Duration) {
        let length = elapsed.saturating_sub(PERIOD + queued);
        if length >= STALL_MIN {
            self.stalls.truncate(KEPT_MAX - 1);
            self.stalls.push_front((cpu, now, length));
            // Working off the backlog is allowed as long again.
            self.disturbed_until = self.disturbed_until.max(Some(now + length));
        }
    }

    fn between(&self, from: Instant, until: Instant) -> Vec<Stall> {
        let ms = |time: Duration| time.as_millis() as u64;
        let overlapping = self.stalls.iter().rev().filter(|(_, end, length)| *end > from && *end < until + *length);
        overlapping.map(|&(cpu, end, length)| Stall { cpu, ended_ms: ms(end - from), ms: ms(length) }).collect()
    }
}

fn seen() -> MutexGuard<'static, History> {
    SEEN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Probes the first CPU, which the brokers have, and the last, which the generator has, until the process ends.
pub fn watch() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let ids = cpu::allowed_ids();
        for &cpu in ids.first().into_iter().chain(ids.iter().skip(1).next_back()) {
            std::thread::spawn(move || probe(cpu));
        }
    });
}

fn probe(cpu: usize) {
    core_affinity::set_for_current(core_affinity::CoreId { id: cpu });
    // SAFETY: the parameter outlives the call. Without the right to real-time priority, nothing changes.
    unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &libc::sched_param { sched_priority: 1 }) };
    let statistics = File::open("/proc/thread-self/schedstat").ok();
    let sample = || (Instant::now(), statistics.as_ref().and_then(time_in_run_queue).unwrap_or_default());
    let mut before = sample();
    loop {
        std::thread::sleep(PERIOD);
        let (now, queued) = sample();
        seen().note(cpu, now, now - before.0, queued.saturating_sub(before.1));
        before = (Instant::now(), queued);
    }
}

fn time_in_run_queue(schedstat: &File) -> Option<Duration> {
    let mut text = [0; 64];
    let length = schedstat.read_at(&mut text, 0).ok()?;
    str::from_utf8(&text[..length]).ok()?.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}

pub fn between(from: Instant, until: Instant) -> Vec<Stall> {
    seen().between(from, until)
}

/// A record that arrives now, and was due less than this after `start`, may have been delayed by a stall.
pub fn disturbed_until(start: Instant) -> Duration {
    seen().disturbed_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_timer_is_a_stall_and_a_busy_cpu_is_not() {
        let (mut history, start, ms) = (History::EMPTY, Instant::now(), Duration::from_millis);
        history.note(0, start + ms(50), ms(35), ms(30));
        history.note(1, start + ms(100), ms(35), ms(0));
        assert_eq!(history.between(start, start + ms(80)), [Stall { cpu: 1, ended_ms: 100, ms: 30 }]);
        assert_eq!(history.between(start, start + ms(60)), []);
        assert_eq!(history.disturbed_until, Some(start + ms(130)));
        (0..KEPT_MAX).for_each(|_| history.note(0, start, ms(35), ms(0)));
        assert_eq!(history.stalls.len(), KEPT_MAX);
    }
}
