//! Faults of one mount: a directory in the root of a machine's file system, as if it were on a device of its own.

use super::machine::{Machine, Process};
use super::{executor, world};
use crate::runtime::sleep_until;
use corelog_base::Instant;
use std::time::Duration;

/// A mount without faults has the default.
#[derive(Clone, Copy, Default)]
pub(super) struct Mount {
    /// The bytes that its files may take together.
    pub(super) capacity: Option<usize>,
    /// The size that it reports, if it is a small one.
    pub(super) total_bytes: Option<usize>,
    pub(super) stalled_until: Instant,
    /// Until then, each operation takes so much longer.
    slowdown: (Instant, Duration),
    pub(super) has_failed: bool,
}

impl Mount {
    /// When an operation that begins now can complete.
    pub(super) fn ready_at(&self) -> Instant {
        let (now, (slow_until, delay)) = (world().now.get(), self.slowdown);
        self.stalled_until.max(now.plus(delay).min(slow_until))
    }
}

/// `/a` for `/a/b/c`.
pub(super) fn of(path: &str) -> &str {
    path.match_indices('/').nth(1).map_or(path, |(end, _)| &path[..end])
}

impl Machine {
    /// Leaves `free_bytes` on the mount, or with `None` lifts the limit. Removed files give their space back.
    pub fn fill_mount(self, mount: &str, free_bytes: Option<usize>) {
        let fs = &mut world().disks.borrow_mut()[self.0];
        let capacity = free_bytes.map(|free| fs.used_bytes(mount) + free);
        fs.mounts.entry(mount.to_owned()).or_default().capacity = capacity;
    }

    /// Like [`Self::fill_mount`], but the mount also reports that it is so small.
    pub fn shrink_mount(self, mount: &str, free_bytes: usize) {
        self.fill_mount(mount, Some(free_bytes));
        world().disks.borrow_mut()[self.0].mounts.entry(mount.to_owned()).and_modify(|it| it.total_bytes = it.capacity);
    }

    /// While a mount has failed, its machine's writes and syncs get EIO, and so do some reads.
    pub fn fail_mount(self, mount: &str, has_failed: bool) {
        world().disks.borrow_mut()[self.0].mounts.entry(mount.to_owned()).or_default().has_failed = has_failed;
    }

    /// For `duration`, each operation on the mount takes `delay` longer.
    pub fn slow_mount(self, mount: &str, delay: Duration, duration: Duration) {
        let fs = &mut world().disks.borrow_mut()[self.0];
        fs.mounts.entry(mount.to_owned()).or_default().slowdown = (world().now.get().plus(duration), delay);
    }

    /// Like [`Self::stall_disk`], but the other mounts work. A duration of zero ends the stall for new operations.
    pub fn stall_mount(self, mount: &str, duration: Duration) {
        let fs = &mut world().disks.borrow_mut()[self.0];
        fs.mounts.entry(mount.to_owned()).or_default().stalled_until = world().now.get().plus(duration);
    }
}

/// Delivers the result of the blocking job that has just run. If it used a stalled mount, that waits for the stall's end.
pub fn finish_blocking(deliver: Box<dyn FnOnce() + Send>) {
    let until = world().job_stalled_until.get();
    if until <= world().now.get() {
        return deliver();
    }
    executor::spawn_thread(Process::current(), async move {
        sleep_until(until).await;
        deliver();
    });
}
