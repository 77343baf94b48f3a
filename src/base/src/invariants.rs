//! Each state machine states its invariants in one function. Tests check them after every step, and a violation is a panic. In
//! production only the cheap ones of a log and a partition are checked, and a violation takes that replica offline.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Set to any value, it makes an optimized build check as a test does.
pub const VARIABLE: &str = "CORELOG_CHECK_INVARIANTS";
/// A check looks at so many entries of a collection, so that tests with much state do not become quadratic.
pub const ENTRIES_CHECKED_MAX: usize = 16;

static IS_STRICT: AtomicBool = AtomicBool::new(cfg!(debug_assertions));

/// The invariant that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an invariant is violated: {0}")]
pub struct Violation(pub &'static str);

/// For the whole process.
pub fn set_strict(is_strict: bool) {
    IS_STRICT.store(is_strict, Relaxed);
}

#[inline]
pub fn is_strict() -> bool {
    IS_STRICT.load(Relaxed)
}

#[inline]
pub fn require(holds: bool, invariant: &'static str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation(invariant)) }
}

/// Runs `invariants` in tests.
#[inline]
#[track_caller]
pub fn check(invariants: impl FnOnce() -> Result<(), Violation>) {
    if is_strict()
        && let Err(violation) = invariants()
    {
        panic!("{violation}");
    }
}
