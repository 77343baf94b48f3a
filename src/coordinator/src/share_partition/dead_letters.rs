//! Records that wait for their dead letters (KIP-1191).
//!
//! Invariants: such a record is never acquired, and only [`SharePartition::archive`] ends its state. So the next leader
//! finds it, and a dead letter may be repeated but is not skipped.

use super::partition::SharePartition;
use super::state::{RecordState, StateBatch};
use super::transition::Write;
use corelog_base::Offset;

/// Consecutive records that were given up for the same reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub first: Offset,
    /// Inclusive.
    pub last: Offset,
    pub delivery_count: i16,
    /// By a consumer; otherwise they reached the delivery limit.
    pub was_rejected: bool,
}

impl SharePartition {
    /// The records whose dead letters are due, in ascending order.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        self.runs.iter().filter_map(|(first, run)| match (run.state, &run.transition) {
            (RecordState::Archiving { was_rejected }, None) => Some(DeadLetters {
                first,
                last: run.last,
                delivery_count: run.delivery_count,
                was_rejected: was_rejected || run.delivery_count < self.limits.delivery_count_max,
            }),
            _ => None,
        })
    }

    /// Archives those of `letters`, from [`Self::dead_letters`], that are before `end`. That holds even if the write fails.
    pub fn archive(&mut self, letters: &[DeadLetters], end: Offset) -> Write {
        let mut batches = Vec::new();
        for &DeadLetters { first, last, delivery_count, .. } in letters.iter().filter(|it| it.first < end) {
            let last = last.min(end.plus(-1));
            for key in self.runs.isolate(first, last) {
                self.runs.change(key, |run| run.state = RecordState::Archived);
            }
            batches.push(StateBatch { first, last, state: RecordState::Archived.id(), delivery_count });
        }
        let id = self.begin();
        self.write_of(id, batches)
    }
}
