//! A session that the client does not know of.
//!
//! librdkafka opens no fetch sessions: each request names all its partitions, and each response must too. Its connection
//! remembers the answers of idle partitions and keeps them watched, so that a fetch reads only the others.

use super::SessionWatch;
use super::session::{Cached, Key, Pending, WATCH_BYTES};
use corelog_base::state_budget::{Budget, Charge};
use corelog_base::{Offset, TopicIdPartition, footprint};
use std::collections::HashMap;

/// Implicit sessions cannot be evicted, so they stop at one such part of the budget and leave the rest to real ones.
const BUDGET_SHARE: usize = 2;
/// A session with more entries than this per partition of a request is replaced.
const ENTRIES_PER_PARTITION: usize = 2;

/// What a partition answers until it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleAnswer {
    /// The partition.
    pub id: TopicIdPartition,
    /// The fetch offset for which it holds.
    pub fetch_offset: Offset,
    /// As in the response.
    pub high_watermark: i64,
    /// As in the response.
    pub last_stable_offset: i64,
    /// As in the response.
    pub log_start_offset: i64,
}

/// Where the answer for a partition of the current request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerSource {
    /// The read with this index in the fetch's plan.
    Read(usize),
    /// An earlier fetch.
    Idle(IdleAnswer),
}

struct Entry {
    key: Key,
    cached: Cached,
    is_watched: bool,
    /// Only while it is watched.
    idle: Option<IdleAnswer>,
    /// The current request names it.
    is_named: bool,
    /// Its index in the plan of the current request.
    read_as: Option<usize>,
}

impl Entry {
    fn pending(&mut self, slot: usize, index: usize) -> Pending {
        (self.read_as, self.idle) = (Some(index), None);
        Pending { slot, key: self.key.clone(), cached: self.cached.clone(), is_watched: self.is_watched }
    }

    /// Only a read checks the epochs, and the last fetched one against the offset.
    fn is_idle_for(&self, asked: &Cached) -> bool {
        let is_checked = asked.current_leader_epoch == self.cached.current_leader_epoch
            && asked.last_fetched_epoch == self.cached.last_fetched_epoch
            && (asked.last_fetched_epoch < 0 || asked.fetch_offset == self.cached.fetch_offset);
        is_checked && self.idle.is_some_and(|idle| idle.fetch_offset == asked.fetch_offset)
    }
}

/// The partitions that one connection has fetched without a session.
#[derive(Default)]
pub struct ImplicitSession {
    /// A running fetch has taken it.
    pub watch: Option<SessionWatch>,
    /// Clients choose the keys, so the hash has a random seed.
    slots: HashMap<Key, usize, foldhash::fast::RandomState>,
    /// By slot.
    entries: Vec<Entry>,
    /// The slots of the current request, in its order.
    named: Vec<usize>,
    charge: Charge,
}

impl ImplicitSession {
    /// Whether it is worth keeping for a request with so many partitions.
    pub fn suits(&self, partitions: usize) -> bool {
        let registrations = self.watch.as_ref().map_or(0, |kept| kept.watch.registrations());
        self.entries.len().max(registrations) <= partitions * ENTRIES_PER_PARTITION
    }

    /// Begins a request, and returns the partitions that it has to read. `None` where it names one twice or the budget is
    /// short: the session is then of no further use.
    pub fn begin(&mut self, asked: &[(Key, Cached)], budget: &Budget) -> Option<Vec<Pending>> {
        let mut pending = Vec::new();
        let mut bytes = self.charge.bytes();
        let bytes_max = bytes.saturating_add((budget.limit() / BUDGET_SHARE).saturating_sub(budget.used()));
        for (key, cached) in asked {
            let slot = self.slot_of(key).or_else(|| {
                bytes += entry_bytes(key);
                (bytes <= bytes_max).then(|| self.insert(key, cached))
            })?;
            let entry = &mut self.entries[slot];
            if std::mem::replace(&mut entry.is_named, true) {
                return None;
            }
            let is_idle = entry.is_idle_for(cached);
            entry.cached.clone_from(cached);
            if !is_idle {
                pending.push(entry.pending(slot, pending.len()));
            }
            self.named.push(slot);
        }
        budget.set(&mut self.charge, bytes);
        Some(pending)
    }

