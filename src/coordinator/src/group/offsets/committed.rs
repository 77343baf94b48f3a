//! Committed offsets by group, topic and partition, and those an open transaction may commit
//! (`OffsetMetadataManager`).

use crate::group::budget::long_id_bytes;
use crate::group::offsets::open_transactions::OpenTransactions;
use crate::group::offsets::small_map::SmallMap;
use corelog_base::footprint::{self, slot, text};
use corelog_base::state_budget::{Account, Budget, Charge};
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
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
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

/// The offsets of one group in one topic, by partition.
pub type TopicOffsets = SmallMap<i32, OffsetAndMetadata>;

/// The offsets of one group.
pub type GroupOffsets = SmallMap<Arc<str>, TopicOffsets>;

type GroupIds = SmallMap<Arc<str>, ()>;

/// An offset with empty metadata and its part of the maps around it, as LIMITS.md states it.
const OFFSET_BYTES: usize = 220;

/// All offsets of one coordinator.
#[derive(Default)]
pub struct Offsets {
    by_group: HashMap<Arc<str>, GroupOffsets>,
    /// The groups in `by_group` that have offsets of each topic. Both maps share one copy of each name.
    by_topic: BTreeMap<Arc<str>, GroupIds>,
    /// How many are in `by_group`.
    count: usize,
    /// Until each transaction's marker.
    pending: OpenTransactions,
    /// The memory of each group in `by_group`.
    charges: HashMap<Arc<str>, Charge>,
    /// The memory of `by_topic`.
    index_bytes: usize,
    budget: Budget,
    /// For `by_topic` and `pending`, which have no user.
    charge: Charge,
}

/// The memory of a group's entry in a table of offsets, without its topics.
pub fn group_bytes(group: &str) -> usize {
    slot(size_of::<(Arc<str>, GroupOffsets)>()) + slot(size_of::<(Arc<str>, Charge)>()) + text(group)
}

/// The memory of a topic's entry in the index, which all groups share.
pub fn topic_bytes(topic: &str) -> usize {
    2 * size_of::<(Arc<str>, GroupIds)>() + text(topic)
}

/// The memory of one offset of `group`, without its metadata.
pub fn offset_bytes(group: &str) -> usize {
    OFFSET_BYTES - text("") + long_id_bytes(group)
}

/// The memory of all offsets of a group.
pub fn bytes_of(group: &str, topics: &GroupOffsets) -> usize {
    let offsets = topics.values().flat_map(TopicOffsets::values);
    group_bytes(group) + offsets.map(|value| offset_bytes(group) + text(&value.metadata)).sum::<usize>()
}

/// Returns whether there was none before, and by how many bytes the table grew.
pub fn put(groups: &mut HashMap<Arc<str>, GroupOffsets>, key: &Key, value: OffsetAndMetadata) -> (bool, isize) {
    let bytes = |value: &OffsetAndMetadata| offset_bytes(&key.group) + text(&value.metadata);
    let topics = groups.entry(key.group.clone()).or_default();
    let added = bytes(&value) + if topics.is_empty() { group_bytes(&key.group) } else { 0 };
    let replaced = topics.update(&key.topic, |partitions| partitions.insert(key.partition, value));
    (replaced.is_none(), added.cast_signed() - replaced.as_ref().map_or(0, bytes).cast_signed())
}

