//! Share sessions: which partitions a member fetches, between its requests (`ShareSessionCache`). A session belongs to
//! the connection that opened it, and lives on that connection's core.

use super::super::ShardIndex;
use super::super::fetch_session::next_epoch;
use super::super::slots::{Slot, Slots};
use corelog_base::state_budget::{Budget, Charge, Claim};
use corelog_base::{TopicIdPartition, footprint};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch that ends it.
pub const FINAL_EPOCH: i32 = -1;

/// A session without its group id and partitions.
const SESSION_BYTES: usize = 500;
/// A partition in a session, and the member among the users of its share partition.
const PARTITION_BYTES: usize = 100;

/// Tells one session of a member from the next, over all cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SessionId(pub u64);

/// Why a session cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionError {
    /// SHARE_SESSION_NOT_FOUND.
    NotFound,
    /// INVALID_SHARE_SESSION_EPOCH.
    InvalidEpoch,
    /// SHARE_SESSION_LIMIT_REACHED.
    LimitReached,
}

/// One member's session.
#[derive(Clone, Debug)]
pub struct ShareSession {
    /// Which one.
    pub id: SessionId,
    /// What the next request has to bring.
    pub epoch: i32,
    /// The partitions, in the order in which they came.
    pub partitions: Vec<TopicIdPartition>,
    /// Those that the request at hand brought: they are answered though there be nothing to tell of them.
    pub fresh: HashSet<TopicIdPartition>,
}

type Who = (Arc<str>, Arc<str>);

/// The sessions of one core.
pub struct ShareSessions {
    sessions: HashMap<Who, (ShareSession, Slot, Charge)>,
    slots: Arc<Slots>,
    budget: Budget,
    next: u64,
}

impl ShareSessions {
    /// No session yet on core `index`; `slots` are those of all cores (`group.share.max.share.sessions`).
    pub fn new(index: ShardIndex, slots: Arc<Slots>, budget: Budget) -> Self {
        Self { sessions: HashMap::new(), slots, budget, next: (index.0 as u64) << 48 }
    }

    /// Opens a session in place of the member's last one, whose id comes back too.
    pub fn open(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        mut partitions: Vec<TopicIdPartition>,
    ) -> (Option<SessionId>, Result<ShareSession, SessionError>) {
        let who = (group.clone(), member.clone());
        let replaced = self.sessions.remove(&who).map(|(session, _, charge)| (session.id, charge.bytes()));
        let (before, held) = replaced.unzip();
        let Some(slot) = self.slots.take() else { return (before, Err(SessionError::LimitReached)) };
        self.next += 1;
        let (id, epoch, mut fresh) = (SessionId(self.next), next_epoch(INITIAL_EPOCH), HashSet::new());
        partitions.retain(|partition| fresh.insert(*partition));
        let bytes = bytes_of(group, partitions.len());
        if held.is_none_or(|held| bytes > held) && self.budget.admit(Claim::New, bytes).is_err() {
            return (before, Err(SessionError::LimitReached));
        }
        partitions.shrink_to_fit();
        let session = ShareSession { id, epoch, partitions, fresh: HashSet::new() };
        self.sessions.insert(who, (session.clone(), slot, self.budget.charge(bytes)));
        (before, Ok(ShareSession { fresh, ..session }))
    }

    /// The member's next request: `epoch` must be the one expected; partitions come and go. As it was before.
    pub fn advance(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        epoch: i32,
        added: &[TopicIdPartition],
        forgotten: &[TopicIdPartition],
    ) -> Result<ShareSession, SessionError> {
        let who = (group.clone(), member.clone());
        let (session, _, charge) = self.sessions.get_mut(&who).ok_or(SessionError::NotFound)?;
        if session.epoch != epoch {
            return Err(SessionError::InvalidEpoch);
        }
        let mut known: HashSet<TopicIdPartition> = session.partitions.iter().copied().collect();
        let fresh: Vec<TopicIdPartition> = added.iter().copied().filter(|partition| known.insert(*partition)).collect();
        // What comes and goes in one request goes: its acknowledgements are all that it is asked for.
        let forgotten: HashSet<&TopicIdPartition> = forgotten.iter().collect();
        let kept = || session.partitions.iter().chain(&fresh).filter(|partition| !forgotten.contains(partition));
        let (held, bytes) = (charge.bytes(), bytes_of(group, kept().count()));
        self.budget.admit(Claim::Growth(held), bytes.saturating_sub(held)).map_err(|_| SessionError::LimitReached)?;
        self.budget.set(charge, bytes);
        session.partitions = kept().copied().collect();
        session.epoch = next_epoch(epoch);
        Ok(ShareSession { epoch, fresh: fresh.into_iter().collect(), ..session.clone() })
    }

