//! The checkpointed offsets of all partitions of a log directory, in memory.
//!
//! Shards update them while a blocking thread writes the files. The table is striped, and a lock is held only to change
//! one entry or to copy one stripe. Sorting and encoding work on the copy.

use crate::directories::dirs::locked;
use crate::format::checkpoint::{self, OffsetCheckpoint};
use corelog_base::{Offset, TopicPartition};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// Twice the shards of a large server. With 100,000 partitions a stripe has 400 entries.
const STRIPES: usize = 256;

/// One of the checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckpointFile {
    RecoveryPoints,
    LogStartsCopy,
    LogStarts,
    ImpliedLogStarts,
    HighWatermarks,
    Cleaned,
}

impl CheckpointFile {
    /// In the order in which they are written.
    pub const ALL: [Self; 6] = [
        Self::RecoveryPoints,
        Self::LogStartsCopy,
        Self::LogStarts,
        Self::ImpliedLogStarts,
        Self::HighWatermarks,
        Self::Cleaned,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::RecoveryPoints => checkpoint::RECOVERY_POINTS,
            Self::LogStartsCopy => checkpoint::LOG_STARTS_COPY,
            Self::LogStarts => checkpoint::LOG_STARTS,
            Self::ImpliedLogStarts => checkpoint::IMPLIED_LOG_STARTS,
            Self::HighWatermarks => checkpoint::HIGH_WATERMARKS,
            Self::Cleaned => checkpoint::CLEANED,
        }
    }
}

/// A partition's offset in each file; `None` where the file has no line for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets([Option<Offset>; CheckpointFile::ALL.len()]);

impl Offsets {
    pub fn get(&self, file: CheckpointFile) -> Option<Offset> {
        self.0[file as usize]
    }

    pub fn set(&mut self, file: CheckpointFile, offset: Option<Offset>) {
        self.0[file as usize] = offset;
    }
}

type Stripe = HashMap<TopicPartition, Offsets>;

/// The partitions of one topic, by index.
type TopicOffsets = Vec<(i32, Offsets)>;

/// Shared between threads.
#[derive(Debug)]
pub(crate) struct CheckpointTable {
    stripes: Box<[Mutex<Stripe>]>,
    hasher: RandomState,
    /// Per file: the table is newer than the file.
    changed: [AtomicBool; CheckpointFile::ALL.len()],
}

impl CheckpointTable {
    pub fn new() -> Self {
        let stripes = (0..STRIPES).map(|_| Mutex::default()).collect();
        Self { stripes, hasher: RandomState::new(), changed: Default::default() }
    }

    /// Adds the content of a file, which does not count as a change.
    pub fn load(&mut self, file: CheckpointFile, content: &OffsetCheckpoint) {
        for (partition, offset) in content.iter() {
            self.stripe_of(partition).entry(partition.clone()).or_default().set(file, Some(offset));
        }
    }

    pub fn get(&self, partition: &TopicPartition) -> Offsets {
        self.stripe_of(partition).get(partition).copied().unwrap_or_default()
    }

    /// Changes a partition's offsets, and marks the files in which they now differ.
    pub fn update(&self, partition: &TopicPartition, change: impl FnOnce(&mut Offsets)) {
        let mut stripe = self.stripe_of(partition);
        let before = stripe.get(partition).copied().unwrap_or_default();
        let mut after = before;
        change(&mut after);
        if after == before {
            return;
        }
        if after == Offsets::default() {
            stripe.remove(partition);
        } else {
            stripe.insert(partition.clone(), after);
        }
        // Under the stripe's lock: a thread that sees the new offsets and then writes the files must find the mark.
        for file in CheckpointFile::ALL.into_iter().filter(|file| before.get(*file) != after.get(*file)) {
            self.mark_changed(file);
        }
    }

    pub fn mark_changed(&self, file: CheckpointFile) {
        self.changed[file as usize].store(true, Ordering::SeqCst);
    }

    pub fn has_changes(&self) -> bool {
        self.changed.iter().any(|mark| mark.load(Ordering::SeqCst))
    }

