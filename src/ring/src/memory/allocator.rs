//! The C library's allocator, behind a cache of small blocks on each core.
//!
//! glibc keeps seven blocks of a size per thread. A core that answers dozens of requests in one turn frees more than that, and
//! the rest takes glibc's slow path.

use corelog_base::services::meter;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr::null_mut;

/// The distance between size classes, and the alignment of their blocks.
const STEP: usize = 16;
/// glibc's blocks hold a multiple of [`STEP`] plus this, so such size classes waste nothing.
const SLACK: usize = 8;
const CLASSES: usize = 256;
/// A cache that grows beyond this is emptied, which also removes the sizes that are no longer used.
const CACHED_BYTES_MAX: usize = 1 << 20;

/// The program's `#[global_allocator]`.
pub struct Allocator;

struct Cache {
    enabled: Cell<bool>,
    bytes: Cell<usize>,
    free: [FreeBlocks; CLASSES],
}

/// Of one size class.
struct FreeBlocks {
    /// Most classes need only this one. Taking it does not wait for its memory, as reading a link would.
    spare: Cell<*mut u8>,
    /// Linked through the first word of each block.
    list: Cell<*mut u8>,
}

thread_local! {
    // No destructor: the allocator is still called while a thread's other destructors run.
    static CACHE: Cache = const {
        let free = [const { FreeBlocks { spare: Cell::new(null_mut()), list: Cell::new(null_mut()) } }; CLASSES];
        Cache { enabled: Cell::new(false), bytes: Cell::new(0), free }
    };
}

#[inline]
fn class_of(size: usize, align: usize) -> Option<usize> {
    let class = ((size + STEP - SLACK - 1) / STEP).max(1);
    (class < CLASSES && align <= STEP).then_some(class)
}

#[inline]
fn layout_of(class: usize) -> Layout {
    // SAFETY: STEP is a power of two, and the size is a few kilobytes at most.
    unsafe { Layout::from_size_align_unchecked(class * STEP + SLACK, STEP) }
}

/// What the system is asked for. It is the same on all threads, because any of them may free a block.
#[inline]
fn rounded(layout: Layout) -> Layout {
    class_of(layout.size(), layout.align()).map_or(layout, layout_of)
}

impl Cache {
    #[inline]
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let FreeBlocks { spare, list } = &self.free[class];
        let mut block = spare.replace(null_mut());
        if block.is_null() {
            block = Some(list.get()).filter(|block| !block.is_null())?;
            // SAFETY: `push` wrote the link into this block, and nobody has used the block since.
            list.set(unsafe { block.cast::<*mut u8>().read() });
        }
        self.bytes.set(self.bytes.get() - layout_of(class).size());
        Some(block)
    }

    /// # Safety
    /// `block` has the layout of `class`, and the caller gives it up.
    #[inline]
    unsafe fn push(&self, class: usize, block: *mut u8) {
        let FreeBlocks { spare, list } = &self.free[class];
        let older = spare.replace(block);
        if !older.is_null() {
            // SAFETY: the cache owns this block, and every class has the size and alignment for a pointer.
            unsafe { older.cast::<*mut u8>().write(list.replace(older)) };
        }
        self.bytes.set(self.bytes.get() + layout_of(class).size());
        if self.bytes.get() > CACHED_BYTES_MAX {
            self.clear();
        }
    }

    #[cold]
    fn clear(&self) {
        for class in 0..CLASSES {
            while let Some(block) = self.pop(class) {
                // SAFETY: the system allocated it with this layout.
                unsafe { System.dealloc(block, layout_of(class)) };
            }
        }
    }
}

