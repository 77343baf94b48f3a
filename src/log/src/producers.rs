//! What a log knows of its idempotent producers (`ProducerStateManager`): sequence checks, duplicates, open
//! transactions. Pure: time is an argument, the snapshot file is written elsewhere.

mod budget;
mod checks;
mod entry;
mod table;

pub use checks::Checked;
pub use entry::{ProducerBatch, ProducerEntry};

use crate::appending::verification::Verifications;
use budget::Users;
use corelog_base::invariants::{ENTRIES_CHECKED_MAX, Violation, require};
use corelog_base::state_budget::Charge;
use corelog_base::{Instant, Now, Offset, ProducerEpoch, ProducerId, TimestampMs};
use corelog_record::BatchHeader;
use corelog_record::control::EndTxnMarker;
use corelog_record::header::sequence_plus;
use std::collections::BTreeMap;
use table::ProducerTable;

/// How many of a producer's last batches are kept to recognise repeats.
pub const BATCHES_KEPT: usize = 5;

/// A transaction that a marker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTxn {
    /// Whose.
    pub producer: ProducerId,
    /// Its first offset.
    pub first: Offset,
    /// The marker's offset.
    pub last: Offset,
    /// True when it was aborted.
    pub aborted: bool,
}

/// What to restore when a batch that was accepted could not be written.
#[derive(Clone, Debug)]
pub struct Undo {
    producer: ProducerId,
    before: Before,
}

/// A producer's entry before an append.
#[derive(Clone, Debug)]
enum Before {
    /// There was none. With the epoch and base sequence, if a data batch made it.
    Unknown(Option<(ProducerEpoch, i32)>),
    /// The usual case: the append changed only the last batches and the times.
    Batches {
        oldest: Option<ProducerBatch>,
        last_timestamp: TimestampMs,
    },
    Entry(Box<ProducerEntry>),
}

/// A producer's id and epoch, and the base sequence of the batch that made it known to a log.
pub type FirstSequence = (ProducerId, ProducerEpoch, i32);

impl Undo {
    /// `Some` where the log forgets the producer with this batch.
    pub fn first_sequence(&self) -> Option<FirstSequence> {
        let Before::Unknown(Some((epoch, sequence))) = self.before else { return None };
        Some((self.producer, epoch, sequence))
    }
}

/// All producers of one log. Owned by the partition's shard.
#[derive(Clone, Debug, Default)]
pub struct Producers {
    entries: ProducerTable<ProducerEntry>,
    /// First offsets of open transactions.
    open: BTreeMap<i64, i64>,
    /// First and last offsets of ended transactions that the high watermark has not passed.
    ended: BTreeMap<i64, i64>,
    verifying: Verifications,
    charge: Charge,
    users: Users,
}

impl Producers {
    /// In a log that ends at `end`.
    pub(crate) fn invariants(&self, end: Offset) -> Result<(), Violation> {
        for (first, producer) in self.open.iter().take(ENTRIES_CHECKED_MAX) {
            let known = self.entries.get(*producer).and_then(|entry| entry.txn_first_offset);
            require(
                known == Some(Offset(*first)) && *first < end.0,
                "an open transaction has its producer and a record",
            )?;
        }
        for (id, entry) in self.iter().take(ENTRIES_CHECKED_MAX) {
            let is_listed = entry.txn_first_offset.is_none_or(|first| self.open.get(&first.0) == Some(&id.0));
            require(is_listed, "a producer's transaction holds the last stable offset back")?;
            let offsets = entry.batches.iter().map(|batch| batch.last_offset).chain([end]);
            require(
                offsets.is_sorted_by(|earlier, later| earlier < later),
                "a producer's batches ascend within the log",
            )?;
        }
        require(
            self.ended.iter().take(ENTRIES_CHECKED_MAX).all(|(first, last)| first < last),
            "a marker follows its records",
        )
    }

    /// The entry of one producer.
    #[inline]
    pub fn get(&self, producer: ProducerId) -> Option<&ProducerEntry> {
        self.entries.get(producer.0)
    }

    /// All of them, by id.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.entries.iter().map(|(id, entry)| (ProducerId(id), entry))
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// True when there is none.
    pub fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// Sets an entry, as read from a snapshot.
    pub fn load(&mut self, producer: ProducerId, entry: ProducerEntry) {
        if let Some(first) = entry.txn_first_offset {
            self.open.insert(first.0, producer.0);
        }
        *self.entries.get_or_insert_with(producer.0, ProducerEntry::empty) = entry;
    }

