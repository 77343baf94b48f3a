//! A partition's state, with a note of whether it may have changed. The periodic scans of a core visit all its partitions,
//! and skip an idle one after reading one byte. A core on which all are idle skips the scan.

use std::cell::{Cell, Ref, RefCell, RefMut};

/// A periodic visit of all partitions.
#[derive(Clone, Copy)]
pub(super) enum Scan {
    Checkpoint = 1,
    Readers = 2,
}

thread_local! {
    /// How often a scan has become due for a partition of this thread.
    static TIMES_DUE: Cell<u64> = const { Cell::new(0) };
}

/// Tells a periodic scan whether any partition of its core can be due.
#[derive(Default)]
pub struct ScanTrigger {
    times_due: u64,
}

impl ScanTrigger {
    /// True if a partition has become due since the last call. The caller must then visit all partitions.
    pub fn take_due(&mut self) -> bool {
        let times_due = TIMES_DUE.get();
        std::mem::replace(&mut self.times_due, times_due) != times_due
    }
}

/// Every mutable borrow counts as a change, so none can be missed.
pub(super) struct Tracked<T> {
    value: RefCell<T>,
    due_scans: Cell<u8>,
}

impl<T> Tracked<T> {
    pub fn new(value: T) -> Self {
        let tracked = Self { value: RefCell::new(value), due_scans: Cell::new(0) };
        tracked.add_due(u8::MAX);
        tracked
    }

    #[inline]
    pub fn borrow(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    #[inline]
    pub fn borrow_mut(&self) -> RefMut<'_, T> {
        self.add_due(u8::MAX);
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
        self.add_due(scan as u8);
    }

    #[inline]
    fn add_due(&self, scans: u8) {
        if self.due_scans.get() & scans != scans {
            self.due_scans.update(|due| due | scans);
            TIMES_DUE.set(TIMES_DUE.get() + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_runs_only_after_a_value_has_become_due() {
        let (tracked, mut trigger) = (Tracked::new(0), ScanTrigger::default());
        let mut scan_twice = || [(); 2].map(|()| trigger.take_due().then(|| tracked.take_due(Scan::Readers)));
        assert_eq!(scan_twice(), [Some(true), None]);
        assert_eq!((*tracked.borrow(), scan_twice()), (0, [None, None]));
        *tracked.borrow_mut() = 1;
        assert_eq!(scan_twice(), [Some(true), None]);
        tracked.set_due(Scan::Readers);
        assert_eq!(scan_twice(), [Some(true), None]);
    }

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
