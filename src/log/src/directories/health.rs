//! How a log directory is: in order, full, stalled, or failed for good.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Shared by a log directory and its logs on all cores. A write or fsync that failed is known to all of them at once:
/// after it nothing in the directory is acknowledged, whatever is under way. That never ends. A full disk does: until
/// there is space again, appends are refused without trying, so that what retention frees is not written full at once.
#[derive(Clone, Debug, Default)]
pub struct DirHealth(Arc<State>);

#[derive(Debug, Default)]
struct State {
    failed: AtomicBool,
    full: AtomicBool,
    cared_for: AtomicBool,
    told: AtomicBool,
    stalled: AtomicBool,
    unresponsive: AtomicBool,
    /// The writes that wait for the disk, in two groups. New ones join the current group while the other one drains.
    waiting: [AtomicUsize; 2],
    current_group: AtomicBool,
    backlog_bytes: AtomicUsize,
}

/// A write that waits for the disk, until this is dropped.
#[derive(Debug)]
pub struct WaitingWrite(DirHealth, bool);

impl Drop for WaitingWrite {
    fn drop(&mut self) {
        self.0.waiting(self.1).fetch_sub(1, Ordering::Relaxed);
    }
}

impl DirHealth {
    /// From now on the directory takes nothing.
    pub fn fail(&self) {
        self.0.failed.store(true, Ordering::Release);
    }

    /// The same; true for the first who tells, who takes it offline everywhere.
    pub fn fails_first(&self) -> bool {
        self.fail();
        !self.0.told.swap(true, Ordering::AcqRel)
    }

    /// Whether both belong to the same directory.
    #[inline]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// True once it has failed.
    #[inline]
    pub fn has_failed(&self) -> bool {
        self.0.failed.load(Ordering::Acquire)
    }

    /// A write found no space.
    pub fn set_full(&self) {
        self.0.full.store(true, Ordering::Release);
    }

    /// True from a write that found no space until there is space again.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.0.full.load(Ordering::Acquire)
    }

    /// True for the one who shall see to a full directory, until [`Self::set_space`].
    #[inline]
    pub fn takes_care(&self) -> bool {
        self.is_full() && !self.0.cared_for.swap(true, Ordering::AcqRel)
    }

    /// Counts a write or flush that producers wait for and that did not complete at once.
    pub fn begin_wait(&self) -> WaitingWrite {
        let group = self.0.current_group.load(Ordering::Relaxed);
        self.waiting(group).fetch_add(1, Ordering::Relaxed);
        WaitingWrite(self.clone(), group)
    }

    /// Whether a [`WaitingWrite`] exists.
    #[inline]
    pub fn has_waiting_writes(&self) -> bool {
        self.0.waiting.iter().any(|count| count.load(Ordering::Relaxed) > 0)
    }

    /// The bytes of batches that arrived behind waiting writes, and are still in memory.
    pub fn backlog_bytes(&self) -> &AtomicUsize {
        &self.0.backlog_bytes
    }

    fn waiting(&self, group: bool) -> &AtomicUsize {
        &self.0.waiting[usize::from(group)]
    }

    /// For one periodic caller. False while a write waits that began before the last call that returned true.
    pub fn check_progress(&self) -> bool {
        let older = !self.0.current_group.load(Ordering::Relaxed);
        let has_drained = self.waiting(older).load(Ordering::Relaxed) == 0;
        if has_drained {
            self.0.current_group.store(older, Ordering::Relaxed);
        }
        has_drained
    }

    /// Returns the previous value.
    pub fn set_stalled(&self, is_stalled: bool) -> bool {
        self.0.stalled.swap(is_stalled, Ordering::Relaxed)
    }

    /// True while a write has waited for longer than `corelog.log.dir.stall.timeout.ms`.
    pub fn is_stalled(&self) -> bool {
        self.0.stalled.load(Ordering::Relaxed)
    }

    /// A probe of the disk has timed out, or has returned. Returns the previous value.
    pub fn set_unresponsive(&self, is_unresponsive: bool) -> bool {
        self.0.unresponsive.swap(is_unresponsive, Ordering::Relaxed)
    }

    /// True while a write or a probe hangs. Only a write makes replicas give way.
    pub fn is_hung(&self) -> bool {
        self.is_stalled() || self.0.unresponsive.load(Ordering::Relaxed)
    }

    /// There is space again.
    pub fn set_space(&self) {
        self.0.full.store(false, Ordering::Release);
        self.0.cared_for.store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_write_that_hangs_is_noticed_among_others_that_complete() {
        let health = DirHealth::default();
        let mut passing = health.begin_wait();
        for _ in 0..3 {
            assert!(health.check_progress());
            drop(std::mem::replace(&mut passing, health.begin_wait()));
        }
        let hanging = health.begin_wait();
        assert!(health.check_progress());
        for _ in 0..3 {
            drop(std::mem::replace(&mut passing, health.begin_wait()));
            assert!(!health.check_progress());
        }
        drop(hanging);
        assert!(health.check_progress());
    }
}
