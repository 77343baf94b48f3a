//! What the replica knows about its log: epochs, voters and snapshots, but no records.

use super::{Fetched, VoterSet};
use corelog_base::{LeaderEpoch, Offset, TimestampMs};

/// The end of a log or snapshot. The greater position belongs to the more up-to-date log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The epoch of the last record; 0 in an empty log.
    pub epoch: LeaderEpoch,
    /// The offset after the last record.
    pub offset: Offset,
}

/// What matters to the quorum in one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchSummary {
    /// The offset of its first record.
    pub base: Offset,
    /// The log's end after it.
    pub end: LogPosition,
    /// Its newest timestamp.
    pub timestamp: TimestampMs,
    /// Its VotersRecord.
    pub voters: Option<VoterSet>,
}

/// The last VotersRecord.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedVoters {
    /// The voters.
    pub latest: VoterSet,
    /// The end of its batch or snapshot; zero for the snapshot that formatting wrote.
    pub end: Offset,
    /// The voters of the record before it, if known.
    pub previous: VoterSet,
}

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogIndex {
    /// Records can be read from here on: zero, or the end of a snapshot.
    pub start: LogPosition,
    /// Where each epoch after `start` ends, ascending.
    pub epoch_ends: Vec<LogPosition>,
    /// The newest snapshot, unless formatting wrote it.
    pub snapshot: Option<LogPosition>,
    /// `None` at `kraft.version` 0.
    pub voters: Option<LoggedVoters>,
}

impl LogIndex {
    /// The end of the log, flushed or not.
    pub fn end(&self) -> LogPosition {
        self.epoch_ends.last().copied().unwrap_or(self.start)
    }

    /// `kraft.version` at the end of the log.
    pub fn kraft_version(&self) -> i16 {
        i16::from(self.voters.is_some())
    }

    /// Notes a batch that ends at `end`.
    pub fn append(&mut self, end: LogPosition, voters: Option<VoterSet>) {
        self.epoch_ends.pop_if(|last| last.epoch == end.epoch);
        self.epoch_ends.push(end);
        if let Some(latest) = voters {
            let previous = self.voters.take().map(|voters| voters.latest).unwrap_or_default();
            self.voters = Some(LoggedVoters { latest, end: end.offset, previous });
        }
    }

    pub(super) fn note_snapshot(&mut self, snapshot: LogPosition, start: LogPosition) {
        self.epoch_ends.retain(|end| end.offset > start.offset);
        (self.snapshot, self.start) = (Some(snapshot), start);
    }

    /// The end of the last epoch that is not after `epoch`; `None` where that lies before the log's start.
    pub(super) fn end_of(&self, epoch: LeaderEpoch) -> Option<LogPosition> {
        self.epoch_ends.iter().rev().chain([&self.start]).find(|end| end.epoch <= epoch).copied()
    }

    /// The epoch of the record before `offset`, or 0 where that lies before the log's start.
    pub(super) fn epoch_before(&self, offset: Offset) -> LeaderEpoch {
        let end = [&self.start].into_iter().chain(&self.epoch_ends).find(|end| end.offset >= offset);
        end.filter(|_| offset >= self.start.offset).map(|end| end.epoch).unwrap_or_default()
    }

    /// What a replica whose log ends at `theirs` has to do first; `None` where its log is a prefix of this one.
    pub(super) fn mismatch(&self, theirs: LogPosition) -> Option<Fetched> {
        if theirs.offset == Offset::ZERO {
            return self.snapshot.map(Fetched::Snapshot);
        }
        let in_range = theirs.offset > self.start.offset || theirs == self.start;
        match self.end_of(theirs.epoch).filter(|_| in_range) {
            None => Some(Fetched::Snapshot(self.snapshot.unwrap_or(self.start))),
            Some(ours) if ours.epoch != theirs.epoch || ours.offset < theirs.offset => Some(Fetched::Diverging(ours)),
            Some(_) => None,
        }
    }
}