// SAFETY: every block comes from `System` with its `rounded` layout, which covers the requested one, and returns there with it.
// A cached block is in one list of one thread. The methods are not inlined: they have tens of thousands of callers.
unsafe impl GlobalAlloc for Allocator {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let cached = class_of(layout.size(), layout.align()).and_then(|class| CACHE.with(|cache| cache.pop(class)));
        cached.unwrap_or_else(|| {
            meter::record(0, rounded(layout).size());
            // SAFETY: the size is not zero.
            unsafe { System.alloc(rounded(layout)) }
        })
    }

    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        meter::record(0, rounded(layout).size());
        // SAFETY: the size is not zero.
        unsafe { System.alloc_zeroed(rounded(layout)) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller gives up a block that was allocated with the rounded layout.
        CACHE.with(|cache| unsafe {
            match class_of(layout.size(), layout.align()) {
                Some(class) if cache.enabled.get() => cache.push(class, block),
                _ => {
                    meter::record(rounded(layout).size(), 0);
                    System.dealloc(block, rounded(layout));
                }
            }
        });
    }

    #[inline(never)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees the block and the new layout. The copy stays within both blocks.
        unsafe {
            match (class_of(layout.size(), layout.align()), class_of(size, layout.align())) {
                (None, None) => {
                    meter::record(layout.size(), size);
                    System.realloc(block, layout, size)
                }
                (old, new) if old == new => block,
                _ => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

/// Starts or ends caching on the calling thread. It must end before the thread does.
pub(crate) fn set_caching(enabled: bool) {
    CACHE.with(|cache| {
        cache.enabled.set(enabled);
        cache.clear();
    });
}

/// The process's resident memory. `None` for a simulated node, which shares the process with others.
pub fn resident_bytes() -> Option<u64> {
    if crate::sim::is_active() { None } else { crate::process::limits::resident_bytes().ok() }
}

/// Gives the blocks that the calling core has cached back to the heap.
pub fn clear_cache() {
    CACHE.with(Cache::clear);
}

/// Returns free pages to the kernel. By itself glibc does so only at the end of its heap.
pub async fn release_free_memory() {
    clear_cache();
    #[cfg(target_env = "gnu")]
    if !crate::sim::is_active() {
        shrink_own_heap();
        crate::runtime::blocking(|| {
            shrink_own_heap();
            // SAFETY: takes a number, and may be called on any thread.
            unsafe { libc::malloc_trim(0) }
        })
        .await;
    }
}

/// `malloc_trim` skips the free end of a thread's heap, and after large blocks glibc lets that grow to 64 MiB. This fixes
/// its thresholds where a block of 4 MiB would leave them, and makes it apply them to the calling thread's heap.
#[cfg(target_env = "gnu")]
fn shrink_own_heap() {
    const MAPPED_FROM_BYTES: i32 = 4 << 20;
    /// glibc looks at the end of the heap when a block of 64 KiB or more is freed.
    const TRIGGER_BYTES: usize = 96 << 10;
    // SAFETY: `mallopt` takes numbers and locks what it changes.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_FROM_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * MAPPED_FROM_BYTES);
    }
    drop(std::hint::black_box(Vec::<u8>::with_capacity(TRIGGER_BYTES)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};

    fn cached_bytes() -> usize {
        CACHE.with(|cache| cache.bytes.get())
    }

    #[test]
    fn a_size_class_holds_its_sizes_and_wastes_less_than_a_step() {
        for size in 1..2 * CLASSES * STEP {
            let given = rounded(Layout::from_size_align(size, 1).unwrap()).size();
            assert!(given >= size && given < size.max(STEP) + STEP, "{given} bytes for {size}");
        }
    }

    #[test]
    fn blocks_keep_their_content_and_alignment_and_the_cache_is_bounded() {
        let seed = corelog_base::test_support::seed();
        let mut random = rand::rngs::StdRng::seed_from_u64(seed);
        let mut live: Vec<(*mut u8, Layout, u8)> = Vec::new();
        set_caching(true);
        for step in 0.. {
            let size = random.random_range(1..6000);
            // SAFETY: each block is used within its layout, and freed once.
            unsafe {
                let holds = |block, len, byte| std::slice::from_raw_parts(block, len) == vec![byte; len];
                let (block, layout) = if step < 20_000 && (live.is_empty() || random.random()) {
                    let layout = Layout::from_size_align(size, 1 << random.random_range(0..7)).unwrap();
                    (Allocator.alloc(layout), layout)
                } else if live.is_empty() {
                    break;
                } else {
                    let (block, layout, byte) = live.swap_remove(random.random_range(0..live.len()));
                    assert!(holds(block, layout.size(), byte));
                    if random.random() {
                        Allocator.dealloc(block, layout);
                        assert!(cached_bytes() <= CACHED_BYTES_MAX);
                        continue;
                    }
                    let moved = Allocator.realloc(block, layout, size);
                    assert!(holds(moved, size.min(layout.size()), byte));
                    (moved, Layout::from_size_align(size, layout.align()).unwrap())
                };
                assert_eq!(block.addr() % layout.align(), 0);
                block.write_bytes(step as u8, size);
                live.push((block, layout, step as u8));
            }
        }
        set_caching(false);
    }

    #[test]
    fn only_a_core_caches() {
        let layout = Layout::new::<[u8; 100]>();
        // SAFETY: the block is freed with its layout.
        let cycle = || unsafe { Allocator.dealloc(Allocator.alloc(layout), layout) };
        crate::runtime::block_on_test(async {
            cycle();
            cycle();
            assert_eq!(cached_bytes(), rounded(layout).size());
        });
        cycle();
        assert_eq!(cached_bytes(), 0);
    }
}
