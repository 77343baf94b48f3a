//! Incremental fetch sessions (KIP-227): the broker remembers a client's partitions, the client
//! sends what changed, the broker answers what changed. Pure; one cache per core, whose sessions take their slots from
//! those of the whole broker. A client whose session does not fit the state budget fetches without one.

use super::slots::{Slot, Slots};
use crate::base::state_budget::{Budget, Charge, Claim, Exceeded};
use crate::base::{Instant, Offset, Uuid, footprint};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// "No session": also the answer when the cache is full.
pub const NO_SESSION: i32 = 0;
/// The epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes one, or a fetch without one.
pub const FINAL_EPOCH: i32 = -1;

/// A session that was unused for so long goes when another needs its slot
/// (`MIN_INCREMENTAL_FETCH_SESSION_EVICTION_MS`), and one that was as old as this when last used may go for a larger one.
const EVICTION_AFTER: Duration = Duration::from_secs(120);
/// While all slots are taken by sessions in use, so often somebody looks for one that may go.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How a session knows a partition: by id where the client uses ids, else by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    /// The topic's name; empty while an id is unknown to the broker.
    pub topic: Arc<str>,
    /// The topic's id; zero where the client fetches by name.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
}

impl Key {
    /// The memory of the partition in a session. Each partition may have come with its own copy of the name.
    fn bytes(&self) -> usize {
        footprint::slot(size_of::<(Self, u64, Cached)>()) + footprint::slot(size_of::<(u64, Self)>()) + self.topic.len()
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
    /// Last high watermark told; -1 when none.
    pub told_high_watermark: i64,
    /// Last log start offset told; -1 when none.
    pub told_log_start: i64,
}

/// Which request this is for the session.
#[derive(Debug, PartialEq, Eq)]
pub enum SessionError {
    /// FETCH_SESSION_ID_NOT_FOUND (70).
    IdNotFound,
    /// INVALID_FETCH_SESSION_EPOCH (71).
    InvalidEpoch,
    /// FETCH_SESSION_TOPIC_ID_ERROR (106): ids mixed with names.
    TopicIdError,
}

/// One client's session.
pub struct Session {
    epoch: i32,
    uses_ids: bool,
    order: BTreeMap<u64, Key>,
    partitions: HashMap<Key, (u64, Cached)>,
    next_order: u64,
    created: Instant,
    last_used: Instant,
    slot: Slot,
    /// The sum of [`Key::bytes`].
    bytes: usize,
    charge: Charge,
}

impl Session {
    fn new(uses_ids: bool, slot: Slot, now: Instant) -> Self {
        let (order, partitions) = (BTreeMap::new(), HashMap::new());
        let (bytes, charge) = (0, Charge::default());
        Self { epoch: 1, uses_ids, order, partitions, next_order: 0, created: now, last_used: now, slot, bytes, charge }
    }

    /// False where the session does not have the partition.
    fn update(&mut self, key: &Key, asked: &Cached) -> bool {
        let Some((_, cached)) = self.partitions.get_mut(key) else { return false };
        let told = (cached.told_high_watermark, cached.told_log_start);
        *cached = Cached { told_high_watermark: told.0, told_log_start: told.1, ..*asked };
        true
    }

    fn upsert(&mut self, key: Key, asked: Cached) {
        if self.update(&key, &asked) {
            return;
        }
        self.bytes += key.bytes();
        self.order.insert(self.next_order, key.clone());
        self.partitions.insert(key, (self.next_order, asked));
        self.next_order += 1;
    }

    fn forget(&mut self, key: &Key) {
        if let Some((order, _)) = self.partitions.remove(key) {
            self.order.remove(&order);
            self.bytes -= key.bytes();
            footprint::shrink(&mut self.partitions);
        }
    }

    /// How many partitions it has.
    pub fn partition_count(&self) -> usize {
        self.order.len()
    }

    /// The partitions in the order in which they are served.
    pub fn partitions(&self) -> impl Iterator<Item = (&Key, &Cached)> {
        self.order.values().filter_map(|key| self.partitions.get(key).map(|(_, cached)| (key, cached)))
    }

