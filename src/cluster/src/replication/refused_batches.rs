//! Keeps an idempotent producer's later batches from overtaking a first batch that was refused.
//!
//! A partition accepts any sequence number from a producer that it does not know. If the second batch were appended, the
//! retry of the first would be out of order for ever, and librdkafka would take that for a duplicate.

use corelog_base::{Instant, ProducerEpoch, ProducerId, TopicIdPartition};
use std::collections::HashMap;
use std::time::Duration;

/// An idempotent producer has at most five requests in flight. Later ones were sent after it had seen the refusal.
const FOLLOWING_BATCHES_MAX: u8 = 4;
/// Entries of one generation; there are two.
const ENTRIES_MAX: usize = 8192;
/// Longer than a client waits for a request in flight.
const GENERATION: Duration = Duration::from_secs(300);

/// A batch of a producer that its partition does not know.
#[derive(Clone, Copy, Debug)]
pub struct FirstBatch {
    /// Where it was sent.
    pub partition: TopicIdPartition,
    /// Who sent it.
    pub producer: ProducerId,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// Its base sequence number.
    pub sequence: i32,
}

#[derive(Debug)]
struct Refused {
    epoch: ProducerEpoch,
    sequence: i32,
    following_left: u8,
}

type Generation = HashMap<(TopicIdPartition, ProducerId), Refused>;

/// The refused first batches on one core. The oldest are forgotten first.
#[derive(Debug, Default)]
pub struct RefusedBatches {
    current: Generation,
    previous: Generation,
    current_since: Instant,
}

impl RefusedBatches {
    /// Whether no batch has to be checked.
    pub fn is_empty(&self) -> bool {
        self.current.is_empty() && self.previous.is_empty()
    }

    /// Remembers that `batch` got a retriable error, unless an earlier one of its producer did.
    pub fn refused(&mut self, batch: FirstBatch, now: Instant) {
        self.expire(now);
        let key = (batch.partition, batch.producer);
        let earlier = self.current.remove(&key).or_else(|| self.previous.remove(&key));
        let earlier = earlier.filter(|it| it.epoch == batch.epoch && it.sequence < batch.sequence);
        let own = Refused { epoch: batch.epoch, sequence: batch.sequence, following_left: FOLLOWING_BATCHES_MAX };
        self.current.insert(key, earlier.unwrap_or(own));
    }

    /// True where `batch` has to be refused, because an earlier one of its producer was and has not come again.
    pub fn overtakes(&mut self, batch: FirstBatch, now: Instant) -> bool {
        self.expire(now);
        let key = (batch.partition, batch.producer);
        match self.current.get_mut(&key).or_else(|| self.previous.get_mut(&key)) {
            Some(it) if it.epoch == batch.epoch && it.sequence < batch.sequence && it.following_left > 0 => {
                it.following_left -= 1;
                true
            }
            _ => {
                self.current.remove(&key);
                self.previous.remove(&key);
                false
            }
        }
    }

    /// Removes and returns the entries of the partitions that go to another core.
    pub fn split_off(&mut self, leaves: impl Fn(&TopicIdPartition) -> bool) -> Self {
        let split = |entries: &mut Generation| entries.extract_if(|(id, _), _| leaves(id)).collect();
        Self { current: split(&mut self.current), previous: split(&mut self.previous), ..*self }
    }

    /// Adds what another core has split off.
    pub fn append(&mut self, other: Self, now: Instant) {
        for (key, refused) in other.previous.into_iter().chain(other.current) {
            self.expire(now);
            self.current.insert(key, refused);
        }
    }

    /// Drops the entries that are too old or too many.
    pub fn expire(&mut self, now: Instant) {
        if self.current.len() >= ENTRIES_MAX || now.since(self.current_since) >= GENERATION {
            (self.previous, self.current_since) = (std::mem::take(&mut self.current), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;

    const NOW: Instant = Instant(0);

    fn batch(producer: i64, epoch: i16, sequence: i32) -> FirstBatch {
        let partition = TopicIdPartition { topic_id: Uuid([1; 16]), partition: 0 };
        FirstBatch { partition, producer: ProducerId(producer), epoch: ProducerEpoch(epoch), sequence }
    }

    #[test]
    fn a_refusal_goes_along_with_its_partition() {
        let (mut old, mut new) = (RefusedBatches::default(), RefusedBatches::default());
        old.refused(batch(1, 0, 0), NOW);
        assert!(old.split_off(|_| false).is_empty());
        new.append(old.split_off(|_| true), NOW);
        assert!(old.is_empty() && new.overtakes(batch(1, 0, 5), NOW));
    }

    #[test]
    fn later_batches_wait_for_the_retry_of_the_first_or_a_new_epoch() {
        for next in [batch(7, 0, 3), batch(7, 1, 9)] {
            let mut refused = RefusedBatches::default();
            refused.refused(batch(7, 0, 3), NOW);
            refused.refused(batch(7, 0, 4), NOW);
            assert!(refused.overtakes(batch(7, 0, 4), NOW) && !refused.overtakes(batch(8, 0, 4), NOW));
            assert!(!refused.overtakes(next, NOW) && refused.is_empty());
        }
    }

    #[test]
    fn a_producer_that_never_sends_the_first_batch_again_gets_through() {
        let mut refused = RefusedBatches::default();
        refused.refused(batch(7, 0, 0), NOW);
        assert_eq!((0..10).filter(|_| refused.overtakes(batch(7, 0, 1), NOW)).count(), 4);
    }

    #[test]
    fn entries_are_bounded_in_number_and_age() {
        let mut refused = RefusedBatches::default();
        (0..50_000).for_each(|producer| refused.refused(batch(producer, 0, 0), NOW));
        assert!(refused.current.len() + refused.previous.len() <= 2 * ENTRIES_MAX);
        refused.expire(NOW.plus(GENERATION));
        assert!(refused.overtakes(batch(49_999, 0, 1), NOW.plus(GENERATION)));
        refused.expire(NOW.plus(GENERATION * 2));
        assert!(refused.is_empty());
    }
}
