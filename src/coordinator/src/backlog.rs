//! Bounds the bytes of records that wait for the log. A small request can cause a large record, and many can arrive
//! before the first is committed. Pure.

use super::machine::{Append, AppendId};
use corelog_base::state_budget::{Budget, Charge, Exceeded};
use std::collections::VecDeque;

/// The backlog is charged in steps of this size, so ordinary writes neither touch the shared budget nor are refused.
const STEP_BYTES: usize = 256 << 10;

/// The uncommitted appends of one coordinator.
pub struct Backlog {
    budget: Budget,
    sizes: VecDeque<(AppendId, usize)>,
    bytes: usize,
    charge: Charge,
}

impl Backlog {
    /// An empty backlog.
    pub fn new(budget: Budget) -> Self {
        Self { budget, sizes: VecDeque::new(), bytes: 0, charge: Charge::default() }
    }

    /// The machine wants `append` written.
    pub fn add(&mut self, append: &Append) {
        let bytes = super::outbox::size_of(append);
        self.sizes.push_back((append.id, bytes));
        self.resize(self.bytes + bytes);
    }

    /// The appends up to `id` have their outcome.
    pub fn done(&mut self, id: AppendId) {
        while let Some(&(_, bytes)) = self.sizes.front().filter(|(next, _)| *next <= id) {
            self.sizes.pop_front();
            self.resize(self.bytes - bytes);
        }
    }

    /// The size of the records that have no outcome yet.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn resize(&mut self, bytes: usize) {
        self.bytes = bytes;
        self.budget.set(&mut self.charge, bytes - bytes % STEP_BYTES);
    }

    /// Whether a request that may write is taken now. A refusal is counted.
    pub fn admits(&self) -> bool {
        let is_full = self.charge.bytes() > 0 && self.budget.used() >= self.budget.limit();
        if is_full {
            self.budget.count_refusal(Exceeded::Node);
        }
        !is_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Record;
    use corelog_base::state_budget::StateKind;

    #[test]
    fn only_a_coordinator_with_a_backlog_refuses_and_only_until_it_is_written() {
        let append = |id, bytes| Append::own(AppendId(id), vec![Record { key: vec![0; bytes].into(), value: None }]);
        let budget = Budget::new(StateKind::CoordinatorWrites, 2 * STEP_BYTES);
        let (mut busy, mut quiet) = (Backlog::new(budget.clone()), Backlog::new(budget.clone()));
        quiet.add(&append(1, 100));
        busy.add(&append(1, STEP_BYTES));
        assert!(busy.admits());
        busy.add(&append(2, STEP_BYTES));
        assert!(!busy.admits() && quiet.admits());
        busy.done(AppendId(2));
        assert!(busy.admits() && budget.used() == 0);
    }
}
