//! The state that the threads of one run share.

use super::schedule::RecordSchedule;
use crate::interrupt;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Times count from the start of the run.
pub struct Run {
    pub schedule: RecordSchedule,
    started: Instant,
    measured_from: OnceLock<Duration>,
    failed: AtomicBool,
}

impl Run {
    pub fn start(schedule: RecordSchedule) -> Self {
        Self { schedule, started: Instant::now(), measured_from: OnceLock::new(), failed: AtomicBool::new(false) }
    }

    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns early if the run is stopped.
    pub fn sleep_until(&self, time: Duration) {
        while let Some(left) = time.checked_sub(self.now()).filter(|_| !self.is_stopped()) {
            std::thread::sleep(left.min(Duration::from_millis(100)));
        }
    }

    /// Ends the warm-up, and returns when it ended.
    pub fn start_measuring(&self) -> Duration {
        *self.measured_from.get_or_init(|| self.now())
    }

    pub fn is_measured(&self, time: Duration) -> bool {
        self.measured_from.get().is_some_and(|from| time >= *from)
    }

    /// Stops the other threads if `result` is an error. Otherwise they would wait for records that never come.
    pub fn stop_on_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|_| self.failed.store(true, Ordering::Relaxed))
    }

    pub fn is_stopped(&self) -> bool {
        self.failed.load(Ordering::Relaxed) || interrupt::requested()
    }
}
