//! What shared subscriptions ask about their members and slices. A stalled broker counts as dead here.

use super::record::{Content, Holder, Key, Phase};
use super::table::Entry;
use super::{Assignment, Sessions, Share, State};
use crate::codec::{Qos, Reader};
use crate::stats::DropReason;
use corelog_base::BrokerId;

impl Sessions {
    /// The members of a shared subscription that are connected to other live brokers, with their states.
    pub fn remote_members(&self, group: &str) -> Vec<(Key, Holder, State)> {
        let table = self.table.borrow();
        let entries = table
            .connected_members(group)
            .filter(|(_, it)| it.value.broker.0 != self.context.broker_id() && self.is_serving(it));
        entries
            .filter_map(|(key, it)| Some((key.clone(), it.holder, State::decode(&it.value.content.state).ok()?)))
            .collect()
    }

    /// Whether a slice has a holder that deals its messages.
    pub fn is_served(&self, key: &Key) -> bool {
        self.table.borrow().entries(key).iter().any(|it| it.value.phase != Phase::Offline && self.is_serving(it))
    }

    /// Whether a holder is connected to a live broker.
    pub fn is_connected(&self, key: &Key, holder: Holder) -> bool {
        self.table
            .borrow()
            .entry(key, holder)
            .is_some_and(|it| it.value.phase == Phase::Connected && self.is_serving(it))
    }

    /// Whether a holder was still connected when its broker was fenced or stalled.
    pub fn has_died(&self, key: &Key, holder: Holder) -> bool {
        self.table.borrow().entry(key, holder).is_some_and(|it| !self.is_serving(it))
    }

    /// The live brokers to which members of a shared subscription are connected, in order.
    pub fn brokers_of(&self, group: &str) -> Vec<BrokerId> {
        let table = self.table.borrow();
        let brokers = table.members(group).into_iter().flat_map(|members| members.keys().flatten());
        brokers
            .copied()
            .filter(|id| *id == self.context.broker_id() || self.registration(*id).is_some() && !self.is_stalled(*id))
            .collect()
    }

    pub fn has_state(&self, key: &Key) -> bool {
        self.table.borrow().entries(key).iter().any(Entry::has_state)
    }

    /// A member's shared subscriptions, unless its session is changing hands.
    pub fn stored_shares(&self, key: &Key) -> Option<Vec<Share>> {
        match self.table.borrow().settled(key).ok()? {
            Some(entry) => Some(State::decode(&entry.value.content.state).ok()?.shares),
            None => Some(Vec::new()),
        }
    }

    pub fn is_persistent(&self, key: &Key) -> bool {
        self.table.borrow().settled(key).ok().flatten().is_some_and(|it| it.value.content.expiry_seconds > 0)
    }

    /// A slice's state, if it has orphaned assignments and is not changing hands.
    pub fn state_with_orphans(&self, key: &Key) -> Option<State> {
        let table = self.table.borrow();
        let state = &table.settled(key).ok()??.value.content.state;
        let has_orphans = Assignment::read_all(&mut Reader(state)).ok()?.iter().any(|it| it.is_orphaned);
        has_orphans.then(|| State::decode(state).ok())?
    }

    /// For a session that ends. No other member gets the QoS 2 messages that it has in flight.
    pub(super) fn count_lost_jobs(&self, content: &Content) {
        if !content.groups.is_empty()
            && let Ok(state) = State::decode(&content.state)
        {
            let lost = state.outbound.iter().filter(|(_, it)| it.as_ref().is_some_and(|it| it.qos == Qos::ExactlyOnce));
            self.context.count_dropped(DropReason::SessionEnded, lost.count() as u64);
        }
    }

    fn is_serving(&self, entry: &Entry) -> bool {
        self.is_alive(entry) && !self.is_stalled(entry.value.broker.0)
    }
}