    /// Clients rotate their list, so most partitions follow the same one as before.
    #[inline]
    fn slot_of(&self, key: &Key) -> Option<usize> {
        let next = self.named.last().map_or(0, |slot| slot + 1);
        let is_next = self.entries.get(next).is_some_and(|entry| entry.key == *key);
        if is_next { Some(next) } else { self.slots.get(key).copied() }
    }

    fn insert(&mut self, key: &Key, cached: &Cached) -> usize {
        let (slot, key, cached) = (self.entries.len(), key.clone(), cached.clone());
        self.slots.insert(key.clone(), slot);
        self.entries.push(Entry { key, cached, is_watched: false, idle: None, is_named: false, read_as: None });
        slot
    }

    /// Makes the next request read all its partitions.
    pub fn refresh(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.idle = None);
    }

    /// The partition in `slot` has reported a change. If the current request has not read it yet, it is returned, and takes
    /// `next_index` in the plan.
    pub fn note_changed(&mut self, slot: usize, next_index: usize) -> Option<Pending> {
        let entry = self.entries.get_mut(slot)?;
        (entry.is_watched, entry.idle) = (false, None);
        (entry.is_named && entry.read_as.is_none()).then(|| entry.pending(slot, next_index))
    }

    /// The index of `slot` in the plan of the current request.
    pub fn read_as(&self, slot: usize) -> Option<usize> {
        self.entries.get(slot)?.read_as
    }

    /// Notes the result of a read.
    pub fn note_answer(&mut self, slot: usize, is_watched: bool, idle: Option<IdleAnswer>) {
        if let Some(entry) = self.entries.get_mut(slot) {
            (entry.is_watched, entry.idle) = (is_watched, idle.filter(|_| is_watched));
        }
    }

    /// How many partitions the current request names.
    pub fn named_count(&self) -> usize {
        self.named.len()
    }

    /// Ends the request: calls `answer` for each of its partitions, in its order.
    #[inline]
    pub fn end(&mut self, mut answer: impl FnMut(&Key, AnswerSource)) {
        for slot in self.named.drain(..) {
            let entry = &mut self.entries[slot];
            entry.is_named = false;
            if let Some(source) = entry.read_as.take().map(AnswerSource::Read).or(entry.idle.map(AnswerSource::Idle)) {
                answer(&entry.key, source);
            }
        }
    }
}

