//! The sessions of the cluster, as the records of their topic leave them. Pure.
//!
//! Each holder of a session writes under a key of its own, so that compaction never lets a late write of an earlier
//! holder replace the state of a later one. The holder with the highest epoch owns the session.

use super::record::{Holder, Key, Phase, SLICES, Value};
use crate::usage::subscription_bytes;
use corelog_base::{BrokerId, Offset};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// What an entry takes beside its key's names and its content.
pub const ENTRY_BYTES: usize = 320;

/// The latest record of one holder.
#[derive(Clone, Debug)]
pub struct Entry {
    pub holder: Holder,
    pub offset: Offset,
    /// With its epoch filled in.
    pub value: Value,
    /// A slice whose shared subscription has been without members since. Its state no longer counts.
    pub is_void: bool,
}

/// How many entries have a shared subscription, by the broker that they are connected to.
pub type Members = BTreeMap<Option<BrokerId>, usize>;

/// A session is changing hands, or a holder has lost it.
#[derive(Debug, PartialEq, Eq)]
pub struct Unsettled;

/// See the module.
#[derive(Default)]
pub struct Table {
    /// Each list is sorted by epoch, and not empty.
    sessions: BTreeMap<Key, Vec<Entry>>,
    groups: BTreeMap<Arc<str>, Members>,
    /// By shared subscription.
    connected: BTreeMap<(Arc<str>, Holder), Key>,
    /// An estimate of its memory.
    pub bytes: usize,
}

impl Entry {
    pub fn has_state(&self) -> bool {
        self.value.phase != Phase::Claimed && !self.is_void
    }
}

impl Table {
    pub fn count(&self) -> usize {
        self.sessions.len()
    }

    /// In the order of their epochs.
    pub fn entries(&self, key: &Key) -> &[Entry] {
        self.sessions.get(key).map_or(&[], Vec::as_slice)
    }

    pub fn entry(&self, key: &Key, holder: Holder) -> Option<&Entry> {
        self.entries(key).iter().find(|it| it.holder == holder)
    }

    pub fn latest_state(&self, key: &Key) -> Option<&Entry> {
        self.entries(key).iter().rfind(|it| it.has_state())
    }

    /// The connections that have a shared subscription, and own their sessions.
    pub fn connected_members(&self, group: &str) -> impl Iterator<Item = (&Key, &Entry)> {
        let bound = |number| (Arc::from(group), Holder { process: number, id: number });
        self.connected
            .range(bound(0)..=bound(u64::MAX))
            .filter_map(|((_, holder), key)| Some((key, self.entries(key).last().filter(|it| it.holder == *holder)?)))
    }

    /// The entries before that of `holder`; none if it has no entry.
    pub fn earlier(&self, key: &Key, holder: Holder) -> &[Entry] {
        let entries = self.entries(key);
        &entries[..entries.iter().position(|entry| entry.holder == holder).unwrap_or(0)]
    }

    /// The state that a new holder takes up. A holder whose claim was removed sees no earlier entries, and must not take
    /// that for a new session.
    pub fn inherited(&self, key: &Key, holder: Holder) -> Result<Option<&Entry>, Unsettled> {
        let (_, earlier) = self.entries(key).split_last().filter(|(last, _)| last.holder == holder).ok_or(Unsettled)?;
        Ok(earlier.iter().rfind(|it| it.value.phase != Phase::Claimed).filter(|it| it.has_state()))
    }

    /// The stored state, if every later holder will begin with this one or a newer one. Under a claim, it may be a
    /// late write that the new holder has not taken up.
    pub fn settled(&self, key: &Key) -> Result<Option<&Entry>, Unsettled> {
        match self.entries(key) {
            [.., last] if last.has_state() => Ok(Some(last)),
            entries if entries.iter().any(Entry::has_state) => Err(Unsettled),
            _ => Ok(None),
        }
    }

    /// What the session counts against its user's share. That includes the slices of its shared subscriptions.
    pub fn user_bytes(&self, key: &Key) -> usize {
        let slices = |group: &Arc<str>| usize::from(SLICES) * (ENTRY_BYTES + subscription_bytes(group));
        let bytes = |entry: &Entry| bytes_of(key, entry) + entry.value.content.groups.iter().map(slices).sum::<usize>();
        self.entries(key).iter().map(bytes).sum()
    }

