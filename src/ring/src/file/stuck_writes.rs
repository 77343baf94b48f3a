//! Finds a write that has not returned, so that no further core enters its device.
//!
//! A write stores only to its own thread's cache line. The lines of all threads are read once per [`SCAN_INTERVAL`], and
//! only while the device is used.

use corelog_base::Instant;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

/// Longer than a thread is usually preempted.
const STUCK_AFTER: Duration = Duration::from_millis(50);
const SYNC_STUCK_AFTER: Duration = Duration::from_millis(500);
const SCAN_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
#[repr(align(128))]
struct CurrentWrite {
    /// Zero between writes.
    device: AtomicUsize,
    began: AtomicU64,
}

static THREADS: RwLock<Vec<Arc<CurrentWrite>>> = RwLock::new(Vec::new());
static WAS_ANY_DEVICE_USED: AtomicBool = AtomicBool::new(false);

/// Whether any device was written since the last call, or perhaps read. For one periodic caller.
pub fn take_disk_activity() -> bool {
    !crate::sim::is_active() && WAS_ANY_DEVICE_USED.swap(false, Relaxed)
}

thread_local! {
    static CURRENT: Arc<CurrentWrite> = {
        let current = Arc::<CurrentWrite>::default();
        let mut threads = THREADS.write().unwrap_or_else(PoisonError::into_inner);
        // The threads of a pool end when they are idle.
        threads.retain(|write| Arc::strong_count(write) > 1);
        threads.push(current.clone());
        current
    };
}

/// One device's result of the last scan.
#[derive(Default)]
pub(super) struct StuckWrites {
    found: AtomicBool,
    next_scan: AtomicU64,
}

impl StuckWrites {
    fn device(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Runs `write`, which may wait for this device.
    pub(super) fn track<T>(&self, now: Instant, write: impl FnOnce() -> T) -> T {
        CURRENT.with(|current| {
            current.began.store(now.0, Relaxed);
            current.device.store(self.device(), Release);
            let result = write();
            current.device.store(0, Relaxed);
            result
        })
    }

    /// The same for a sync, which takes longer on a healthy device too.
    pub(super) fn track_sync<T>(&self, now: Instant, sync: impl FnOnce() -> T) -> T {
        self.track(now.plus(SYNC_STUCK_AFTER - STUCK_AFTER), sync)
    }

    #[inline]
    pub(super) fn exist(&self, now: Instant) -> bool {
        if now.0 >= self.next_scan.load(Acquire) {
            self.scan(now);
        }
        self.found.load(Relaxed)
    }

    #[cold]
    fn scan(&self, now: Instant) {
        WAS_ANY_DEVICE_USED.store(true, Relaxed);
        crate::runtime::disk_use::note_disk_use();
        let threads = THREADS.read().unwrap_or_else(PoisonError::into_inner);
        let mut writes = threads.iter().filter(|write| write.device.load(Acquire) == self.device());
        self.found.store(writes.any(|write| Instant(write.began.load(Relaxed)).plus(STUCK_AFTER) <= now), Relaxed);
        self.next_scan.store(now.plus(SCAN_INTERVAL).0, Release);
    }
}
