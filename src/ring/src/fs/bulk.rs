//! Large files that are written or read once, past the page cache (`O_DIRECT`), so that they evict nothing and no page is
//! allocated for them. Where a file system refuses that, they go through the cache. Blocking, and never simulated.

use crate::file::BLOCK_BYTES;
use bytes::Bytes;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::fs::{File, FileTimes};
use std::io::{self, Write};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::SystemTime;

/// One write. The kernel splits it, and a network file system sends the pieces at once.
pub const WRITE_BYTES: usize = 4 << 20;
/// A shorter read is not worth its padding.
const DIRECT_READ_BYTES_MIN: u64 = 256 << 10;

/// Whether the file system accepts the change.
fn set_direct(file: &File, is_direct: bool) -> bool {
    fcntl(file, FcntlArg::F_SETFL(if is_direct { OFlag::O_DIRECT } else { OFlag::empty() })).is_ok()
}

/// Padded so that it has room for `len` bytes at an aligned address.
fn aligned_buffer(len: usize) -> Vec<u8> {
    let mut buffer = Vec::<u8>::with_capacity(len + BLOCK_BYTES);
    buffer.resize(buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES, 0);
    buffer
}

/// Writes a new file from its start to its end.
pub struct BulkWriter {
    file: File,
    is_direct: bool,
    buffer: Vec<u8>,
    padding: usize,
}

impl BulkWriter {
    /// Replaces a file of that name.
    pub fn create(path: &Path) -> io::Result<Self> {
        let (file, buffer) = (File::create(path)?, aligned_buffer(WRITE_BYTES));
        Ok(Self { is_direct: set_direct(&file, true), file, padding: buffer.len(), buffer })
    }

    /// Appends `bytes`. The last of them may wait for the next call.
    pub fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let room = self.padding + WRITE_BYTES - self.buffer.len();
            let (taken, rest) = bytes.split_at(room.min(bytes.len()));
            self.buffer.extend_from_slice(taken);
            bytes = rest;
            if taken.len() == room {
                self.write_buffer()?;
            }
        }
        Ok(())
    }

    /// Writes the rest, and makes the content durable.
    pub fn finish(mut self) -> io::Result<()> {
        self.write_buffer()?;
        self.file.sync_all()
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        let mut rest = &self.buffer[self.padding..];
        while self.is_direct && rest.len() >= BLOCK_BYTES {
            match self.file.write(&rest[..rest.len() / BLOCK_BYTES * BLOCK_BYTES]) {
                Ok(written @ 1..) => rest = &rest[written..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // EINVAL: the device needs a coarser alignment.
                Err(error) if error.kind() != io::ErrorKind::InvalidInput => return Err(error),
                _ => break,
            }
        }
        if self.is_direct && !rest.is_empty() {
            self.is_direct = !set_direct(&self.file, false);
        }
        self.file.write_all(rest)?;
        self.buffer.truncate(self.padding);
        Ok(())
    }
}

/// Exactly the bytes of `range`, or `UnexpectedEof`.
pub fn read(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    if range.end - range.start >= DIRECT_READ_BYTES_MIN && set_direct(file, true) {
        let read = read_aligned(file, &range, BLOCK_BYTES);
        set_direct(file, false);
        if !read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput) {
            return read;
        }
    }
    read_aligned(file, &range, 1)
}

/// Returns once the device has answered a read of the file, and its file system takes changes. Changes only the access time.
pub fn probe(path: &Path) -> io::Result<()> {
    if crate::sim::is_active() {
        return Ok(());
    }
    let file = File::open(path)?;
    set_direct(&file, true);
    let read = read_aligned(&file, &(0..1), BLOCK_BYTES);
    read.and(file.set_times(FileTimes::new().set_accessed(SystemTime::now())))
}

fn read_aligned(file: &File, range: &Range<u64>, alignment: usize) -> io::Result<Bytes> {
    let skipped = (range.start % alignment as u64) as usize;
    let (from, wanted) = (range.start - skipped as u64, skipped + (range.end - range.start) as usize);
    let len = wanted.next_multiple_of(alignment);
    let mut buffer = if alignment > 1 { aligned_buffer(len) } else { Vec::with_capacity(len) };
    let padding = buffer.len();
    while buffer.len() - padding < wanted {
        let filled = buffer.len() - padding;
        let room = &mut buffer.spare_capacity_mut()[..len - filled];
        let position = (from + filled as u64) as libc::off_t;
        // SAFETY: the kernel writes at most `room.len()` bytes to `room`.
        let result = unsafe { libc::pread(file.as_raw_fd(), room.as_mut_ptr().cast(), room.len(), position) };
        match crate::errno::of_call(result) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            // SAFETY: the kernel has initialized so many bytes after the buffer's end.
            Ok(count) => unsafe { buffer.set_len(buffer.len() + count) },
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Bytes::from(buffer).slice(padding + skipped..padding + wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_any_length_is_written_in_any_pieces_and_read_in_any_range() {
        let dir = tempfile::tempdir().unwrap();
        let (path, all) = (dir.path().join("f"), Vec::from_iter(0..251).repeat(17_000));
        for (len, piece_bytes) in [(WRITE_BYTES + 5000, 999_999), (WRITE_BYTES, WRITE_BYTES), (4097, 1), (0, 1)] {
            let mut writer = BulkWriter::create(&path).unwrap();
            all[..len].chunks(piece_bytes).for_each(|piece| writer.write(piece).unwrap());
            writer.finish().unwrap();
            assert!(std::fs::read(&path).unwrap() == all[..len], "{len}");
            let file = File::open(&path).unwrap();
            for (start, end) in [(0, len), (len / 3, len), (len / 3, len / 2), (len.saturating_sub(1), len)] {
                assert!(read(&file, start as u64..end as u64).unwrap() == all[start..end], "{start}..{end} of {len}");
            }
            assert_eq!(read(&file, 0..len as u64 + 1).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
