//! A node's log and `quorum-state`.

use crate::history::{BatchId, History};
use crate::replica::{Election, LogIndex, LoggedVoters, VoterSet};
use corelog_base::{Offset, Uuid};

#[derive(Clone, Default)]
pub struct Disk {
    pub directory: Uuid,
    /// `controller.quorum.voters`.
    pub static_voters: VoterSet,
    /// `--initial-controllers`.
    pub initial_voters: Option<VoterSet>,
    pub election: Election,
    pub needs_recovery: bool,
    /// What the disk marker says.
    pub committed: Offset,
    pub superseded: bool,
    /// All batches from offset 0 on, also those that only a snapshot holds. The other fields count them.
    pub batches: Vec<BatchId>,
    pub flushed: usize,
    pub in_snapshot: usize,
    pub deleted: usize,
}

impl Disk {
    pub fn durable(&self) -> &[BatchId] {
        &self.batches[..self.flushed]
    }

    /// How many batches lie below `offset`.
    pub fn count_below(&self, offset: Offset, history: &History) -> usize {
        self.batches.partition_point(|id| history.batch(*id).end.offset <= offset)
    }

    pub fn voters<'a>(&'a self, history: &'a History) -> &'a VoterSet {
        let logged = self.batches.iter().rev().find_map(|id| history.batch(*id).voters.as_ref());
        logged.or(self.initial_voters.as_ref()).unwrap_or(&self.static_voters)
    }

    /// What a replica reads at its start.
    pub fn index(&self, history: &History) -> LogIndex {
        let initial = |latest| LoggedVoters { latest, end: Offset::ZERO, previous: VoterSet::default() };
        let mut index = LogIndex { voters: self.initial_voters.clone().map(initial), ..LogIndex::default() };
        for batch in self.batches.iter().map(|id| history.batch(*id)) {
            index.append(batch.end, batch.voters.clone());
        }
        index.start = history.end_of(&self.batches[..self.deleted]);
        index.epoch_ends.retain(|end| end.offset > index.start.offset);
        index.snapshot = (self.in_snapshot > 0).then(|| history.end_of(&self.batches[..self.in_snapshot]));
        index
    }
}
