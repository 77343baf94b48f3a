//! How appends reach the page cache, chosen per device and watched while running.
//!
//! 1. The ring takes them where the device [completes them at once](super::ring_appends).
//! 2. Otherwise a core calls `pwritev` on ext4, XFS and tmpfs while the device is [healthy](super::disk_state). That leaves the
//!    first slow write on the core, so a node with several disks never does it: see [`isolate_disks`]. A node also avoids it
//!    while a blocked core could lose acknowledged records: see [`isolate_disks_until`].
//! 3. The disk's threads do the rest. io_uring's own workers would cost two to four times the CPU.

use crate::cold::residency::{KnownResidency, Residency};
use crate::file::disk_state::DiskState;
use crate::file::read_failures::ReadFailures;
use crate::file::ring_appends::RingUse;
use crate::fs::FsKind;
use crate::process::{KernelVersion, kernel_version};
use corelog_base::Instant;
use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

/// Until when all disks are isolated, on the monotonic clock.
static ISOLATED_UNTIL: AtomicU64 = AtomicU64::new(NOT_ISOLATED);
const NOT_ISOLATED: u64 = 0;
const ALWAYS_ISOLATED: u64 = u64::MAX;
/// [`ISOLATED_UNTIL`] is raised by this much extra, so that cores rarely write to it.
const ISOLATION_STEP: Duration = Duration::from_secs(1);
/// Set by [`isolate_disks`].
static IS_ISOLATION_AUTOMATIC: AtomicBool = AtomicBool::new(false);
/// The device that has the metadata log and no log directory, or zero.
static METADATA_DEVICE: AtomicU64 = AtomicU64::new(0);

/// From now on appends, syncs and uncached reads go to their disks' threads: all if `dirs` are on several devices, and those
/// of a metadata log on its own device. Blocking.
pub fn isolate_disks<'a>(dirs: impl Iterator<Item = &'a Path>, metadata_dir: &Path) {
    if crate::sim::is_active() {
        return;
    }
    IS_ISOLATION_AUTOMATIC.store(true, Ordering::Relaxed);
    let device_of = |dir: &Path| Some(dir.metadata().ok()?.dev());
    let mut devices = dirs.filter_map(device_of);
    let first = devices.next();
    if devices.any(|other| Some(other) != first) {
        isolate_all_disks();
    } else if let Some(own) = device_of(metadata_dir).filter(|it| Some(*it) != first) {
        METADATA_DEVICE.store(own, Ordering::Relaxed);
    }
}

/// [`isolate_disks`] whatever the number of devices.
pub fn isolate_all_disks() {
    if !crate::sim::is_active() {
        ISOLATED_UNTIL.store(ALWAYS_ISOLATED, Ordering::Relaxed);
    }
}

/// [`isolate_all_disks`] at least until `deadline`. It has no effect unless [`isolate_disks`] was called.
#[inline]
pub fn isolate_disks_until(deadline: Instant) {
    if ISOLATED_UNTIL.load(Ordering::Relaxed) < deadline.0 && IS_ISOLATION_AUTOMATIC.load(Ordering::Relaxed) {
        ISOLATED_UNTIL.fetch_max(deadline.plus(ISOLATION_STEP).0, Ordering::Relaxed);
    }
}

/// Resets a deadline that has passed, so that later calls read no clock.
#[inline]
fn is_before(deadline: &AtomicU64, now: impl FnOnce() -> Instant) -> bool {
    match deadline.load(Ordering::Relaxed) {
        NOT_ISOLATED => false,
        ALWAYS_ISOLATED => true,
        until => {
            now().0 < until
                || deadline.compare_exchange(until, NOT_ISOLATED, Ordering::Relaxed, Ordering::Relaxed).is_err()
        }
    }
}

#[inline]
fn are_disks_isolated() -> bool {
    is_before(&ISOLATED_UNTIL, crate::clock::mono)
}

fn is_local(kind: &FsKind) -> bool {
    !matches!(kind, FsKind::Other(_))
}

/// For the log at the start: how the appends that the ring does not take are written on this kind of file system.
pub fn describe_appends(kind: &FsKind) -> &'static str {
    if is_local(kind) && !are_disks_isolated() { "pwritev on the cores" } else { "the threads of the disk" }
}

/// The kernel throttles a write in proportion to its size, so a watched device gets no larger one from a core.
const WATCHED_WRITE_BYTES_MAX: usize = 2 << 20;

const UNCACHED_READS_SINCE: KernelVersion = KernelVersion { major: 6, minor: 14 };