    /// How many sessions there are, and partitions in them.
    pub fn count(&self) -> (usize, usize) {
        (self.sessions.len(), self.sessions.values().map(|(session, ..)| session.partitions.len()).sum())
    }

    /// The member's session.
    pub fn get(&self, group: &Arc<str>, member: &Arc<str>) -> Option<&ShareSession> {
        self.sessions.get(&(group.clone(), member.clone())).map(|(session, ..)| session)
    }

    /// Ends the member's session, if it is this one.
    pub fn close(&mut self, group: &Arc<str>, member: &Arc<str>, id: SessionId) -> bool {
        let who = (group.clone(), member.clone());
        let current = self.sessions.get(&who).is_some_and(|(session, ..)| session.id == id);
        current && self.sessions.remove(&who).is_some()
    }
}

fn bytes_of(group: &str, partitions: usize) -> usize {
    SESSION_BYTES + footprint::text(group) + partitions * PARTITION_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;

    fn partition(partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: Uuid([1; 16]), partition }
    }

    #[test]
    fn a_session_is_opened_used_and_closed() {
        let (group, member): Who = ("g".into(), "m".into());
        let mut sessions = ShareSessions::new(ShardIndex(1), Slots::new(2), Budget::default());
        let (before, opened) = sessions.open(&group, &member, vec![partition(0), partition(1)]);
        let opened = opened.expect("room");
        assert_eq!((before, opened.epoch, opened.fresh.len()), (None, 1, 2));
        let used = sessions.advance(&group, &member, 1, &[partition(2), partition(1)], &[partition(0)]).unwrap();
        assert_eq!((used.epoch, used.partitions), (1, vec![partition(1), partition(2)]));
        assert_eq!(used.fresh, [partition(2)].into());
        let back = sessions.advance(&group, &member, 2, &[partition(0)], &[]).unwrap();
        assert_eq!(back.fresh, [partition(0)].into(), "it had gone");
        assert_eq!(sessions.advance(&group, &member, 1, &[], &[]).err(), Some(SessionError::InvalidEpoch));
        assert_eq!(sessions.advance(&group, &"x".into(), 1, &[], &[]).err(), Some(SessionError::NotFound));
        let (before, again) = sessions.open(&group, &member, Vec::new());
        assert_eq!(before, Some(opened.id));
        assert!(!sessions.close(&group, &member, opened.id), "the old one is gone already");
        assert!(sessions.close(&group, &member, again.unwrap().id));
        assert!(sessions.get(&group, &member).is_none());
    }

    #[test]
    fn sessions_stay_within_the_budget() {
        let (group, member): Who = ("g".into(), "m".into());
        let budget = Budget::new(corelog_base::state_budget::StateKind::Share, 100_000);
        let mut sessions = ShareSessions::new(ShardIndex(0), Slots::new(9), budget.clone());
        let many: Vec<_> = (0..1_000).map(partition).collect();
        assert_eq!(sessions.open(&group, &member, many.clone()).1.err(), Some(SessionError::LimitReached));
        let id = sessions.open(&group, &member, vec![partition(0)]).1.unwrap().id;
        assert_eq!(sessions.advance(&group, &member, 1, &many, &[]).err(), Some(SessionError::LimitReached));
        let full = budget.charge(100_000);
        assert!(sessions.advance(&group, &member, 1, &[partition(1)], &[partition(0)]).is_ok(), "it does not grow");
        assert!(sessions.close(&group, &member, id));
        assert_eq!(budget.used(), full.bytes());
    }

    #[test]
    fn sessions_are_bounded() {
        let group: Arc<str> = "g".into();
        let slots = Slots::new(1);
        let mut sessions = ShareSessions::new(ShardIndex(0), slots.clone(), Budget::default());
        let mut elsewhere = ShareSessions::new(ShardIndex(1), slots, Budget::default());
        assert!(sessions.open(&group, &"a".into(), Vec::new()).1.is_ok());
        assert_eq!(sessions.open(&group, &"b".into(), Vec::new()).1.err(), Some(SessionError::LimitReached));
        assert_eq!(elsewhere.open(&group, &"b".into(), Vec::new()).1.err(), Some(SessionError::LimitReached));
        let again = sessions.open(&group, &"a".into(), Vec::new()).1.expect("in place of its own");
        assert!(sessions.close(&group, &"a".into(), again.id));
        assert!(elsewhere.open(&group, &"b".into(), Vec::new()).1.is_ok(), "any core may have all");
        assert_eq!(next_epoch(i32::MAX), 1);
    }
}
