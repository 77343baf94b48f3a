//! Reads cold parts of a file into the page cache, off the core and without a copy, so that they can be sent from there.
//!
//! The pages stay where they displace little: in the holes of a cached file, and while memory is free. Others are dropped behind
//! the reader ([`crate::cold::catch_up`]). With too many such readers, cold ranges pass through ([`crate::cold::uncached`]).

use crate::cold::ahead::CHUNK_BYTES;
use crate::cold::catch_up::{CATCH_UP_CACHE, CatchUpCache};
use crate::errno;
use crate::file::File;
use crate::process::limits;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;

/// The reader waits for so much.
const AWAITED_BYTES: u64 = 1 << 20;
/// So much more is read meanwhile, once the reader has gone on.
const AHEAD_BYTES: u64 = 3 << 20;
/// Cold ranges are cached while this part of the memory is free.
const FREE_PART_MIN: u64 = 8;

/// Where the pages are sent. `None` in a root without `/dev/null`.
fn sink() -> Option<&'static std::fs::File> {
    static SINK: OnceLock<Option<std::fs::File>> = OnceLock::new();
    SINK.get_or_init(|| std::fs::File::options().write(true).open("/dev/null").ok()).as_ref()
}

impl File {
    /// True if the chunk from `pos` on is in the page cache now. False where it should pass through, or cannot be read.
    pub(crate) async fn warm(&self, pos: u64) -> bool {
        let has_free_memory = limits::free_memory_bytes() >= limits::memory_bytes() / FREE_PART_MIN;
        self.warm_within(pos, (!has_free_memory).then(|| &*CATCH_UP_CACHE)).await
    }

    /// Reads a cached range on the disk's threads if that [is needed](Self::needs_worker_to_send), so that sending it starts no
    /// I/O. False if it could not be read.
    pub(crate) async fn prepare_to_send(&self, pos: u64, len: usize) -> bool {
        let Some(sink) = sink().filter(|_| self.needs_worker_to_send(pos, len)) else { return true };
        let file = self.clone();
        let load = move || file.unless_locked(|| file.load(pos..pos + len as u64, sink));
        self.disk().run_lookup(load).await.is_some_and(|loaded| loaded.is_ok())
    }

    /// Without a `bound` the pages stay.
    async fn warm_within(&self, pos: u64, bound: Option<&'static CatchUpCache>) -> bool {
        self.probe_ahead(pos);
        let Some(sink) = sink() else { return false };
        let (start, file) = (pos - pos % CHUNK_BYTES as u64, self.clone());
        let next = start + AWAITED_BYTES;
        let ahead = self.cold_chunks().run_around(next, next..next + AHEAD_BYTES);
        // Behind a reader, its own run makes the file look mostly cached.
        let bound = bound.filter(|cache| cache.has_run_at(self, start) || !self.is_hole(pos));
        if bound.is_some_and(|cache| !cache.admit(self, start..ahead.end.max(next))) {
            return false;
        }
        if file.disk().run_read(move || file.load(start..next, sink)).await.is_err() {
            return false;
        }
        let file = self.clone();
        if !ahead.is_empty() {
            // Whoever gets there reports a failure.
            drop(file.disk().run_read(move || file.load(ahead, sink)));
        }
        true
    }

