//! Bounds the work of one request, because other requests wait for their turn meanwhile.
//! It counts steps and not time, so a loaded machine gives the same answers as an idle one.

use crate::error::{Error, Result, code};
use corelog_schema::Format;
use std::cell::Cell;

/// A step is about the cost of parsing one byte of JSON.
const STEPS_MAX: usize = 150_000_000;

/// Checked between schemas. The crate `schema` bounds the work on each.
#[derive(Default)]
pub(crate) struct Budget {
    left: Cell<usize>,
    is_exceeded: Cell<bool>,
    has_progressed: Cell<bool>,
}

impl Budget {
    /// The result of `work`, unless [`Self::limit`] has kept an item from it. So `work` must have no side effects.
    pub fn run<T>(work: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        Self::run_within(STEPS_MAX, work)
    }

    pub fn run_within<T>(steps: usize, work: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        let budget = Self { left: Cell::new(steps), ..Self::default() };
        let result = work(&budget);
        match (budget.is_exceeded.get(), budget.has_progressed.get()) {
            (false, _) => result,
            (true, true) => {
                Err(Error::new(code::BUSY, "The registry is still indexing the subject's versions. Try again."))
            }
            (true, false) => Err(Error::new(
                code::TOO_LARGE,
                "The schema has to be compared with too many large versions. Delete old versions of the subject or, \
                 if its compatibility level is transitive, use one that is not.",
            )),
        }
    }

    pub fn spend(&self, steps: usize) {
        self.left.set(self.left.get().saturating_sub(steps));
    }

    /// Runs `parse`, which counts its work in bytes.
    pub fn parsing<T>(&self, format: Format, parse: impl FnOnce(&mut usize) -> T) -> T {
        self.counting(if format == Format::Protobuf { 4 } else { 1 }, parse)
    }

    /// Runs `compare`, which counts the parts that it visits.
    pub fn comparing<T>(&self, compare: impl FnOnce(&mut usize) -> T) -> T {
        self.counting(8, compare)
    }

    fn counting<T>(&self, weight: usize, work: impl FnOnce(&mut usize) -> T) -> T {
        let mut count = 0;
        let result = work(&mut count);
        self.spend(weight * count);
        result
    }

    /// Notes a result that is kept, so that the same request gets further next time.
    pub fn note_progress(&self) {
        self.has_progressed.set(true);
    }

    /// For work that may be left out.
    pub fn has_steps(&self) -> bool {
        self.left.get() > 0
    }

    /// The first of `items`, and the others for as long as there are steps. After that the request fails.
    pub fn limit<I: Iterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.enumerate().map_while(move |(index, item)| {
            if index > 0 && !self.has_steps() {
                self.is_exceeded.set(true);
                return None;
            }
            self.spend(1);
            Some(item)
        })
    }
}
