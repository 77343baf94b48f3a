//! One pinned thread and executor per core; tasks, timers and the blocking pool.

pub(crate) mod activity;
pub(crate) mod blocking;
mod client_jobs;
mod config;
mod disk;
pub(crate) mod disk_use;
pub(crate) mod packing;
pub mod parallel;
pub(crate) mod pool;
pub mod stats;
mod task;
mod threads;
pub(crate) mod timer;
pub(crate) mod turns;

use super::reactor::Core;
use super::{process, sim};
use crate::cross_core::doorbell;
use crate::runtime::timer::Sleep;
use corelog_base::Instant;
use std::time::Duration;

pub use blocking::{Blocking, blocking, blocking_for_requests, blocking_in_background};
pub use client_jobs::{ClientKey, blocking_for_client};
pub use config::RingConfig;
pub use disk::Disk;
pub use disk_use::drop_at_next_disk_use;
pub(crate) use pool::THREADS_MAX as POOL_THREADS_MAX;
pub use task::{Task, let_others_run, spawn, spawn_background, yield_now};
pub use threads::{Cores, block_on_test, block_on_test_with, run_auxiliary, run_cores, run_unpinned};
#[cfg(any(test, feature = "test-support"))]
pub use threads::{on_each_backend, on_each_backend_with};

/// Completes after `d`.
pub fn sleep(d: Duration) -> Sleep {
    sleep_until(super::clock::mono().plus(d))
}

/// Completes at `at` (at once when it has passed).
pub fn sleep_until(at: Instant) -> Sleep {
    Sleep::new(at)
}

/// The part of a CPU that core `index` of [`run_cores`] used in the last fifth of a second, as it told last. `None` where
/// there is only one core, or no such one.
pub fn load_of(index: usize) -> Option<f64> {
    if sim::is_active() {
        return sim::load_of(index);
    }
    Core::try_with(|core| core.load_of(index)).flatten()
}

/// The CPU time that the calling core has used.
pub fn cpu_time() -> Duration {
    Duration::from_nanos(if sim::is_active() { sim::cpu_nanos() } else { super::clock::cpu_of_this_thread() })
}

/// How long the calling core has been runnable while other threads had its CPU. Reads procfs.
pub fn cpu_wait_time() -> Duration {
    if sim::is_active() { Duration::ZERO } else { super::clock::cpu_wait_of_this_thread().unwrap_or_default() }
}

#[cfg(test)]
mod tests;
