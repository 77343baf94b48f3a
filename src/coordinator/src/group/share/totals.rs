//! Running totals of a share group, so that a heartbeat need not visit the other members.

use super::Partitions;
use super::state::{Member, Named, ShareGroup, State};
use crate::group::budget::{long_id_bytes, timer_bytes};
use corelog_base::Uuid;
use corelog_base::footprint::{slot, text, tree};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Derived from the rest of a [`State`], and updated with each entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of subscribed members, by topic name.
    pub subscribers: BTreeMap<Arc<str>, usize>,
    /// Topic names in all subscriptions together.
    pub topic_names: usize,
    /// Partitions that are initializing or initialized.
    pub partitions: usize,
    /// The sum of [`State::member_bytes`].
    pub member_bytes: usize,
}

impl Totals {
    /// A member's subscription changes from `old` to `new`.
    pub fn resubscribe(&mut self, old: &BTreeSet<Arc<str>>, new: &BTreeSet<Arc<str>>) {
        self.topic_names = self.topic_names + new.len() - old.len();
        for topic in new.difference(old) {
            *self.subscribers.entry(topic.clone()).or_default() += 1;
        }
        for topic in old.difference(new) {
            match self.subscribers.get_mut(topic) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.subscribers.remove(topic)),
            }
        }
    }
}

impl State {
    /// The memory of the group `id` in this state, which it holds twice.
    pub fn bytes(&self, id: &str) -> usize {
        let own = self.partitions() * long_id_bytes(id) + slot(size_of::<(Arc<str>, ShareGroup)>()) + text(id);
        let mut twice = tree(self.members.len(), size_of::<(Arc<str>, Member)>() + size_of::<(Arc<str>, Partitions)>());
        let topics = self.progress.initializing.len() + self.progress.initialized.len() + self.progress.deleting.len();
        twice += tree(topics, size_of::<(Uuid, Named)>()) + topics * tree(1, 4) + tree(self.partitions(), 4);
        twice += tree(self.totals.subscribers.len(), size_of::<(Arc<str>, usize)>());
        own + self.members.len() * timer_bytes(id, "") + self.totals.member_bytes + 2 * twice
    }

    /// A member's memory, including its id in its timer; 0 for an unknown member.
    pub(super) fn member_bytes(&self, id: &Arc<str>) -> usize {
        let Some(member) = self.members.get(id) else { return 0 };
        count_work(member.topics.len());
        let partitions = |all: &Partitions| {
            tree(all.len(), size_of::<(Uuid, BTreeSet<i32>)>())
                + all.values().map(|it| tree(it.len(), 4)).sum::<usize>()
        };
        let texts = [id, &member.client_id, &member.client_host].into_iter().chain(&member.rack);
        let once = id.len() + texts.chain(&member.topics).map(|it| text(it)).sum::<usize>();
        // A target is charged in advance for the member that reaches it.
        let target = self.target.get(id).map_or(0, partitions);
        let twice = tree(member.topics.len(), size_of::<Arc<str>>()) + 2 * target.max(partitions(&member.assigned));
        once + 2 * twice
    }
}

#[cfg(test)]
thread_local! {
    pub static WORK: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Counts visited members and topics, in tests only.
pub fn count_work(_visited: usize) {
    #[cfg(test)]
    WORK.set(WORK.get() + _visited);
}
