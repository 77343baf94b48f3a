//! The files of a device that failed a read while a response was being sent. They are kept by identity and not with the open
//! file, because a log closes and reopens its segments.

use crate::file::File;
use crate::file_identity::FileIdentity;
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Beyond this the oldest failure is forgotten, which costs one more closed connection if that file is read again.
const FILES_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct ReadFailures {
    /// Grows with each change of `files`.
    version: AtomicU64,
    files: Mutex<VecDeque<FileIdentity>>,
}

/// Whether an open file is among the failed ones, so that its fetches need no system call and no lock. The lowest bit is
/// the answer, and the others are the version that it holds for.
#[derive(Default)]
pub(crate) struct ReadCheck(AtomicU64);

impl ReadFailures {
    fn files(&self) -> MutexGuard<'_, VecDeque<FileIdentity>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, file: FileIdentity) {
        let mut files = self.files();
        if !files.contains(&file) {
            if files.len() == FILES_MAX {
                files.pop_front();
            }
            files.push_back(file);
            self.version.fetch_add(1, Ordering::Release);
        }
    }
}

impl File {
    /// Records that a range of this file could not be read while it was being sent.
    pub(crate) fn record_read_failure(&self) {
        if let Some(identity) = self.identity() {
            self.device().read_failures.add(identity);
        }
    }

    /// Records that the file ended inside a range that a response had promised, and returns the error for that.
    #[cold]
    pub fn too_short(&self) -> io::Error {
        self.record_read_failure();
        io::ErrorKind::UnexpectedEof.into()
    }

    /// Counts a file with fewer than `len` bytes as failed, before a response promises them. Blocking.
    pub fn expect_len(&self, len: u64) {
        if self.len().is_ok_and(|found| found < len) {
            self.record_read_failure();
        }
    }

    /// Whether a read of this file has failed while it was being sent, through any descriptor.
    #[inline]
    pub fn has_failed_a_read(&self) -> bool {
        let version = self.device().read_failures.version.load(Ordering::Acquire);
        if version == 0 {
            return false;
        }
        let known = self.read_check().0.load(Ordering::Relaxed);
        if known >> 1 == version { known & 1 == 1 } else { self.look_up_read_failure(version) }
    }

    fn look_up_read_failure(&self, version: u64) -> bool {
        let has_failed = self.identity().is_some_and(|it| self.device().read_failures.files().contains(&it));
        self.read_check().0.store(version << 1 | u64::from(has_failed), Ordering::Relaxed);
        has_failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::OpenMode;

    #[test]
    fn a_failure_is_known_to_every_descriptor_of_the_file_and_to_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name| File::open(&dir.path().join(name), OpenMode::Create).unwrap();
        let opened_before = open("damaged");
        assert!(!opened_before.has_failed_a_read());
        open("damaged").record_read_failure();
        assert!(opened_before.has_failed_a_read());
        assert!(open("damaged").has_failed_a_read());
        assert!(!open("intact").has_failed_a_read());
    }

    #[test]
    fn the_oldest_failure_is_forgotten_at_the_limit() {
        let failures = ReadFailures::default();
        for inode in 0..=FILES_MAX as u64 {
            failures.add((inode, 0));
            failures.add((inode, 0));
        }
        assert!(failures.files().iter().map(|file| file.0).eq(1..=FILES_MAX as u64));
    }
}