    /// Clears the marks and returns the files that had one. A snapshot taken after this has all their changes.
    pub fn take_changed(&self) -> Vec<CheckpointFile> {
        let take = |file: &CheckpointFile| self.changed[*file as usize].swap(false, Ordering::SeqCst);
        CheckpointFile::ALL.into_iter().filter(take).collect()
    }

    /// A sorted copy. Each partition's offsets are from one moment; different partitions' need not be.
    pub fn snapshot(&self) -> Snapshot {
        // Grouped by topic first, so that the sort compares few strings.
        let mut topics: HashMap<Arc<str>, TopicOffsets> = HashMap::new();
        let mut copied = Vec::new();
        for stripe in &self.stripes {
            copied.extend(locked(stripe).iter().map(|(partition, offsets)| (partition.clone(), *offsets)));
            for (TopicPartition { topic, partition }, offsets) in copied.drain(..) {
                topics.entry(topic).or_default().push((partition, offsets));
            }
        }
        let mut topics: Vec<_> = topics.into_iter().collect();
        topics.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        topics.iter_mut().for_each(|(_, partitions)| partitions.sort_unstable_by_key(|(index, _)| *index));
        Snapshot(topics)
    }

    fn stripe_of(&self, partition: &TopicPartition) -> MutexGuard<'_, Stripe> {
        locked(&self.stripes[self.hasher.hash_one(partition) as usize % STRIPES])
    }
}

/// A copy of the table, by topic name and partition index.
pub(crate) struct Snapshot(Vec<(Arc<str>, TopicOffsets)>);

impl Snapshot {
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.entries().map(|(topic, index, _)| TopicPartition::new(topic.clone(), index))
    }

    /// The text of `file`.
    pub fn encode(&self, file: CheckpointFile) -> String {
        checkpoint::encode_lines(
            self.entries().filter_map(|(topic, index, offsets)| Some((&**topic, index, offsets.get(file)?))),
        )
    }

    fn entries(&self) -> impl Iterator<Item = (&Arc<str>, i32, &Offsets)> + Clone {
        self.0.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |(index, it)| (topic, *index, it)))
    }
}

#[cfg(test)]
mod tests {
    use super::CheckpointFile::{Cleaned, HighWatermarks};
    use super::*;

    fn set(table: &CheckpointTable, (topic, index): (&str, i32), file: CheckpointFile, offset: Option<i64>) {
        table.update(&TopicPartition::new(topic, index), |offsets| offsets.set(file, offset.map(Offset)));
    }

    #[test]
    fn only_the_files_whose_lines_differ_are_marked() {
        let table = CheckpointTable::new();
        set(&table, ("t", 0), HighWatermarks, Some(5));
        assert_eq!(table.take_changed(), [HighWatermarks]);
        set(&table, ("t", 0), HighWatermarks, Some(5));
        set(&table, ("t", 1), Cleaned, None);
        assert_eq!(table.take_changed(), []);
        set(&table, ("t", 0), HighWatermarks, None);
        assert_eq!((table.take_changed(), table.snapshot().partitions().count()), (vec![HighWatermarks], 0));
    }

    #[test]
    fn a_snapshot_is_sorted_and_holds_no_lock() {
        let table = CheckpointTable::new();
        for partition in [("b", 1), ("a", 10), ("a", 9)] {
            set(&table, partition, HighWatermarks, Some(7));
        }
        set(&table, ("c", 0), Cleaned, Some(3));
        let snapshot = table.snapshot();
        assert_eq!(table.stripes.iter().filter(|stripe| stripe.try_lock().is_err()).count(), 0);
        assert_eq!(snapshot.encode(HighWatermarks), "0\n3\na 9 7\na 10 7\nb 1 7\n");
        assert_eq!(snapshot.encode(Cleaned), "0\n1\nc 0 3\n");
    }

    #[test]
    fn one_lock_covers_a_small_part_of_a_large_topic() {
        let table = CheckpointTable::new();
        (0..25_600).for_each(|index| set(&table, ("t", index), HighWatermarks, Some(1)));
        let largest = table.stripes.iter().map(|stripe| locked(stripe).len()).max();
        assert!(largest < Some(256), "{largest:?}");
    }
}