    /// The holder's entry as a janitor's record, unless the janitor's `written` has taken effect.
    pub fn rewrite_after(&self, key: &Key, holder: Holder, written: &Value) -> Option<Value> {
        let entry = self.entries(key).iter().find(|it| it.holder == holder && it.value.replaces != written.replaces)?;
        Some(Value { replaces: entry.offset, ..entry.value.clone() })
    }

    pub fn members(&self, group: &str) -> Option<&Members> {
        self.groups.get(group)
    }

    pub fn has_members_on(&self, broker: BrokerId) -> bool {
        self.groups.values().any(|members| members.contains_key(&Some(broker)))
    }

    pub fn after(&self, key: Option<&Key>) -> impl Iterator<Item = (&Key, &Vec<Entry>)> {
        self.sessions.range((key.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded))
    }

    /// Applies a record. Returns the holders that it has deposed.
    pub fn apply(&mut self, key: &Key, holder: Holder, offset: Offset, value: Option<Value>) -> Vec<Holder> {
        let known = self.entries(key).iter().position(|entry| entry.holder == holder);
        let replaces = value.as_ref().map(|value| value.replaces).filter(|it| *it >= Offset::ZERO);
        if known.zip(replaces).is_some_and(|(at, replaces)| self.entries(key)[at].offset > replaces) {
            return Vec::new();
        }
        let mut deposed = Vec::from_iter((value.is_none() || replaces.is_some()).then_some(holder));
        let (key, mut entries) = self.sessions.remove_entry(key).unwrap_or_else(|| (key.clone(), Vec::new()));
        let old = known.map(|at| entries.remove(at));
        for group in old.iter().flat_map(|old| &old.value.content.groups) {
            self.connected.remove(&(group.clone(), holder));
        }
        if let Some(mut value) = value {
            value.epoch = if value.epoch < Offset::ZERO { offset } else { value.epoch };
            let entry = Entry { holder, offset, value, is_void: old.as_ref().is_some_and(|old| old.is_void) };
            self.add(&key, &entry);
            entries.reserve_exact(1);
            entries.insert(entries.partition_point(|it| it.value.epoch < entry.value.epoch), entry);
        }
        deposed.extend(entries.iter().rev().skip(1).map(|entry| entry.holder));
        // After the addition, so that a group does not seem to be without members in between.
        deposed.extend(old.iter().flat_map(|old| self.remove(&key, old)));
        if !entries.is_empty() {
            entries.shrink_to_fit();
            self.sessions.insert(key, entries);
        }
        deposed
    }

    fn add(&mut self, key: &Key, entry: &Entry) {
        self.bytes += bytes_of(key, entry);
        for group in &entry.value.content.groups {
            *self.groups.entry(group.clone()).or_default().entry(broker_of(entry)).or_default() += 1;
            self.connected.extend(broker_of(entry).map(|_| ((group.clone(), entry.holder), key.clone())));
        }
    }

    /// Returns the holders of the slices that become void.
    fn remove(&mut self, key: &Key, entry: &Entry) -> Vec<Holder> {
        self.bytes -= bytes_of(key, entry);
        let mut void = Vec::new();
        for group in &entry.value.content.groups {
            let Some(members) = self.groups.get_mut(group) else { continue };
            members.entry(broker_of(entry)).and_modify(|count| *count -= 1);
            members.retain(|_, count| *count > 0);
            if members.is_empty() {
                self.groups.remove(group);
                let slice = |index| Key::Slice { group: group.clone(), index };
                for entry in self.sessions.range_mut(slice(0)..=slice(u8::MAX)).flat_map(|(_, entries)| entries) {
                    entry.is_void = true;
                    void.push(entry.holder);
                }
            }
        }
        void
    }
}

fn bytes_of(key: &Key, entry: &Entry) -> usize {
    ENTRY_BYTES + key.bytes() + entry.value.content.bytes()
}

fn broker_of(entry: &Entry) -> Option<BrokerId> {
    (entry.value.phase == Phase::Connected).then_some(entry.value.broker.0)
}
