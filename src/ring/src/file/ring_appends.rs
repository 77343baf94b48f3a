//! Appends through io_uring, for devices that complete a write at once or refuse it. XFS with `lazytime` does since Linux 7.0.
//!
//! A frozen or throttled file system refuses such a write, so it may run on a core beside other disks. It can still sleep on a
//! full file system, and on a device that needs stable pages. Neither gets one.

use super::File;
use super::descriptor::Descriptor;
use crate::fs::FsKind;
use crate::uring::write_without_waiting;
use crate::{Backend, clock, probe, sim};
use corelog_base::Instant;
use nix::sys::{stat, statfs};
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

/// XFS writes back all its files before it reports that it is full.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// No disk fills faster, so the free space says when it has to be read again.
const FILL_BYTES_PER_NS_MAX: u64 = 16;
const FREE_SPACE_TRUSTED_MAX: Duration = Duration::from_secs(1);
/// The ring is not used for so long after it has refused most of a batch, as it does under a memory limit.
const PAUSE: Duration = Duration::from_millis(100);

/// Whether one device's appends use the ring.
#[derive(Default)]
pub(super) struct RingUse {
    pub(super) is_enabled: AtomicBool,
    has_room_until: AtomicU64,
    paused_until: AtomicU64,
}

/// One write of a batch.
pub struct Append<'a> {
    /// The file to write to.
    pub file: &'a File,
    /// They are written one behind the other.
    pub parts: &'a [IoSlice<'a>],
    /// Where the first part goes.
    pub position: u64,
}

/// Lets the device of `dir` append through the ring, if a test write to a temporary file completes at once. Blocking.
pub fn try_ring_appends(dir: &Path) -> bool {
    let trial = || -> io::Result<bool> {
        let file = std::fs::File::options().write(true).custom_flags(libc::O_TMPFILE).open(dir)?;
        // An append has to update the file's time, which only `lazytime` does without a transaction.
        file.set_modified(SystemTime::UNIX_EPOCH)?;
        let completes = !needs_stable_pages(file.metadata()?.dev())
            && write_without_waiting([(file.as_raw_fd(), &[IoSlice::new(b"x")][..], 0)].into_iter()) == [1];
        File::of(Descriptor::Real(file), dir)?.0.device.ring.is_enabled.store(completes, Relaxed);
        Ok(completes)
    };
    let is_candidate = !sim::is_active()
        && probe::chosen().backend == Backend::IoUring
        && crate::fs::fs_kind(dir).is_ok_and(|kind| kind == FsKind::Xfs);
    // The trial's ring ends with its thread.
    is_candidate && std::thread::scope(|scope| matches!(scope.spawn(trial).join(), Ok(Ok(true))))
}

/// On such a device an append waits for the write-back of its page.
fn needs_stable_pages(device: u64) -> bool {
    let paths = queue_setting_paths(&format!("{}:{}", stat::major(device), stat::minor(device)), "stable_writes");
    paths.iter().find_map(|path| std::fs::read(path).ok()).is_none_or(|value| value != b"0\n")
}

/// Where sysfs may have a setting of the device `MAJOR:MINOR`. A partition has the settings of its disk.
pub fn queue_setting_paths(device: &str, setting: &str) -> [String; 2] {
    ["queue", "../queue"].map(|queue| format!("/sys/dev/block/{device}/{queue}/{setting}"))
}

/// Writes as much of each append as needs no wait, and returns these lengths. The caller writes the rest in another way, which
/// also finds the errors. The files must be on one device for which [`File::appends_in_ring`] holds.
pub fn append_in_ring(appends: &[Append<'_>]) -> Vec<usize> {
    let (Some(first), now) = (appends.first(), clock::mono()) else { return Vec::new() };
    let mut written = if sim::is_active() {
        appends.iter().map(Append::simulate).collect()
    } else if first.file.has_room(now) {
        appends.iter().for_each(|it| it.file.cold_chunks().just_written.note_append(it.position, now));
        let writes = appends.iter().map(|it| (it.file.fd(), it.parts, it.position));
        first.file.timed_on_core(now, || write_without_waiting(writes))
    } else {
        Vec::new()
    };
    written.resize(appends.len(), 0);
    let is_short = |(append, written): &(&Append<'_>, &usize)| **written < append.parts.iter().map(|it| it.len()).sum();
    if 2 * appends.iter().zip(&written).filter(is_short).count() > appends.len() && !sim::is_active() {
        first.file.0.device.ring.paused_until.store(now.plus(PAUSE).0, Relaxed);
    }
    written
}

impl Append<'_> {
    fn simulate(&self) -> usize {
        let Descriptor::Simulated(file) = &self.file.0.file else { return 0 };
        file.write_without_waiting(&Vec::from_iter(self.parts.iter().flat_map(|it| it.iter().copied())), self.position)
    }
}

impl File {
    /// Whether an append should be tried with [`append_in_ring`] first.
    #[inline]
    pub fn appends_in_ring(&self) -> bool {
        let ring = &self.0.device.ring;
        ring.is_enabled.load(Relaxed) && clock::turn_began().0 >= ring.paused_until.load(Relaxed) && !self.is_slow()
    }

    fn has_room(&self, now: Instant) -> bool {
        let (until, Descriptor::Real(file)) = (&self.0.device.ring.has_room_until, &self.0.file) else { return false };
        if now.0 >= until.load(Relaxed) {
            let free = statfs::fstatfs(file).map_or(0, |it| it.blocks_available() * it.block_size() as u64);
            let lasts = Duration::from_nanos(free.saturating_sub(FREE_BYTES_MIN) / FILL_BYTES_PER_NS_MAX);
            until.store(now.plus(lasts.min(FREE_SPACE_TRUSTED_MAX)).0, Relaxed);
        }
        now.0 < until.load(Relaxed)
    }
}