/// One device's abilities and state, shared by all files on it.
pub(crate) struct Device {
    pub(super) number: Option<u64>,
    /// Whether `fstat` and most writes are known not to wait, as they may on NFS or FUSE.
    pub(super) is_local: bool,
    pub(super) state: DiskState,
    pub(super) ring: RingUse,
    /// Whether appends gain from blocks reserved ahead: on ext4 a third of the write's CPU, on XFS nothing.
    pub(crate) reserves_blocks: bool,
    /// Whether io_uring is known to start a direct, synced write without waiting for the device.
    pub(crate) writes_directly: bool,
    /// Whether a write holds a lock that reads of cached pages need, as on XFS.
    pub(crate) locks_out_readers: bool,
    /// A write updates its inode, and waits for that while a sync commits the journal.
    pub(super) writes_wait_for_syncs: bool,
    /// Whether cold reads may leave the page cache as it was (RWF_DONTCACHE; Linux 6.14, not every file system).
    uncached_reads: AtomicBool,
    /// How the kernel tells what is in the page cache.
    pub(crate) residency: KnownResidency,
    pub(crate) read_failures: ReadFailures,
}

impl Device {
    /// The device of a file just opened. `kind` is asked only the first time.
    pub(crate) fn of(dev: u64, kind: impl FnOnce() -> FsKind) -> Arc<Self> {
        static DEVICES: Mutex<Option<HashMap<u64, Arc<Device>>>> = Mutex::new(None);
        let mut devices = DEVICES.lock().unwrap_or_else(PoisonError::into_inner);
        let device = devices
            .get_or_insert_default()
            .entry(dev)
            .or_insert_with(|| Arc::new(Self { number: Some(dev), ..Self::new(&kind()) }));
        device.clone()
    }

    pub(super) fn new(kind: &FsKind) -> Self {
        Self {
            number: None,
            is_local: is_local(kind),
            state: DiskState::default(),
            ring: RingUse::default(),
            writes_wait_for_syncs: *kind == FsKind::Ext4,
            reserves_blocks: *kind == FsKind::Ext4,
            locks_out_readers: *kind == FsKind::Xfs,
            writes_directly: matches!(kind, FsKind::Ext4 | FsKind::Xfs),
            uncached_reads: AtomicBool::new(kernel_version().is_some_and(|kernel| kernel >= UNCACHED_READS_SINCE)),
            residency: KnownResidency::new(),
            read_failures: ReadFailures::default(),
        }
    }

    /// The device of a simulated file. It has no page cache to ask about or to bypass.
    pub(crate) fn simulated() -> Arc<Self> {
        static DEVICE: LazyLock<Arc<Device>> = LazyLock::new(|| {
            let device = Device::new(&FsKind::Tmpfs);
            device.ring.is_enabled.store(true, Ordering::Relaxed);
            device.no_uncached_reads();
            device.residency.set(Residency::Untold);
            Arc::new(device)
        });
        DEVICE.clone()
    }

    /// Whether to try an uncached read.
    pub(crate) fn uncached_reads(&self) -> bool {
        self.uncached_reads.load(Ordering::Relaxed)
    }

    /// The file system refused one.
    pub(crate) fn no_uncached_reads(&self) {
        self.uncached_reads.store(false, Ordering::Relaxed);
    }

    /// See [`isolate_disks`].
    #[inline]
    pub(crate) fn is_isolated(&self) -> bool {
        are_disks_isolated() || self.number == Some(METADATA_DEVICE.load(Ordering::Relaxed))
    }

    /// Whether a write of `len` bytes belongs on the disk's threads.
    #[inline]
    pub(super) fn needs_worker(&self, now: Instant, len: usize) -> bool {
        // `is_slow` comes first, because it also records that the device is in use.
        self.state.is_slow(now)
            || self.is_isolated()
            || !self.is_local
            || (len > WATCHED_WRITE_BYTES_MAX && self.state.is_watched(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolation_ends_at_its_deadline_and_then_reads_no_clock() {
        let deadline = AtomicU64::new(100);
        assert_eq!([99, 100].map(|now| is_before(&deadline, || Instant(now))), [true, false]);
        assert!(!is_before(&deadline, || unreachable!()));
        assert!(is_before(&AtomicU64::new(ALWAYS_ISOLATED), || unreachable!()));
    }

    #[test]
    fn a_watched_device_gets_no_large_write_from_a_core() {
        let (device, start) = (Device::new(&FsKind::Xfs), Instant(1_000_000_000));
        assert!(!device.needs_worker(start, usize::MAX));
        device.state.write_took(start, start.plus_ms(10), || true);
        let later = start.plus_ms(30_000);
        assert_eq!([0, 1].map(|more| device.needs_worker(later, WATCHED_WRITE_BYTES_MAX + more)), [false, true]);
    }
}
