//! Running totals of a share group, so that a heartbeat need not visit the other members.

use super::Partitions;
use super::state::{Member, Named, ShareGroup, State};
use crate::group::budget::{long_id_bytes, timer_bytes};
use corelog_base::Uuid;
use corelog_base::footprint::{slot, text, tree};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Topic names. Members with the same subscription share one set.
pub type Topics = Arc<BTreeSet<Arc<str>>>;

/// Derived from the rest of a [`State`], and updated with each entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of subscribed members, by topic name.
    pub subscribers: BTreeMap<Arc<str>, usize>,
    /// The number of members, by non-empty subscription.
    subscriptions: BTreeMap<Topics, usize>,
    /// The memory of those subscriptions.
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
    pub fn resubscribe(&mut self, old: &BTreeSet<Arc<str>>, new: &BTreeSet<Arc<str>>) -> Topics {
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
        let shared = self.acquire(new);
        self.release(old);
        shared
    }

    fn acquire(&mut self, topics: &BTreeSet<Arc<str>>) -> Topics {
        if topics.is_empty() {
            return Topics::default();
        }
        let known = self.subscriptions.get_key_value(topics).map(|(shared, _)| Arc::clone(shared));
        if known.is_none() {
            self.topic_names += topics.len();
            self.subscription_bytes += subscription_bytes(topics);
        }
        let shared = known.unwrap_or_else(|| Arc::new(topics.clone()));
        *self.subscriptions.entry(shared.clone()).or_default() += 1;
        shared
    }

    fn release(&mut self, topics: &BTreeSet<Arc<str>>) {
        let Some(count) = self.subscriptions.get_mut(topics) else { return };
        *count -= 1;
        if *count == 0 {
            self.subscriptions.remove(topics);
            self.topic_names -= topics.len();
            self.subscription_bytes -= subscription_bytes(topics);
        }
    }
}

/// The allocation of a [`Topics`]: two reference counts and the set's root.
const TOPICS_HEADER_BYTES: usize = 48;

/// The tail and the committed state each hold the set, and share the names.
fn subscription_bytes(topics: &BTreeSet<Arc<str>>) -> usize {
    let names: usize = topics.iter().map(|it| text(it)).sum();
    names + 2 * (TOPICS_HEADER_BYTES + tree(topics.len(), size_of::<Arc<str>>()))
}

impl State {
    /// The memory of the group `id` in this state, which it holds twice.
    pub fn bytes(&self, id: &str) -> usize {
        let own = self.partitions() * long_id_bytes(id) + slot(size_of::<(Arc<str>, ShareGroup)>()) + text(id);
        let mut twice = tree(self.members.len(), size_of::<(Arc<str>, Member)>() + size_of::<(Arc<str>, Partitions)>());
        let topics = self.progress.initializing.len() + self.progress.initialized.len() + self.progress.deleting.len();
        twice += tree(topics, size_of::<(Uuid, Named)>()) + topics * tree(1, 4) + tree(self.partitions(), 4);
        twice += tree(self.totals.subscribers.len(), size_of::<(Arc<str>, usize)>());
        twice += tree(self.totals.subscriptions.len(), size_of::<(Topics, usize)>());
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
        let target = self.target.get(id).map_or(0, partitions);
        let unshared = if member.topics.is_empty() { TOPICS_HEADER_BYTES } else { 0 };
        let twice = unshared + 2 * target.max(partitions(&member.assigned));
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
