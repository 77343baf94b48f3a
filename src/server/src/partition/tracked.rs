//! A partition's state, with a note of whether it may have changed. The periodic scans of a core visit all its partitions,
//! and skip an idle one after reading one byte.

use std::cell::{Cell, Ref, RefCell, RefMut};

/// A periodic visit of all partitions.
#[derive(Clone, Copy)]
pub(super) enum Scan {
    Checkpoint = 1,
    Readers = 2,
}

/// Every mutable borrow counts as a change, so none can be missed.
pub(super) struct Tracked<T> {
    value: RefCell<T>,
    due_scans: Cell<u8>,
}

impl<T> Tracked<T> {
    pub fn new(value: T) -> Self {
        Self { value: RefCell::new(value), due_scans: Cell::new(u8::MAX) }
    }

    #[inline]
    pub fn borrow(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    #[inline]
    pub fn borrow_mut(&self) -> RefMut<'_, T> {
        self.due_scans.set(u8::MAX);
        self.value.borrow_mut()
    }

    pub fn into_inner(self) -> T {
        self.value.into_inner()
    }

    /// Whether `scan` has to look at the value now.
    #[inline]
    pub fn take_due(&self, scan: Scan) -> bool {
        let is_due = self.due_scans.get() & scan as u8 != 0;
        if is_due {
            self.due_scans.update(|due| due & !(scan as u8));
        }
        is_due
    }

    /// The next `scan` has to look at the value, even if it does not change.
    pub fn set_due(&self, scan: Scan) {
        self.due_scans.update(|due| due | scan as u8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scan_sees_each_change_once() {
        let tracked = Tracked::new(0);
        let due = || [Scan::Checkpoint, Scan::Readers].map(|scan| tracked.take_due(scan));
        assert_eq!(due(), [true, true]);
        assert_eq!((*tracked.borrow(), due()), (0, [false, false]));
        *tracked.borrow_mut() = 1;
        assert_eq!(due(), [true, true]);
        tracked.set_due(Scan::Readers);
        assert_eq!([due(), due()], [[false, true], [false, false]]);
    }
}
