//! The batches that wait for one partition, with their producer id and sequence numbers. Pure.
//!
//! One batch is in flight at a time, and the next one grows meanwhile.

use super::Writer;
use crate::message::{SEQUENCE, header};
use bytes::Bytes;
use corelog_base::local::Lock;
use corelog_base::{ErrorCode, Instant, Offset, ProducerEpoch, ProducerId, TimestampMs};
use corelog_record::header::sequence_plus;
use corelog_record::{BatchBuilder, BatchView, Record};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// Why a record is not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// It would be refused again. It is not in the log, unless its topic's settings changed between two attempts.
    Refused,
    /// Its writer is revoked, or its producer id is no longer used. It is not in the log, and never will be.
    Fenced,
    /// It may be in the log, or get there later.
    Unavailable,
}

/// What the records of one batch share.
#[derive(Default)]
struct Outcome {
    result: Cell<Option<Result<Offset, AppendError>>>,
    /// Its bound records were taken out.
    lost_producer: Cell<bool>,
    /// In place of a result: the batch was split before the record with this index.
    halves: OnceCell<(u32, [Rc<Outcome>; 2])>,
    waiting: RefCell<Vec<Waker>>,
    /// By the indexes of their records, until the batch has a result.
    writers: RefCell<Vec<(u32, Writer)>>,
    /// The sorted indexes of the records that were taken out because their writers are revoked.
    revoked: RefCell<Vec<u32>>,
}

/// Completes when a record is committed, with an offset beyond it.
pub struct Receipt {
    outcome: Rc<Outcome>,
    /// In the batch that it was appended to.
    index: u32,
    is_bound: bool,
    is_waiting: bool,
}

impl Outcome {
    fn finish(&self, result: Result<Offset, AppendError>) {
        self.result.set(Some(result));
        self.wake();
    }

    fn wake(&self) {
        self.writers.take();
        self.waiting.take().into_iter().for_each(Waker::wake);
    }
}

impl Receipt {
    pub fn failed(error: AppendError) -> Self {
        let outcome = Rc::new(Outcome { result: Some(Err(error)).into(), ..Outcome::default() });
        Self { outcome, index: 0, is_bound: false, is_waiting: false }
    }

    /// Keeps the record from being sent once `writer` is revoked. It is called right after the append.
    pub fn written_by(self, writer: &Writer) -> Self {
        if self.result().is_none() {
            self.outcome.writers.borrow_mut().push((self.index, writer.clone()));
        }
        self
    }

    /// `None` while the record waits.
    pub fn result(&self) -> Option<Result<Offset, AppendError>> {
        let outcome = self.current();
        let is_over = outcome.result.get().is_some() || outcome.halves.get().is_some();
        if self.is_fenced_in(outcome) { is_over.then_some(Err(AppendError::Fenced)) } else { outcome.result.get() }
    }

    /// That of the last batch that had the record.
    fn current(&self) -> &Rc<Outcome> {
        let mut outcome = &self.outcome;
        while let Some((middle, halves)) = outcome.halves.get().filter(|_| !self.is_fenced_in(outcome)) {
            outcome = &halves[usize::from(self.index >= *middle)];
        }
        outcome
    }

    fn is_fenced_in(&self, outcome: &Outcome) -> bool {
        self.is_bound && outcome.lost_producer.get() || outcome.revoked.borrow().binary_search(&self.index).is_ok()
    }
}

/// Only one task may poll it: a batch has thousands of receipts, and keeps each one's first waker without a search.
impl Future for Receipt {
    type Output = Result<Offset, AppendError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if !Rc::ptr_eq(self.current(), &self.outcome) {
            self.outcome = self.current().clone();
            self.is_waiting = false;
        }
        let result = self.result();
        if result.is_none() && !std::mem::replace(&mut self.is_waiting, true) {
            self.outcome.waiting.borrow_mut().push(cx.waker().clone());
        }
        result.map_or(Poll::Pending, Poll::Ready)
    }
}

struct Batch {
    records: BatchBuilder,
    /// The indexes in the receipts of its records, if it is a part of an earlier batch. It then takes no more.
    indexes: Vec<u32>,
    outcome: Rc<Outcome>,
    deadline: Instant,
}

