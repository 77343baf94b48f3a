//! Asks the CPU to load memory that will be needed soon.
//!
//! A request with many partitions finds the state of each outside the CPU's caches. Waiting for one cache line after the
//! other took most of the time outside the kernel; requested together, they arrive in parallel.

const CACHE_LINE_BYTES: usize = 64;

/// All of `value`, but not what it points to.
#[inline]
pub fn value<T: ?Sized>(value: &T) {
    range(std::ptr::from_ref(value).cast(), size_of_val(value));
}

/// The place behind the last element, where the next one will be pushed.
#[inline]
pub fn next_slot<T>(elements: &[T]) {
    range(elements.as_ptr_range().end.cast(), size_of::<T>());
}

/// Any address is allowed.
#[inline]
pub(super) fn range(start: *const u8, bytes: usize) {
    let before = start.addr() % CACHE_LINE_BYTES;
    (0..before + bytes).step_by(CACHE_LINE_BYTES).for_each(|at| line(start.wrapping_sub(before).wrapping_add(at)));
}

#[inline]
fn line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch changes nothing and never faults.
    unsafe {
        std::arch::x86_64::_mm_prefetch(address.cast(), std::arch::x86_64::_MM_HINT_T0);
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: the same.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags));
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let _ = address;
}
