//! The logs that a start has opened, until their shards take them.

use crate::core::Log;
use corelog_base::{IdMap, TopicIdPartition};

/// Free slots are released in steps of this many, so that the start does not hold each log's memory twice.
const FREE_SLOTS_MAX: usize = 1024;

/// A map with its values in a vector. Unlike a hash table, that shrinks in place.
#[derive(Debug)]
pub(crate) struct OpenedLogs<T = Log> {
    logs: Vec<(TopicIdPartition, T)>,
    indexes: IdMap<TopicIdPartition, usize>,
}

impl<T> Default for OpenedLogs<T> {
    fn default() -> Self {
        Self { logs: Vec::new(), indexes: IdMap::default() }
    }
}

impl<T> OpenedLogs<T> {
    pub fn reserve(&mut self, logs: usize) {
        self.logs.reserve_exact(logs);
        self.indexes.reserve(logs);
    }

    pub fn insert(&mut self, id: TopicIdPartition, log: T) {
        self.remove(&id);
        self.indexes.insert(id, self.logs.len());
        self.logs.push((id, log));
    }

    pub fn remove(&mut self, id: &TopicIdPartition) -> Option<T> {
        let index = self.indexes.remove(id)?;
        let (_, log) = self.logs.swap_remove(index);
        if let Some(moved) = self.logs.get(index).and_then(|(id, _)| self.indexes.get_mut(id)) {
            *moved = index;
        }
        if self.logs.is_empty() {
            *self = Self::default();
        } else if self.logs.capacity() - self.logs.len() > FREE_SLOTS_MAX {
            self.logs.shrink_to_fit();
        }
        Some(log)
    }

    #[cfg(test)]
    pub fn capacity(&self) -> usize {
        self.logs.capacity() + self.indexes.capacity()
    }

    pub fn into_values(self) -> impl Iterator<Item = T> {
        self.logs.into_iter().map(|(_, log)| log)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;
    use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};

    #[test]
    fn logs_are_taken_once_in_any_order_and_their_memory_is_released() {
        let seed = corelog_base::test_support::seed();
        let id = |partition| TopicIdPartition { topic_id: Uuid::ZERO, partition };
        let (mut opened, mut partitions) = (OpenedLogs::default(), Vec::from_iter(0..5_000));
        opened.insert(id(7), -1);
        partitions.iter().for_each(|partition| opened.insert(id(*partition), *partition));
        partitions.shuffle(&mut StdRng::seed_from_u64(seed));
        for partition in partitions {
            assert_eq!([opened.remove(&id(partition)), opened.remove(&id(partition))], [Some(partition), None]);
            assert!(opened.logs.capacity() <= opened.logs.len() + FREE_SLOTS_MAX);
        }
        assert_eq!(opened.capacity(), 0);
    }
}