    /// True where a producer may have written batches before the few that are known of it.
    pub fn lack_earlier_batches(&self) -> bool {
        let short = self.iter().map(|(_, entry)| entry).filter(|entry| entry.batches.len() < BATCHES_KEPT);
        short.filter_map(|entry| entry.batches.first()).any(|oldest| oldest.first_sequence() != 0)
    }

    /// Takes note of a batch of the log, if it comes right before the oldest that is known of its producer.
    pub fn add_earlier(&mut self, header: &BatchHeader) {
        if let Some(entry) = self.entries.get_mut(header.producer_id().0)
            && let Some(oldest) = entry.batches.first().copied()
            && entry.batches.len() < BATCHES_KEPT
            && entry.epoch == header.producer_epoch()
            && !header.is_control()
            && header.base_sequence() >= 0
            && sequence_plus(header.last_sequence(), 1) == oldest.first_sequence()
        {
            entry.batches.insert(
                0,
                ProducerBatch {
                    last_sequence: header.last_sequence(),
                    last_offset: header.last_offset(),
                    offset_delta: header.last_offset_delta(),
                    timestamp: header.max_timestamp(),
                },
            );
        }
    }

    /// True where `producer` has a transaction open here in `epoch`; with a newer one it may have ended since.
    pub fn has_open(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.get(producer).is_some_and(|e| e.txn_first_offset.is_some() && e.epoch == epoch)
    }

    /// Takes note of a data batch at `base`. `timestamp` is its largest.
    pub fn append(&mut self, header: &BatchHeader, base: Offset, timestamp: TimestampMs) -> Undo {
        let producer = header.producer_id();
        let batch = ProducerBatch {
            last_sequence: header.last_sequence(),
            last_offset: base.plus(i64::from(header.last_offset_delta())),
            offset_delta: header.last_offset_delta(),
            timestamp,
        };
        let before = match self.entries.get_mut(producer.0) {
            Some(entry) if entry.epoch == header.producer_epoch() && !header.is_transactional() => {
                let before = Before::Batches { oldest: entry.add(batch), last_timestamp: entry.last_timestamp };
                (entry.last_timestamp, entry.silent_since) = (timestamp, None);
                return Undo { producer, before };
            }
            Some(entry) => Before::Entry(Box::new(entry.clone())),
            None => Before::Unknown(Some((header.producer_epoch(), header.base_sequence()))),
        };
        let entry = self.entries.get_or_insert_with(producer.0, || new_entry(&mut self.verifying, producer));
        entry.set_epoch(header.producer_epoch());
        entry.add(batch);
        (entry.last_timestamp, entry.silent_since) = (timestamp, None);
        if header.is_transactional() {
            self.verifying.written(header);
        }
        if header.is_transactional() && entry.txn_first_offset.is_none() {
            entry.txn_first_offset = Some(base);
            self.open.insert(base.0, producer.0);
        }
        Undo { producer, before }
    }

    /// Takes note of the marker at `offset`; gives the transaction it ended, if it had any records here.
    pub fn append_marker(
        &mut self,
        header: &BatchHeader,
        marker: EndTxnMarker,
        offset: Offset,
        timestamp: TimestampMs,
    ) -> (Undo, Option<CompletedTxn>) {
        let producer = header.producer_id();
        let before = self.get(producer).cloned().map(Box::new).map_or(Before::Unknown(None), Before::Entry);
        let entry = self.entries.get_or_insert_with(producer.0, || new_entry(&mut self.verifying, producer));
        self.verifying.written(header);
        entry.set_epoch(header.producer_epoch());
        entry.coordinator_epoch = marker.coordinator_epoch;
        (entry.last_timestamp, entry.silent_since) = (timestamp, None);
        let completed = entry.txn_first_offset.take().map(|first| {
            self.open.remove(&first.0);
            self.ended.insert(first.0, offset.0);
            CompletedTxn { producer, first, last: offset, aborted: !marker.commit }
        });
        (Undo { producer, before }, completed)
    }

