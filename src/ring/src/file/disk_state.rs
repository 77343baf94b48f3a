//! Whether a device is slow, from the age of its writes.
//!
//! A device becomes slow when a write has waited for [`SLOW_WRITE`], or when its oldest unfinished job reaches [`STUCK_AFTER`].
//! A slow write keeps it slow for a time, its *penalty*. A job that began in that time may take only [`SLOW_WRITE`].
//!
//! A job stores only to its own thread's cache line. The lines of all threads are read once per [`SCAN_INTERVAL`], and
//! only while the device is used.

use corelog_base::Instant;
use std::os::fd::RawFd;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

pub(super) const SLOW_WRITE: Duration = Duration::from_millis(5);
/// Longer than a thread is usually preempted.
const STUCK_AFTER: Duration = Duration::from_millis(50);
/// A sync takes so much longer than a write on a healthy device.
pub(super) const SYNC_ALLOWANCE: Duration = Duration::from_millis(450);
const SCAN_INTERVAL: Duration = Duration::from_millis(10);
/// The penalty is so many times the slow write's duration, so that a core waits for a small part of its time at most.
const PENALTY_FACTOR: u32 = 20;
const PENALTY_MAX: Duration = Duration::from_secs(2);
/// A slow write within this time after a penalty doubles it.
const RELAPSE_WITHIN: Duration = Duration::from_secs(10);
/// For so long after a long write, each write asks whether its thread has waited. That costs a tenth of a small append.
const WATCH_FOR: Duration = Duration::from_secs(60);

#[derive(Default)]
#[repr(align(128))]
struct CurrentJob {
    /// Zero between jobs.
    device: AtomicUsize,
    began: AtomicU64,
    /// The file of a write on a core, and -1 on other threads.
    core_fd: AtomicI32,
}

static THREADS: RwLock<Vec<Arc<CurrentJob>>> = RwLock::new(Vec::new());
static WAS_ANY_DEVICE_USED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: Arc<CurrentJob> = {
        let current = Arc::<CurrentJob>::default();
        let mut threads = THREADS.write().unwrap_or_else(PoisonError::into_inner);
        // The threads of a pool end when they are idle.
        threads.retain(|job| Arc::strong_count(job) > 1);
        threads.push(current.clone());
        current
    };
}

/// Whether any device was written since the last call, or perhaps read. For one periodic caller.
pub fn take_disk_activity() -> bool {
    !crate::sim::is_active() && WAS_ANY_DEVICE_USED.swap(false, Relaxed)
}

/// The start and the file of the oldest write that runs on a core.
pub(super) fn oldest_core_write() -> Option<(Instant, RawFd)> {
    oldest_job(|_, core_fd| core_fd >= 0)
}

fn oldest_job(counts: impl Fn(usize, RawFd) -> bool) -> Option<(Instant, RawFd)> {
    let threads = THREADS.read().unwrap_or_else(PoisonError::into_inner);
    let jobs = threads.iter().map(|job| (job.device.load(Acquire), job.began.load(Relaxed), job.core_fd.load(Relaxed)));
    jobs.filter(|&(device, _, fd)| device != 0 && counts(device, fd)).map(|(_, began, fd)| (Instant(began), fd)).min()
}

/// The state of one device.
#[derive(Default)]
pub(super) struct DiskState {
    has_old_job: AtomicBool,
    next_scan: AtomicU64,
    penalty_ends: AtomicU64,
    last_penalty_ns: AtomicU64,
    watched_until: AtomicU64,
}

