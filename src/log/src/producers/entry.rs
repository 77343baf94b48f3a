//! What a log knows of one producer.

use super::BATCHES_KEPT;
use arrayvec::ArrayVec;
use corelog_base::state_budget::AccountId;
use corelog_base::{Instant, Offset, ProducerEpoch, TimestampMs};

/// One batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The offset of its last record.
    pub last_offset: Offset,
    /// Last offset minus first.
    pub offset_delta: i32,
    /// Its largest timestamp.
    pub timestamp: TimestampMs,
}

impl ProducerBatch {
    /// The sequence number of its first record, before which the numbers may have wrapped.
    pub fn first_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        if first >= 0 { first as i32 } else { (first + i64::from(i32::MAX) + 1) as i32 }
    }

    /// The offset of its first record.
    pub fn first_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }
}

/// What is known of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// The newest epoch seen.
    pub epoch: ProducerEpoch,
    /// The last batches of that epoch, oldest first; at most [`BATCHES_KEPT`].
    pub batches: ArrayVec<ProducerBatch, BATCHES_KEPT>,
    /// The epoch of the transaction coordinator that wrote the last marker; -1 before one.
    pub coordinator_epoch: i32,
    /// The timestamp of the last batch or marker.
    pub last_timestamp: TimestampMs,
    /// Where the open transaction begins.
    pub txn_first_offset: Option<Offset>,
    /// Since when it has been silent; none where it wrote since that was last looked at.
    pub silent_since: Option<Instant>,
    /// Who is charged for it. It is not stored, so a loaded or replicated producer has none.
    pub user: Option<AccountId>,
}

impl ProducerEntry {
    pub(super) fn empty() -> Self {
        Self {
            epoch: ProducerEpoch(-1),
            batches: ArrayVec::new(),
            coordinator_epoch: -1,
            last_timestamp: TimestampMs::NONE,
            txn_first_offset: None,
            silent_since: None,
            user: None,
        }
    }

    /// The last sequence number; -1 when none is known.
    pub fn last_sequence(&self) -> i32 {
        self.batches.last().map_or(-1, |b| b.last_sequence)
    }

    pub(super) fn set_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.batches.clear();
            self.epoch = epoch;
        }
    }

    /// Returns the oldest batch if it had to make room.
    pub(super) fn add(&mut self, batch: ProducerBatch) -> Option<ProducerBatch> {
        match <&mut [ProducerBatch; BATCHES_KEPT]>::try_from(self.batches.as_mut_slice()) {
            Ok(all) => {
                let oldest = all[0];
                all.copy_within(1.., 0);
                all[BATCHES_KEPT - 1] = batch;
                Some(oldest)
            }
            Err(_) => {
                self.batches.push(batch);
                None
            }
        }
    }
}
