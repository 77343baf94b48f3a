//! A provided buffer ring: the list from which the kernel picks receive buffers.

use crate::reactor::Mapping;
use io_uring::{IoUring, types::BufRingEntry};
use std::cell::Cell;
use std::io;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};

/// The one buffer group of each ring.
pub(super) const GROUP: u16 = 0;

pub(crate) struct BufferRing {
    entries: Mapping,
    count: u16,
    tail: Cell<u16>,
}

impl BufferRing {
    /// Registers an empty list of `count` (a power of two) entries.
    pub(super) fn register(ring: &IoUring, count: u16) -> io::Result<Self> {
        let entries = Mapping::new(usize::from(count) * size_of::<BufRingEntry>())?;
        // SAFETY: the mapping is page aligned, holds `count` entries and lives until the ring is gone (`Core`
        // holds both and drops the ring first).
        unsafe { ring.submitter().register_buf_ring_with_flags(entries.start.as_ptr() as u64, count, GROUP, 0)? };
        Ok(Self { entries, count, tail: Cell::new(0) })
    }

    /// Hands buffer `id` to the kernel.
    pub(crate) fn publish(&self, id: u16, start: NonNull<u8>, len: usize) {
        let tail = self.tail.get();
        let base = self.entries.start.as_ptr().cast::<BufRingEntry>();
        // SAFETY: the index is below `count`, so it lies within the mapping; the kernel reads the entry only
        // after the tail below says so, and only this thread writes entries.
        unsafe {
            let entry = &mut *base.add(usize::from(tail & (self.count - 1)));
            entry.set_addr(start.as_ptr() as u64);
            entry.set_len(len as u32);
            entry.set_bid(id);
        }
        let tail = tail.wrapping_add(1);
        self.tail.set(tail);
        // SAFETY: `base` is the ring's first entry, whose reserved field is the tail; the kernel reads it with
        // acquire, as a u16 aligned to two.
        let shared_tail = unsafe { AtomicU16::from_ptr(BufRingEntry::tail(base).cast_mut()) };
        shared_tail.store(tail, Ordering::Release);
    }
}
