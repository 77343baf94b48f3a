//! Reads cold parts of a file into the page cache, off the core and without a copy, so that they can be sent from there.
//!
//! That is done where it displaces little: for the holes of a cached file, and while memory is free. Other cold ranges pass
//! through ([`super::cold`]).

use super::ahead::CHUNK_BYTES;
use super::file::File;
use super::process::limits;
use super::{errno, pool};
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
        self.warm_if(pos, || limits::free_memory_bytes() >= limits::memory_bytes() / FREE_PART_MIN).await
    }

    async fn warm_if(&self, pos: u64, has_free_memory: impl Fn() -> bool) -> bool {
        self.probe_ahead(pos);
        let Some(sink) = sink().filter(|_| has_free_memory() || self.is_hole(pos)) else { return false };
        let (start, file) = (pos - pos % CHUNK_BYTES as u64, self.clone());
        let next = start + AWAITED_BYTES;
        if pool::blocking_for_reads(move || file.load(start..next, sink)).await.is_err() {
            return false;
        }
        let (ahead, file) = (self.cold_chunks().run_around(next, next..next + AHEAD_BYTES), self.clone());
        if !ahead.is_empty() {
            // Whoever gets there reports a failure.
            drop(pool::blocking_for_reads(move || file.load(ahead, sink)));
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
    use crate::cold::tests::{cold_file, retry_after_reclaim};
    use crate::runtime::on_each_backend;

    const MIB: u64 = 1 << 20;

    /// As a sender goes through the file. Returns how many chunks could not be sent from the page cache.
    async fn chunks_passed_through(file: &File, len: u64, has_free_memory: bool) -> usize {
        let mut passed = 0;
        for pos in (0..len).step_by(CHUNK_BYTES) {
            if !file.is_hot(pos, CHUNK_BYTES) && !file.warm_if(pos, || has_free_memory).await {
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
                assert_eq!(chunks_passed_through(&file, 24 * MIB, false).await, 0);
                assert!((0..24 * MIB).step_by(CHUNK_BYTES).all(|pos| file.is_hot(pos, CHUNK_BYTES)));
            });
        });
    }

    #[test]
    fn a_cold_file_is_cached_only_while_memory_is_free() {
        retry_after_reclaim(|| {
            on_each_backend(async || {
                let (_dir, file, _) = cold_file(8 << 20);
                assert_eq!(chunks_passed_through(&file, 8 * MIB, false).await, (8 << 20) / CHUNK_BYTES);
                assert_eq!(chunks_passed_through(&file, 8 * MIB, true).await, 0);
                assert!((0..8 * MIB).step_by(CHUNK_BYTES).all(|pos| file.is_hot(pos, CHUNK_BYTES)));
            });
        });
    }
}
