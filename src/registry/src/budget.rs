//! Bounds the time that one request computes, because other requests wait for their turn meanwhile.

use crate::error::{Error, Result, code};
use corelog_base::Instant;
use std::cell::Cell;
use std::time::Duration;

/// Well below the time that a request waits for its turn.
const TIME_MAX: Duration = Duration::from_secs(3);

/// Checked between schemas. The crate `schema` bounds the work on each.
pub(crate) struct Budget {
    clock: fn() -> Instant,
    deadline: Instant,
    is_exceeded: Cell<bool>,
}

impl Budget {
    /// The result of `work`, unless [`Self::limit`] has kept an item from it. So `work` must have no side effects.
    pub fn run<T>(clock: fn() -> Instant, work: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        let budget = Self { clock, deadline: clock().plus(TIME_MAX), is_exceeded: Cell::new(false) };
        let result = work(&budget);
        if budget.is_exceeded.get() {
            let message = format!(
                "Comparing the schemas takes more than {} s. Delete old versions of the subject, or use a \
                 compatibility level that is not transitive.",
                TIME_MAX.as_secs()
            );
            return Err(Error::new(code::TOO_LARGE, message));
        }
        result
    }

    /// For work that may be left out.
    pub fn has_time(&self) -> bool {
        (self.clock)() < self.deadline
    }

    /// The first of `items`, and the others for as long as there is time. After that the request fails.
    pub fn limit<I: Iterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.enumerate().map_while(move |(index, item)| {
            if index > 0 && !self.has_time() {
                self.is_exceeded.set(true);
                return None;
            }
            Some(item)
        })
    }
}
