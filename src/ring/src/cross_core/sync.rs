//! The atomics and locks of the code that loom checks: the standard library's, except in the build for those checks.

#[cfg(not(all(test, feature = "loom")))]
pub(crate) use std::sync::{
    Mutex, MutexGuard,
    atomic::{AtomicBool, AtomicUsize},
};
#[cfg(all(test, feature = "loom"))]
pub(crate) use {
    loom::sync::{Mutex, MutexGuard, atomic::AtomicUsize},
    seq_cst::AtomicBool,
};

/// loom weakens `SeqCst` accesses to acquire and release, but models `SeqCst` fences. So a fence stands between a `SeqCst`
/// write and a later `SeqCst` read of the same thread. If either has a weaker ordering, there is none.
#[cfg(all(test, feature = "loom"))]
mod seq_cst {
    use loom::sync::atomic::{self, Ordering, Ordering::SeqCst};
    use std::cell::Cell;

    loom::thread_local! {
        static HAS_UNFENCED_WRITE: Cell<bool> = Cell::new(false);
    }

    pub(crate) struct AtomicBool(atomic::AtomicBool);

    impl AtomicBool {
        pub(crate) fn new(value: bool) -> Self {
            Self(atomic::AtomicBool::new(value))
        }

        pub(crate) fn load(&self, order: Ordering) -> bool {
            before_read(order);
            self.0.load(order)
        }

        pub(crate) fn store(&self, value: bool, order: Ordering) {
            // loom leaves concurrent stores to one atomic unordered, which no CPU does. It does order swaps.
            self.0.swap(value, if order == SeqCst { Ordering::Release } else { order });
            after_write(order);
        }

        pub(crate) fn swap(&self, value: bool, order: Ordering) -> bool {
            before_read(order);
            let previous = self.0.swap(value, order);
            after_write(order);
            previous
        }
    }

    fn before_read(order: Ordering) {
        if order == SeqCst && HAS_UNFENCED_WRITE.with(Cell::take) {
            atomic::fence(SeqCst);
        }
    }

    fn after_write(order: Ordering) {
        if order == SeqCst {
            HAS_UNFENCED_WRITE.with(|flag| flag.set(true));
        }
    }
}