/// A batch that was sent, and keeps its bytes for a retry.
struct SentBatch {
    bytes: Bytes,
    count: i32,
    indexes: Vec<u32>,
    outcome: Rc<Outcome>,
    deadline: Instant,
    is_retry: bool,
}

/// See the module.
#[derive(Default)]
pub(super) struct Queue {
    sent: Option<SentBatch>,
    open: VecDeque<Batch>,
    /// Its epoch is always 0.
    pub producer: Option<ProducerId>,
    /// Held while a producer id is requested.
    pub identifying: Rc<Lock>,
    sequence: i32,
    /// How many records of a batch that was refused on a retry have no result. Until a part of it takes its sequence
    /// number, an earlier attempt may be in the log.
    in_doubt: i32,
    /// A request or a pause is in progress.
    pub is_busy: bool,
    /// It has given up batches, and the producer has not counted that yet.
    pub has_failed: bool,
    /// When it last gave up batches that were overdue, if it has committed none since.
    pub timed_out_at: Option<Instant>,
    /// A committed offset, and when it was the latest known.
    pub end: Option<(Offset, Instant)>,
}

impl Queue {
    pub fn is_empty(&self) -> bool {
        self.sent.is_none() && self.open.is_empty()
    }

    /// Calls `write` with a batch that has at most `filled_max` bytes, or with a new one.
    pub fn append(
        &mut self,
        filled_max: usize,
        is_bound: bool,
        deadline: Instant,
        write: impl FnOnce(&mut BatchBuilder),
    ) -> Receipt {
        let has_room = |batch: &Batch| batch.records.size() <= filled_max && batch.indexes.is_empty();
        if !self.open.back().is_some_and(has_room) {
            self.open.push_back(Batch::new(Rc::default(), deadline));
        }
        let Some(batch) = self.open.back_mut() else { return Receipt::failed(AppendError::Unavailable) };
        let index = batch.records.count() as u32;
        write(&mut batch.records);
        Receipt { outcome: batch.outcome.clone(), index, is_bound, is_waiting: false }
    }

    /// The batch to send now. `None` without batches or a producer id.
    pub fn next_batch(&mut self) -> Option<Bytes> {
        if self.sent.is_none() {
            let producer = self.producer?;
            let Batch { records, indexes, outcome, deadline } =
                std::iter::from_fn(|| self.open.pop_front()).find_map(Batch::without_revoked)?;
            let count = records.count() as i32;
            let bytes = records.producer(producer, ProducerEpoch(0), self.sequence).build();
            self.sent = Some(SentBatch { bytes, count, indexes, outcome, deadline, is_retry: false });
        }
        self.sent.as_ref().map(|sent| sent.bytes.clone())
    }

    /// Takes the leader's answer, a base offset or an error. Returns whether the batch has to be sent again.
    pub fn complete(&mut self, answer: Result<Offset, ErrorCode>, now: Instant) -> bool {
        use ErrorCode::*;
        let Some(sent) = self.sent.take() else { return false };
        let is_fenced = |error| {
            matches!(error, InvalidProducerEpoch | ProducerFenced | OutOfOrderSequenceNumber | UnknownProducerId)
        };
        let is_of_a_record = |error| matches!(error, MessageTooLarge | RecordListTooLarge | InvalidRecord);
        let is_refusal = |error| is_of_a_record(error) || matches!(error, InvalidTimestamp | InvalidTopicException);
        match answer {
            Ok(base_offset) => {
                let end = base_offset.plus(sent.count.into());
                (self.sequence, self.end) = (sequence_plus(self.sequence, sent.count), Some((end, now)));
                (self.in_doubt, self.timed_out_at) = (0, Option::None);
                sent.outcome.finish(Ok(end));
            }
            Err(error) if is_fenced(error) && !sent.is_retry && self.in_doubt == 0 => self.change_producer(Some(sent)),
            Err(error) if is_refusal(error) && (!sent.is_retry || self.in_doubt == 0) => {
                self.in_doubt = if sent.is_retry { sent.count } else { self.in_doubt };
                if is_of_a_record(error) && sent.count > 1 { self.split(&sent) } else { self.refuse(&sent) }
            }
            // An earlier attempt may have been appended, and under another producer id it would be there twice.
            Err(error) if is_fenced(error) || is_refusal(error) => {
                self.sent = Some(sent);
                self.fail();
            }
            Err(_) => self.sent = Some(SentBatch { is_retry: true, ..sent }),
        }
        self.sent.is_some()
    }

