//! One shard's idle large buffers.
//!
//! A buffer returns to the shard that allocated it, whichever thread drops it. So its pages stay on that shard's NUMA node,
//! and a lock is shared only by a shard and the threads that work for its connections.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// For the metrics.
static POOLS: Mutex<Vec<Weak<BufferPool>>> = Mutex::new(Vec::new());

#[derive(Default)]
struct State {
    /// The most recently used last.
    idle: Vec<Vec<u8>>,
    idle_bytes: usize,
    /// Buffers taken since the last release. At zero the shard has no timer for the pool, so the pool keeps nothing.
    taken: u64,
}

pub(crate) struct BufferPool {
    state: Mutex<State>,
    idle_bytes_max: usize,
}

impl BufferPool {
    pub fn new(idle_bytes_max: usize) -> Arc<Self> {
        let pool = Arc::new(Self { state: Mutex::default(), idle_bytes_max });
        let mut pools = lock(&POOLS);
        pools.retain(|pool| pool.strong_count() > 0);
        pools.push(Arc::downgrade(&pool));
        pool
    }

    /// A buffer with exactly this capacity. Its length is the part that an earlier user has initialized.
    pub fn take(&self, capacity: usize) -> Vec<u8> {
        let mut state = lock(&self.state);
        state.taken += 1;
        let Some(index) = state.idle.iter().rposition(|memory| memory.capacity() == capacity) else {
            drop(state);
            return Vec::with_capacity(capacity);
        };
        state.idle_bytes -= capacity;
        state.idle.remove(index)
    }

    /// Keeps `memory` for the next use. The buffers that have been idle longest make room, since their sizes are out of use.
    pub fn give_back(&self, memory: Vec<u8>) {
        let mut state = lock(&self.state);
        if state.taken == 0 || memory.capacity() > self.idle_bytes_max {
            return;
        }
        state.idle_bytes += memory.capacity();
        state.idle.push(memory);
        let mut evicted = Vec::new();
        while state.idle_bytes > self.idle_bytes_max {
            let oldest = state.idle.remove(0);
            state.idle_bytes -= oldest.capacity();
            evicted.push(oldest);
        }
        // They are freed outside the lock.
        drop(state);
    }

    /// The number of buffers taken since the last release; `None` if there is nothing to release.
    pub fn uses(&self) -> Option<u64> {
        Some(lock(&self.state).taken).filter(|taken| *taken > 0)
    }

    /// Frees the idle buffers.
    pub fn release(&self) {
        let released = std::mem::take(&mut *lock(&self.state));
        released.idle.into_iter().for_each(free_pages);
    }

    pub fn idle_bytes(&self) -> usize {
        lock(&self.state).idle_bytes
    }
}

/// The allocator would keep the pages of a buffer in the middle of its heap.
fn free_pages(mut memory: Vec<u8>) {
    /// A multiple of every page size.
    const PAGE_BYTES: usize = 64 << 10;
    memory.clear();
    let skipped = memory.as_ptr().align_offset(PAGE_BYTES);
    let Some(pages) = memory.spare_capacity_mut().get_mut(skipped..) else { return };
    // SAFETY: these whole pages lie within the spare capacity, whose content does not matter.
    unsafe { libc::madvise(pages.as_mut_ptr().cast(), pages.len() / PAGE_BYTES * PAGE_BYTES, libc::MADV_DONTNEED) };
}

/// The idle bytes of all shards.
pub(crate) fn all_idle_bytes() -> usize {
    lock(&POOLS).iter().filter_map(Weak::upgrade).map(|pool| pool.idle_bytes()).sum()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_buffers_are_bounded_and_reused() {
        let pool = BufferPool::new(2000);
        [pool.take(1000), pool.take(1000), pool.take(1000)].into_iter().for_each(|memory| pool.give_back(memory));
        assert_eq!(pool.idle_bytes(), 2000);
        let _taken = [pool.take(1000), pool.take(500)];
        assert_eq!((pool.idle_bytes(), pool.uses()), (1000, Some(5)));
    }

    #[test]
    fn a_new_size_replaces_those_that_are_out_of_use() {
        let pool = BufferPool::new(2000);
        [900, 800, 1200, 2001].into_iter().for_each(|size| pool.give_back(pool.take(size)));
        assert_eq!(pool.idle_bytes(), 800 + 1200);
    }

    #[test]
    fn a_buffer_that_returns_after_the_release_is_freed() {
        let pool = BufferPool::new(2000);
        let late = pool.take(1000);
        pool.give_back(pool.take(1000));
        pool.release();
        pool.give_back(late);
        assert_eq!((pool.idle_bytes(), pool.uses()), (0, None));
    }
}
