//! Running totals of a share group, so that a heartbeat need not visit the other members.

use super::Partitions;
use super::state::{Member, Named, ShareGroup, State};
use crate::group::budget::{long_id_bytes, timer_bytes};
use crate::group::topic_names::{SubscriptionCounts, TopicNames};
use crate::group::work::count_work;
use corelog_base::Uuid;
use corelog_base::footprint::{slot, text, tree};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Derived from the rest of a [`State`], and updated with each entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of subscribed members, by topic name.
    pub subscribers: BTreeMap<Arc<str>, usize>,
    /// The number of members, by non-empty subscription.
    pub subscriptions: SubscriptionCounts,
    /// The memory of those subscriptions, which the tail and the committed state share.
    subscription_bytes: usize,
    /// Topic names in the different subscriptions together.
    pub topic_names: usize,
    /// Partitions that are initializing or initialized.
    pub partitions: usize,
    /// The sum of [`State::member_bytes`].
    pub member_bytes: usize,
}

impl Totals {
    /// A member's subscription changes from `old` to `new`. Returns the shared copy of `new`.
    pub fn resubscribe(&mut self, old: &TopicNames, new: &TopicNames) -> TopicNames {
        count_work(old.len() + new.len());
        for topic in new.difference(old) {
            *self.subscribers.entry(topic.clone()).or_default() += 1;
        }
        for topic in old.difference(new) {
            match self.subscribers.get_mut(topic) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.subscribers.remove(topic)),
            }
        }
        let shared = self.subscriptions.shared(new, &self.subscribers);
        if self.subscriptions.add(&shared) {
            self.topic_names += new.len();
            self.subscription_bytes += new.bytes();
        }
        if self.subscriptions.remove(old) {
            self.topic_names -= old.len();
            self.subscription_bytes -= old.bytes();
        }
        shared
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
        twice += self.totals.subscriptions.table_bytes();
        own + self.totals.subscription_bytes
            + self.members.len() * timer_bytes(id, "")
            + self.totals.member_bytes
            + 2 * twice
    }

    /// A member's memory, including its id in its timer; 0 for an unknown member.
    pub(super) fn member_bytes(&self, id: &Arc<str>) -> usize {
        let Some(member) = self.members.get(id) else { return 0 };
        let partitions = |all: &Partitions| {
            tree(all.len(), size_of::<(Uuid, BTreeSet<i32>)>())
                + all.values().map(|it| tree(it.len(), 4)).sum::<usize>()
        };
        let texts = [id, &member.client_id, &member.client_host].into_iter().chain(&member.rack);
        let once = id.len() + texts.map(|it| text(it)).sum::<usize>();
        // A target is charged in advance for the member that reaches it.
        let target = self.target.get(id).map_or(0, |target| partitions(target));
        let unshared = if member.topics.is_empty() { TopicNames::EMPTY_BYTES } else { 0 };
        let twice = unshared + 2 * target.max(partitions(&member.assigned));
        once + 2 * twice
    }
}
