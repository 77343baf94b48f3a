//! Step one of an append: check, assign offsets, queue. Nothing is written here and nothing blocks.

use crate::appending::check::{Checked, check};
use crate::appending::effort::Effort;
use crate::appending::queue::{Head, Queued, QueuedBatch};
use crate::appending::validate::{Refusal, Stamp, Terms, Validated};
use crate::appending::verification::{Guard, Seen, Verification};
use crate::config::TimestampType;
use crate::core::Log;
use crate::error::AppendError;
use crate::format::scan::Scanned;
use crate::format::snapshot;
use crate::format::txn_index::AbortedTxn;
use crate::producers::{self, ProducerBatch, Producers, Undo};
use crate::segment::{BatchMeta, Tail};
use bytes::{Buf, Bytes};
use corelog_base::state_budget::AccountId;
use corelog_base::{Instant, LeaderEpoch, Now, Offset, TimestampMs};
use corelog_record::control::EndTxnMarker;
use corelog_record::header::PATCHED_HEAD_LEN;
use corelog_record::{BatchHeader, BatchView, HEADER_LEN};

/// Who appends (`AppendOrigin`): it decides what is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: everything is checked.
    Client,
    /// A group, transaction or share coordinator, transaction markers too.
    Coordinator,
    /// The metadata quorum's leader: batches carry offsets and epoch already.
    RaftLeader,
    /// A transaction marker whose epoch is above that of the transaction's data (`transaction.version` 2).
    RaisedMarker,
    /// A leader's bytes on a follower: taken as they are.
    Replication,
}

/// What an append got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// The first record's offset (of the original append when it is a repeat).
    pub first_offset: Offset,
    /// The last record's offset.
    pub last_offset: Offset,
    /// The broker's time in the batch: NONE unless the topic has LogAppendTime. A repeat carries the original's
    /// largest timestamp.
    pub log_append_time: TimestampMs,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// A repeat of one of the producer's last five batches: nothing was appended.
    pub duplicate: bool,
    /// Bytes appended.
    pub bytes: u32,
}

/// One checked batch.
pub(crate) struct Incoming {
    /// As it came.
    pub bytes: Bytes,
    /// As it will stand in the log, but for offset, epoch and stamp.
    pub header: BatchHeader,
    pub validated: Validated,
    pub marker: Option<(EndTxnMarker, TimestampMs)>,
}

impl Incoming {
    /// Bytes it will take in the log.
    pub(crate) fn size(&self) -> usize {
        self.validated.rebuilt.as_ref().map_or(self.bytes.len(), |(_, body)| HEADER_LEN + body.len())
    }

    /// What is written: a patched head, and the rest as it came where it stays so.
    fn take_parts(&mut self, base: Offset, epoch: LeaderEpoch) -> (Head, Bytes) {
        self.header.assign(base, epoch);
        if let Some((_, body)) = self.validated.rebuilt.take() {
            return (Head::Header(Box::new(self.header)), body);
        }
        let mut rest = std::mem::take(&mut self.bytes);
        let Some(stamp) = self.validated.stamp else {
            rest.advance(PATCHED_HEAD_LEN);
            return (Head::assigned(&self.header), rest);
        };
        match stamp {
            Stamp::AppendTime(time) => self.header.stamp(true, time),
            Stamp::MaxTimestamp(max) => self.header.stamp(false, max),
        }
        rest.advance(HEADER_LEN);
        self.header.seal(&rest);
        (Head::Header(Box::new(self.header)), rest)
    }
}