    /// Whether the oldest batch has waited too long.
    pub fn is_overdue(&self, now: Instant) -> bool {
        let oldest = self.sent.as_ref().map(|sent| sent.deadline).or(self.open.front().map(|batch| batch.deadline));
        oldest.is_some_and(|deadline| deadline <= now)
    }

    /// Gives up all batches. A later one must not succeed, or a client's next message would overtake the failed one.
    pub fn fail(&mut self) {
        (self.producer, self.sequence, self.in_doubt, self.has_failed) = (None, 0, 0, true);
        let outcomes =
            self.sent.take().map(|sent| sent.outcome).into_iter().chain(self.open.drain(..).map(|it| it.outcome));
        outcomes.for_each(|outcome| outcome.finish(Err(AppendError::Unavailable)));
    }

    fn refuse(&mut self, sent: &SentBatch) {
        sent.outcome.finish(Err(AppendError::Refused));
        match self.in_doubt {
            0 => {}
            // The leader could take the next batch for a duplicate of the earlier attempt.
            count if count == sent.count => self.change_producer(None),
            _ => self.in_doubt -= sent.count,
        }
    }

    /// Keeps the records for the next producer id, except those that are bound to this one.
    fn change_producer(&mut self, sent: Option<SentBatch>) {
        (self.producer, self.sequence, self.in_doubt) = (None, 0, 0);
        let open = std::mem::take(&mut self.open).into_iter();
        let open = open.map(|it| (it.records.build(), it.indexes, it.outcome, it.deadline));
        let first = sent.map(|it| (it.bytes, it.indexes, it.outcome, it.deadline));
        for (bytes, indexes, outcome, deadline) in first.into_iter().chain(open) {
            outcome.lost_producer.set(true);
            let mut kept = Batch::new(outcome, deadline);
            kept.copy(&bytes, &indexes, |_, record| header(record, SEQUENCE).is_none());
            if kept.records.is_empty() {
                kept.outcome.finish(Err(AppendError::Fenced));
            } else {
                self.open.push_back(kept);
            }
        }
    }

    /// Sends each half of a refused batch by itself, so that one client's record does not fail those of others.
    fn split(&mut self, sent: &SentBatch) {
        let middle = receipt_index(&sent.indexes, sent.count as usize / 2);
        let mut halves = [(); 2].map(|()| Batch::new(Rc::default(), sent.deadline));
        halves[0].copy(&sent.bytes, &sent.indexes, |index, _| index < middle);
        halves[1].copy(&sent.bytes, &sent.indexes, |index, _| index >= middle);
        for (index, writer) in sent.outcome.writers.take() {
            halves[usize::from(index >= middle)].outcome.writers.borrow_mut().push((index, writer));
        }
        let _ = sent.outcome.halves.set((middle, halves.each_ref().map(|half| half.outcome.clone())));
        sent.outcome.wake();
        halves.into_iter().rev().for_each(|half| self.open.push_front(half));
    }
}

impl Batch {
    fn new(outcome: Rc<Outcome>, deadline: Instant) -> Self {
        Self { records: BatchBuilder::new(Offset::ZERO), indexes: Vec::new(), outcome, deadline }
    }

    /// `None` if no record is left.
    fn without_revoked(self) -> Option<Self> {
        let is_revoked = |(index, writer): &(u32, Writer)| writer.revocation().is_revoked().then_some(*index);
        let revoked = Vec::from_iter(self.outcome.writers.borrow().iter().filter_map(is_revoked));
        if revoked.is_empty() {
            return Some(self);
        }
        let mut kept = Self::new(self.outcome, self.deadline);
        kept.copy(&self.records.build(), &self.indexes, |index, _| revoked.binary_search(&index).is_err());
        kept.outcome.revoked.replace(revoked);
        if kept.records.is_empty() {
            kept.outcome.finish(Err(AppendError::Fenced));
            return None;
        }
        Some(kept)
    }