    /// Notes what the client is told, and says whether an incremental answer must name this
    /// partition: it has data, an error, or something moved. One with data goes to the end of the
    /// order, so that no partition starves the others.
    pub fn note_answer(&mut self, key: &Key, high_watermark: i64, log_start: i64, has_data: bool, must: bool) -> bool {
        let Some((order, cached)) = self.partitions.get_mut(key) else { return true };
        let moved = cached.told_high_watermark != high_watermark || cached.told_log_start != log_start;
        cached.told_high_watermark = high_watermark;
        cached.told_log_start = log_start;
        if must {
            // An error is told again until it is gone.
            cached.told_high_watermark = -1;
        }
        if has_data {
            self.order.remove(order);
            *order = self.next_order;
            self.order.insert(self.next_order, key.clone());
            self.next_order += 1;
        }
        moved || has_data || must
    }
}

/// The sessions of one core.
pub struct SessionCache {
    sessions: HashMap<i32, Session>,
    slots: Arc<Slots>,
    budget: Budget,
    look_again_at: Instant,
    /// The partitions of a session for which no slot was found.
    without_slot: Option<usize>,
}

/// What a request changes in its session.
pub struct SessionRequest {
    /// From the request.
    pub id: i32,
    /// From the request.
    pub epoch: i32,
    /// True where the request names topics by id (v13 and newer).
    pub uses_ids: bool,
    /// Partitions added or changed.
    pub asked: Vec<(Key, Cached)>,
    /// Partitions no longer wanted.
    pub forgotten: Vec<Key>,
}

/// How the request is to be served.
pub enum SessionPlan {
    /// Without a session: all that was asked, all answered, id 0 in the answer.
    Sessionless(Vec<(Key, Cached)>),
    /// A new session under this id: all is answered.
    Full(i32),
    /// A known session, and how many partitions were added at its end: only changes are answered.
    Incremental(i32, usize),
}

impl SessionCache {
    /// An empty cache; `slots` are those of all cores (`max.incremental.fetch.session.cache.slots`).
    pub fn new(slots: Arc<Slots>, budget: Budget) -> Self {
        Self { sessions: HashMap::new(), slots, budget, look_again_at: Instant::default(), without_slot: None }
    }

    /// How many sessions this core has, and how many all cores may have together.
    pub fn used_and_slots(&self) -> (usize, usize) {
        (self.sessions.len(), self.slots.max())
    }

    /// Applies `request`; a new session gets `fresh_id` (not 0), unless all slots are taken by
    /// sessions in use or there is no memory for it. A session that outgrows the budget ends.
    pub fn begin(&mut self, request: SessionRequest, fresh_id: i32, now: Instant) -> Result<SessionPlan, SessionError> {
        if request.epoch == FINAL_EPOCH || request.epoch == INITIAL_EPOCH {
            self.sessions.remove(&request.id);
            if request.epoch == FINAL_EPOCH || request.asked.is_empty() || fresh_id == NO_SESSION {
                return Ok(SessionPlan::Sessionless(request.asked));
            }
            let Some(slot) = self.slot_for(&request.asked, now) else {
                return Ok(SessionPlan::Sessionless(request.asked));
            };
            let mut session = Session::new(request.uses_ids, slot, now);
            for (key, asked) in request.asked {
                session.upsert(key, asked);
            }
            self.budget.set(&mut session.charge, session.bytes);
            self.sessions.insert(fresh_id, session);
            return Ok(SessionPlan::Full(fresh_id));
        }
        let session = self.sessions.get_mut(&request.id).ok_or(SessionError::IdNotFound)?;
        if session.epoch != request.epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if session.uses_ids != request.uses_ids {
            return Err(SessionError::TopicIdError);
        }
        session.epoch = next_epoch(session.epoch);
        session.last_used = now;
        for key in &request.forgotten {
            session.forget(key);
        }
        let mut added = request.asked;
        added.retain(|(key, asked)| !session.update(key, asked));
        let held = session.charge.bytes();
        let more = (session.bytes + bytes_of(&added)).saturating_sub(held);
        if self.budget.admit(Claim::Growth(held), more).is_err() {
            self.sessions.remove(&request.id);
            return Err(SessionError::IdNotFound);
        }
        let before = session.partitions.len();
        for (key, asked) in added {
            session.upsert(key, asked);
        }
        self.budget.set(&mut session.charge, session.bytes);
        if session.partitions.is_empty() {
            self.sessions.remove(&request.id);
            return Ok(SessionPlan::Sessionless(Vec::new()));
        }
        Ok(SessionPlan::Incremental(request.id, session.partitions.len() - before))
    }

