//! Charges a budget with what a job really allocates, for libraries whose memory cannot be computed in advance.
//! The program's allocator reports the bytes.

use crate::state_budget::{Budget, Charge};
use std::cell::{Cell, RefCell};

/// The shared counter is updated when a job has grown or shrunk by this much.
const STEP_BYTES: usize = 64 << 10;

struct Meter {
    budget: Budget,
    charge: Charge,
    bytes: usize,
}

thread_local! {
    // Guards `METER`, whose first use allocates, and which is destroyed before its thread ends.
    static IS_ON: Cell<bool> = const { Cell::new(false) };
    static METER: RefCell<Option<Meter>> = const { RefCell::new(None) };
}

/// Charges `budget` while `job` runs, whatever its limit. Returns the charge for what the job has left allocated.
/// An enclosing job is not charged again.
pub fn measure<T>(budget: &Budget, job: impl FnOnce() -> T) -> (T, Charge) {
    let outer = replace(Some(Meter { budget: budget.clone(), charge: budget.charge(0), bytes: 0 }));
    let result = job();
    let bytes = replace(outer).map_or(0, |meter| meter.bytes);
    (result, budget.charge(bytes))
}

fn replace(meter: Option<Meter>) -> Option<Meter> {
    let is_on = meter.is_some();
    let previous = METER.replace(meter);
    IS_ON.set(is_on);
    previous
}

/// For the allocator: a block of `old` bytes now has `new`. It allocates nothing.
#[inline]
pub fn record(old: usize, new: usize) {
    if IS_ON.get() {
        update(old, new);
    }
}

#[cold]
fn update(old: usize, new: usize) {
    let _ = METER.try_with(|meter| {
        if let Ok(Some(meter)) = meter.try_borrow_mut().as_deref_mut() {
            // A job may free blocks that it did not allocate.
            meter.bytes = meter.bytes.saturating_add(new).saturating_sub(old);
            if meter.bytes.abs_diff(meter.charge.bytes()) >= STEP_BYTES {
                meter.budget.set(&mut meter.charge, meter.bytes);
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_charged_while_it_runs_and_a_nested_one_only_once() {
        let budget = Budget::default().part("test", 0);
        let (inner, outer) = measure(&budget, || {
            record(0, 1 << 20);
            assert_eq!(budget.used(), 1 << 20);
            let ((), inner) = measure(&budget, || record(0, 300));
            record(1 << 20, 20);
            inner
        });
        record(0, 1 << 20);
        assert_eq!((inner.bytes(), outer.bytes(), budget.used()), (300, 20, 320));
        drop((inner, outer));
        assert_eq!(budget.used(), 0);
    }
}
