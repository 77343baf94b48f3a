//! Counts which cores a connection's requests use, to find the core that should serve it.

use crate::router::Item;
use crate::shard::fetch_session::NO_SESSION;
use crate::shard::placement::affinity::{CoreUsage, REQUESTS_PER_DECISION};
use crate::shard::{Shard, ShardIndex};
use std::cell::Cell;

/// One connection's requests since the last decision.
#[derive(Default)]
pub struct Traffic {
    usage: Cell<CoreUsage>,
    requests: Cell<u32>,
    is_producing: Cell<bool>,
    session: Cell<i32>,
    has_records: Cell<bool>,
}

impl Traffic {
    /// A produce request for the partitions of `items`.
    pub fn produces<T>(&self, shard: &Shard, items: &[Item<T>]) {
        self.is_producing.set(true);
        self.uses_partitions(shard, items);
    }

    /// A fetch for the partitions of `items` in the fetch session `session`, if it has one.
    pub fn fetches<T>(&self, shard: &Shard, items: &[Item<T>], session: i32) {
        self.is_producing.set(false);
        self.session.set(session);
        self.uses_partitions(shard, items);
    }

    /// A follower's fetch for partitions of these cores. Its session does not move along: it opens a new one.
    pub fn follower_fetches(&self, here: ShardIndex, owners: impl Iterator<Item = ShardIndex>) {
        self.is_producing.set(false);
        self.uses(here, owners);
    }

    /// A group member's request to its coordinator on core `owner`. Most clients have a connection only for these, and seconds
    /// lie between two heartbeats, so a few are enough to move it. Where records share the connection, they alone decide.
    pub fn member_request(&self, here: ShardIndex, owner: ShardIndex) {
        self.is_producing.set(false);
        if !self.has_records.get() {
            self.count(here, [owner].into_iter(), REQUESTS_PER_DECISION / 2);
        }
    }

    fn uses_partitions<T>(&self, shard: &Shard, items: &[Item<T>]) {
        if shard.shard_count() > 1 && !items.is_empty() {
            self.uses(shard.index, items.iter().map(|item| shard.placement.owner_of(&item.id)));
        }
    }

    fn uses(&self, here: ShardIndex, owners: impl Iterator<Item = ShardIndex>) {
        if !self.has_records.replace(true) {
            self.usage.take();
            self.requests.take();
        }
        self.count(here, owners, 1);
    }

    fn count(&self, here: ShardIndex, owners: impl Iterator<Item = ShardIndex>, requests: u32) {
        let mut usage = self.usage.get();
        owners.for_each(|owner| usage.add(owner, here));
        self.usage.set(usage);
        self.requests.update(|before| before.saturating_add(requests));
    }

    /// The usage once there were enough requests for a decision. The count then begins anew.
    pub fn take_usage(&self) -> Option<CoreUsage> {
        (self.requests.get() >= REQUESTS_PER_DECISION).then(|| {
            self.requests.take();
            self.usage.take()
        })
    }

    /// True where the latest of these requests was a produce request.
    pub fn is_producing(&self) -> bool {
        self.is_producing.get()
    }

    /// The fetch session that it uses.
    pub fn session(&self) -> Option<i32> {
        Some(self.session.get()).filter(|id| *id != NO_SESSION)
    }

    /// As a connection that comes from another core and uses this session.
    pub fn arrived(session: Option<i32>) -> Self {
        Self { session: Cell::new(session.unwrap_or(NO_SESSION)), ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ShardIndex = ShardIndex(0);
    const THERE: ShardIndex = ShardIndex(1);

    #[test]
    fn a_decision_is_due_after_enough_requests_and_only_records_count_once_there_are_any() {
        let traffic = Traffic::default();
        (0..2).for_each(|_| traffic.member_request(HERE, THERE));
        assert!(traffic.take_usage().is_some() && traffic.take_usage().is_none());
        traffic.member_request(HERE, THERE);
        let mut expected = CoreUsage::default();
        for _ in 0..REQUESTS_PER_DECISION {
            assert_eq!(traffic.take_usage(), None);
            traffic.uses(HERE, [HERE].into_iter());
            traffic.member_request(HERE, THERE);
            expected.add(HERE, HERE);
        }
        assert_eq!(traffic.take_usage(), Some(expected));
    }

    #[test]
    fn a_session_goes_along() {
        assert_eq!(Traffic::default().session(), None);
        assert_eq!(Traffic::arrived(Some(7)).session(), Some(7));
        assert_eq!(Traffic::arrived(None).session(), None);
    }
}
