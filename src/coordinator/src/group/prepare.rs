//! The work between the replay and the first request, in bounded steps: corrects offsets, then starts sessions.

use super::admin::appends_of;
use super::in_flight::{Commit, Then};
use super::offsets::bound::Resets;
use super::offsets::committed::{Key, OffsetAndMetadata};
use super::{Groups, Step, records};
use crate::machine::Crash;
use corelog_base::Uuid;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

/// Offsets, groups and timers. All coordinators of a core may load together.
const WORK_PER_STEP: usize = 200;
/// An offset's record without its names and metadata.
const RECORD_OVERHEAD_BYTES: usize = 96;

type Entry = (Arc<str>, i32, OffsetAndMetadata);

/// What is left to do. Heaps give the same order in every run, without a sort in one step.
#[derive(Default)]
pub(super) struct Preparing {
    /// Groups with unchecked offsets.
    unchecked: BinaryHeap<Reverse<Arc<str>>>,
    /// Where the first of them goes on.
    next_topic: Option<Arc<str>>,
    unstarted: BinaryHeap<Reverse<Arc<str>>>,
    /// Offsets that this step removes.
    stale: Vec<Key>,
    removed: usize,
    resets: Resets,
}

impl Preparing {
    pub(super) fn report(&self) {
        if self.removed > 0 {
            tracing::info!(offsets = self.removed, "removing the committed offsets of deleted topics");
        }
        self.resets.report();
    }
}

impl Groups {
    /// Takes one step. Returns true when nothing is left.
    pub(super) fn prepare_next(&mut self, crash: Option<Crash>, step: &mut Step) -> bool {
        let mut left = self.preparing.take().unwrap_or_else(|| Preparing {
            unchecked: self.offsets.group_ids().cloned().map(Reverse).collect(),
            unstarted: self.ids().into_iter().map(Reverse).collect(),
            stale: self.offsets.pending_of_topics(|name, id| self.is_unknown_topic(name, id)),
            ..Default::default()
        });
        let mut work = 0;
        while work < WORK_PER_STEP {
            if let Some(Reverse(id)) = left.unchecked.pop() {
                work += self.check_loaded_offsets(&id, &mut left, crash, step);
            } else if let Some(Reverse(id)) = left.unstarted.pop() {
                work += self.start_loaded_group(&id, step);
            } else {
                break;
            }
        }
        left.removed += left.stale.len();
        self.remove_offsets(std::mem::take(&mut left.stale), step);
        self.preparing = Some(left);
        work < WORK_PER_STEP
    }

    /// A topic may have been deleted while no coordinator ran. The name counts only without an id.
    pub(super) fn is_unknown_topic(&self, name: &str, id: Uuid) -> bool {
        match id.is_zero() {
            _ if self.image.metadata_version() == 0 => false,
            true => self.config.is_member && self.image.topic_by_name(name).is_none(),
            false => self.image.topic_by_id(&id).is_none(),
        }
    }

    /// Returns the number of offsets checked.
    fn check_loaded_offsets(
        &mut self,
        group: &Arc<str>,
        left: &mut Preparing,
        crash: Option<Crash>,
        step: &mut Step,
    ) -> usize {
        let first = left.next_topic.take();
        let Some(topics) = self.offsets.group(group) else { return 0 };
        let (mut work, mut reset, mut identified) = (0, Vec::<Entry>::new(), Vec::<Entry>::new());
        for (topic, partitions) in topics.iter_from(first.as_ref()) {
            if work >= WORK_PER_STEP {
                left.next_topic = Some(topic.clone());
                left.unchecked.push(Reverse(group.clone()));
                break;
            }
            work += partitions.len();
            for (&partition, committed) in partitions {
                let key = Key::new(group, topic, partition);
                if self.is_unknown_topic(topic, committed.topic_id) {
                    left.stale.push(key);
                } else if let Some(value) = crash.and_then(|it| left.resets.bound(it, &key, committed, step.now)) {
                    reset.push((key.topic, partition, value));
                } else if let Some(value) = self.with_topic_id(&key, committed) {
                    identified.push((key.topic, partition, value));
                }
            }
        }
        // A reset counts at once, because the old offset is out of range.
        for (topic, partition, value) in &reset {
            self.offsets.put(Key::new(group, topic, *partition), value.clone());
        }
        self.rewrite_offsets(group, &reset, step);
        self.rewrite_offsets(group, &identified, step);
        work
    }

    fn rewrite_offsets(&mut self, group: &Arc<str>, entries: &[Entry], step: &mut Step) {
        let bytes = |(topic, _, value): &Entry| group.len() + topic.len() + value.metadata.len();
        for entries in appends_of(entries, |entry| bytes(entry) + RECORD_OVERHEAD_BYTES) {
            let record = |(topic, partition, value): &Entry| records::offset(group, topic, *partition, value);
            let commit = Commit { group: group.clone(), entries: entries.to_vec(), reserved: Default::default() };
            self.count_commit(group, true);
            self.append(entries.iter().map(record).collect(), Then::Commit(commit), step.fx);
        }
    }

    /// Starts the members' sessions, and returns the work done.
    fn start_loaded_group(&mut self, id: &Arc<str>, step: &mut Step) -> usize {
        let timers = self.timers.len();
        if let Some(group) = self.groups.get(id) {
            for member in group.members() {
                self.timers.restart_session(id, &member.id, member.session_timeout_ms, step.now);
            }
            if group.members().len() > self.config.members_per_group_max {
                tracing::info!(group = %id, "rebalancing a loaded group that exceeds group.max.size");
                self.prepare_rebalance(id, step);
            }
        } else {
            self.schedule_members(id, step.now);
            self.share_loaded(id, step);
        }
        self.settle(id);
        1 + self.timers.len().saturating_sub(timers)
    }
}
