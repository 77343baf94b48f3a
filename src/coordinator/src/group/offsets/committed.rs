//! Committed offsets by group, topic and partition, and those an open transaction may commit
//! (`OffsetMetadataManager`).

use crate::group::budget::long_id_bytes;
use crate::group::offsets::open_transactions::OpenTransactions;
use corelog_base::footprint::{self, slot, text, tree};
use corelog_base::state_budget::{Budget, Charge};
use corelog_base::{Now, Offset, TimestampMs, Uuid};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A committed offset (`OffsetAndMetadata`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The next offset the group wants to read.
    pub offset: i64,
    /// The leader epoch of the last record read; -1 unknown.
    pub leader_epoch: i32,
    /// The client's own words.
    pub metadata: Arc<str>,
    /// When it was committed.
    pub committed_at: Now,
    /// When it ends, where the client (up to version 4) said so.
    pub expires_at: Option<TimestampMs>,
    /// The topic's id; zero in records older than version 4.
    pub topic_id: Uuid,
    /// Where the record stands in `__consumer_offsets`.
    pub record_offset: Offset,
}

impl OffsetAndMetadata {
    /// True when its time is over: the one its client gave it, else `retention_ms` after `since`.
    pub fn is_expired(&self, since: Now, retention_ms: i64, now: Now) -> bool {
        match self.expires_at {
            Some(at) => now.ms_since(self.committed_at) >= at.0.saturating_sub(self.committed_at.wall.0),
            None => now.ms_since(since) >= retention_ms,
        }
    }
}

/// Names a committed offset.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    /// The group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
}

impl Key {
    /// The offset of `group` in `topic`-`partition`.
    pub fn new(group: &Arc<str>, topic: &Arc<str>, partition: i32) -> Self {
        Self { group: group.clone(), topic: topic.clone(), partition }
    }
}

/// The offsets of one group.
pub type GroupOffsets = BTreeMap<Arc<str>, BTreeMap<i32, OffsetAndMetadata>>;

/// All offsets of one coordinator.
#[derive(Default)]
pub struct Offsets {
    by_group: HashMap<Arc<str>, GroupOffsets>,
    /// How many are in `by_group`.
    count: usize,
    /// Until each transaction's marker.
    pending: OpenTransactions,
    /// The memory of each group in `by_group`, and of all.
    bytes_by_group: HashMap<Arc<str>, usize>,
    bytes: usize,
    budget: Budget,
    charge: Charge,
}

/// The memory of a group's entry in a table of offsets, without its topics.
pub fn group_bytes(group: &str) -> usize {
    let topics = tree(1, size_of::<(Arc<str>, BTreeMap<i32, OffsetAndMetadata>)>());
    slot(size_of::<(Arc<str>, GroupOffsets)>()) + slot(size_of::<(Arc<str>, usize)>()) + text(group) + topics
}

/// The memory of so many offsets of a topic, without their metadata.
pub fn topic_bytes(group: &str, topic: &str, offsets: usize) -> usize {
    match offsets {
        0 => 0,
        _ => text(topic) + tree(offsets, size_of::<(i32, OffsetAndMetadata)>()) + offsets * long_id_bytes(group),
    }
}

/// The memory of all offsets of a group.
pub fn bytes_of(group: &str, topics: &GroupOffsets) -> usize {
    let of_topic = |(topic, partitions): (&Arc<str>, &BTreeMap<i32, OffsetAndMetadata>)| {
        let metadata = partitions.values().map(|value| text(&value.metadata));
        topic_bytes(group, topic, partitions.len()) + metadata.sum::<usize>()
    };
    group_bytes(group) + topics.iter().map(of_topic).sum::<usize>()
}

/// Returns whether there was none before, and by how many bytes the table grew.
pub fn put(groups: &mut HashMap<Arc<str>, GroupOffsets>, key: &Key, value: OffsetAndMetadata) -> (bool, isize) {
    let mut added = text(&value.metadata);
    let topics = groups.entry(key.group.clone()).or_default();
    added += if topics.is_empty() { group_bytes(&key.group) } else { 0 };
    let partitions = topics.entry(key.topic.clone()).or_default();
    let replaced = partitions.insert(key.partition, value);
    let removed = match &replaced {
        Some(old) => text(&old.metadata),
        None => {
            added += topic_bytes(&key.group, &key.topic, partitions.len());
            topic_bytes(&key.group, &key.topic, partitions.len() - 1)
        }
    };
    (replaced.is_none(), added.cast_signed() - removed.cast_signed())
}

/// Returns the bytes that were freed; `None` where there was no such offset.
pub fn remove(groups: &mut HashMap<Arc<str>, GroupOffsets>, key: &Key) -> Option<usize> {
    let topics = groups.get_mut(&key.group)?;
    let partitions = topics.get_mut(&key.topic)?;
    let removed = partitions.remove(&key.partition)?;
    let [before, after] = [1, 0].map(|more| topic_bytes(&key.group, &key.topic, partitions.len() + more));
    let mut freed = text(&removed.metadata) + before - after;
    if partitions.is_empty() {
        topics.remove(&key.topic);
    }
    if topics.is_empty() {
        groups.remove(&key.group);
        footprint::shrink(groups);
        freed += group_bytes(&key.group);
    }
    Some(freed)
}