    /// Adds some records of an earlier batch.
    fn copy(&mut self, bytes: &[u8], indexes: &[u32], is_wanted: impl Fn(u32, &Record<'_>) -> bool) {
        let Ok(batch) = BatchView::parse(bytes) else { return };
        let records = batch.records().flatten().enumerate().map(|(at, record)| (receipt_index(indexes, at), record));
        for (index, record) in records.filter(|(index, record)| is_wanted(*index, record)) {
            let headers =
                record.headers.iter().filter_map(|(name, value)| Some((std::str::from_utf8(name).ok()?, value)));
            let timestamp = TimestampMs(batch.header().base_timestamp().0 + record.timestamp_delta);
            self.records.append(timestamp, record.key, record.value, &headers.collect::<Vec<_>>());
            self.indexes.push(index);
        }
    }
}

fn receipt_index(indexes: &[u32], at: usize) -> u32 {
    indexes.get(at).copied().unwrap_or(at as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(0);

    fn queue() -> Queue {
        Queue { producer: Some(ProducerId(1)), ..Queue::default() }
    }

    fn append(queue: &mut Queue, is_bound: bool) -> Receipt {
        let headers = Vec::from_iter(is_bound.then_some((SEQUENCE, Some(&b"1"[..]))));
        queue.append(1000, is_bound, Instant(10), |batch| batch.append(TimestampMs(1), None, None, &headers))
    }

    /// Its producer id, first sequence number and count.
    fn next(queue: &mut Queue) -> (i64, i32, i32) {
        let bytes = queue.next_batch().unwrap();
        let header = BatchView::parse_checked(&bytes).unwrap().header();
        (header.producer_id().0, header.base_sequence(), header.count())
    }

    #[test]
    fn a_retry_repeats_the_batch_while_the_next_one_grows() {
        let mut queue = queue();
        let first = append(&mut queue, false);
        assert_eq!(next(&mut queue), (1, 0, 1));
        let later = [append(&mut queue, false), append(&mut queue, true)];
        assert!(queue.complete(Err(ErrorCode::NotLeaderOrFollower), NOW));
        assert_eq!((next(&mut queue), first.result()), ((1, 0, 1), None));
        assert!(!queue.complete(Ok(Offset(7)), NOW));
        assert_eq!((first.result(), later[0].result()), (Some(Ok(Offset(8))), None));
        assert_eq!(next(&mut queue), (1, 1, 2));
    }

    #[test]
    fn a_fenced_producer_loses_only_the_records_that_are_bound_to_it() {
        let mut queue = queue();
        let (free, bound) = (append(&mut queue, false), append(&mut queue, true));
        next(&mut queue);
        let queued = append(&mut queue, true);
        queue.complete(Err(ErrorCode::InvalidProducerEpoch), NOW);
        queue.producer = Some(ProducerId(2));
        let rebound = append(&mut queue, true);
        for sequence in [0, 1] {
            assert_eq!(next(&mut queue), (2, sequence, 1));
            queue.complete(Ok(Offset(sequence.into())), NOW);
        }
        let fenced = Err(AppendError::Fenced);
        assert_eq!(
            [free, bound, queued, rebound].map(|it| it.result().unwrap()),
            [Ok(Offset(1)), fenced, fenced, Ok(Offset(2))]
        );
    }

    #[test]
    fn a_revoked_writers_record_is_not_sent_under_the_next_producer_id() {
        let (mut queue, writers) = (queue(), [Writer::default(), Writer::default()]);
        let receipts = writers.each_ref().map(|writer| append(&mut queue, false).written_by(writer));
        assert_eq!(next(&mut queue), (1, 0, 2));
        queue.complete(Err(ErrorCode::InvalidProducerEpoch), NOW);
        writers[0].revocation().revoke();
        queue.producer = Some(ProducerId(2));
        assert!(next(&mut queue) == (2, 0, 1) && !writers[1].is_idle());
        queue.complete(Ok(Offset(0)), NOW);
        assert!(writers.iter().all(Writer::is_idle));
        assert_eq!(receipts.map(|it| it.result().unwrap()), [Err(AppendError::Fenced), Ok(Offset(1))]);
    }

    #[test]
    fn an_invalid_record_fails_alone_and_the_others_keep_their_order() {
        for (invalid, is_fenced) in (1..7).flat_map(|invalid| [(invalid, false), (invalid, true)]) {
            let (mut queue, mut log) = (queue(), Vec::new());
            let mut receipts = vec![append(&mut queue, true)];
            for value in 1..7_u8 {
                let write = |batch: &mut BatchBuilder| batch.append(TimestampMs(1), None, Some(&[value]), &[]);
                receipts.push(queue.append(1000, false, Instant(10), write));
            }
            if is_fenced {
                next(&mut queue);
                queue.complete(Err(ErrorCode::InvalidProducerEpoch), NOW);
                queue.producer = Some(ProducerId(2));
            }
            while let Some(bytes) = queue.next_batch() {
                let batch = BatchView::parse(&bytes).unwrap();
                let values = Vec::from_iter(batch.records().filter_map(|it| Some(it.unwrap().value?[0])));
                let is_valid = !values.contains(&invalid);
                log.extend(values.into_iter().filter(|_| is_valid));
                queue.complete(if is_valid { Ok(Offset(0)) } else { Err(ErrorCode::InvalidRecord) }, NOW);
            }
            assert_eq!(log, Vec::from_iter((1..7).filter(|it| *it != invalid)));
            let mut expected = [None; 7];
            expected[0] = is_fenced.then_some(AppendError::Fenced);
            expected[usize::from(invalid)] = Some(AppendError::Refused);
            assert_eq!(Vec::from_iter(receipts.iter().map(|it| it.result().unwrap().err())), expected);
        }
    }

    /// Two records, whose batch times out and is then refused.
    fn refused_on_a_retry() -> (Queue, [Receipt; 2]) {
        let mut queue = queue();
        let receipts = [append(&mut queue, false), append(&mut queue, false)];
        for error in [ErrorCode::RequestTimedOut, ErrorCode::InvalidRecord] {
            assert_eq!(next(&mut queue), (1, 0, 2));
            queue.complete(Err(error), NOW);
        }
        (queue, receipts)
    }

    #[test]
    fn a_batch_that_is_refused_on_a_retry_is_split_under_its_sequence_number() {
        let (refused, unavailable) = (Err(AppendError::Refused), Err(AppendError::Unavailable));
        for (second_answer, second_result, producer) in [
            (Ok(Offset(0)), Ok(Offset(1)), Some(ProducerId(1))),
            (Err(ErrorCode::InvalidRecord), refused, None),
            // The first attempt is in the log.
            (Err(ErrorCode::OutOfOrderSequenceNumber), unavailable, None),
        ] {
            let (mut queue, receipts) = refused_on_a_retry();
            for answer in [Err(ErrorCode::InvalidRecord), second_answer] {
                assert_eq!(next(&mut queue), (1, 0, 1));
                queue.complete(answer, NOW);
            }
            assert_eq!(receipts.map(|it| it.result().unwrap()), [refused, second_result]);
            assert_eq!((queue.producer, queue.in_doubt), (producer, 0));
        }
    }

    #[test]
    fn a_batch_that_may_be_in_the_log_is_never_sent_under_another_producer_id() {
        let mut queue = queue();
        let first = append(&mut queue, true);
        next(&mut queue);
        let second = append(&mut queue, false);
        queue.complete(Err(ErrorCode::RequestTimedOut), NOW);
        assert!(queue.is_overdue(Instant(10)) && !queue.is_overdue(Instant(9)));
        queue.complete(Err(ErrorCode::InvalidProducerEpoch), NOW);
        assert_eq!([first.result(), second.result()], [Some(Err(AppendError::Unavailable)); 2]);
        assert!(queue.is_empty() && queue.has_failed);
    }
}