    /// The session `id` while it lives.
    pub fn get_mut(&mut self, id: i32) -> Option<&mut Session> {
        self.sessions.get_mut(&id)
    }

    /// Takes a session out, with its slot: its connection goes to another core, or it ends.
    pub fn take(&mut self, id: i32) -> Option<Session> {
        self.sessions.remove(&id)
    }

    /// Puts in a session that comes from another core, unless `id` is taken here; false then.
    pub fn put(&mut self, id: i32, session: Session) -> bool {
        let free = !self.contains(id);
        if free {
            self.sessions.insert(id, session);
        }
        free
    }

    /// True where `id` is taken.
    pub fn contains(&self, id: i32) -> bool {
        self.sessions.contains_key(&id)
    }

    /// Gives a slot back for a session of so many partitions on another core, by the rule that holds here. False where no
    /// session may go.
    pub fn make_room(&mut self, partitions: usize, now: Instant) -> bool {
        let id = self.evictable(partitions, now);
        id.is_some_and(|id| self.sessions.remove(&id).is_some())
    }

    /// The partitions of a session for which this core found no slot, once: another core may have one that may go.
    pub fn take_without_slot(&mut self) -> Option<usize> {
        self.without_slot.take()
    }

    /// A slot and memory for a session of these partitions: free ones, or those of a session that may go.
    fn slot_for(&mut self, asked: &[(Key, Cached)], now: Instant) -> Option<Slot> {
        let bytes = bytes_of(asked);
        let room = self.budget.check(Claim::New, bytes);
        if let Some(slot) = room.ok().and_then(|()| self.slots.take()) {
            return Some(slot);
        }
        if now < self.look_again_at {
            return None;
        }
        let can_fit = room != Err(Exceeded::Owner);
        let Some(id) = self.evictable(asked.len(), now).filter(|_| can_fit) else {
            self.look_again_at = now.plus(LOOK_AGAIN_AFTER);
            self.without_slot = (self.slots.max() > 0 && can_fit).then_some(asked.len());
            if let Err(exceeded) = room {
                self.budget.count_refusal(exceeded);
            }
            return None;
        };
        // If that frees too little, the client's next fetch evicts another one.
        let slot = self.sessions.remove(&id).map(|session| session.slot);
        slot.filter(|_| self.budget.check(Claim::New, bytes).is_ok())
    }