/// Returns the bytes that were freed; `None` where there was no such offset.
pub fn remove(groups: &mut HashMap<Arc<str>, GroupOffsets>, key: &Key) -> Option<usize> {
    let topics = groups.get_mut(&key.group)?;
    let partitions = topics.get_mut(&key.topic)?;
    let removed = partitions.remove(&key.partition)?;
    let mut freed = offset_bytes(&key.group) + text(&removed.metadata);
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
        self.charges.values_mut().for_each(|charge| *charge = budget.charge(charge.bytes()));
        (self.budget, self.charge) = (budget, Charge::default());
        self.settle();
    }

    /// The memory of a group's committed offsets.
    pub fn bytes(&self, group: &str) -> usize {
        self.charges.get(group).map_or(0, Charge::bytes)
    }

    /// Who is charged for a group's committed offsets.
    pub fn account(&self, group: &str) -> Option<&Arc<Account>> {
        self.charges.get(group)?.account()
    }

    /// Charges a group's committed offsets to `account`, unless they have a user.
    pub fn attribute(&mut self, group: &str, account: Option<&Arc<Account>>) {
        if let Some(charge) = self.charges.get_mut(group) {
            charge.attribute(account);
        }
    }

    fn resize(&mut self, group: &Arc<str>, change: isize) {
        let charge = self.charges.entry(group.clone()).or_default();
        let bytes = charge.bytes().saturating_add_signed(change);
        self.budget.set(charge, bytes);
        if bytes == 0 {
            self.charges.remove(group);
            footprint::shrink(&mut self.charges);
        }
        self.settle();
    }

    fn settle(&mut self) {
        self.budget.set(&mut self.charge, self.index_bytes + self.pending.bytes());
    }

    /// The running totals are those of the tables.
    #[cfg(test)]
    pub fn check(&self) {
        let total = |groups: &HashMap<_, _>| {
            groups.iter().map(|(id, topics): (&Arc<str>, _)| bytes_of(id, topics)).sum::<usize>()
        };
        let (groups, topics) = (total(&self.by_group), self.topics().map(topic_bytes).sum::<usize>());
        assert_eq!((self.index_bytes, self.charges.values().map(Charge::bytes).sum()), (topics, groups));
        let indexed =
            self.by_topic.iter().flat_map(|(topic, ids)| ids.keys().map(move |id| self.by_group[id][topic].len()));
        assert_eq!(indexed.sum::<usize>(), self.count);
        let names = self.pending.by_producer().flatten().flat_map(|(_, topics)| topics.keys().map(|topic| text(topic)));
        let pending: usize = self.pending.by_producer().map(total).chain(names).sum();
        assert_eq!(self.charge.bytes(), topics + 2 * pending);
    }

    /// The offsets of a group.
    pub fn group(&self, group: &str) -> Option<&GroupOffsets> {
        self.by_group.get(group)
    }

    /// One offset.
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&OffsetAndMetadata> {
        self.partitions(group, topic)?.get(&partition)
    }

    pub fn partitions(&self, group: &str, topic: &str) -> Option<&TopicOffsets> {
        self.by_group.get(group)?.get(topic)
    }

    /// The topics with committed offsets.
    #[cfg(test)]
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.by_topic.keys().map(|topic| &**topic)
    }

    /// The committed offsets of `topic` by group, from group `first` on.
    pub fn of_topic(&self, topic: &str, first: Option<&Arc<str>>) -> impl Iterator<Item = (&Arc<str>, &TopicOffsets)> {
        let groups = self.by_topic.get(topic).map(|groups| groups.iter_from(first)).into_iter().flatten();
        groups.filter_map(move |(group, ())| Some((group, self.partitions(group, topic)?)))
    }

    /// True if any group has a committed offset of `topic`.
    pub fn has_topic(&self, topic: &str) -> bool {
        self.by_topic.contains_key(topic)
    }

    /// Takes a committed offset.
    pub fn put(&mut self, key: Key, value: OffsetAndMetadata) {
        let known =
            self.by_group.get_mut(&key.group).and_then(|topics| topics.get_mut(&key.topic)?.get_mut(&key.partition));
        if let Some(known) = known.filter(|known| known.metadata.len() == value.metadata.len()) {
            *known = value;
            return;
        }
        let key = self.add_to_index(key);
        let (is_new, grown) = put(&mut self.by_group, &key, value);
        self.count += usize::from(is_new);
        self.resize(&key.group, grown);
    }

    /// Returns `key` with the shared copies of its names.
    fn add_to_index(&mut self, key: Key) -> Key {
        let group = self.by_group.get_key_value(&key.group).map_or(key.group, |(id, _)| id.clone());
        let entry = self.by_topic.entry(key.topic);
        let topic = entry.key().clone();
        let groups = entry.or_default();
        if groups.is_empty() {
            self.index_bytes += topic_bytes(&topic);
        }
        groups.insert(group.clone(), ());
        Key { group, topic, partition: key.partition }
    }

    fn remove_from_index(&mut self, key: &Key) {
        let Some(groups) = self.by_topic.get_mut(&key.topic) else { return };
        groups.remove(&key.group);
        if groups.is_empty() {
            self.by_topic.remove(&key.topic);
            self.index_bytes -= topic_bytes(&key.topic);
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
            if self.partitions(&key.group, &key.topic).is_none() {
                self.remove_from_index(key);
            }
            self.resize(&key.group, -freed.cast_signed());
        }
        self.pending.remove(key);
        self.settle();
    }

    /// `producer_id`'s transaction has ended. Of a committed one, offsets count that are not older
    /// in the log than what stands there. Returns the groups that got their first offsets, in any order.
    pub fn end_transaction(&mut self, producer_id: i64, committed: bool) -> Vec<Arc<str>> {
        let mut new_groups = Vec::new();
        let ended = self.pending.end(producer_id);
        self.settle();
        for (group, topics) in ended.into_iter().filter(|_| committed) {
            if !self.by_group.contains_key(&group) {
                new_groups.push(group.clone());
            }
            for (topic, partitions) in &topics {
                for (&partition, value) in partitions {
                    let standing = self.get(&group, topic, partition);
                    if standing.is_none_or(|s| value.record_offset > s.record_offset) {
                        self.put(Key::new(&group, topic, partition), value.clone());
                    }
                }
            }
        }
        new_groups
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

    /// The groups with committed offsets, in any order.
    pub fn group_ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_group.keys()
    }

    /// Frees one group or topic for each item, which is the number of its entries.
    pub fn unload(self) -> impl Iterator<Item = usize> {
        let groups = self.by_group.into_values().map(|topics| topics.values().map(TopicOffsets::len).sum::<usize>());
        groups.chain(self.by_topic.into_values().map(|ids| ids.len()))
    }

    /// Every committed offset.
    #[cfg(test)]
    pub fn committed(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<str>, i32, &OffsetAndMetadata)> {
        let topics = self.by_group.iter().flat_map(|(group, topics)| topics.iter().map(move |(t, p)| (group, t, p)));
        topics.flat_map(|(group, topic, p)| p.iter().map(move |(partition, value)| (group, topic, *partition, value)))
    }

    /// The offsets in open transactions that `is_wanted` picks by topic name and id.
    pub fn pending_of_topics(&self, is_wanted: impl Fn(&str, Uuid) -> bool) -> Vec<Key> {
        let mut keys = Vec::new();
        for (group, pending) in self.pending.by_producer().flatten() {
            for (topic, partitions) in pending {
                let matching = partitions.iter().filter(|(_, value)| is_wanted(topic, value.topic_id));
                keys.extend(matching.map(|(partition, _)| Key::new(group, topic, *partition)));
            }
        }
        // By group, so that an append holds up few groups.
        keys.sort_unstable();
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(groups: usize, topics: usize, partitions: i32) -> Offsets {
        let value = OffsetAndMetadata {
            offset: 1,
            leader_epoch: -1,
            metadata: "".into(),
            committed_at: Now::default(),
            expires_at: None,
            topic_id: Uuid::ZERO,
            record_offset: Offset(0),
        };
        let mut offsets = Offsets::default();
        for pair in 0..groups * topics {
            let (group, topic) = (format!("g{}", pair / topics).into(), format!("t{}", pair % topics).into());
            (0..partitions).for_each(|partition| offsets.put(Key::new(&group, &topic, partition), value.clone()));
        }
        offsets.check();
        offsets
    }

    fn heap_bytes<K, V>(map: &SmallMap<K, V>) -> usize {
        match map {
            SmallMap::Slice(entries) => size_of_val(&**entries),
            SmallMap::Tree(tree) => footprint::tree(tree.len(), size_of::<(K, V)>()),
        }
    }

    #[test]
    fn an_offset_costs_what_is_documented_in_any_shape() {
        for (topics, partitions) in [(1, 1), (20, 1), (100, 1), (20, 2), (3, 12), (3, 33), (1, 200)] {
            let offsets = filled(40, topics, partitions);
            let names = 40 * group_bytes("g0") + topics * topic_bytes("t0");
            let charged: usize = offsets.charges.values().chain([&offsets.charge]).map(Charge::bytes).sum();
            assert_eq!(charged - names, 220 * offsets.len());
            let groups = offsets
                .by_group
                .values()
                .map(|topics| heap_bytes(topics) + topics.values().map(heap_bytes).sum::<usize>());
            let maps: usize = groups.chain(offsets.by_topic.values().map(heap_bytes)).sum();
            let each = maps / offsets.len() + text("");
            assert!(each <= 225, "{each} bytes with {topics} topics of {partitions} partitions");
        }
    }

    #[test]
    fn each_name_is_stored_once() {
        let offsets = filled(3, 3, 1);
        for (group, topic, ..) in offsets.committed() {
            let (indexed, groups) = offsets.by_topic.get_key_value(topic).unwrap();
            assert!(Arc::ptr_eq(indexed, topic) && groups.keys().any(|id| Arc::ptr_eq(id, group)));
        }
    }

    #[test]
    fn deleting_topics_visits_only_their_offsets() {
        for topics in [10, 100] {
            let (mut offsets, mut keys) = (filled(5, topics, 2), Vec::new());
            for (group, partitions) in offsets.of_topic("t3", None) {
                keys.extend(partitions.keys().map(|partition| Key::new(group, &Arc::from("t3"), *partition)));
            }
            assert_eq!(keys.len(), 10);
            for key in &keys {
                offsets.remove(key);
                offsets.check();
            }
            assert!(!offsets.has_topic("t3"));
        }
    }
}