impl Offsets {
    /// Charges the offsets to `budget` from now on.
    pub fn set_budget(&mut self, budget: Budget) {
        (self.budget, self.charge) = (budget, Charge::default());
        self.settle();
    }

    /// The memory of a group's committed offsets.
    pub fn bytes(&self, group: &str) -> usize {
        self.bytes_by_group.get(group).copied().unwrap_or(0)
    }

    fn resize(&mut self, group: &Arc<str>, change: isize) {
        let bytes = self.bytes_by_group.entry(group.clone()).or_default();
        *bytes = bytes.saturating_add_signed(change);
        if *bytes == 0 {
            self.bytes_by_group.remove(group);
            footprint::shrink(&mut self.bytes_by_group);
        }
        self.bytes = self.bytes.saturating_add_signed(change);
        self.settle();
    }

    fn settle(&mut self) {
        self.budget.set(&mut self.charge, self.bytes + self.pending.bytes());
    }

    /// The running totals are those of the tables.
    #[cfg(test)]
    pub fn check(&self) {
        let total = |groups: &HashMap<_, _>| {
            groups.iter().map(|(id, topics): (&Arc<str>, _)| bytes_of(id, topics)).sum::<usize>()
        };
        assert_eq!((self.bytes, self.bytes_by_group.values().sum()), (total(&self.by_group), self.bytes));
        assert_eq!(self.charge.bytes(), self.bytes + 2 * self.pending.by_producer().map(total).sum::<usize>());
    }

    /// The offsets of a group.
    pub fn group(&self, group: &str) -> Option<&GroupOffsets> {
        self.by_group.get(group)
    }

    /// One offset.
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&OffsetAndMetadata> {
        self.by_group.get(group)?.get(topic)?.get(&partition)
    }

    /// Takes a committed offset.
    pub fn put(&mut self, key: Key, value: OffsetAndMetadata) {
        let (is_new, grown) = put(&mut self.by_group, &key, value);
        self.count += usize::from(is_new);
        if grown != 0 {
            self.resize(&key.group, grown);
        }
    }

    /// How many committed offsets there are.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Takes an offset that counts once `producer_id`'s transaction commits.
    pub fn put_pending(&mut self, producer_id: i64, key: Key, value: OffsetAndMetadata) {
        self.pending.put(producer_id, key, value);
        self.settle();
    }

    /// Forgets an offset, also where a transaction would commit it.
    pub fn remove(&mut self, key: &Key) {
        if let Some(freed) = remove(&mut self.by_group, key) {
            self.count -= 1;
            self.resize(&key.group, -freed.cast_signed());
        }
        self.pending.remove(key);
        self.settle();
    }

    /// `producer_id`'s transaction has ended. Of a committed one, offsets count that are not older
    /// in the log than what stands there.
    pub fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        let ended = self.pending.end(producer_id);
        self.settle();
        for (group, topics) in ended.into_iter().filter(|_| committed) {
            for (topic, partitions) in topics {
                for (partition, value) in partitions {
                    let standing = self.get(&group, &topic, partition);
                    if standing.is_none_or(|s| value.record_offset > s.record_offset) {
                        self.put(Key::new(&group, &topic, partition), value);
                    }
                }
            }
        }
    }

    /// True when an open transaction may change this offset.
    pub fn is_unstable(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.pending.hold(group, topic, partition)
    }

    /// True when an open transaction holds an offset of `group`.
    pub fn has_pending(&self, group: &str) -> bool {
        self.pending.hold_any(group)
    }

    /// Offsets of `group` in open transactions.
    pub fn pending_keys(&self, group: &Arc<str>) -> Vec<Key> {
        self.pending.keys_of(group)
    }

    /// Every committed offset.
    pub fn committed(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &OffsetAndMetadata)> {
        let topics = self.by_group.iter().flat_map(|(group, topics)| topics.iter().map(move |(t, p)| (group, t, p)));
        topics.flat_map(|(group, topic, p)| p.iter().map(move |(partition, value)| (group, topic, *partition, value)))
    }

    /// Every committed and pending offset of the topics `gone` picks by name and id.
    pub fn keys_of_topics(&self, gone: impl Fn(&str, Uuid) -> bool) -> Vec<Key> {
        let mut keys = Vec::new();
        for groups in std::iter::once(&self.by_group).chain(self.pending.by_producer()) {
            for (group, topics) in groups {
                for (topic, partitions) in topics {
                    let matching = partitions.iter().filter(|(_, value)| gone(topic, value.topic_id));
                    keys.extend(matching.map(|(partition, _)| Key::new(group, topic, *partition)));
                }
            }
        }
        keys
    }
}
