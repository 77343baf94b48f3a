//! Buffers to fill: small ones from the allocator, large ones from the shard's pool, so that the pages of a large frame or
//! read are not faulted in and zeroed again each time. (Faulting in 1 MiB costs as much as copying it.)

use crate::memory::buffer_pool::BufferPool;
use crate::net::Charge;
use crate::reactor::Core;
use bytes::Bytes;
use std::sync::Arc;

/// Buffers of at least this many bytes are pooled.
pub const POOLED_BYTES_MIN: usize = 32 << 10;
/// Larger ones go back to the allocator. By default a follower's fetch responses and franz-go's requests have up to 10 MiB.
pub const POOLED_BYTES_MAX: usize = 12 << 20;

/// A buffer being filled. Its memory returns to the pool when it, or the [`Bytes`] made of it, is dropped.
#[derive(Default)]
pub struct Buffer {
    memory: Vec<u8>,
    /// So much of the capacity was written at some time, also by earlier users of a pooled buffer.
    initialized: usize,
    /// The pool of the shard that allocated it.
    pool: Option<Arc<BufferPool>>,
    /// The budget its bytes are charged to, if any.
    charge: Option<Charge>,
}

impl Buffer {
    /// An empty buffer with room for at least `capacity` bytes.
    pub fn with_capacity(capacity: usize) -> Self {
        if !(POOLED_BYTES_MIN..=POOLED_BYTES_MAX).contains(&capacity) {
            return Self { memory: Vec::with_capacity(capacity), initialized: 0, pool: None, charge: None };
        }
        let (size, pool) = (size_class(capacity), Core::try_with(|core| core.buffer_pool.clone()));
        let mut memory = pool.as_ref().map_or_else(|| Vec::with_capacity(size), |pool| pool.take(size));
        let initialized = memory.len();
        memory.clear();
        Self { memory, initialized, pool, charge: None }
    }

    /// Bytes filled.
    pub fn len(&self) -> usize {
        self.memory.len()
    }

    /// Whether nothing has been filled.
    pub fn is_empty(&self) -> bool {
        self.memory.is_empty()
    }

    /// Copies `bytes` behind what is filled.
    #[inline]
    pub fn extend(&mut self, bytes: &[u8]) {
        self.before_growth(bytes.len());
        self.memory.extend_from_slice(bytes);
        self.charge_more(bytes.len());
    }

    /// A reallocation need not keep the bytes of the spare capacity.
    #[inline]
    fn before_growth(&mut self, more: usize) {
        if more > self.spare_bytes() {
            self.initialized = self.memory.len();
        }
    }

    /// How many more bytes fit without growing.
    #[inline]
    pub fn spare_bytes(&self) -> usize {
        self.memory.capacity() - self.memory.len()
    }

    /// The next `len` bytes behind what is filled, for the caller to write before [`Self::advance`]. They hold whatever
    /// was there: only memory that was never written is zeroed.
    #[inline]
    pub fn room(&mut self, len: usize) -> &mut [u8] {
        self.before_growth(len);
        self.memory.reserve(len);
        let filled = self.memory.len();
        let room = &mut self.memory.spare_capacity_mut()[..len];
        let written = self.initialized.saturating_sub(filled).min(len);
        self.initialized = self.initialized.max(filled + len);
        // SAFETY: the first `written` bytes were initialized in this allocation. The rest is zeroed here.
        unsafe {
            room.as_mut_ptr().add(written).write_bytes(0, len - written);
            std::slice::from_raw_parts_mut(room.as_mut_ptr().cast(), len)
        }
    }

    /// Counts the first `len` bytes of [`Self::room`] as filled.
    #[inline]
    pub fn advance(&mut self, len: usize) {
        self.room(len);
        // SAFETY: `room` has reserved and initialized these bytes.
        unsafe { self.filled(len) };
    }

    /// Keeps the first `len` bytes.
    pub fn truncate(&mut self, len: usize) {
        self.memory.truncate(len);
    }

    /// From now on what is filled is charged.
    pub(crate) fn charge_to(&mut self, charge: Charge) {
        self.charge = Some(charge);
    }

    fn charge_more(&mut self, more: usize) {
        if let Some(charge) = &mut self.charge {
            charge.add(more);
        }
    }

    /// Makes room behind what is filled if there is none, doubling, but not beyond `len_max` bytes in all.
    /// False when there is no memory.
    pub(crate) fn make_room(&mut self, len_max: usize) -> bool {
        let len = self.memory.len();
        if len < self.memory.capacity() {
            return true;
        }
        self.make_room_for(len.max(4096).min(len_max - len))
    }

