//! Files: positioned reads and writes, blocking for recovery and asynchronous for the shards.

pub mod append;
pub(crate) mod descriptor;
mod disk_state;
mod durable;
#[cfg(any(test, feature = "test-support"))]
pub mod fault;
mod locked_reads;
mod read;
mod read_failures;
mod recent_writes;
mod ring_appends;
pub mod watchdog;
mod write;

use super::append::Device;
use super::errno;
use super::file_identity::{FileIdentity, identity_of};
use super::fs::FsKind;
use super::reactor::{Core, FileCall, Keep, Owner, Request};
use crate::cold::chunks::ColdChunks;
use crate::file::descriptor::Descriptor;
use crate::file::read_failures::ReadCheck;
use crate::runtime::Disk;
pub use crate::uring::RING_APPENDS_MAX;
pub use disk_state::take_disk_activity;
pub use durable::{BLOCK_BYTES, Blocks, DurableFile, DurableWriteError};
use nix::sys::statfs;
use recent_writes::FileTail;
pub use ring_appends::{Append, append_in_ring, queue_setting_paths, try_ring_appends};
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// `RWF_DONTCACHE` (Linux 6.14): what had to be read from the disk does not stay in the page cache; what is written goes
/// to the device at once.
pub(super) const RWF_DONTCACHE: i32 = 0x80;

/// The last close of a deleted file takes about a millisecond at this size.
const SLOW_CLOSE_BYTES_MIN: u64 = 2 << 20;

/// Whether bytes read from the disk shall stay in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ColdBytes {
    /// Yes: they will be read again soon (indexes, batch headers).
    Keep,
    /// No: a consumer catching up reads them once, and what producers just wrote is worth more.
    PassThrough,
}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing one, for reading.
    Read,
    /// An existing one, for reading and writing.
    ReadWrite,
    /// A new one, for reading and writing; an error if there is one.
    CreateNew,
    /// For reading and writing; created when there is none.
    Create,
}

/// Open now, in the whole process.
static OPEN: AtomicUsize = AtomicUsize::new(0);

/// How many [`File`]s are open in this process.
#[inline]
pub fn open_count() -> usize {
    OPEN.load(Ordering::Relaxed)
}

/// One of [`open_count`].
struct Counted;

impl Counted {
    fn new() -> Self {
        OPEN.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Ordering::Relaxed);
    }
}

struct Inner {
    file: Descriptor,
    /// Dropped after `file`.
    last_close: Option<LastClose>,
    _counted: Counted,
    device: Arc<Device>,
    disk: Disk,
    /// The appends and truncations that are on the disk's threads.
    worker_writes: AtomicU32,
    /// The reads that those appends let finish first.
    core_reads: AtomicU32,
    /// Where the blocks reserved for appends end.
    reserved_to: AtomicU64,
    /// See [`File::cuts`].
    cuts: AtomicU64,
    cold: ColdChunks,
    tail: FileTail,
    read_check: ReadCheck,
    /// For faults.
    #[cfg(any(test, feature = "test-support"))]
    path: std::path::PathBuf,
}

