//! Asks the CPU to load memory that will be needed soon.
//!
//! A request with many partitions finds the state of each outside the CPU's caches. Waiting for one cache line after the
//! other took most of the time outside the kernel; requested together, they arrive in parallel.

use std::rc::Rc;

const CACHE_LINE_BYTES: usize = 64;
/// Null, and the pointer of a collection that has not allocated, lie below this. The TLB keeps no entry for an unmapped
/// page, so each prefetch of one would walk the page tables.
const FIRST_MAPPED_ADDRESS: usize = 4096;

/// All of `value`, but not what it points to.
#[inline]
pub fn value<T: ?Sized>(value: &T) {
    range(std::ptr::from_ref(value).cast(), size_of_val(value));
}

/// The value of an `Rc` and its reference counts, which are often on the previous cache line.
#[inline]
pub fn shared<T>(value: &Rc<T>) {
    const COUNTS_BYTES: usize = 2 * size_of::<usize>();
    range(Rc::as_ptr(value).cast::<u8>().wrapping_sub(COUNTS_BYTES), COUNTS_BYTES + size_of::<T>());
}

/// The place behind the last element, where the next one will be pushed.
#[inline]
pub fn next_slot<T>(elements: &[T]) {
    range(elements.as_ptr_range().end.cast(), size_of::<T>());
}

/// Yields `items`, and calls `prefetch` before each group of `group_size`. A group of one gains nothing and is left out.
pub fn in_groups<T>(items: Vec<T>, group_size: usize, mut prefetch: impl FnMut(&[T])) -> impl Iterator<Item = T> {
    let (mut items, mut left_in_group) = (items.into_iter(), 0);
    std::iter::from_fn(move || {
        if left_in_group == 0 {
            left_in_group = items.len().min(group_size);
            if left_in_group > 1 {
                prefetch(&items.as_slice()[..left_in_group]);
            }
        }
        left_in_group = left_in_group.saturating_sub(1);
        items.next()
    })
}

/// Any address is allowed.
#[inline]
pub(crate) fn range(start: *const u8, bytes: usize) {
    if bytes > 0 && start.addr() >= FIRST_MAPPED_ADDRESS {
        // The number of lines does not depend on the address, so the loop is unrolled for a type's size.
        (0..bytes.div_ceil(CACHE_LINE_BYTES)).for_each(|at| line(start.wrapping_add(at * CACHE_LINE_BYTES)));
        line(start.wrapping_add(bytes - 1));
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_cover_the_items_in_order() {
        let mut groups = Vec::new();
        let items: Vec<_> = in_groups((0..7).collect(), 3, |group| groups.push(group.to_vec())).collect();
        assert_eq!(items, [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(groups, [[0, 1, 2], [3, 4, 5]]);
    }
}
