//! A file whose writes are on the device when they complete.
//!
//! On ext4 and XFS it is opened with `O_DIRECT` and `O_DSYNC`. Overwriting blocks then takes one operation, and no work
//! on the page cache. Anywhere else, and where the device refuses that, a write is followed by `fdatasync`.

use super::{File, OpenMode};
use crate::buffer::Buffer;
use crate::errno;
use crate::file::descriptor::Descriptor;
use crate::reactor::{Core, FileCall, Keep, SendParts};
use bytes::Bytes;
use std::io;
use std::path::Path;

/// Direct I/O needs positions, lengths and addresses that are multiples of this.
pub const BLOCK_BYTES: usize = 4096;
/// Large enough to come from the core's pool, whose pages are already mapped.
const CAPACITY_BYTES_MIN: usize = 128 << 10;

/// Bytes for a [`DurableFile`], in memory that is aligned for direct I/O.
#[derive(Default)]
pub struct Blocks {
    buffer: Buffer,
    /// The bytes of `buffer` before its first aligned address.
    start: usize,
}

impl Blocks {
    /// Bytes filled.
    #[inline]
    pub fn len(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// Whether nothing has been filled.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends `bytes`.
    #[inline]
    pub fn extend(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        self.buffer.extend(bytes);
    }

    /// Appends zeros up to a length of `len`.
    pub fn pad_to(&mut self, len: usize) {
        let more = len.saturating_sub(self.len());
        self.reserve(more);
        self.buffer.room(more).fill(0);
        self.buffer.advance(more);
    }

    #[inline]
    fn reserve(&mut self, more: usize) {
        if more > self.buffer.spare_bytes() {
            self.grow((self.len() + more).max(2 * self.len()));
        }
    }

    /// The buffer must not grow by itself, which would change its alignment.
    fn grow(&mut self, len: usize) {
        let mut buffer = Buffer::with_capacity((len + BLOCK_BYTES).max(CAPACITY_BYTES_MIN));
        let start = buffer.spare().0.addr().wrapping_neg() % BLOCK_BYTES;
        buffer.advance(start);
        buffer.extend(self.as_ref());
        *self = Self { buffer, start };
    }

    fn freeze(mut self) -> Bytes {
        self.pad_to(self.len().next_multiple_of(BLOCK_BYTES));
        self.buffer.freeze().slice(self.start..)
    }
}

impl AsRef<[u8]> for Blocks {
    fn as_ref(&self) -> &[u8] {
        &self.buffer.as_ref()[self.start..]
    }
}

impl AsMut<[u8]> for Blocks {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.buffer.as_mut()[self.start..]
    }
}

impl std::fmt::Debug for Blocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Blocks({} bytes)", self.len())
    }
}

/// Why a [`DurableFile::write`] failed.
#[derive(Debug, thiserror::Error)]
pub enum DurableWriteError {
    /// Some of the bytes may have been written. Writing all of them again is safe.
    #[error("{0}")]
    Write(io::Error),
    /// As those of [`File::fdatasync`].
    #[error("{0}")]
    Sync(io::Error),
}

/// See the module.
#[derive(Clone, Debug)]
pub struct DurableFile {
    file: File,
    is_direct: bool,
}

impl DurableFile {
    /// Creates the file if there is none. Its first block may be overwritten with zeros. Blocking.
    pub fn create(path: &Path) -> io::Result<Self> {
        let buffered = Self { file: File::open(path, OpenMode::Create)?, is_direct: false };
        if !buffered.file.device().writes_directly {
            return Ok(buffered);
        }
        // Only a write tells whether the device accepts the alignment.
        let direct = Descriptor::open_direct(path).and_then(|descriptor| File::of(descriptor, path));
        let direct = direct.map(|file| Self { file, is_direct: true });
        match direct.and_then(|direct| direct.clear_first_block().map(|()| direct)) {
            Err(error) if errno::is_unsupported(&error) => Ok(buffered),
            direct => direct,
        }
    }

    /// Overwrites the first block with zeros, which need not be durable afterwards. Blocking.
    pub fn clear_first_block(&self) -> io::Result<()> {
        #[cfg(any(test, feature = "test-support"))]
        if self.is_direct {
            crate::fault::check(&self.file.0.path, crate::fault::Op::Direct)?;
        }
        let mut zeros = Blocks::default();
        zeros.pad_to(BLOCK_BYTES);
        self.file.write_at(zeros.as_ref(), 0)
    }