impl Log {
    /// Accepts records as the partition's leader in `epoch`: exactly one batch from a client, one or more
    /// otherwise. Offsets follow the log's end; base offset and epoch are patched in front of the received bytes,
    /// which are not copied. They may be part of a transaction, as sure as `verification` says.
    ///
    /// # Errors
    /// See [`AppendError`]; nothing changed then.
    pub fn append_verified(
        &mut self,
        records: Bytes,
        origin: AppendOrigin,
        verification: Verification,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<AppendInfo, AppendError> {
        if self.is_offline() {
            return Err(AppendError::Offline);
        }
        if self.health.is_full() {
            return Err(AppendError::DiskFull);
        }
        let terms = Terms { origin, epoch, now: now.wall, effort: Effort::Full };
        match check(&records, terms, &self.config) {
            Ok(checked) => self.append_checked(checked.verified(verification), epoch, now),
            Err(Refusal::Append(error)) => Err(error),
            Err(Refusal::TooMuch) => Err(AppendError::Unexpected("batch validation exceeded its size limit".into())),
        }
    }

    /// The rest of [`Self::append_verified`], for records whose check is done.
    ///
    /// # Errors
    /// See [`AppendError`]; nothing changed then.
    pub fn append_checked(
        &mut self,
        checked: Checked,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<AppendInfo, AppendError> {
        if self.is_offline() {
            return Err(AppendError::Offline);
        }
        let Checked { batches: mut incoming, origin, verification, user } = checked;
        // A retry needs no room, and refusing it could make its producer write it twice.
        let is_retry = |batch: &Incoming| origin == AppendOrigin::Client && self.producers.is_repeat(&batch.header);
        if self.health.is_full() && !incoming.iter().any(is_retry) {
            return Err(AppendError::DiskFull);
        }
        let total: usize = incoming.iter().map(Incoming::size).sum();
        if total > self.config.segment_bytes as usize {
            return Err(AppendError::LargerThanSegment { size: total, max: self.config.segment_bytes });
        }
        // A client sends exactly one batch.
        let new_producer = match incoming.first() {
            Some(batch) if origin == AppendOrigin::Client && batch.header.has_producer() => {
                self.producers.admit(batch.header.producer_id(), user, &self.config.producer_budget)?
            }
            _ => None,
        };
        if verification != Verification::Off {
            let verified = check_verified(&mut self.producers, &incoming, verification, now.mono);
            self.charge_producers();
            self.producers.attribute(new_producer.as_ref());
            verified?;
        }
        if let Some(original) = check_producers(&self.producers, &incoming, origin)? {
            return Ok(self.repeat_of(&original));
        }
        let first_offset = self.end_offset();
        self.epochs_unwritten |= self.epochs.note(epoch, first_offset);
        let mut append_time = TimestampMs::NONE;
        for batch in &mut incoming {
            let parts = batch.take_parts(self.end_offset(), epoch);
            if self.config.timestamp_type == TimestampType::LogAppendTime {
                append_time = batch.header.max_timestamp();
            }
            self.accept(&batch.header, parts, batch.validated.max_timestamp, batch.marker, now);
        }
        self.producers.attribute(new_producer.as_ref());
        self.check_invariants();
        Ok(AppendInfo {
            first_offset,
            last_offset: self.end_offset().plus(-1),
            log_append_time: append_time,
            log_start_offset: self.start,
            duplicate: false,
            bytes: total as u32,
        })
    }

    /// Begins to make sure of a transaction before its first batch comes: the guard to ask the coordinator under; none
    /// where it is open here.
    ///
    /// # Errors
    /// INVALID_PRODUCER_EPOCH, [`AppendError::TooManyProducers`].
    pub fn begin_verification(&mut self, seen: Seen, user: Option<AccountId>) -> Result<Option<Guard>, AppendError> {
        let new_producer = self.producers.admit(seen.producer, user, &self.config.producer_budget)?;
        let guard = self.producers.begin_verification(seen);
        self.charge_producers();
        self.producers.attribute(new_producer.as_ref());
        guard
    }

    fn repeat_of(&self, original: &ProducerBatch) -> AppendInfo {
        AppendInfo {
            first_offset: original.first_offset(),
            last_offset: original.last_offset,
            log_append_time: original.timestamp,
            log_start_offset: self.start,
            duplicate: true,
            bytes: 0,
        }
    }

    /// Queues one batch whose header is final, rolling first if it does not fit.
    pub(crate) fn accept(
        &mut self,
        header: &BatchHeader,
        (head, rest): (Head, Bytes),
        max_timestamp: TimestampMs,
        marker: Option<(EndTxnMarker, TimestampMs)>,
        now: Now,
    ) {
        let size = (head.as_slice().len() + rest.len()) as u32;
        let meta = BatchMeta { base: header.base_offset(), last: header.last_offset(), size, max_timestamp };
        if self.accepted.should_roll(self.accepted_base, &meta, &self.config, now.wall) {
            // A gap in fetched offsets goes inside the segment. Between two segments it would look like a lost end.
            let end = self.end_offset();
            self.accept_roll(if meta.last.since(end) > i64::from(i32::MAX) { meta.base } else { end }, now.wall);
        }
        let (undo, aborted) = note_producer(&mut self.producers, header, max_timestamp, marker);
        self.charge_producers();
        self.accepted.advance(&meta, self.config.index_interval_bytes);
        self.enqueue(QueuedBatch { head, rest, meta, undo, aborted: aborted.map(Box::new) });
    }

    /// Queues a roll: the next batch begins the segment `base`.
    pub(crate) fn accept_roll(&mut self, base: Offset, now: TimestampMs) {
        let snapshot = snapshot::encode(&self.producers);
        self.queue.push_back(Queued::Roll { base, snapshot, created: now });
        self.accepted_base = base;
        self.accepted = Tail::empty(base, now);
    }
}

/// The transaction marker in a control batch, with its timestamp.
pub(crate) fn marker_of(batch: &BatchView<'_>) -> Option<(EndTxnMarker, TimestampMs)> {
    let header = batch.header();
    if !header.is_control() || !header.has_producer() {
        return None;
    }
    let record = batch.records().next()?.ok()?;
    let timestamp = TimestampMs(header.base_timestamp().0.wrapping_add(record.timestamp_delta));
    EndTxnMarker::of(&record).map(|marker| (marker, timestamp))
}

/// Checks that the transaction coordinator knows of the batches' transactions.
fn check_verified(
    producers: &mut Producers,
    incoming: &[Incoming],
    verification: Verification,
    now: Instant,
) -> Result<(), AppendError> {
    let data = incoming.iter().filter(|b| b.header.has_producer() && b.marker.is_none());
    for batch in data.filter(|b| b.header.is_transactional()) {
        if !producers.is_repeat(&batch.header) {
            producers.check_verified(&batch.header, verification, now)?;
        }
    }
    Ok(())
}

/// Checks the batches against the state of their producers. A repeat ends the append: `Some` original.
fn check_producers(
    producers: &Producers,
    incoming: &[Incoming],
    origin: AppendOrigin,
) -> Result<Option<ProducerBatch>, AppendError> {
    for batch in incoming.iter().filter(|b| b.header.has_producer()) {
        match batch.marker {
            Some((marker, _)) => producers.check_marker(&batch.header, marker, origin)?,
            None => {
                if let producers::Checked::Duplicate(original) = producers.check(&batch.header, origin)? {
                    return Ok(Some(original));
                }
            }
        }
    }
    Ok(None)
}

/// Takes note of a batch's producer, if it has one. Gives how to take that back, and the transaction that the batch
/// aborted, which belongs in the segment's transaction index.
fn note_producer(
    producers: &mut Producers,
    header: &BatchHeader,
    max_timestamp: TimestampMs,
    marker: Option<(EndTxnMarker, TimestampMs)>,
) -> (Option<Undo>, Option<AbortedTxn>) {
    if !header.has_producer() {
        return (None, None);
    }
    match marker {
        Some((marker, timestamp)) => {
            let (undo, ended) = producers.append_marker(header, marker, header.base_offset(), timestamp);
            let aborted = ended.filter(|txn| txn.aborted).map(|txn| AbortedTxn {
                producer: txn.producer,
                first: txn.first,
                last: txn.last,
                last_stable: producers.first_open().unwrap_or(txn.last.plus(1)),
            });
            (Some(undo), aborted)
        }
        // An empty control batch is what compaction left of a marker.
        None if header.is_control() => (None, None),
        None => (Some(producers.append(header, header.base_offset(), max_timestamp)), None),
    }
}

/// The producer's part of reading a batch back from disk: as [`note_producer`], markers looked up in the batch.
pub(crate) fn replay_producer(producers: &mut Producers, batch: &Scanned<'_>) -> Option<AbortedTxn> {
    let header = batch.header.as_ref()?;
    note_producer(producers, header, header.max_timestamp(), batch.whole.as_ref().and_then(marker_of)).1
}