fn entry_bytes(key: &Key) -> usize {
    let tables = [size_of::<(Key, usize)>(), size_of::<Entry>(), size_of::<usize>()];
    tables.map(footprint::slot).iter().sum::<usize>() + WATCH_BYTES + key.topic.name().len()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{asked, key};
    use super::*;
    use corelog_base::Uuid;
    use corelog_base::state_budget::StateKind;

    fn request(partitions: &[i32], offset: i64) -> Vec<(Key, Cached)> {
        partitions.iter().map(|partition| (key(*partition), asked(offset))).collect()
    }

    fn idle(partition: i32, end: i64) -> IdleAnswer {
        IdleAnswer {
            id: TopicIdPartition { topic_id: Uuid::ZERO, partition },
            fetch_offset: Offset(end),
            high_watermark: end,
            last_stable_offset: end,
            log_start_offset: 0,
        }
    }

    fn sources(session: &mut ImplicitSession) -> Vec<(i32, AnswerSource)> {
        let mut sources = Vec::new();
        session.end(|key, source| sources.push((key.partition, source)));
        sources
    }

    /// Serves a request from logs that end at offset 5, and returns the partitions that it read.
    fn read_by(session: &mut ImplicitSession, request: &[(Key, Cached)]) -> Vec<i32> {
        let pending = session.begin(request, &Budget::default()).unwrap();
        pending.iter().for_each(|it| session.note_answer(it.slot, true, Some(idle(it.key.partition, 5))));
        let answered = Vec::from_iter(sources(session).into_iter().map(|(partition, _)| partition));
        assert_eq!(answered, Vec::from_iter(request.iter().map(|(key, _)| key.partition)));
        pending.iter().map(|it| it.key.partition).collect()
    }

    #[test]
    fn only_partitions_that_are_new_behind_or_changed_are_read() {
        let mut session = ImplicitSession::default();
        assert_eq!(read_by(&mut session, &request(&[0, 1, 2], 0)), [0, 1, 2]);
        assert_eq!(read_by(&mut session, &request(&[2, 0, 3, 1], 5)), [3]);
        assert_eq!(read_by(&mut session, &request(&[1], 4)), [1]);
        assert!(session.note_changed(2, 0).is_none(), "no request runs");
        assert_eq!(read_by(&mut session, &request(&[3, 2, 1, 0], 5)), [2]);
        session.refresh();
        assert_eq!(read_by(&mut session, &request(&[3, 2], 5)), [3, 2]);
    }

    #[test]
    fn epochs_that_no_read_has_checked_are_read() {
        let mut session = ImplicitSession::default();
        let mut reads = |fetch_offset, current_leader_epoch, last_fetched_epoch| {
            let cached = Cached { current_leader_epoch, last_fetched_epoch, ..asked(fetch_offset) };
            read_by(&mut session, &[(key(0), cached)]).len()
        };
        assert_eq!([reads(5, 1, -1), reads(5, 1, -1), reads(5, 2, -1)], [1, 0, 1]);
        assert_eq!([reads(4, 2, 2), reads(5, 2, 2), reads(5, 2, 2), reads(5, 2, 1)], [1, 1, 0, 1]);
    }

    #[test]
    fn a_partition_that_changes_during_a_request_joins_it_once_if_it_is_named() {
        let mut session = ImplicitSession::default();
        read_by(&mut session, &request(&[0, 1, 2], 5));
        assert!(session.begin(&request(&[1, 0], 5), &Budget::default()).unwrap().is_empty());
        assert!(session.note_changed(0, 0).is_some_and(|pending| !pending.is_watched));
        assert!(session.note_changed(0, 1).is_none() && session.note_changed(2, 1).is_none());
        assert_eq!([session.read_as(0), session.read_as(2)], [Some(0), None]);
        assert_eq!(sources(&mut session), [(1, AnswerSource::Idle(idle(1, 5))), (0, AnswerSource::Read(0))]);
        assert_eq!(read_by(&mut session, &request(&[1, 2], 5)), [2]);
    }

    #[test]
    fn a_partition_that_is_not_watched_is_never_idle() {
        let mut session = ImplicitSession::default();
        session.begin(&request(&[0], 5), &Budget::default()).unwrap();
        session.note_answer(0, false, Some(idle(0, 5)));
        sources(&mut session);
        assert_eq!(read_by(&mut session, &request(&[0], 5)), [0]);
    }

    #[test]
    fn a_session_is_bounded_by_half_of_the_budget_and_by_its_requests() {
        let budget = Budget::new(StateKind::FetchSessions, 8 * entry_bytes(&key(0)));
        let mut session = ImplicitSession::default();
        assert!(session.begin(&request(&[0, 1, 2], 0), &budget).is_some());
        assert_eq!(budget.used(), 3 * entry_bytes(&key(0)));
        assert!(session.suits(2) && !session.suits(1));
        assert!(ImplicitSession::default().begin(&request(&[0, 1], 0), &budget).is_none());
        drop(session);
        assert_eq!((budget.used(), budget.refusals()), (0, 0));
        assert!(ImplicitSession::default().begin(&request(&[0, 1, 0], 0), &budget).is_none(), "named twice");
    }
}