    /// Makes room for `more` bytes behind what is filled. False when there is no memory.
    pub(crate) fn make_room_for(&mut self, more: usize) -> bool {
        self.before_growth(more);
        self.memory.try_reserve_exact(more).is_ok()
    }

    /// The room behind what is filled: where and how much.
    pub(crate) fn spare(&mut self) -> (*mut u8, usize) {
        let spare = self.memory.spare_capacity_mut();
        (spare.as_mut_ptr().cast(), spare.len())
    }

    /// Says that `more` bytes of [`Self::spare`] have been written.
    ///
    /// # Safety
    /// They must have been, and be within the spare room.
    pub(crate) unsafe fn filled(&mut self, more: usize) {
        debug_assert!(more <= self.memory.capacity() - self.memory.len());
        // SAFETY: the caller's promise.
        unsafe { self.memory.set_len(self.memory.len() + more) };
        self.charge_more(more);
    }

    /// What was filled, without a copy. Its memory does not return to the pool.
    pub fn into_vec(mut self) -> Vec<u8> {
        std::mem::take(&mut self.memory)
    }

    /// What was filled, without a copy.
    pub fn freeze(self) -> Bytes {
        if self.charge.is_some() || self.pool.is_some() { Bytes::from_owner(self) } else { self.into_vec().into() }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.memory
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.take().filter(|_| is_pooled(self.memory.capacity())) {
            // SAFETY: these bytes lie within the capacity, and were written.
            unsafe { self.memory.set_len(self.initialized.max(self.memory.len())) };
            pool.give_back(std::mem::take(&mut self.memory));
        }
    }
}

/// Sizes are rounded up to a multiple of an eighth of the next power of two, so that frames of nearly the same
/// size share buffers and at most a quarter is wasted.
fn size_class(capacity: usize) -> usize {
    let step = (capacity.next_power_of_two() / 8).max(4096);
    capacity.div_ceil(step) * step
}

fn is_pooled(capacity: usize) -> bool {
    (POOLED_BYTES_MIN..=POOLED_BYTES_MAX).contains(&capacity) && size_class(capacity) == capacity
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_size_class_is_its_own_class_and_wastes_at_most_a_quarter() {
        for capacity in (POOLED_BYTES_MIN..=POOLED_BYTES_MAX).step_by(997) {
            let size = size_class(capacity);
            assert_eq!(size_class(size), size, "{capacity}");
            assert!(size >= capacity && size - capacity <= capacity / 4 + 4096, "{capacity} -> {size}");
        }
    }

    #[test]
    fn what_was_filled_is_what_comes_out() {
        for size in [10, POOLED_BYTES_MIN, 1 << 20, POOLED_BYTES_MAX + 1] {
            let mut buffer = Buffer::with_capacity(size);
            buffer.extend(&vec![7; size]);
            assert_eq!(buffer.freeze(), vec![7; size]);
        }
    }

    #[test]
    fn room_is_zeroed_only_where_it_was_never_written() {
        crate::runtime::block_on_test(async {
            let mut first = Buffer::with_capacity(POOLED_BYTES_MIN);
            first.room(3).copy_from_slice(b"abc");
            first.advance(2);
            assert_eq!(first.as_ref(), b"ab");
            drop(first);
            let mut second = Buffer::with_capacity(POOLED_BYTES_MIN);
            assert!(second.is_empty());
            assert_eq!(second.room(5), b"abc\0\0");
            assert_eq!(second.room(2 * POOLED_BYTES_MIN)[3..], [0; 2 * POOLED_BYTES_MIN - 3]);
        });
    }

    #[test]
    fn a_buffer_returns_to_the_shard_that_allocated_it() {
        use crate::runtime::block_on_test;
        let idle_bytes = || Core::with(|core| core.buffer_pool.idle_bytes());
        block_on_test(async {
            let bytes = Buffer::with_capacity(1 << 20).freeze();
            let drop_there = async move {
                drop(Buffer::with_capacity(POOLED_BYTES_MIN));
                drop(bytes);
                idle_bytes()
            };
            let there = std::thread::spawn(|| block_on_test(drop_there)).join().unwrap();
            assert_eq!((idle_bytes(), there), (1 << 20, POOLED_BYTES_MIN));
        });
    }
}