    /// Waits for the pages and takes them through the kernel's read-ahead, as a `sendfile` to a socket would. Blocking.
    fn load(&self, range: Range<u64>, sink: &std::fs::File) -> io::Result<()> {
        let mut offset = range.start as libc::off_t;
        while (offset as u64) < range.end {
            let left = (range.end - offset as u64) as usize;
            // SAFETY: both descriptors are open as long as `self` and `sink` live; `offset` is ours.
            match errno::of_call(unsafe { libc::sendfile(sink.as_raw_fd(), self.fd(), &raw mut offset, left) }) {
                Ok(0) => break,
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        self.cold_chunks().clear(range);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cold::residency::pages_of;
    use crate::cold::uncached::tests::{cold_file, retry_after_reclaim};
    use crate::runtime::{self, on_each_backend};
    use std::time::Duration;

    const MIB: u64 = 1 << 20;
    const NEVER: Duration = Duration::from_secs(3600);

    fn bound(bytes: u64, idle_max: Duration) -> Option<&'static CatchUpCache> {
        Some(Box::leak(Box::new(CatchUpCache::new(bytes, idle_max))))
    }

    /// Another thread drops the pages.
    async fn wait_until(what: &str, is_true: impl Fn() -> bool) {
        for _ in 0..6000 {
            if is_true() {
                return;
            }
            runtime::sleep(Duration::from_millis(5)).await;
        }
        panic!("never: {what}");
    }

    fn is_mostly_dropped(file: &File, len: u64) -> bool {
        file.resident_pages(0, len as usize).unwrap() < pages_of(0, len as usize) / 2
    }

    /// As a sender goes through the file. Returns how many chunks could not be sent from the page cache.
    async fn chunks_passed_through(file: &File, len: u64, bound: Option<&'static CatchUpCache>) -> usize {
        let mut passed = 0;
        for pos in (0..len).step_by(CHUNK_BYTES) {
            if !file.is_hot(pos, CHUNK_BYTES) && !file.warm_within(pos, bound).await {
                file.read_cold(pos, CHUNK_BYTES).await.unwrap();
                passed += 1;
            }
        }
        passed
    }

    #[test]
    fn holes_are_filled_and_the_rest_of_a_cached_file_stays_hot() {
        retry_after_reclaim(|| {
            on_each_backend(async || {
                let (_dir, file, mut content) = cold_file(24 << 20);
                file.read_at(&mut content, 0).unwrap();
                for hole in [2 * MIB, 18 * MIB] {
                    // SAFETY: takes plain numbers.
                    unsafe { libc::posix_fadvise(file.fd(), hole as i64, 2 * MIB as i64, libc::POSIX_FADV_DONTNEED) };
                    assert!(!file.is_hot(hole, CHUNK_BYTES));
                }
                file.probe_ahead(2 * MIB);
                assert!(file.is_hot(10 * MIB, CHUNK_BYTES), "between two holes");
                assert_eq!(chunks_passed_through(&file, 24 * MIB, bound(0, NEVER)).await, 0);
                assert!((0..24 * MIB).step_by(CHUNK_BYTES).all(|pos| file.is_hot(pos, CHUNK_BYTES)));
            });
        });
    }

    #[test]
    fn a_cold_file_is_cached_only_where_there_is_room() {
        retry_after_reclaim(|| {
            on_each_backend(async || {
                let (_dir, file, _) = cold_file(8 << 20);
                assert_eq!(chunks_passed_through(&file, 8 * MIB, bound(0, NEVER)).await, (8 << 20) / CHUNK_BYTES);
                assert_eq!(chunks_passed_through(&file, 8 * MIB, None).await, 0);
                assert!((0..8 * MIB).step_by(CHUNK_BYTES).all(|pos| file.is_hot(pos, CHUNK_BYTES)));
            });
        });
    }

    #[test]
    fn while_memory_is_short_pages_are_dropped_behind_the_reader_and_a_close_follower_finds_them() {
        retry_after_reclaim(|| {
            on_each_backend(async || {
                let ((_dir, file, _), bound) = (cold_file(40 << 20), bound(8 * MIB, NEVER));
                assert_eq!(chunks_passed_through(&file, 40 * MIB, bound).await, 0);
                wait_until("the beginning is dropped", || is_mostly_dropped(&file, 28 * MIB)).await;
                assert!((38 * MIB..40 * MIB).step_by(CHUNK_BYTES).all(|pos| file.is_hot(pos, CHUNK_BYTES)));
                let (_dir, other, _) = cold_file(4 << 20);
                assert!(!other.warm_within(0, bound).await, "there is room for one reader");
            });
        });
    }

    #[test]
    fn the_run_of_a_reader_that_has_left_releases_its_file() {
        on_each_backend(async || {
            let (_dir, file, _) = cold_file(4 << 20);
            assert!(file.warm_within(0, bound(8 * MIB, Duration::from_millis(20))).await);
            let weak = file.downgrade();
            drop(file);
            wait_until("the file is closed", || weak.upgrade().is_none()).await;
        });
    }
}
