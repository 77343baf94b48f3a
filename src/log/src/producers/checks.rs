//! Whether a batch or marker may be appended: epochs, sequence numbers, duplicates and transaction verification.

use super::{ProducerBatch, ProducerEntry, Producers};
use crate::appending::append::AppendOrigin;
use crate::appending::verification::{Guard, Seen, Verification};
use crate::error::AppendError;
use corelog_base::{Instant, ProducerEpoch, ProducerId};
use corelog_record::BatchHeader;
use corelog_record::control::EndTxnMarker;
use corelog_record::header::sequence_plus;

/// The outcome of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Checked {
    /// Append it.
    Fresh,
    /// It is in the log already; this is what it got then.
    Duplicate(ProducerBatch),
}

impl Producers {
    /// True where a client's batch repeats one of the last ones.
    pub fn is_repeat(&self, header: &BatchHeader) -> bool {
        self.get(header.producer_id()).is_some_and(|entry| repeat_of(entry, header).is_some())
    }

    /// Begins to make sure of a transaction that has nothing here yet (`UnifiedLog.maybeStartTransactionVerification`):
    /// the guard to ask the coordinator under; none where it is open here.
    ///
    /// # Errors
    /// INVALID_PRODUCER_EPOCH.
    pub fn begin_verification(&mut self, seen: Seen) -> Result<Option<Guard>, AppendError> {
        self.check_epoch(seen.producer, seen.epoch, AppendOrigin::Client)?;
        let open = self.has_open(seen.producer, seen.epoch);
        Ok((!open).then(|| self.verifying.begin(seen)))
    }

    /// A batch of a transaction that is not open here needs the guard under which the coordinator was asked. Repeats of
    /// what is in the log do not come here.
    ///
    /// # Errors
    /// [`AppendError::Unverified`] with the guard to ask under; INVALID_PRODUCER_EPOCH; INVALID_TXN_STATE.
    pub fn check_verified(
        &mut self,
        header: &BatchHeader,
        verification: Verification,
        at: Instant,
    ) -> Result<(), AppendError> {
        let (producer, epoch) = (header.producer_id(), header.producer_epoch());
        if !header.is_transactional() || self.has_open(producer, epoch) {
            return Ok(());
        }
        match verification {
            Verification::Off => Ok(()),
            Verification::Wanted { raises_epochs } => {
                let sequence = header.base_sequence();
                let guard = self.begin_verification(Seen { producer, epoch, sequence, at, raises_epochs })?;
                guard.map_or(Ok(()), |guard| Err(AppendError::Unverified(guard)))
            }
            Verification::Given(guard) => {
                self.check_epoch(producer, epoch, AppendOrigin::Client)?;
                let holds = self.verifying.holds(producer, guard);
                if holds { Ok(()) } else { Err(AppendError::InvalidTxnState(producer)) }
            }
        }
    }

    /// Whether a data batch may be appended (`ProducerAppendInfo.maybeValidateDataBatch`). Changes nothing.
    pub fn check(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<Checked, AppendError> {
        let producer = header.producer_id();
        let entry = self.get(producer);
        if origin == AppendOrigin::Client
            && let Some(batch) = entry.and_then(|entry| repeat_of(entry, header))
        {
            return Ok(Checked::Duplicate(batch));
        }
        check_epoch(entry, producer, header.producer_epoch(), origin)?;
        if origin == AppendOrigin::Client {
            self.verifying.check_sequence(header, entry)?;
        }
        let Some(entry) = entry else { return Ok(Checked::Fresh) };
        if origin == AppendOrigin::Client {
            check_sequence(entry, header)?;
        }
        if entry.txn_first_offset.is_some() && !header.is_transactional() && !header.is_control() {
            return Err(AppendError::InvalidTxnState(producer));
        }
        Ok(Checked::Fresh)
    }

    fn check_epoch(
        &self,
        producer: ProducerId,
        incoming: ProducerEpoch,
        origin: AppendOrigin,
    ) -> Result<(), AppendError> {
        check_epoch(self.get(producer), producer, incoming, origin)
    }

    /// Whether a marker may be appended: neither its producer epoch nor its coordinator epoch is an old one.
    pub fn check_marker(
        &self,
        header: &BatchHeader,
        marker: EndTxnMarker,
        origin: AppendOrigin,
    ) -> Result<(), AppendError> {
        let producer = header.producer_id();
        self.check_epoch(producer, header.producer_epoch(), origin)?;
        self.check_raised(header, origin)?;
        let current = self.get(producer).map_or(-1, |e| e.coordinator_epoch);
        if current > marker.coordinator_epoch && origin != AppendOrigin::Replication {
            return Err(AppendError::TransactionCoordinatorFenced { incoming: marker.coordinator_epoch, current });
        }
        Ok(())
    }

    /// The marker of a transaction whose end raises the epoch has an epoch above that of its data. An equal one is the
    /// same marker again, which does no harm where nothing is open, and would end the next transaction where it is.
    fn check_raised(&self, header: &BatchHeader, origin: AppendOrigin) -> Result<(), AppendError> {
        let (producer, incoming) = (header.producer_id(), header.producer_epoch());
        match self.get(producer) {
            Some(entry)
                if origin == AppendOrigin::RaisedMarker
                    && entry.epoch == incoming
                    && entry.txn_first_offset.is_some()
                    && incoming.0 != i16::MAX =>
            {
                Err(AppendError::InvalidProducerEpoch { producer, incoming, current: entry.epoch })
            }
            _ => Ok(()),
        }
    }
}

#[inline]
fn check_epoch(
    entry: Option<&ProducerEntry>,
    producer: ProducerId,
    incoming: ProducerEpoch,
    origin: AppendOrigin,
) -> Result<(), AppendError> {
    // A producer that is not known has the epoch -1, as for Kafka.
    let current = entry.map_or(ProducerEpoch(-1), |entry| entry.epoch);
    if incoming < current && origin != AppendOrigin::Replication {
        return Err(AppendError::InvalidProducerEpoch { producer, incoming, current });
    }
    Ok(())
}

/// The batch among the last ones that `header` repeats.
fn repeat_of(entry: &ProducerEntry, header: &BatchHeader) -> Option<ProducerBatch> {
    let (first, last) = (header.base_sequence(), header.last_sequence());
    let same = |b: &&ProducerBatch| b.last_sequence == last && b.first_sequence() == first;
    entry.batches.iter().find(same).filter(|_| header.producer_epoch() == entry.epoch).copied()
}

/// `ProducerAppendInfo.checkSequence` for a producer that is known.
fn check_sequence(entry: &ProducerEntry, header: &BatchHeader) -> Result<(), AppendError> {
    let incoming = header.base_sequence();
    let last = entry.last_sequence();
    let in_order = if entry.epoch.0 == -1 {
        true
    } else if header.producer_epoch() != entry.epoch {
        incoming == 0
    } else {
        // After a marker nothing of this epoch is kept: -1, and the next is 0.
        incoming == if last == -1 { 0 } else { sequence_plus(last, 1) }
    };
    if in_order {
        Ok(())
    } else {
        Err(AppendError::OutOfOrderSequence { producer: header.producer_id(), incoming, last })
    }
}