impl Inner {
    fn new(file: Descriptor, device: Arc<Device>, path: &Path) -> Self {
        Self {
            file,
            _counted: Counted::new(),
            device,
            last_close: None,
            disk: Disk::of(path),
            core_reads: AtomicU32::new(0),
            worker_writes: AtomicU32::new(0),
            reserved_to: AtomicU64::new(0),
            cuts: AtomicU64::new(0),
            cold: ColdChunks::default(),
            tail: FileTail::new(),
            read_check: ReadCheck::default(),
            #[cfg(any(test, feature = "test-support"))]
            path: path.to_owned(),
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Descriptor::Real(file) = &self.file
            && self.device.is_local
            && Core::try_with(|_| ()).is_some()
            && file.metadata().is_ok_and(|it| {
                it.nlink() == 0
                    && (it.len() >= SLOW_CLOSE_BYTES_MIN || self.device.needs_worker(crate::clock::mono(), 0))
            })
        {
            self.last_close = Some(LastClose(file.try_clone().ok(), self.disk));
        }
    }
}

/// A second descriptor of a deleted file. Its close frees the pages and blocks, so a core leaves that to another thread.
struct LastClose(Option<std::fs::File>, Disk);

impl Drop for LastClose {
    fn drop(&mut self) {
        let file = self.0.take();
        drop(self.1.run(move || drop(file)));
    }
}

/// An open file, shared between cores; it stays open while a clone lives or an operation is in flight.
#[derive(Clone)]
pub struct File(Arc<Inner>);

/// Refers to a [`File`] without keeping it open.
#[derive(Clone, Debug)]
pub struct WeakFile(Weak<Inner>);

impl WeakFile {
    /// The file, if it is still open.
    pub fn upgrade(&self) -> Option<File> {
        self.0.upgrade().map(File)
    }
}

impl std::fmt::Debug for File {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "File({})", self.fd())
    }
}

impl File {
    /// Opens a file. Blocking.
    pub fn open(path: &Path, mode: OpenMode) -> io::Result<Self> {
        Self::of(Descriptor::open(path, mode)?, path)
    }

    fn of(file: Descriptor, path: &Path) -> io::Result<Self> {
        let device = match &file {
            Descriptor::Real(file) => Device::of(file.metadata()?.dev(), || {
                statfs::fstatfs(file).map_or(FsKind::Other("unknown".into()), |stat| FsKind::from_statfs(&stat))
            }),
            Descriptor::Simulated(_) => Device::simulated(),
        };
        Ok(Self(Arc::new(Inner::new(file, device, path))))
    }

    /// A reference that does not keep the file open.
    pub fn downgrade(&self) -> WeakFile {
        WeakFile(Arc::downgrade(&self.0))
    }

    /// For a simulated file -1, which every system call refuses.
    pub(crate) fn fd(&self) -> RawFd {
        match &self.0.file {
            Descriptor::Real(file) => file.as_raw_fd(),
            Descriptor::Simulated(_) => -1,
        }
    }

    /// See [`super::prefetch`].
    #[inline]
    pub fn prefetch(&self) {
        // The reference counts come first.
        let counts = 2 * size_of::<usize>();
        super::prefetch::range(Arc::as_ptr(&self.0).cast::<u8>().wrapping_sub(counts), counts + size_of::<Inner>());
    }

    pub(super) fn device(&self) -> &Device {
        &self.0.device
    }

    /// Its file system, as `stat` names it. `None` in a simulation.
    pub fn device_number(&self) -> Option<u64> {
        self.0.device.number
    }

    /// The threads for blocking calls on this file.
    pub fn disk(&self) -> Disk {
        self.0.disk
    }

    pub(super) fn cold_chunks(&self) -> &ColdChunks {
        &self.0.cold
    }

    pub(super) fn read_check(&self) -> &ReadCheck {
        &self.0.read_check
    }

    pub(super) fn owner(&self) -> Owner {
        Owner::file(self.0.clone())
    }

    /// Bytes. Blocking, but never for long.
    pub fn len(&self) -> io::Result<u64> {
        self.0.file.size()
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts or extends (with a hole). Blocking.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.cold.truncate(len);
        self.0.tail.forget();
        self.0.worker_writes.fetch_add(1, Ordering::SeqCst);
        self.wait_for_core_reads();
        let result = self.0.file.set_len(len);
        self.0.worker_writes.fetch_sub(1, Ordering::Relaxed);
        // Counted last. Otherwise another core could read ahead the old bytes and keep them under the new count.
        self.0.cuts.fetch_add(1, Ordering::Release);
        result
    }

    /// Changes whenever bytes that were there may have been replaced by others.
    pub(super) fn cuts(&self) -> u64 {
        self.0.cuts.load(Ordering::Acquire)
    }

    /// `None` for a simulated file, and where the kernel does not answer. Blocking, but never for long.
    pub(super) fn identity(&self) -> Option<FileIdentity> {
        match &self.0.file {
            Descriptor::Real(file) => file.metadata().ok().as_ref().map(identity_of),
            Descriptor::Simulated(_) => None,
        }
    }

