//! Reads beside an append on another thread. XFS makes even a cached read wait for a write, which may wait for the disk.

use super::File;
use crate::buffer::Buffer;
use crate::process::limits::page_bytes;
use std::ptr::null_mut;
use std::sync::atomic::Ordering::SeqCst;

impl File {
    /// Whether a read could sleep behind an append, even if its pages are cached.
    pub(crate) fn may_be_locked(&self) -> bool {
        self.0.device.locks_out_readers && self.0.worker_writes.load(SeqCst) > 0
    }

    /// Runs a cached `read` unless it could sleep. An append that begins meanwhile waits for it.
    pub(crate) fn unless_locked<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        if !self.0.device.locks_out_readers {
            return Some(read());
        }
        self.0.core_reads.fetch_add(1, SeqCst);
        let result = (!self.may_be_locked()).then(read);
        self.0.core_reads.fetch_sub(1, SeqCst);
        result
    }

    /// For an append that is counted in `worker_writes`, so that no further read begins.
    pub(super) fn wait_for_core_reads(&self) {
        while self.0.core_reads.load(SeqCst) > 0 {
            std::thread::sleep(std::time::Duration::from_micros(20));
        }
    }

    /// Copies cached bytes through a mapping, which takes no lock. `None` if that is not possible. Blocking.
    pub(super) fn read_mapped(&self, buffer: &mut Buffer, pos: u64, len: usize) -> Option<usize> {
        let cuts = self.cuts();
        // A mapping has zeros after the end of the file.
        let len = self.len().ok()?.saturating_sub(pos).min(len as u64) as usize;
        let is_in_file = || self.len().is_ok_and(|end| pos + len as u64 <= end);
        let ((room, spare), skipped) = (buffer.spare(), (pos % page_bytes()) as usize);
        ((1..=spare).contains(&len) && self.is_resident(pos, len)).then_some(())?;
        let from = (pos - skipped as u64) as libc::off_t;
        // SAFETY: a new mapping that only the kernel reads, so a truncation gives an error and no signal. `room` has `len` bytes.
        let copied = unsafe {
            let start = libc::mmap(null_mut(), skipped + len, libc::PROT_READ, libc::MAP_SHARED, self.fd(), from);
            (start != libc::MAP_FAILED).then_some(())?;
            let [target, source] =
                [room.cast(), start.add(skipped)].map(|iov_base| libc::iovec { iov_base, iov_len: len });
            let copied = libc::process_vm_readv(libc::getpid(), &raw const target, 1, &raw const source, 1, 0);
            libc::munmap(start, skipped + len);
            copied
        };
        (usize::try_from(copied) == Ok(len) && is_in_file() && self.cuts() == cuts).then_some(())?;
        // SAFETY: the kernel wrote `len` bytes into the spare room.
        unsafe { buffer.filled(len) };
        Some(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::OpenMode;

    #[test]
    fn a_mapped_read_has_the_bytes_of_the_file_and_none_after_its_end() {
        let (temporary, bytes) =
            (tempfile::NamedTempFile::new().unwrap(), Vec::from_iter((0..9000).map(|n| (n % 251) as u8)));
        std::fs::write(&temporary, &bytes).unwrap();
        let (file, mut buffer) = (File::open(temporary.path(), OpenMode::Read).unwrap(), Buffer::with_capacity(9000));
        assert_eq!([9000, 5000].map(|pos| file.read_mapped(&mut buffer, pos, 4100)), [None, Some(4000)]);
        assert_eq!(buffer.freeze(), bytes[5000..]);
    }
}
