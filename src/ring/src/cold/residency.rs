//! What of a file is in the page cache. `cachestat` tells it in one call, but not everywhere: before Linux 6.5 and behind
//! some seccomp filters it is missing, and on overlayfs it sees nothing, as the pages belong to the file below. There
//! `mincore` of a mapping tells. Which of them is right is found out once for each device.

use crate::file::File;
use crate::process::limits::page_bytes;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU8, Ordering};

/// Linux 6.5; the same number on every architecture.
const SYS_CACHESTAT: libc::c_long = 451;

/// How the kernel tells what is in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Residency {
    /// Not found out yet: so far both said that nothing was there.
    Unknown,
    /// By `cachestat`.
    Cachestat,
    /// By `mincore`.
    Mincore,
    /// Not at all: everything is taken to be there.
    Untold,
}

/// What is known of one device.
pub(crate) struct KnownResidency(AtomicU8);

impl KnownResidency {
    pub(crate) const fn new() -> Self {
        Self(AtomicU8::new(Residency::Unknown as u8))
    }

    fn get(&self) -> Residency {
        [Residency::Unknown, Residency::Cachestat, Residency::Mincore, Residency::Untold]
            .into_iter()
            .find(|known| *known as u8 == self.0.load(Ordering::Relaxed))
            .unwrap_or(Residency::Unknown)
    }

    pub(crate) fn set(&self, found: Residency) {
        self.0.store(found as u8, Ordering::Relaxed);
    }
}

/// Pages that a range touches.
pub(crate) fn pages_of(pos: u64, len: usize) -> u64 {
    (pos + len as u64).div_ceil(page_bytes()) - pos / page_bytes()
}

impl File {
    /// Whether the whole range is in the page cache. Where the kernel cannot tell, it is taken to be.
    pub fn is_resident(&self, pos: u64, len: usize) -> bool {
        self.resident_pages(pos, len).is_none_or(|pages| pages >= pages_of(pos, len))
    }

    /// How many pages of the range are in the page cache; `None` where the kernel cannot tell.
    pub(crate) fn resident_pages(&self, pos: u64, len: usize) -> Option<u64> {
        let known = &self.device().residency;
        match known.get() {
            Residency::Cachestat => self.cachestat(pos, len),
            Residency::Mincore => self.mincore(pos, len),
            Residency::Untold => None,
            Residency::Unknown => {
                let (pages, found) = judge(self.cachestat(pos, len), || self.mincore(pos, len));
                known.set(found);
                pages
            }
        }
    }

    /// How the kernel tells what of this file, which was just read, is in the page cache.
    pub fn residency(&self) -> Residency {
        // One byte is enough, and there in any file but an empty one.
        self.resident_pages(0, 1);
        self.device().residency.get()
    }

    fn cachestat(&self, pos: u64, len: usize) -> Option<u64> {
        let range = [pos, len as u64];
        let mut stat = [0_u64; 5];
        // SAFETY: cachestat(fd, {offset, length}, {five counters}, 0) reads and writes just these arrays.
        let status = unsafe { libc::syscall(SYS_CACHESTAT, self.fd(), range.as_ptr(), stat.as_mut_ptr(), 0) };
        (status == 0).then_some(stat[0])
    }

    fn mincore(&self, pos: u64, len: usize) -> Option<u64> {
        let from = pos / page_bytes() * page_bytes();
        let len = len + (pos - from) as usize;
        let mut pages = vec![0_u8; pages_of(from, len) as usize];
        // SAFETY: a new mapping at an address of the kernel's choice. It is never read, only asked about, and gone again
        // before anybody knows of it; `pages` has a byte for each of its pages.
        let status = unsafe {
            let start = libc::mmap(null_mut(), len, libc::PROT_READ, libc::MAP_SHARED, self.fd(), from as libc::off_t);
            if start == libc::MAP_FAILED {
                return None;
            }
            let status = libc::mincore(start, len, pages.as_mut_ptr());
            libc::munmap(start, len);
            status
        };
        (status == 0).then(|| pages.iter().filter(|page| **page & 1 == 1).count() as u64)
    }
}

/// The number of pages, and who is to be asked from now on.
fn judge(cachestat: Option<u64>, mincore: impl FnOnce() -> Option<u64>) -> (Option<u64>, Residency) {
    if let Some(1..) = cachestat {
        return (cachestat, Residency::Cachestat);
    }
    match (cachestat, mincore()) {
        (_, Some(pages @ 1..)) => (Some(pages), Residency::Mincore),
        (Some(_), Some(_)) => (cachestat, Residency::Unknown),
        (None, Some(pages)) => (Some(pages), Residency::Mincore),
        (Some(_), None) => (cachestat, Residency::Cachestat),
        (None, None) => (None, Residency::Untold),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cold::uncached::tests::{cold_file, retry_after_reclaim};
    use crate::process::{KernelVersion, kernel_version};

    #[test]
    fn whoever_sees_pages_is_right_and_where_nobody_tells_all_is_taken_to_be_there() {
        for (cachestat, mincore, pages, found) in [
            (Some(3), None, Some(3), Residency::Cachestat),
            (Some(0), Some(3), Some(3), Residency::Mincore),
            (Some(0), Some(0), Some(0), Residency::Unknown),
            (Some(0), None, Some(0), Residency::Cachestat),
            (None, Some(0), Some(0), Residency::Mincore),
            (None, None, None, Residency::Untold),
        ] {
            assert_eq!(judge(cachestat, || mincore), (pages, found), "{cachestat:?} {mincore:?}");
        }
    }

    #[test]
    fn both_ways_count_the_same_pages() {
        retry_after_reclaim(|| {
            let (_dir, file, _) = cold_file(1 << 20);
            assert_eq!(file.mincore(0, 1 << 20), Some(0));
            let mut some = [0; 100_000];
            file.read_at(&mut some, 300_000).unwrap();
            let is_older_than_cachestat = kernel_version() < Some(KernelVersion { major: 6, minor: 5 });
            if is_older_than_cachestat && file.cachestat(0, 1).is_none() {
                assert_eq!(file.mincore(300_000, 100_000), Some(pages_of(300_000, 100_000)));
                return assert_eq!(file.residency(), Residency::Mincore);
            }
            for (pos, len) in [(0, 1 << 20), (300_000, 100_000), (310_001, 5000), (0, 4096)] {
                let pages = file.mincore(pos, len);
                assert!(pages.is_some() && pages == file.cachestat(pos, len), "{pos} {len}: {pages:?}");
            }
            // Not `residency()`: other tests share what is known of the device.
            let found = judge(file.cachestat(300_000, 1), || file.mincore(300_000, 1));
            assert_eq!(found, (Some(1), Residency::Cachestat));
        });
    }
}