    /// Whether both are the same open file.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// `fdatasync`. Blocking.
    ///
    /// # Errors
    /// As those of [`Self::fdatasync`].
    pub fn sync_data(&self) -> io::Result<()> {
        #[cfg(any(test, feature = "test-support"))]
        errno::of_sync(super::fault::check(&self.0.path, super::fault::Op::Sync))?;
        let (device, sync) = (&self.0.device, || self.0.file.sync_data());
        errno::of_sync(if device.writes_wait_for_syncs {
            device.state.track(crate::clock::mono().plus(disk_state::SYNC_ALLOWANCE), None, sync)
        } else {
            sync()
        })
    }

    /// Writes the dirty pages of a range to the device, and waits for that. They are not durable yet. Blocking.
    ///
    /// # Errors
    /// As those of [`Self::fdatasync`], which does not report them again.
    pub fn write_back(&self, position: u32, len: u32) -> io::Result<()> {
        let Descriptor::Real(file) = &self.0.file else { return Ok(()) };
        let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        // SAFETY: takes plain numbers, and `file` keeps the descriptor open.
        let code = unsafe { libc::sync_file_range(file.as_raw_fd(), position.into(), len.into(), flags) };
        match nix::errno::Errno::result(code) {
            // A seccomp profile may lack the call.
            Ok(_) | Err(nix::errno::Errno::ENOSYS | nix::errno::Errno::EPERM | nix::errno::Errno::EOPNOTSUPP) => Ok(()),
            Err(error) => {
                self.0.file.drop_failed_pages();
                errno::of_sync(Err(error.into()))
            }
        }
    }

    /// Fills `buffer` from `pos`; the number of bytes is short only at the end of the file. Blocking.
    pub fn read_at(&self, buffer: &mut [u8], pos: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match self.0.file.read_at(&mut buffer[done..], pos + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    /// Writes all of `bytes` at `pos`. Blocking.
    pub fn write_at(&self, bytes: &[u8], pos: u64) -> io::Result<()> {
        self.0.tail.forget();
        self.0.file.write_all_at(bytes, pos)
    }

    /// Reserves blocks for `len` bytes from `pos` without changing the length; false where the file system cannot do it.
    /// Blocking, but fast on ext4 and XFS.
    pub fn preallocate(&self, pos: u64, len: u64) -> io::Result<bool> {
        use nix::fcntl::{FallocateFlags, fallocate};
        #[cfg(any(test, feature = "test-support"))]
        if super::fault::check(&self.0.path, super::fault::Op::Allocate).is_err() {
            return Ok(false);
        }
        let file = match &self.0.file {
            Descriptor::Real(file) => file,
            Descriptor::Simulated(file) => return file.reserve(pos + len).map(|()| true),
        };
        let Ok((pos, len)) = i64::try_from(pos).and_then(|pos| Ok((pos, i64::try_from(len)?))) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        match fallocate(file, FallocateFlags::FALLOC_FL_KEEP_SIZE, pos, len) {
            Err(nix::errno::Errno::EOPNOTSUPP | nix::errno::Errno::ENOSYS) => Ok(false),
            other => Ok(other.map(|()| true)?),
        }
    }

    /// An operation on this file, through the ring. ECANCELED: the kernel could make no worker thread for it
    /// ([`errno::is_without_worker`]).
    async fn by_ring(&self, core: &Rc<Core>, call: FileCall, keep: Keep) -> (i32, Keep) {
        #[cfg(any(test, feature = "test-support"))]
        if let Err(e) = super::fault::check(&self.0.path, super::fault::Op::Ring) {
            return (-e.raw_os_error().unwrap_or(libc::EIO), keep);
        }
        let _counted = self.disk().count_call();
        core.run_on_worker(Request::File(self.fd(), call, self.disk()), keep, self.owner()).await
    }
}

#[cfg(test)]
mod tests;
