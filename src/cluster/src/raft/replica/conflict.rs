//! Leaders whose log contradicts committed records of this one: a voter was formatted again, or the quorum was recovered
//! after the loss of its majority. The cluster id is the same, and epochs and offsets may be too
//! (docs/recover/RESTORING_A_VOTER.md).

use super::{Action, BatchSummary, LeaderHint, LogPosition, Replica, ReplicaKey, Response, Role};
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TimestampMs};

/// `corelog storage recover-quorum` raises the epoch by this much, which elections never do.
pub const RECOVERY_EPOCH_STEP: i32 = 1_000_000;
/// Foreign leaders get another chance after this many election timeouts without any leader.
const DISTRUST_TIMEOUTS: u32 = 10;
/// No more foreign leaders are remembered.
pub(super) const FOREIGN_LEADERS_MAX: usize = 64;

/// Whether the quorum was recovered between a log's last epoch and a leader's.
pub fn is_recovered_since(log_epoch: LeaderEpoch, leader_epoch: LeaderEpoch) -> bool {
    leader_epoch.0.saturating_sub(log_epoch.0) >= RECOVERY_EPOCH_STEP / 2
}

/// A log's last batch. Logs that were begun independently differ in its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBatch {
    /// The log's end.
    pub end: LogPosition,
    /// Its newest timestamp.
    pub timestamp: TimestampMs,
}

impl LastBatch {
    /// A fetch from here begins with the leader's copy of this batch.
    pub fn fetch_position(self) -> LogPosition {
        LogPosition { offset: self.end.offset.plus(-1), ..self.end }
    }

    /// Whether `theirs`, the leader's batch at that position, belongs to another history. One of a later epoch only means
    /// that this batch was not committed.
    pub fn contradicts(self, theirs: Self) -> bool {
        // At offset 0 the leader has not checked the epoch.
        self.fetch_position().offset > Offset::ZERO && theirs.end.epoch <= self.end.epoch && theirs != self
    }
}

impl Replica {
    /// The owner calls this before each step. Without it, leaders are compared by epochs and offsets alone.
    pub fn note_last_batch(&mut self, batch: Option<LastBatch>) {
        self.last_batch = batch;
    }

    /// Whether this replica's log has been replaced by another quorum's, so that it takes no part any more.
    pub fn is_superseded(&self) -> bool {
        self.superseded
    }

    /// False if the leader was refused.
    pub(super) fn compare_last_batch(&mut self, ours: LastBatch, theirs: Option<&BatchSummary>) -> bool {
        let theirs = theirs.map(|batch| LastBatch { end: batch.end, timestamp: batch.timestamp });
        let is_foreign = theirs.is_some_and(|theirs| ours.contradicts(theirs));
        if is_foreign {
            self.refuse_leader(&format!("has other records at offset {}", ours.fetch_position().offset));
        }
        !is_foreign
    }

    /// Everything below is known to be committed.
    pub(super) fn known_committed(&self) -> Offset {
        self.high_watermark.unwrap_or_default().max(self.committed_at_start)
    }

    /// Keeps the log and looks for another leader. `what` completes "the leader's metadata log".
    pub(super) fn refuse_leader(&mut self, what: &str) {
        let Some(id) = self.election.leader.filter(|id| *id != self.key().id) else { return };
        if is_recovered_since(self.log.end().epoch, self.election.epoch) {
            return self.supersede(format!("the quorum was recovered, and the metadata log of its leader {id} {what}"));
        }
        self.outbox.local(Action::LeaderRefused(format!(
            "not following node {id}, whose metadata log {what}: it has lost metadata or was formatted again"
        )));
        if self.foreign_leaders.len() == FOREIGN_LEADERS_MAX {
            self.foreign_leaders.pop_first();
        }
        self.foreign_leaders.insert(id, self.voters().by_id(id).map(|voter| voter.key));
        self.refused_at = self.timer.now;
        self.leader_endpoints.clear();
        self.enter(Role::Unattached);
    }

    /// Whether `hint` names a leader that was refused. Its node gets another chance once it is removed or replaced.
    pub(super) fn names_foreign_leader(&self, hint: &LeaderHint) -> bool {
        let listed = |id: BrokerId| self.voters().by_id(id).map(|voter| voter.key);
        hint.id.is_some_and(|id| self.foreign_leaders.get(&id) == Some(&listed(id)))
    }

    /// Another node at a voter's address may belong to another quorum. It is believed only if that one has replaced ours.
    pub(super) fn believes_leader_in(&self, response: &Response) -> bool {
        let hint = &response.leader;
        let leads_recovered_quorum = hint.id.is_some() && is_recovered_since(self.election.epoch, hint.epoch);
        (response.error != ErrorCode::InvalidVoterKey || leads_recovered_quorum) && !self.names_foreign_leader(hint)
    }

    pub(super) fn forget_foreign_leaders(&mut self) {
        let since = self.leader_seen_at.max(self.refused_at);
        if self.timer.now.since(since) >= self.config.election_timeout * DISTRUST_TIMEOUTS {
            self.foreign_leaders.clear();
        }
    }

    /// A leader still counts this node's previous disk as a voter, while this one has begun a quorum of its own.
    pub(super) fn notice_former_quorum(&mut self, leader: &LeaderHint, addressee: ReplicaKey) {
        let is_former_disk = self.is_former_disk(addressee);
        // A leader elected with any part of this log knows this disk, or has an earlier epoch.
        let is_other_quorum = self.is_only_voter() && leader.epoch >= self.election.epoch;
        if let Some(id) = leader.id.filter(|_| is_former_disk && is_other_quorum && self.log.end().offset.0 > 0) {
            self.supersede(format!("this controller was formatted again, but node {id} leads its former quorum"));
        }
    }

    /// Whether `key` names this node with another directory id.
    pub(super) fn is_former_disk(&self, key: ReplicaKey) -> bool {
        key.id == self.key().id && !key.matches(self.key())
    }

    fn supersede(&mut self, why: String) {
        self.outbox.local(Action::Superseded(why));
        self.withdraw();
    }

    pub(super) fn withdraw(&mut self) {
        (self.superseded, self.stopping) = (true, true);
        self.leader_endpoints.clear();
        self.enter(Role::Unattached);
    }
}
