//! Page-aligned memory that is backed only where it is touched.

use nix::sys::mman::{MapFlags, ProtFlags, mmap_anonymous, munmap};
use std::ffi::c_void;
use std::io;
use std::num::NonZeroUsize;
use std::ptr::NonNull;

/// Anonymous memory of its own mapping.
pub(crate) struct Mapping {
    pub(crate) start: NonNull<c_void>,
    len: usize,
}

// SAFETY: it is plain memory; who may touch which part of it when is said where that is done.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    pub(crate) fn new(len: usize) -> io::Result<Self> {
        let size = NonZeroUsize::new(len).ok_or(io::ErrorKind::InvalidInput)?;
        // SAFETY: a new private mapping at an address of the kernel's choice touches nothing existing.
        let start =
            unsafe { mmap_anonymous(None, size, ProtFlags::PROT_READ | ProtFlags::PROT_WRITE, MapFlags::MAP_PRIVATE)? };
        Ok(Self { start, len })
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: nobody refers to it any more: leases hold the `Home` it is in, and the ring is gone or empty.
        let _ = unsafe { munmap(self.start, self.len) };
    }
}
