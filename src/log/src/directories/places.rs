//! The log directory of each partition, and the number of partitions in each directory.

use corelog_base::TopicPartition;
use std::collections::HashMap;

/// Directories are indexes into `log.dirs`. The counts are kept up to date, so that choosing a directory for a new
/// partition does not visit the existing ones.
#[derive(Debug)]
pub(crate) struct Places {
    dirs: HashMap<TopicPartition, usize>,
    counts: Vec<usize>,
}

impl Places {
    pub fn new(dir_count: usize) -> Self {
        Self { dirs: HashMap::new(), counts: vec![0; dir_count] }
    }

    pub fn get(&self, partition: &TopicPartition) -> Option<usize> {
        self.dirs.get(partition).copied()
    }

    pub fn insert(&mut self, partition: TopicPartition, dir: usize) {
        self.counts[dir] += 1;
        if let Some(previous) = self.dirs.insert(partition, dir) {
            self.counts[previous] -= 1;
        }
    }

    pub fn remove(&mut self, partition: &TopicPartition) {
        if let Some(dir) = self.dirs.remove(partition) {
            self.counts[dir] -= 1;
        }
    }

    /// The number of partitions in `dir`.
    pub fn count_in(&self, dir: usize) -> usize {
        self.counts[dir]
    }

    /// In no order.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.dirs.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_follow_creation_moves_and_deletion() {
        let (mut places, name) = (Places::new(2), |index| TopicPartition::new("t", index));
        (0..4).for_each(|index| places.insert(name(index), 0));
        places.insert(name(0), 0);
        places.insert(name(1), 1);
        places.remove(&name(2));
        places.remove(&name(2));
        assert_eq!((places.count_in(0), places.count_in(1), places.get(&name(1))), (2, 1, Some(1)));
    }
}
