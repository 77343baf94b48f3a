//! Loads and unloads transaction state.

use super::request::Answer;
use super::state::TxnState;
use super::{Effects, Step, Transaction, Transactions, records};
use crate::machine::Unreadable;
use bytes::Bytes;
use corelog_base::{ErrorCode, LeaderEpoch, Now, Offset};
use corelog_metadata::recovery::is_inherited;
use records::Replayed;
use std::sync::Arc;

impl Transactions {
    /// Takes a record of the log. Unknown versions are passed over, as Kafka does: an upgrade that was taken back.
    pub(super) fn replay_record(
        &mut self,
        offset: Offset,
        epoch: LeaderEpoch,
        key: &Bytes,
        value: Option<&Bytes>,
        now: Now,
    ) -> Result<(), Unreadable> {
        match records::read(key, value) {
            Ok(Replayed::Transaction(id, Some(metadata))) => {
                let earlier = self.by_id.get(&id).filter(|it| it.metadata.producer == metadata.producer);
                let loaded_id_epoch = earlier.map_or(Some(epoch), |it| it.loaded_id_epoch);
                let inherited_epoch = (metadata.state == TxnState::Ongoing).then_some(epoch);
                let transaction = Transaction {
                    loaded_id_epoch,
                    inherited_epoch,
                    ..Transaction::new(&id, metadata, &self.budget, now)
                };
                self.by_id.insert(id, transaction);
            }
            Ok(Replayed::Transaction(id, None)) => drop(self.by_id.remove(&id)),
            Ok(Replayed::Unknown) => self.passed_over += 1,
            Err(error) => return Err(Unreadable { offset, why: error.to_string() }),
        }
        Ok(())
    }

    /// The log has been read to its end: what is decided is completed, what is open has its time.
    pub(super) fn begin(&mut self, epoch: LeaderEpoch, step: &mut Step) {
        self.epoch = epoch;
        self.by_id.values_mut().for_each(|it| _ = it.inherited_epoch.take_if(|last| !is_inherited(*last, epoch)));
        let open =
            self.by_id.iter().filter(|(_, it)| it.metadata.state.decision().is_some() || it.times_out().is_some());
        let mut ids: Vec<Arc<str>> = open.map(|(id, _)| id.clone()).collect();
        // A fixed order, so that a simulation replays.
        ids.sort_unstable();
        for id in &ids {
            self.write_markers(id, step);
            self.settled(id, step);
        }
        self.schedule_expiry(step.now);
        if self.passed_over > 0 {
            tracing::warn!(records = self.passed_over, "skipped records of unknown versions in __transaction_state");
        }
    }

    /// Everybody who waits is told that this is not the coordinator (16).
    pub(super) fn leave(&mut self, now: Now, fx: &mut Effects) {
        let last = self.last_append;
        self.appended(last, Err(ErrorCode::NotLeaderOrFollower), &mut Step::timer(now, fx));
        for (token, request) in self.waiting_for_ids.drain(..) {
            fx.answer(token, request.refuse(ErrorCode::NotCoordinator));
        }
        for transaction in self.by_id.values_mut() {
            for parked in transaction.parked.drain(..) {
                fx.answer(parked.token, Answer::Added(parked.add.all(ErrorCode::NotCoordinator)));
            }
        }
        // What the failures set off goes nowhere.
        fx.appends.clear();
        fx.work.clear();
        self.in_flight.clear();
        self.timers.clear();
    }
}
