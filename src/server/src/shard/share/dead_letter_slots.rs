//! The node's slots for batches of dead letters, which bound their memory.
//!
//! Invariant: a topic gets a further slot only while more than half are free. So stalled topics hold at most half of
//! the slots, and one more for each topic after the first.

use crate::shard::slots::DEAD_LETTER_BATCHES_MAX;
use corelog_base::Uuid;
use corelog_base::local::Lock;
use corelog_ring::runtime;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// The dead-letter topic of each slot that is taken.
#[derive(Default)]
pub struct DeadLetterSlots(Mutex<Vec<Uuid>>);

/// Free again when dropped.
pub(super) struct Slot<'a>(&'a DeadLetterSlots, Uuid);

impl DeadLetterSlots {
    fn take(&self, topic: Uuid) -> Option<Slot<'_>> {
        let mut taken = self.lock();
        let limit = if taken.contains(&topic) { DEAD_LETTER_BATCHES_MAX / 2 } else { DEAD_LETTER_BATCHES_MAX };
        (taken.len() < limit).then(|| {
            taken.push(topic);
            Slot(self, topic)
        })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Uuid>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut taken = self.0.lock();
        if let Some(at) = taken.iter().position(|topic| *topic == self.1) {
            taken.swap_remove(at);
        }
    }
}

/// The tasks of one core that wait for a slot, in one queue for each topic.
#[derive(Default)]
pub(super) struct SlotWaiters(RefCell<BTreeMap<Uuid, Rc<Lock>>>);

impl SlotWaiters {
    /// Other cores free slots too, so the first task of each queue polls.
    pub(super) async fn take<'a>(&self, slots: &'a DeadLetterSlots, topic: Uuid) -> Slot<'a> {
        let queue = self.0.borrow_mut().entry(topic).or_default().clone();
        let _first = queue.lock().await;
        let mut interval = POLL_INTERVAL;
        loop {
            if let Some(slot) = slots.take(topic) {
                // The map and this task: nobody else waits.
                if Rc::strong_count(&queue) == 2 {
                    self.0.borrow_mut().remove(&topic);
                }
                return slot;
            }
            runtime::sleep(interval).await;
            interval = POLL_INTERVAL_MAX.min(interval * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_topic_gets_half_of_the_slots_and_eight_more_get_one_each() {
        let slots = DeadLetterSlots::default();
        let take_all = |topic| Vec::from_iter(std::iter::from_fn(|| slots.take(Uuid([topic; 16]))));
        let held = Vec::from_iter((0..10).map(take_all));
        assert_eq!(Vec::from_iter(held.iter().map(Vec::len)), [8, 1, 1, 1, 1, 1, 1, 1, 1, 0]);
        drop(held);
        assert_eq!(take_all(9).len(), 8);
    }
}
