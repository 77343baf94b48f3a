//! Writes the tombstones for the offsets of deleted topics, a few in each step.

use crate::group::in_flight::{Commit, Then};
use crate::group::offsets::committed::{Key, TopicOffsets};
use crate::group::request::Request;
use crate::group::timers::Timer;
use crate::group::{Groups, Step};
use corelog_base::state_budget::{Charge, StateBudget, StateKind};
use corelog_base::{Uuid, footprint};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A step takes no further group after so many offsets. All coordinators of a core take their first step together.
const OFFSETS_PER_STEP: usize = 200;

/// A topic name whose offsets still need tombstones.
#[derive(Default)]
pub(in crate::group) struct DeletedTopic {
    ids: Vec<Uuid>,
    /// Earlier groups are done.
    next_group: Option<Arc<str>>,
    /// Groups that had their tombstones written early, before a commit, or that have committed since the deletion.
    finished_groups: BTreeSet<Arc<str>>,
    /// The memory of `finished_groups`. It counts as offsets, so new commits are refused before it outgrows the budget.
    charge: Charge,
    /// Offsets that a commit for a new topic of this name is about to replace. A tombstone would remove that commit.
    replaced: BTreeSet<Key>,
}

impl DeletedTopic {
    /// Spares `group` any further tombstones. Returns false if it was finished already.
    fn finish(&mut self, group: &Arc<str>, budget: &StateBudget) -> bool {
        let is_new = self.finished_groups.insert(group.clone());
        if is_new {
            let bytes = self.charge.bytes() + footprint::slot(size_of::<Arc<str>>()) + footprint::text(group);
            budget.of(StateKind::Offsets).set(&mut self.charge, bytes);
        }
        is_new
    }

    /// Whether an offset that was committed with this topic id is to be removed.
    fn covers(&self, id: Uuid) -> bool {
        id.is_zero() || self.ids.contains(&id)
    }

    /// The offsets of one group in this topic, `name`, that need a tombstone.
    fn keys_to_remove(&self, group: &Arc<str>, name: &Arc<str>, offsets: &TopicOffsets) -> impl Iterator<Item = Key> {
        let gone = offsets.iter().filter(|(_, offset)| self.covers(offset.topic_id));
        gone.map(|(partition, _)| Key::new(group, name, *partition)).filter(|key| !self.replaced.contains(key))
    }
}

impl Groups {
    /// These topics are gone, and the offsets in them with them.
    pub fn topics_deleted(&mut self, topics: &[(String, Uuid)], step: &mut Step) {
        for (name, id) in topics {
            let topic = self.deleted_topics.entry(name.as_str().into()).or_default();
            topic.ids.push(*id);
            topic.next_group = None;
            topic.finished_groups.clear();
            topic.charge = Charge::default();
            topic.replaced.clear();
        }
        self.remove_unfinished_commits(step);
        for (name, _) in topics.iter().filter(|(name, _)| !self.offsets.has_topic(name)) {
            self.deleted_topics.remove(name.as_str());
        }
        self.continue_deletions(step);
        self.share_topics_deleted(&topics.iter().map(|(_, id)| *id).collect(), step);
    }

    /// Handles commits that are in flight or in an open transaction. They can be for a new topic of the same name,
    /// because the connection's core may get an image before this one.
    fn remove_unfinished_commits(&mut self, step: &mut Step) {
        if self.deleted_topics.is_empty() {
            return;
        }
        let is_new = |name: &str, id: Uuid| self.deleted_topics.get(name).is_some_and(|topic| !topic.covers(id));
        let mut replaced = BTreeSet::from_iter(self.offsets.pending_of_topics(is_new));
        let mut stale = self.offsets.pending_of_topics(|name, id| self.is_being_deleted(name, id));
        for (_, then) in &self.in_flight {
            let (Then::Commit(commit) | Then::Pending(_, commit)) = then else { continue };
            // One with a record offset is a loaded offset that is written again.
            for (name, partition, value) in commit.entries.iter().filter(|it| it.2.record_offset.0 < 0) {
                let Some(topic) = self.deleted_topics.get(name) else { continue };
                let key = Key::new(&commit.group, name, *partition);
                if topic.ids.contains(&value.topic_id) {
                    stale.push(key);
                } else if !value.topic_id.is_zero() {
                    replaced.insert(key);
                }
            }
        }
        stale.retain(|key| !replaced.contains(key));
        self.remove_offsets(stale, step);
        for key in replaced {
            if let Some(topic) = self.deleted_topics.get_mut(&key.topic) {
                topic.replaced.insert(key);
            }
        }
    }

    pub(super) fn is_being_deleted(&self, topic: &str, id: Uuid) -> bool {
        self.deleted_topics.get(topic).is_some_and(|topic| topic.covers(id))
    }

    pub(in crate::group) fn continue_deletions(&mut self, step: &mut Step) {
        let (mut keys, mut left) = (Vec::new(), OFFSETS_PER_STEP);
        while left > 0
            && let Some(name) = self.deleted_topics.keys().next().cloned()
        {
            left = self.collect_deleted(&name, left, &mut keys).saturating_sub(1);
        }
        self.remove_offsets(keys, step);
        if !self.deleted_topics.is_empty() {
            self.timers.schedule(Timer::DeletedTopics, step.now.mono);
        }
    }

    /// A group's tombstones must precede its commit for a new topic of the same name, or they would remove its offsets.
    pub(in crate::group) fn finish_deletions_before(&mut self, request: &Request, step: &mut Step) {
        match request {
            Request::Commit(_, commit) => {
                commit.topics.iter().for_each(|it| self.finish_deletion(&commit.group_id, &it.name, step))
            }
            Request::TxnCommit(_, commit, _) => {
                commit.topics.iter().for_each(|it| self.finish_deletion(&commit.group_id, &it.name, step))
            }
            _ => {}
        }
    }

    fn finish_deletion(&mut self, group: &str, name: &str, step: &mut Step) {
        let Some(topic) = self.deleted_topics.get_mut(name) else { return };
        let (group, name): (Arc<str>, Arc<str>) = (group.into(), name.into());
        if let Some(offsets) = self.offsets.partitions(&group, &name)
            && topic.finish(&group, &self.budget)
        {
            let keys = topic.keys_to_remove(&group, &name, offsets).collect();
            self.remove_offsets(keys, step);
        }
    }

    /// No tombstone may follow an accepted commit, even if its group had no offsets in the deleted topic yet.
    pub(in crate::group) fn spare_from_deletions(&mut self, commit: &Commit) {
        if self.deleted_topics.is_empty() {
            return;
        }
        // One with a record offset is a loaded offset that is written again.
        for (name, ..) in commit.entries.iter().filter(|it| it.2.record_offset.0 < 0) {
            if let Some(topic) = self.deleted_topics.get_mut(name) {
                topic.finish(&commit.group, &self.budget);
            }
        }
    }

    /// Visits about `left` offsets of topic `name`, and returns the unused part of `left`.
    fn collect_deleted(&mut self, name: &str, mut left: usize, keys: &mut Vec<Key>) -> usize {
        let Some((name, mut topic)) = self.deleted_topics.remove_entry(name) else { return left };
        let first = topic.next_group.take();
        for (group, partitions) in self.offsets.of_topic(&name, first.as_ref()) {
            if left == 0 {
                topic.next_group = Some(group.clone());
                self.deleted_topics.insert(name.clone(), topic);
                break;
            }
            left = left.saturating_sub(partitions.len());
            if !topic.finished_groups.contains(group) {
                keys.extend(topic.keys_to_remove(group, &name, partitions));
            }
        }
        left
    }
}