    /// Takes back an append; the newest goes first.
    pub fn undo(&mut self, Undo { producer, before }: Undo) {
        let before = match before {
            Before::Unknown(_) => None,
            Before::Entry(entry) => Some(entry),
            Before::Batches { oldest, last_timestamp } => {
                // The producer may have expired meanwhile.
                if let Some(entry) = self.entries.get_mut(producer.0) {
                    entry.batches.pop();
                    oldest.into_iter().for_each(|oldest| entry.batches.insert(0, oldest));
                    entry.last_timestamp = last_timestamp;
                }
                return;
            }
        };
        if let Some(first) = self.get(producer).and_then(|e| e.txn_first_offset) {
            self.open.remove(&first.0);
        }
        if let Some(first) = before.as_ref().and_then(|e| e.txn_first_offset) {
            self.ended.remove(&first.0);
            self.open.insert(first.0, producer.0);
        }
        match before {
            Some(entry) => {
                let restored = self.entries.get_or_insert_with(producer.0, || new_entry(&mut self.verifying, producer));
                // The earlier user was released if the producer has expired meanwhile.
                *restored = ProducerEntry { user: restored.user, ..*entry };
            }
            None => {
                self.users.release(self.get(producer).and_then(|entry| entry.user));
                self.entries.remove(producer.0);
            }
        }
    }

    /// The first offset that read_committed may not pass while the high watermark is `high_watermark`: of the
    /// oldest transaction that is open, or whose marker the high watermark has not passed.
    #[inline]
    pub fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        let open = self.open.keys().next();
        let ended = self.ended.iter().find(|(_, last)| **last >= high_watermark.0).map(|(first, _)| first);
        open.into_iter().chain(ended).min().map(|first| Offset(*first))
    }

    /// Where the oldest open transaction begins.
    pub fn first_open(&self) -> Option<Offset> {
        self.open.keys().next().map(|first| Offset(*first))
    }

    /// Forgets ended transactions that the high watermark has passed.
    #[inline]
    pub fn high_watermark_passed(&mut self, high_watermark: Offset) {
        if !self.ended.is_empty() {
            self.ended.retain(|_, last| *last >= high_watermark.0);
        }
    }

    /// The log has been read: its producers have been silent since their last records' timestamps.
    pub fn recovered(&mut self, now: Now) {
        for entry in self.entries.values_mut() {
            entry.silent_since = Some(now.recorded_at(entry.last_timestamp).mono);
        }
    }

    /// Forgets producers that were silent for `expiration_ms` and have no transaction open. Who wrote since the last call
    /// is silent from now on: neither a step of the wall clock nor the timestamps of old records count.
    pub fn expire(&mut self, now: Instant, expiration_ms: i64) {
        self.entries.retain(|entry| {
            let silent_since = *entry.silent_since.get_or_insert(now);
            let stays = entry.txn_first_offset.is_some() || silent_since.plus_ms(expiration_ms) > now;
            if !stays {
                self.users.release(entry.user);
            }
            stays
        });
        self.verifying.expire(now, expiration_ms, |user| self.users.release(user));
        self.users.shrink();
    }

    /// For batches that were lost before their acknowledgement. A retry of one must not count as a duplicate.
    pub fn forget_batches_from(&mut self, offset: Offset) {
        self.entries.values_mut().for_each(|entry| entry.batches.retain(|batch| batch.last_offset < offset));
    }

    /// True if there were any.
    pub(crate) fn forget_open_transactions(&mut self) -> bool {
        let has_open = !self.open.is_empty();
        for producer in std::mem::take(&mut self.open).into_values() {
            self.entries.get_mut(producer).into_iter().for_each(|entry| entry.txn_first_offset = None);
        }
        has_open
    }

    /// Voids all guards: under another leader a marker may have been written.
    pub fn forget_verifications(&mut self) {
        self.verifying.clear(|user| self.users.release(user));
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.entries = ProducerTable::default();
        self.open.clear();
        self.ended.clear();
        self.forget_verifications();
        self.users = Users::default();
    }
}

/// The entry takes over the user of the producer's verification, so that the id is charged once.
fn new_entry(verifying: &mut Verifications, producer: ProducerId) -> ProducerEntry {
    ProducerEntry { user: verifying.user_mut(producer).and_then(Option::take), ..ProducerEntry::empty() }
}

#[cfg(test)]
mod tests;
