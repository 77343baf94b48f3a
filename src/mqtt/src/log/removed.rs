//! The offsets that subscribers have found removed by retention, so that a broker counts each once. Pure.

use corelog_base::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::ops::Range;

/// Beyond so many ranges it forgets some, whose offsets may then be counted again.
const RANGES_MAX: usize = 4096;

/// The ends of ranges that do not touch, by their starts.
#[derive(Default)]
pub(super) struct RemovedOffsets(BTreeMap<(TopicIdPartition, Offset), Offset>);

impl RemovedOffsets {
    /// Returns how many of the offsets are new.
    pub fn insert(&mut self, partition: TopicIdPartition, Range { mut start, mut end }: Range<Offset>) -> u64 {
        let mut known = 0;
        while let Some((&key @ (_, first), &next)) =
            self.0.range(..=(partition, end)).next_back().filter(|((it, _), next)| *it == partition && **next >= start)
        {
            self.0.remove(&key);
            (start, end, known) = (start.min(first), end.max(next), known + next.since(first));
        }
        if self.0.len() >= RANGES_MAX {
            self.0.pop_first();
        }
        self.0.insert((partition, start), end);
        (end.since(start) - known).unsigned_abs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;

    #[test]
    fn each_offset_counts_once_within_the_bound() {
        let mut removed = RemovedOffsets::default();
        let mut insert = |partition, start, end| {
            removed.insert(TopicIdPartition { topic_id: Uuid::ONE, partition }, Offset(start)..Offset(end))
        };
        let counts = [(0, 5, 10), (0, 20, 21), (1, 0, 30), (0, 6, 7), (0, 0, 30)].map(|(id, a, b)| insert(id, a, b));
        assert_eq!(counts, [5, 1, 30, 0, 24]);
        (0..10_000).for_each(|at| _ = insert(2, 2 * at, 2 * at + 1));
        assert_eq!(removed.0.len(), RANGES_MAX);
    }
}
