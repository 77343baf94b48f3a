//! The state that the threads of one run share.

use crate::interrupt;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Times count from the start of the run.
pub struct Run {
    pub started: Instant,
    measured_from: OnceLock<Duration>,
    measured_until: OnceLock<Duration>,
    all_acknowledged: OnceLock<()>,
    failed: AtomicBool,
}

impl Run {
    pub fn start() -> Self {
        let (measured_from, measured_until, all_acknowledged, failed) = Default::default();
        Self { started: Instant::now(), measured_from, measured_until, all_acknowledged, failed }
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

    pub fn stop_measuring(&self) -> Duration {
        *self.measured_until.get_or_init(|| self.now())
    }

    pub fn finish_producing(&self) {
        self.all_acknowledged.get_or_init(|| ());
    }

    pub fn is_producing(&self) -> bool {
        self.all_acknowledged.get().is_none()
    }

    pub fn is_measured(&self, time: Duration) -> bool {
        self.is_after_warm_up(time) && self.measured_until.get().is_none_or(|until| time <= *until)
    }

    pub fn is_after_warm_up(&self, time: Duration) -> bool {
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
