//! Everything that was ever appended, voted and committed, and the invariants over it.

use crate::disk::Disk;
use crate::replica::{BatchSummary, LogPosition, Replica, ReplicaKey, VoterSet};
use crate::world::Node;
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs};
use std::collections::BTreeMap;

/// Stands for a batch's content, and for the whole log before it.
pub type BatchId = usize;

#[derive(Default)]
pub struct History {
    /// Each batch, and the one before it in its leader's log.
    batches: Vec<(BatchSummary, Option<BatchId>)>,
    /// The committed log, with the epoch in which each batch was committed.
    committed: Vec<(BatchId, LeaderEpoch)>,
    /// The process that led each epoch.
    leaders: BTreeMap<LeaderEpoch, u64>,
    votes: BTreeMap<(usize, LeaderEpoch), BrokerId>,
}

impl History {
    pub fn batch(&self, id: BatchId) -> &BatchSummary {
        &self.batches[id].0
    }

    pub fn end_of(&self, log: &[BatchId]) -> LogPosition {
        log.last().map(|id| self.batch(*id).end).unwrap_or_default()
    }

    pub fn committed_count(&self) -> usize {
        self.committed.len()
    }

    pub fn starts_committed(&self, log: &[BatchId]) -> bool {
        self.committed.first().is_some_and(|(first, _)| log.first() == Some(first))
    }

    pub fn leader_count(&self) -> usize {
        self.leaders.len()
    }

    /// The log that ends with `last`.
    pub fn log_ending_with(&self, last: BatchId) -> Vec<BatchId> {
        let mut log: Vec<_> = std::iter::successors(Some(last), |id| self.batches[*id].1).collect();
        log.reverse();
        log
    }

    pub fn append_new(
        &mut self,
        disk: &mut Disk,
        epoch: LeaderEpoch,
        records: i64,
        voters: Option<VoterSet>,
    ) -> Offset {
        let base = self.end_of(&disk.batches).offset;
        let end = LogPosition { epoch, offset: base.plus(records) };
        let timestamp = TimestampMs(self.batches.len() as i64);
        self.batches.push((BatchSummary { base, end, timestamp, voters }, disk.batches.last().copied()));
        disk.batches.push(self.batches.len() - 1);
        end.offset
    }

    pub fn append_fetched(&self, disk: &mut Disk, id: BatchId) {
        assert!(self.batches[id].1 == disk.batches.last().copied(), "logs match: they differ before a shared batch");
        disk.batches.push(id);
    }

    /// A vote that has left its node.
    pub fn check_vote(&mut self, voter: usize, epoch: LeaderEpoch, candidate: ReplicaKey) {
        let first = *self.votes.entry((voter, epoch)).or_insert(candidate.id);
        assert!(first == candidate.id, "one vote an epoch: node {voter} voted twice in epoch {epoch}");
    }

    /// A node that has lost its disk may vote again in an epoch, but only if nobody won it.
    pub fn forget_lost_elections(&mut self, voter: usize) {
        self.votes.retain(|(node, epoch), _| *node != voter || self.leaders.contains_key(epoch));
    }

    /// The operator has given up what the surviving log lacks.
    pub fn forget_commits(&mut self) {
        self.committed.clear();
    }

    /// Runs after every step of `replica`.
    pub fn check_step(&mut self, replica: &Replica, process: u64, disk: &Disk, nodes: &[Node]) {
        let epoch = replica.election().epoch;
        assert!(replica.log().end() == self.end_of(&disk.batches), "the replica is wrong about its log's end");
        assert!(epoch >= disk.election.epoch, "the epoch went back");
        // A single voter leads before its vote is durable, but nothing shows until then.
        if replica.is_leader() && disk.election.epoch == epoch {
            let first = *self.leaders.entry(epoch).or_insert(process);
            assert!(first == process, "one leader an epoch: epoch {epoch} has two");
            let earlier = self.committed.iter().rposition(|(_, committed_in)| *committed_in <= epoch);
            let has_all = earlier.is_none_or(|at| disk.batches.get(at) == Some(&self.committed[at].0));
            assert!(has_all, "committed records stay: the leader of epoch {epoch} lacks one");
        }
        let Some(high_watermark) = replica.high_watermark() else { return };
        assert!(high_watermark <= replica.log().end().offset, "the high watermark is beyond the log's end");
        let log = &disk.batches[..disk.count_below(high_watermark, self)];
        let shared = log.len().min(self.committed.len());
        assert!(shared == 0 || log[shared - 1] == self.committed[shared - 1].0, "committed records stay: one changed");
        if log.len() > shared {
            self.committed.extend(log[shared..].iter().map(|id| (*id, epoch)));
            self.check_nobody_can_win_without_committed(nodes);
        }
    }

    /// Does not wait for the unlucky power cut and election: it is enough that they could happen.
    pub fn check_nobody_can_win_without_committed(&self, nodes: &[Node]) {
        let Some((last, _)) = self.committed.last() else { return };
        let trusted = || nodes.iter().filter(|node| !node.disk.needs_recovery && !node.is_foreign);
        for candidate in trusted().filter(|node| node.disk.batches.get(self.committed.len() - 1) != Some(last)) {
            let (voters, end) = (candidate.disk.voters(self), self.end_of(&candidate.disk.batches));
            let votes = trusted().filter(|node| voters.includes(node.key()) && self.end_of(node.disk.durable()) <= end);
            let can_win = voters.includes(candidate.key()) && votes.count() >= voters.majority();
            assert!(!can_win, "committed records stay: node {} could be elected without one", candidate.id);
        }
    }
}
