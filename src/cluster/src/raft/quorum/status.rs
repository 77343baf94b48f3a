//! The state of the local replica, for metrics and health checks.

use super::{AwaitedVoters, Quorum};
use crate::peer::Traffic;
use crate::raft::replica::{ReplicaKey, Voter};
use corelog_base::histogram::{Distribution, Histogram};
use corelog_base::{BrokerId, LeaderEpoch, Offset};
use corelog_metadata::store::SnapshotFile;

/// See the module. The names follow Kafka's `raft-metrics`.
#[derive(Clone, Debug)]
pub struct QuorumStatus {
    /// `leader`, `follower`, `candidate`, `prospective[-voted]`, `unattached[-voted]`, `resigned` or `observer`.
    pub role: &'static str,
    /// The leader, while this node leads or is in contact with it.
    pub leader: Option<BrokerId>,
    /// The quorum epoch.
    pub epoch: LeaderEpoch,
    /// The vote cast in this epoch.
    pub vote: Option<ReplicaKey>,
    /// The latest voters, committed or not.
    pub voters: Vec<Voter>,
    /// The latest `kraft.version`.
    pub kraft_version: i16,
    /// -1 while unknown.
    pub high_watermark: Offset,
    /// The offset of the next record.
    pub log_end_offset: Offset,
    /// The epoch of the last record.
    pub log_end_epoch: LeaderEpoch,
    /// Replicas that fetch without being voters; 0 except on the leader.
    pub observers: usize,
    /// The latest voters are not known to be committed; false except on the leader.
    pub uncommitted_voter_change: bool,
    /// The disk is new or was restored, and the replica has not caught up yet (docs/recover/RESTORING_A_VOTER.md).
    pub recovering: bool,
    /// Only while it is recovering and there is no leader.
    pub awaited: Option<AwaitedVoters>,
    /// A write waits for disk space.
    pub disk_full: bool,
    /// The newest snapshot.
    pub snapshot: Option<SnapshotFile>,
    /// Records appended as leader.
    pub appended_records: u64,
    /// Records fetched from leaders.
    pub fetched_records: u64,
    /// Epochs in which a leader was seen.
    pub leader_changes: u64,
    /// Flushes of the log.
    pub flushes: u64,
    /// From an append to its commit.
    pub commit_latency: Distribution,
    /// From standing for election until a leader is known.
    pub election_latency: Distribution,
    /// This node's requests to other controllers.
    pub traffic: Traffic,
}

#[derive(Default)]
pub(super) struct Stats {
    pub appended_records: u64,
    pub fetched_records: u64,
    pub leader_changes: u64,
    pub flushes: u64,
    pub commit_latency: Histogram,
    pub election_latency: Histogram,
    pub traffic: Traffic,
}

impl Quorum {
    /// The state at this moment.
    pub fn status(&self) -> QuorumStatus {
        let state = self.state.borrow();
        let (replica, stats) = (&state.replica, &state.stats);
        QuorumStatus {
            role: replica.role_name(),
            leader: replica.live_leader().map(|leader| leader.id),
            epoch: replica.election().epoch,
            vote: replica.election().vote,
            voters: replica.voters().iter().cloned().collect(),
            kraft_version: replica.log().kraft_version(),
            high_watermark: replica.high_watermark().unwrap_or(Offset(-1)),
            log_end_offset: replica.log().end().offset,
            log_end_epoch: replica.log().end().epoch,
            observers: replica.describe().map_or(0, |quorum| quorum.observers.len()),
            uncommitted_voter_change: replica.is_leader() && !replica.voters_are_committed(),
            recovering: replica.is_recovering(),
            awaited: self.awaited_voters(),
            disk_full: replica.is_disk_full(),
            snapshot: state.log.as_ref().and_then(|log| log.snapshots().last().copied()),
            appended_records: stats.appended_records,
            fetched_records: stats.fetched_records,
            leader_changes: stats.leader_changes,
            flushes: stats.flushes,
            commit_latency: stats.commit_latency.snapshot(),
            election_latency: stats.election_latency.snapshot(),
            traffic: stats.traffic,
        }
    }

    /// The latest `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.state.borrow().replica.log().kraft_version()
    }
}
