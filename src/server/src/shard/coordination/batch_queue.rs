//! Items that wait for a request to one broker, and which of them go together. Pure.

use std::collections::{BTreeSet, VecDeque};

/// Items that may wait for one broker. Further ones fail with a retriable error.
const QUEUED_MAX: usize = 10_000;
/// Items that are considered for one request.
const BATCH_MAX: usize = 500;

/// Something that can share a request with others of its kind.
pub trait Batched {
    /// What the response identifies an item by. A request holds each key once.
    type Key: Ord;

    /// This item's key.
    fn key(&self) -> Self::Key;

    /// Whether this item can go into the request that `first` begins.
    fn goes_with(&self, _first: &Self) -> bool {
        true
    }
}

/// Items with their waiters `W`, oldest first.
pub struct BatchQueue<T, W>(VecDeque<(T, W)>);

impl<T, W> Default for BatchQueue<T, W> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: Batched, W> BatchQueue<T, W> {
    /// Adds an item. A full queue drops it together with its waiter.
    pub fn push(&mut self, item: T, waiter: W) {
        if self.0.len() < QUEUED_MAX {
            self.0.push_back((item, waiter));
        }
    }

    /// True when nothing waits.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops all items and waiters.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Takes the items of the next request and drops abandoned ones. Items with the same key keep their order.
    pub fn take(&mut self, is_abandoned: impl Fn(&W) -> bool) -> (Vec<T>, Vec<W>) {
        self.0.retain(|(_, waiter)| !is_abandoned(waiter));
        let (mut items, mut waiters, mut deferred) = (Vec::<T>::new(), Vec::new(), Vec::new());
        let mut keys = BTreeSet::new();
        for (item, waiter) in self.0.drain(..self.0.len().min(BATCH_MAX)) {
            if keys.insert(item.key()) && items.first().is_none_or(|first| item.goes_with(first)) {
                items.push(item);
                waiters.push(waiter);
            } else {
                deferred.push((item, waiter));
            }
        }
        deferred.into_iter().rev().for_each(|entry| self.0.push_front(entry));
        (items, waiters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key and a kind of request.
    struct Item(usize, char);

    impl Batched for Item {
        type Key = usize;

        fn key(&self) -> usize {
            self.0
        }

        fn goes_with(&self, first: &Self) -> bool {
            self.1 == first.1
        }
    }

    /// The positions of the items in each request.
    fn batches(items: impl IntoIterator<Item = Item>, abandoned: &[usize]) -> Vec<Vec<usize>> {
        let mut queue = BatchQueue::default();
        items.into_iter().enumerate().for_each(|(position, item)| queue.push(item, position));
        std::iter::from_fn(|| (!queue.is_empty()).then(|| queue.take(|at| abandoned.contains(at)).1)).collect()
    }

    #[test]
    fn a_request_holds_each_key_once() {
        assert_eq!(batches([Item(1, 'w'), Item(1, 'w'), Item(2, 'w')], &[]), [vec![0, 2], vec![1]]);
    }

    #[test]
    fn an_item_does_not_overtake_a_deferred_one_with_its_key() {
        let items = [Item(1, 'w'), Item(2, 'r'), Item(2, 'w'), Item(3, 'w')];
        assert_eq!(batches(items, &[]), [vec![0, 3], vec![1], vec![2]]);
    }

    #[test]
    fn abandoned_items_are_not_sent() {
        assert_eq!(batches([Item(1, 'w'), Item(1, 'w')], &[0]), [[1]]);
    }

    #[test]
    fn the_queue_and_each_request_are_bounded() {
        let batches = batches((0..=QUEUED_MAX).map(|key| Item(key, 'w')), &[]);
        assert!(batches.iter().all(|batch| batch.len() == BATCH_MAX));
        assert_eq!(batches.concat().len(), QUEUED_MAX);
    }
}