impl DiskState {
    fn device(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Runs `job`, which may wait for this device. `core_fd` is its file if it runs on a core.
    pub(super) fn track<T>(&self, began: Instant, core_fd: Option<RawFd>, job: impl FnOnce() -> T) -> T {
        CURRENT.with(|current| {
            current.began.store(began.0, Relaxed);
            current.core_fd.store(core_fd.unwrap_or(-1), Relaxed);
            current.device.store(self.device(), Release);
            let result = job();
            current.device.store(0, Relaxed);
            result
        })
    }

    #[inline]
    pub(super) fn is_slow(&self, now: Instant) -> bool {
        if now.0 >= self.next_scan.load(Acquire) {
            self.scan(now);
        }
        self.has_old_job.load(Relaxed) || now.0 < self.penalty_ends.load(Relaxed)
    }

    #[cold]
    fn scan(&self, now: Instant) {
        WAS_ANY_DEVICE_USED.store(true, Relaxed);
        crate::runtime::disk_use::note_disk_use();
        let oldest = oldest_job(|device, _| device == self.device());
        // A write during a penalty shows whether the device has recovered.
        let limit = |began: Instant| if began.0 < self.penalty_ends.load(Relaxed) { SLOW_WRITE } else { STUCK_AFTER };
        self.has_old_job.store(oldest.is_some_and(|(began, _)| began.plus(limit(began)) <= now), Relaxed);
        self.next_scan.store(now.plus(SCAN_INTERVAL).0, Release);
    }

    /// Whether a write that begins at `now` has to tell [`Self::write_took`] if its thread waited.
    pub(super) fn is_watched(&self, now: Instant) -> bool {
        now.0 < self.watched_until.load(Relaxed)
    }

    /// `has_waited` says whether the thread slept in the write. A write that was only preempted says nothing about the disk.
    pub(super) fn write_took(&self, from: Instant, to: Instant, has_waited: impl FnOnce() -> bool) {
        if to.since(from) <= SLOW_WRITE {
            return;
        }
        self.watched_until.store(to.plus(WATCH_FOR).0, Relaxed);
        if has_waited() {
            let is_relapse = from < Instant(self.penalty_ends.load(Relaxed)).plus(RELAPSE_WITHIN);
            let doubled = Duration::from_nanos(if is_relapse { 2 * self.last_penalty_ns.load(Relaxed) } else { 0 });
            let penalty = to.since(from).saturating_mul(PENALTY_FACTOR).max(doubled).min(PENALTY_MAX);
            self.last_penalty_ns.store(u64::try_from(penalty.as_nanos()).unwrap_or(0), Relaxed);
            self.penalty_ends.store(to.plus(penalty).0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant(100_000_000_000);

    #[test]
    fn only_a_long_write_that_waited_makes_the_device_slow() {
        let (state, end) = (DiskState::default(), START.plus_ms(10));
        state.write_took(START, START.plus_ms(4), || true);
        assert!(!state.is_watched(START.plus_ms(4)));
        state.write_took(START, end, || false);
        assert!(!state.is_slow(end) && state.is_watched(end) && !state.is_watched(end.plus(WATCH_FOR)));
        state.write_took(START, end, || true);
        assert_eq!([199, 200].map(|ms| state.is_slow(end.plus_ms(ms))), [true, false]);
    }

    #[test]
    fn an_unfinished_job_makes_only_its_own_device_slow() {
        let [hung, other] = [(); 2].map(|()| DiskState::default());
        let slow_after = |ms| [&hung, &other].map(|state| state.is_slow(START.plus_ms(ms)));
        hung.track(START, None, || assert_eq!([20, 100].map(slow_after), [[false, false], [true, false]]));
        assert_eq!(slow_after(200), [false, false]);
        hung.write_took(START.plus_ms(200), START.plus_ms(210), || true);
        hung.track(START.plus_ms(400), None, || assert_eq!(slow_after(411), [true, false], "the trial hangs"));
        assert_eq!(slow_after(430), [false, false]);
        let sync_began = START.plus_ms(1000).plus(SYNC_ALLOWANCE);
        hung.track(sync_began, None, || assert_eq!([1300, 1600].map(|ms| slow_after(ms)[0]), [false, true]));
    }

    #[test]
    fn the_penalty_doubles_while_the_device_stays_slow() {
        let state = DiskState::default();
        let penalty_of = |from: Instant, ms| {
            state.write_took(from, from.plus_ms(ms), || true);
            (1..3000).find(|after| !state.is_slow(from.plus_ms(ms + after))).unwrap()
        };
        let penalties = [0, 9, 18, 27, 36, 45, 60].map(|seconds| penalty_of(START.plus_ms(1000 * seconds), 10));
        assert_eq!(penalties, [200, 400, 800, 1600, 2000, 2000, 200]);
        assert_eq!(penalty_of(START.plus_ms(100_000), 500), 2000, "one long wait counts as many");
    }
}
