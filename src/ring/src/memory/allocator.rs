//! The C library's allocator, which also reports to the services' meter, and the release of its free pages.

use corelog_base::services::meter;
use std::alloc::{GlobalAlloc, Layout, System};

/// The program's `#[global_allocator]`.
pub struct Allocator;

// SAFETY: each method passes its arguments on to `System`. They are not inlined: they have tens of thousands of callers.
unsafe impl GlobalAlloc for Allocator {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        meter::record(0, layout.size());
        // SAFETY: the caller's guarantees are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        meter::record(0, layout.size());
        // SAFETY: as in `alloc`.
        unsafe { System.alloc_zeroed(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        meter::record(layout.size(), 0);
        // SAFETY: as in `alloc`.
        unsafe { System.dealloc(block, layout) }
    }

    #[inline(never)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        meter::record(layout.size(), size);
        // SAFETY: as in `alloc`.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// The process's resident memory. `None` for a simulated node, which shares the process with others.
pub fn resident_bytes() -> Option<u64> {
    if crate::sim::is_active() { None } else { crate::process::limits::resident_bytes().ok() }
}

/// Returns free pages to the kernel. By itself glibc does so only at the end of its heap.
pub async fn release_free_memory() {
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