    /// The session that goes for one of so many partitions (`FetchSessionCache.tryEvict`): the one unused for longest, if
    /// that is long; else the smallest of those that are not new, if it is smaller.
    fn evictable(&self, partitions: usize, now: Instant) -> Option<i32> {
        let (id, unused) = self.sessions.iter().min_by_key(|(_, session)| session.last_used)?;
        if now.since(unused.last_used) > EVICTION_AFTER {
            return Some(*id);
        }
        let old = self.sessions.iter().filter(|(_, session)| session.last_used.since(session.created) > EVICTION_AFTER);
        let (id, smallest) = old.min_by_key(|(id, session)| (session.partitions.len(), **id))?;
        (smallest.partitions.len() < partitions).then_some(*id)
    }
}

fn bytes_of(partitions: &[(Key, Cached)]) -> usize {
    partitions.iter().map(|(key, _)| key.bytes()).sum()
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(partition: i32) -> Key {
        Key { topic: "t".into(), topic_id: Uuid::ZERO, partition }
    }

    fn asked(offset: i64) -> Cached {
        Cached {
            fetch_offset: Offset(offset),
            max_bytes: 100,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            told_high_watermark: -1,
            told_log_start: -1,
        }
    }

    fn request(id: i32, epoch: i32, partitions: &[i32], forgotten: &[i32]) -> SessionRequest {
        SessionRequest {
            id,
            epoch,
            uses_ids: false,
            asked: partitions.iter().map(|p| (key(*p), asked(0))).collect(),
            forgotten: forgotten.iter().map(|p| key(*p)).collect(),
        }
    }

    fn cache(slots: usize) -> SessionCache {
        SessionCache::new(Slots::new(slots), Budget::default())
    }

    fn at(seconds: u64) -> Instant {
        Instant::default().plus(Duration::from_secs(seconds))
    }

    /// The id of a new session, 0 where there is no slot for it.
    fn open(cache: &mut SessionCache, id: i32, partitions: &[i32], now: Instant) -> i32 {
        match cache.begin(request(0, 0, partitions, &[]), id, now) {
            Ok(SessionPlan::Full(id)) => id,
            Ok(SessionPlan::Sessionless(_)) => 0,
            _ => panic!("neither a session nor none"),
        }
    }

    fn order(cache: &mut SessionCache, id: i32) -> Vec<i32> {
        cache.get_mut(id).map(|s| s.partitions().map(|(k, _)| k.partition).collect()).unwrap_or_default()
    }

    #[test]
    fn a_session_remembers_adds_and_forgets() {
        let mut cache = cache(10);
        assert!(matches!(cache.begin(request(0, 0, &[1, 2, 3], &[]), 77, Instant(0)), Ok(SessionPlan::Full(77))));
        assert!(matches!(cache.begin(request(77, 1, &[4], &[2]), 0, Instant(0)), Ok(SessionPlan::Incremental(77, 1))));
        assert_eq!(order(&mut cache, 77), vec![1, 3, 4]);
    }

    #[test]
    fn wrong_epoch_and_unknown_id_are_told_apart() {
        let mut cache = cache(10);
        let _ = cache.begin(request(0, 0, &[1], &[]), 77, Instant(0));
        assert_eq!(cache.begin(request(77, 2, &[], &[]), 0, Instant(0)).err(), Some(SessionError::InvalidEpoch));
        assert_eq!(cache.begin(request(78, 1, &[], &[]), 0, Instant(0)).err(), Some(SessionError::IdNotFound));
        let by_id = SessionRequest { uses_ids: true, ..request(77, 1, &[], &[]) };
        assert_eq!(cache.begin(by_id, 0, Instant(0)).err(), Some(SessionError::TopicIdError));
    }

    #[test]
    fn only_what_moved_is_answered_and_data_goes_to_the_end() {
        let mut cache = cache(10);
        let _ = cache.begin(request(0, 0, &[1, 2], &[]), 77, Instant(0));
        let session = cache.get_mut(77).expect("just opened");
        assert!(session.note_answer(&key(1), 5, 0, true, false));
        assert!(!session.note_answer(&key(1), 5, 0, false, false));
        assert!(session.note_answer(&key(1), 6, 0, false, false));
        assert!(session.note_answer(&key(1), 6, 0, false, true), "errors are always told");
        assert_eq!(order(&mut cache, 77), vec![2, 1]);
    }

    #[test]
    fn a_session_in_use_keeps_its_slot_however_many_come() {
        let mut cache = cache(2);
        assert_eq!([5, 6].map(|id| open(&mut cache, id, &[1], at(0))), [5, 6]);
        for second in 1..600 {
            for id in [5, 6] {
                let epoch = second as i32;
                let fetched = cache.begin(request(id, epoch, &[], &[]), 0, at(second));
                assert!(matches!(fetched, Ok(SessionPlan::Incremental(..))), "second {second}");
            }
            assert_eq!(open(&mut cache, 7, &[1], at(second)), 0, "second {second}");
        }
    }

    #[test]
    fn who_was_unused_for_two_minutes_goes_for_a_new_session() {
        let mut cache = cache(2);
        assert_eq!([(5, 0), (6, 1)].map(|(id, second)| open(&mut cache, id, &[1, 2], at(second))), [5, 6]);
        assert_eq!(open(&mut cache, 7, &[1], at(120)), 0);
        assert_eq!(open(&mut cache, 7, &[1], at(122)), 7);
        assert!(!cache.contains(5) && cache.contains(6));
    }

    #[test]
    fn an_old_small_session_goes_for_a_larger_one() {
        let mut cache = cache(2);
        assert_eq!(
            [(5, &[1][..]), (6, &[1, 2])].map(|(id, partitions)| open(&mut cache, id, partitions, at(0))),
            [5, 6]
        );
        for (epoch, second) in [(1, 60), (2, 121)] {
            for id in [5, 6] {
                assert_eq!(open(&mut cache, 7, &[1, 2, 3], at(second)), 0, "none is old and small");
                assert!(cache.begin(request(id, epoch, &[], &[]), 0, at(second)).is_ok());
            }
        }
        assert_eq!(open(&mut cache, 7, &[1], at(123)), 0, "as small");
        assert_eq!(open(&mut cache, 7, &[1, 2], at(125)), 7);
        assert!(!cache.contains(5) && cache.contains(6));
    }

    #[test]
    fn all_slots_may_be_taken_on_one_core_and_sessions_of_another_go() {
        let slots = Slots::new(3);
        let (mut here, mut there) =
            (SessionCache::new(slots.clone(), Budget::default()), SessionCache::new(slots, Budget::default()));
        assert_eq!([5, 6, 7].map(|id| open(&mut here, id, &[1], at(0))), [5, 6, 7]);
        assert_eq!((open(&mut there, 8, &[1], at(100)), there.take_without_slot()), (0, Some(1)));
        assert!(!here.make_room(1, at(100)));
        assert_eq!((open(&mut there, 8, &[1], at(121)), there.take_without_slot()), (0, Some(1)));
        assert!(here.make_room(1, at(121)));
        assert_eq!((open(&mut there, 8, &[1], at(121)), there.take_without_slot()), (8, None));
        let mut none = cache(0);
        assert_eq!((open(&mut none, 8, &[1], at(121)), none.take_without_slot()), (0, None));
    }

    #[test]
    fn a_session_goes_to_another_core_unless_its_id_is_taken_there() {
        let (mut here, mut there) = (cache(2), cache(1));
        let _ = here.begin(request(0, 0, &[1, 2], &[]), 77, Instant(0));
        let session = here.take(77).expect("just opened");
        assert_eq!(here.begin(request(77, 1, &[], &[]), 0, Instant(0)).err(), Some(SessionError::IdNotFound));
        assert!(there.put(77, session));
        assert!(matches!(there.begin(request(77, 1, &[], &[1]), 0, Instant(0)), Ok(SessionPlan::Incremental(77, 0))));
        assert_eq!(order(&mut there, 77), vec![2]);
        let _ = here.begin(request(0, 0, &[5], &[]), 77, Instant(0));
        assert!(!there.put(77, here.take(77).expect("another")), "taken");
        assert_eq!(order(&mut there, 77), vec![2]);
    }

    #[test]
    fn sessions_stay_within_the_budget_and_idle_ones_make_room() {
        let budget = Budget::new(crate::base::state_budget::StateKind::FetchSessions, 1_000 * key(0).bytes());
        let mut cache = SessionCache::new(Slots::new(10), budget.clone());
        let partitions = |range: std::ops::Range<i32>| range.collect::<Vec<_>>();
        assert_eq!(open(&mut cache, 4, &partitions(0..501), at(0)), 0, "too large for one session");
        assert_eq!([5, 6, 7].map(|id| open(&mut cache, id, &partitions(0..300), at(2))), [5, 6, 0]);
        let _full = budget.charge(400 * key(0).bytes());
        assert!(cache.begin(request(5, 1, &[0, 300], &[1]), 0, at(3)).is_ok(), "it does not grow");
        assert_eq!(cache.begin(request(5, 2, &[301], &[]), 0, at(3)).err(), Some(SessionError::IdNotFound));
        assert_eq!(open(&mut cache, 7, &partitions(0..300), at(200)), 7);
        assert!(!cache.contains(6) && budget.refusals() == 3);
        drop(cache);
        assert_eq!(budget.used(), 400 * key(0).bytes());
    }

    #[test]
    fn epochs_wrap_to_one() {
        assert_eq!(next_epoch(i32::MAX), 1);
    }
}
