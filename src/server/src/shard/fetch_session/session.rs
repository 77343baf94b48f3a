//! The partitions of one fetch session.
//!
//! A partition is *idle* while its client has read it to the end and it is watched for changes. A fetch reads only the others,
//! the *pending* ones, so it costs what changed.

use crate::partition::PREFETCHED_MAX;
use crate::shard::slots::Slot;
use corelog_base::state_budget::Charge;
use corelog_base::{IdMap, Instant, Offset, Uuid, footprint};
use corelog_ring::prefetch;
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// What a partition's core holds for a watch, twice: see `REGISTRATIONS_PER_PARTITION`.
pub(super) const WATCH_BYTES: usize = 32;

/// How a client names a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicKey {
    /// Never zero.
    Id(Uuid),
    /// Empty where the client sent the id zero.
    Name(Arc<str>),
}

impl TopicKey {
    /// Of a request, whose version has only one of the two fields.
    pub fn new(id: Uuid, name: &str) -> Self {
        if id.is_zero() { Self::Name(name.into()) } else { Self::Id(id) }
    }

    /// Zero for a name.
    pub fn id(&self) -> Uuid {
        if let Self::Id(id) = self { *id } else { Uuid::ZERO }
    }

    /// Empty for an id.
    pub fn name(&self) -> &str {
        if let Self::Name(name) = self { name } else { "" }
    }
}

/// How a session knows a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The topic.
    pub topic: TopicKey,
    /// The partition's index.
    pub partition: i32,
}

impl Hash for Key {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        match &self.topic {
            TopicKey::Id(id) => state.write_u128(u128::from_ne_bytes(id.0)),
            TopicKey::Name(name) => state.write(name.as_bytes()),
        }
        state.write_i32(self.partition);
    }
}

impl Key {
    /// The memory of the partition in a session. Each partition may have come with its own copy of the name.
    pub(super) fn bytes(&self) -> usize {
        let tables = [size_of::<(Self, usize)>(), size_of::<(usize, Entry)>(), size_of::<(u64, usize)>()];
        tables.map(footprint::slot).iter().sum::<usize>() + WATCH_BYTES + self.topic.name().len()
    }
}

/// What a client asks of one partition, and what it was told last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cached {
    /// Where to read from.
    pub fetch_offset: Offset,
    /// `partition_max_bytes`.
    pub max_bytes: i32,
    /// The client's leader epoch, -1 when it has none.
    pub current_leader_epoch: i32,
    /// The epoch of the last record fetched, -1 when it has none (KIP-595).
    pub last_fetched_epoch: i32,
    /// A follower's log start offset.
    pub log_start_offset: i64,
    /// The last high watermark sent; -1 if none was.
    pub sent_high_watermark: i64,
    /// The last log start offset sent; -1 if none was.
    pub sent_log_start: i64,
}

/// A partition that a fetch has to read.
#[derive(Clone, Debug)]
pub struct Pending {
    /// Its number in the session, which is never used again.
    pub slot: usize,
    /// The partition.
    pub key: Key,
    /// What the client asks of it.
    pub cached: Cached,
    /// It is registered with the session's watch, and has not reported a change.
    pub is_watched: bool,
}

/// What a fetch found in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// As in the response.
    pub high_watermark: i64,
    /// As in the response.
    pub log_start: i64,
    /// The response has records of it.
    pub has_data: bool,
    /// It has an error, a diverging epoch or a preferred replica.
    pub is_urgent: bool,
    /// See [`Pending::is_watched`].
    pub is_watched: bool,
    /// The fetch offset from which there is nothing to tell until the partition changes.
    pub idle_at: Option<Offset>,
}

struct Entry {
    key: Key,
    cached: Cached,
    /// Partitions are served in this order.
    order: u64,
    is_watched: bool,
    idle_at: Option<Offset>,
    /// It is in `Session::listed`.
    is_listed: bool,
}

impl Entry {
    fn is_idle(&self) -> bool {
        self.is_watched && self.idle_at == Some(self.cached.fetch_offset)
    }

    fn pending(&self, slot: usize) -> Pending {
        Pending { slot, key: self.key.clone(), cached: self.cached.clone(), is_watched: self.is_watched }
    }
}

/// One client's session.
pub struct Session {
    pub(super) epoch: i32,
    pub(super) uses_ids: bool,
    /// Clients choose the keys, so the hash has a random seed.
    slots: HashMap<Key, usize, foldhash::fast::RandomState>,
    entries: IdMap<usize, Entry>,
    /// The slots of all pending partitions. Idle and forgotten ones stay in it until `pending` removes them.
    listed: Vec<usize>,
    next_slot: usize,
    next_order: u64,
    pub(super) created: Instant,
    pub(super) last_used: Instant,
    pub(super) slot: Slot,
    /// The sum of [`Key::bytes`].
    pub(super) bytes: usize,
    pub(super) charge: Charge,
}

impl Session {
    pub(super) fn new(uses_ids: bool, slot: Slot, now: Instant) -> Self {
        Self {
            epoch: 1,
            uses_ids,
            slots: HashMap::default(),
            entries: IdMap::default(),
            listed: Vec::new(),
            next_slot: 0,
            next_order: 0,
            created: now,
            last_used: now,
            slot,
            bytes: 0,
            charge: Charge::default(),
        }
    }

