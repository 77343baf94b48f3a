//! Making sure that the transaction coordinator knows of a transaction before its first batch is written to a partition
//! (KIP-890; `VerificationGuard`, `VerificationStateEntry`): a batch that came late must not begin a transaction that
//! nobody will end.
//!
//! The first batch is refused with a guard. Who sent it asks the coordinator and appends again with the guard; it holds
//! as long as no marker of the producer came in between. From the first batch on the open transaction speaks for itself.

use crate::error::AppendError;
use crate::producers::ProducerEntry;
use corelog_base::state_budget::AccountId;
use corelog_base::{Instant, ProducerEpoch, ProducerId, footprint};
use corelog_record::BatchHeader;
use std::collections::HashMap;

/// Names one attempt to make sure; never used twice in a log's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard(u64);

/// How sure it is that the coordinator knows of a batch's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Nobody asks: it is turned off, or the batch is in no transaction.
    Off,
    /// Not asked yet.
    Wanted {
        /// The producer's epoch is raised at each end (`transaction.version` 2): it begins with sequence 0.
        raises_epochs: bool,
    },
    /// The coordinator said yes to who held this guard; none: the transaction was open here.
    Given(Option<Guard>),
}

/// The batch for which the coordinator is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Whose.
    pub producer: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
    /// Its first sequence number; -1 for offsets of a group.
    pub sequence: i32,
    /// When.
    pub at: Instant,
    /// See [`Verification::Wanted`].
    pub raises_epochs: bool,
}

#[derive(Clone, Debug)]
struct Verifying {
    guard: Guard,
    epoch: ProducerEpoch,
    lowest_sequence: i32,
    since: Instant,
    /// Who is charged for the producer id while the log has no entry for it.
    user: Option<AccountId>,
    raises_epochs: bool,
}

/// The attempts under way in one log, by producer. They live in memory only.
#[derive(Clone, Debug, Default)]
pub struct Verifications {
    by_producer: HashMap<i64, Verifying>,
    last: u64,
}

impl Verifications {
    /// The guard of the producer's attempt; a new one where none is under way.
    pub(crate) fn begin(&mut self, seen: Seen) -> Guard {
        let entry = self.by_producer.entry(seen.producer.0).or_insert_with(|| {
            self.last += 1;
            Verifying {
                guard: Guard(self.last),
                epoch: seen.epoch,
                lowest_sequence: seen.sequence,
                since: seen.at,
                user: None,
                raises_epochs: seen.raises_epochs,
            }
        });
        if seen.epoch > entry.epoch {
            (entry.epoch, entry.lowest_sequence) = (seen.epoch, seen.sequence);
        } else if seen.epoch == entry.epoch {
            entry.lowest_sequence = entry.lowest_sequence.min(seen.sequence);
        }
        entry.guard
    }

    /// True where the attempt under way is the one of `guard`.
    pub(crate) fn holds(&self, producer: ProducerId, guard: Option<Guard>) -> bool {
        guard.is_some() && self.by_producer.get(&producer.0).map(|v| v.guard) == guard
    }

    /// A batch must not overtake an earlier one whose transaction is being made sure of.
    pub(crate) fn check_sequence(
        &self,
        header: &BatchHeader,
        known: Option<&ProducerEntry>,
    ) -> Result<(), AppendError> {
        let Some(verifying) = self.by_producer.get(&header.producer_id().0) else { return Ok(()) };
        let first = header.base_sequence();
        let none_yet = known.is_none_or(|entry| entry.batches.is_empty());
        if (verifying.raises_epochs && first != 0 && none_yet) || first > verifying.lowest_sequence {
            let last = known.map_or(-1, ProducerEntry::last_sequence);
            return Err(AppendError::OutOfOrderSequence { producer: header.producer_id(), incoming: first, last });
        }
        Ok(())
    }

    /// A batch or marker of a transaction was written: the attempt is over. Not by a marker of the very epoch that is
    /// being made sure of, where ends raise epochs: it ended the transaction before.
    pub(crate) fn written(&mut self, header: &BatchHeader) {
        let id = header.producer_id().0;
        let next = |v: &Verifying| v.raises_epochs && header.is_control() && header.producer_epoch() == v.epoch;
        if !self.by_producer.get(&id).is_some_and(next) {
            self.by_producer.remove(&id);
        }
    }

    /// The memory of the attempts beyond one for each of the `known` producers, whose own charge covers that.
    pub(crate) fn bytes(&self, known: usize) -> usize {
        self.by_producer.len().saturating_sub(known) * footprint::slot(size_of::<(i64, Verifying)>())
    }

    pub(crate) fn user_mut(&mut self, producer: ProducerId) -> Option<&mut Option<AccountId>> {
        self.by_producer.get_mut(&producer.0).map(|v| &mut v.user)
    }

    /// Forgets all attempts, and releases their users. Their guards stay used.
    pub(crate) fn clear(&mut self, release: impl FnMut(Option<AccountId>)) {
        self.by_producer.drain().map(|(_, v)| v.user).for_each(release);
    }

    /// Forgets attempts nobody came back to, and releases their users.
    pub(crate) fn expire(&mut self, now: Instant, expiration_ms: i64, release: impl FnMut(Option<AccountId>)) {
        let expired = self.by_producer.extract_if(|_, v| v.since.plus_ms(expiration_ms) <= now);
        expired.map(|(_, v)| v.user).for_each(release);
        footprint::shrink(&mut self.by_producer);
    }
}