    /// Cuts the file to a multiple of [`BLOCK_BYTES`]. Blocking.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    /// Writes `blocks`, padded with zeros, at a multiple of [`BLOCK_BYTES`], and makes them durable.
    pub async fn write(&self, blocks: Blocks, pos: u64) -> Result<(), DurableWriteError> {
        let bytes = blocks.freeze();
        if self.is_direct {
            #[cfg(any(test, feature = "test-support"))]
            crate::fault::check(&self.file.0.path, crate::fault::Op::Sync).map_err(DurableWriteError::Sync)?;
            return self.write_direct(bytes, pos).await.map_err(DurableWriteError::Write);
        }
        self.file.write_vectored(vec![bytes], pos).await.map_err(DurableWriteError::Write)?;
        self.file.fdatasync_on(self.file.disk().awaited(true)).await.map_err(DurableWriteError::Sync)
    }

    async fn write_direct(&self, bytes: Bytes, position: u64) -> io::Result<()> {
        #[cfg(any(test, feature = "test-support"))]
        crate::fault::check(&self.file.0.path, crate::fault::Op::Write)?;
        if let Some(core) = Core::try_with(Clone::clone).filter(|_| !self.file.device().is_isolated()) {
            // Updating the file's time can wait for the file system's journal, like an append on the core.
            let off_core = self.file.is_slow();
            let parts = SendParts::new(vec![bytes.clone()]);
            let write = FileCall::Write { vectors: parts.iovecs().as_ptr(), count: 1, position, off_core };
            match errno::of(self.file.by_ring(&core, write, Keep::Parts(parts)).await.0) {
                Ok(written) if written == bytes.len() => return Ok(()),
                Err(error) if !errno::is_passing(&error) && !errno::is_without_worker(&error) => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        let file = self.file.clone();
        file.disk().run_append(move || file.write_at(&bytes, position)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{self, Op};
    use crate::runtime::on_each_backend;

    /// Beside the test program, since the temporary directory may be memory.
    fn directory() -> tempfile::TempDir {
        tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap()
    }

    fn blocks(bytes: &[u8]) -> Blocks {
        let mut blocks = Blocks::default();
        bytes.chunks(1000).for_each(|chunk| blocks.extend(chunk));
        blocks
    }

    #[test]
    fn blocks_stay_aligned_while_they_grow_and_are_padded_with_zeros() {
        on_each_backend(async || {
            // The second of each size gets the pooled memory of the first.
            for len in [BLOCK_BYTES, 1, 5 * CAPACITY_BYTES_MIN, 5 * CAPACITY_BYTES_MIN - 7] {
                let mut expected = vec![7; len];
                let bytes = blocks(&expected).freeze();
                expected.resize(len.next_multiple_of(BLOCK_BYTES), 0);
                assert!(bytes.as_ptr().addr().is_multiple_of(BLOCK_BYTES) && bytes == expected, "{len}");
            }
        });
    }

    #[test]
    fn writes_arrive_also_without_direct_io_and_without_a_kernel_worker() {
        on_each_backend(async || {
            for fault in [None, Some((Op::Direct, libc::EINVAL)), Some((Op::Ring, libc::ECANCELED))] {
                let dir = directory();
                let path = dir.path().join("f");
                if let Some((op, errno)) = fault {
                    fault::inject(&path, op, errno, 1);
                }
                let file = DurableFile::create(&path).unwrap();
                assert!(!(file.is_direct && fault.is_some_and(|(op, _)| op == Op::Direct)));
                file.write(blocks(&[1; 3 * BLOCK_BYTES]), 0).await.unwrap();
                file.write(blocks(&[2; 10]), BLOCK_BYTES as u64).await.unwrap();
                file.clear_first_block().unwrap();
                let expected = [&[0; BLOCK_BYTES][..], &[2; 10], &[0; BLOCK_BYTES - 10], &[1; BLOCK_BYTES]].concat();
                assert!(std::fs::read(&path).unwrap() == expected, "{fault:?}");
            }
        });
    }

    /// A loop device has no cache of its own to lose, so no power cut in the scenarios would show a missing flag.
    #[test]
    fn a_direct_file_syncs_each_write() {
        let dir = directory();
        let file = DurableFile::create(&dir.path().join("f")).unwrap();
        // SAFETY: takes plain numbers.
        let flags = unsafe { libc::fcntl(file.file.fd(), libc::F_GETFL) };
        let both = libc::O_DIRECT | libc::O_DSYNC;
        assert_eq!(flags & both, if file.is_direct { both } else { 0 });
    }
}