    /// The epoch that the next request must have.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Changes an entry, and keeps `listed` complete.
    fn change<R>(&mut self, slot: usize, change: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        let entry = self.entries.get_mut(&slot)?;
        let result = change(entry);
        if !entry.is_idle() && !std::mem::replace(&mut entry.is_listed, true) {
            self.listed.push(slot);
        }
        Some(result)
    }

    /// False where the session does not have the partition.
    pub(super) fn update(&mut self, key: &Key, asked: &Cached) -> bool {
        let Some(&slot) = self.slots.get(key) else { return false };
        self.change(slot, |entry| {
            let Cached { sent_high_watermark, sent_log_start, current_leader_epoch, last_fetched_epoch, .. } =
                entry.cached;
            // Only a read checks the epochs, and the last fetched one against the offset.
            let is_checked = asked.current_leader_epoch == current_leader_epoch
                && last_fetched_epoch.max(asked.last_fetched_epoch) < 0;
            entry.idle_at = entry.idle_at.filter(|_| is_checked);
            entry.cached = Cached { sent_high_watermark, sent_log_start, ..*asked };
        });
        true
    }

    pub(super) fn upsert(&mut self, key: Key, cached: Cached) {
        if self.update(&key, &cached) {
            return;
        }
        let (slot, order) = (self.next_slot, self.next_order);
        (self.next_slot, self.next_order) = (slot + 1, order + 1);
        self.bytes += key.bytes();
        self.slots.insert(key.clone(), slot);
        self.entries.insert(slot, Entry { key, cached, order, is_watched: false, idle_at: None, is_listed: true });
        self.listed.push(slot);
    }

    pub(super) fn forget(&mut self, key: &Key) {
        if self.slots.remove(key).and_then(|slot| self.entries.remove(&slot)).is_some() {
            self.bytes -= key.bytes();
            footprint::shrink(&mut self.slots);
            footprint::shrink(&mut self.entries);
        }
    }

    /// How many partitions it has.
    pub fn partition_count(&self) -> usize {
        self.entries.len()
    }

    /// The pending partitions, in the order in which they are served.
    pub fn pending(&mut self) -> impl Iterator<Item = Pending> {
        self.listed.retain(|slot| {
            self.entries.get_mut(slot).is_some_and(|entry| {
                entry.is_listed = !entry.is_idle();
                entry.is_listed
            })
        });
        self.listed.shrink_to(2 * self.entries.len());
        self.listed.sort_by_cached_key(|slot| self.entries.get(slot).map(|entry| entry.order));
        self.listed.iter().filter_map(|slot| Some(self.entries.get(slot)?.pending(*slot)))
    }

    /// An upper bound on the number of pending partitions.
    pub fn pending_max(&self) -> usize {
        self.listed.len()
    }

    /// Prepares the use of these slots: see [`corelog_ring::prefetch`].
    pub fn prefetch(&self, slots: &[usize]) {
        slots.iter().take(PREFETCHED_MAX).filter_map(|slot| self.entries.get(slot)).for_each(prefetch::value);
    }

    /// The partition in `slot` has reported a change. It may have been forgotten meanwhile.
    pub fn note_changed(&mut self, slot: usize) {
        self.change(slot, |entry| entry.is_watched = false);
    }

    /// The same for a fetch that reads it now.
    #[inline]
    pub fn take_changed(&mut self, slot: usize) -> Option<Pending> {
        self.change(slot, |entry| {
            entry.is_watched = false;
            entry.pending(slot)
        })
    }

    /// Makes all partitions pending. Without `keeps_watch` they have to be registered again.
    pub fn refresh(&mut self, keeps_watch: bool) {
        for entry in self.entries.values_mut() {
            (entry.idle_at, entry.is_watched, entry.is_listed) = (None, entry.is_watched && keeps_watch, true);
        }
        self.listed = self.entries.keys().copied().collect();
    }

    /// Notes what the client is told, and says whether an incremental response must name this partition: it has data or an
    /// error, or an offset moved. One with data goes to the end of the order, so that no partition starves the others.
    pub fn note_answer(&mut self, slot: usize, answer: Answer) -> bool {
        let Answer { high_watermark, log_start, has_data, is_urgent, .. } = answer;
        let last = self.next_order;
        self.next_order += u64::from(has_data);
        let note = |entry: &mut Entry| {
            let cached = &mut entry.cached;
            let has_moved = cached.sent_high_watermark != high_watermark || cached.sent_log_start != log_start;
            // An error is told again until it is gone.
            cached.sent_high_watermark = if is_urgent { -1 } else { high_watermark };
            cached.sent_log_start = log_start;
            (entry.is_watched, entry.idle_at) = (answer.is_watched, answer.idle_at.filter(|_| !is_urgent));
            entry.order = if has_data { last } else { entry.order };
            has_moved || has_data || is_urgent
        };
        self.change(slot, note).unwrap_or(true)
    }
}
