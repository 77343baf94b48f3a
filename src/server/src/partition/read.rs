//! Reads for a fetch: ranges of segment files, up to the offset that the reader may see.

use super::Partition;
use super::ask::{ConsumerAsk, Fetched, ReadAsk, Reader};
use super::error::read_code;
use super::state::State;
use super::unreadable::Place;
use corelog_base::{ErrorCode, LeaderEpoch, Offset};
use corelog_log::{EpochEnd, Read, ReadError, ReadPlan};
use std::ops::ControlFlow;

impl Partition {
    /// Reads from `ask.offset`. With `at_least_one` a first batch larger than the limit is returned
    /// whole, so that every consumer gets on.
    pub async fn read(&self, ask: ReadAsk, at_least_one: bool) -> Fetched {
        self.read_replica(ask, at_least_one, false).await
    }

    /// [`Self::read`] without a wait, for a reader near the end of the log. `None` where that method is needed.
    #[inline]
    pub fn try_read(&self, ask: &ReadAsk, or_follower: bool) -> Option<Fetched> {
        let state = self.state.borrow();
        if state.log.is_replacing() || refusal(&state, ask, or_follower).is_some() {
            return None;
        }
        let (fetched, upto) = (told(&state, ask.reader), readable_end(&state, ask.reader));
        if ask.offset >= upto {
            return Some(fetched);
        }
        if ask.reader == Reader::CommittedConsumer && state.log.may_have_recent_aborts() {
            return None;
        }
        drop(state);
        let records = self.with_log(|log| log.read_recent(ask.offset, ask.max_bytes, upto))?;
        self.note_served(ask.offset);
        self.note_read(Place::Offset(ask.offset));
        Some(Fetched { records: Some(records), ..fetched })
    }

    /// [`Self::read`] for a consumer, which may read from a follower or be sent to one.
    pub async fn read_for_consumer(&self, ask: ConsumerAsk, at_least_one: bool) -> Fetched {
        let ConsumerAsk { read, or_follower, same_rack } = ask;
        let preferred_replica =
            same_rack.and_then(|brokers| self.with_isr(|isr| isr.read_replica(&brokers, read.offset))?);
        if preferred_replica.is_none() {
            return self.read_replica(read, at_least_one, or_follower).await;
        }
        let state = self.state.borrow();
        refusal(&state, &read, false).unwrap_or(Fetched { preferred_replica, ..told(&state, read.reader) })
    }

    async fn read_replica(&self, ask: ReadAsk, at_least_one: bool, or_follower: bool) -> Fetched {
        loop {
            let generation = self.settled_generation().await;
            let (read, fetched) = match self.begin_read(&ask, at_least_one, or_follower) {
                ControlFlow::Break(fetched) => return fetched,
                ControlFlow::Continue(begun) => begun,
            };
            let planned = self.plan_read(read, &ask, fetched).await;
            // The plan, its aborted transactions and any error belong to the log as it was when the read began.
            if self.with_log(|log| log.generation() != generation || ask.offset < log.local_start_offset()) {
                continue;
            }
            let (plan, fetched) = match planned {
                Ok(planned) => planned,
                Err(error) => return self.failed_read(ask.offset, &error),
            };
            if self.stops_at_gap(ask.offset, &plan, ask.reader) {
                return Fetched::failed(ErrorCode::KafkaStorageError);
            }
            self.note_served(ask.offset);
            self.note_read(Place::Offset(ask.offset));
            self.with_log(|log| log.remember(&plan));
            let state = self.state.borrow();
            let is_catching_up = state.log.continues_after(&plan, readable_end(&state, ask.reader));
            return Fetched { records: plan.range, is_catching_up, ..fetched };
        }
    }

    /// The steps that wait for files. They are boxed: a read at the log end should have a small future.
    async fn plan_read(
        &self,
        read: Read,
        ask: &ReadAsk,
        mut fetched: Fetched,
    ) -> Result<(ReadPlan, Fetched), ReadError> {
        let plan = match read {
            Read::Ready(plan) => plan,
            Read::Lookup(lookup) => Box::pin(lookup.skipping_torn_end(self.is_loss_reported(ask.offset)).run()).await?,
        };
        if let Some(range) = &plan.range {
            range.file.check_readable(range.position, range.len as usize).await?;
        }
        if ask.reader == Reader::CommittedConsumer
            && let Some(lookup) =
                self.with_log(|log| log.aborted(&plan, ask.offset, Offset(fetched.last_stable_offset)))
        {
            fetched.aborted = Some(Box::pin(lookup.run()).await?);
        }
        Ok((plan, fetched))
    }

    pub(super) fn failed_read(&self, offset: Offset, error: &ReadError) -> Fetched {
        if offset < self.start_offset() {
            // Retention was faster: with file.delete.delay.ms=0 not even the file is left.
            return Fetched::failed(ErrorCode::OffsetOutOfRange);
        }
        self.note_failed(Place::Offset(offset), error);
        self.suspect(offset..offset.plus(1));
        Fetched::failed(read_code(error))
    }

    /// Says that the log cannot be read, the first time.
    pub(super) fn note_failed(&self, place: Place, error: &ReadError) {
        match error {
            ReadError::OutOfRange { .. } => {}
            _ if self.unreadable.failed(place) => tracing::error!(
                topic = %self.name.topic, partition = %self.name, %error,
                "the log cannot be read"
            ),
            _ => tracing::debug!(topic = %self.name.topic, partition = %self.name, %error, "the log cannot be read"),
        }
    }

    /// Says that the log can be read again, the first time.
    #[inline]
    pub(super) fn note_read(&self, place: Place) {
        if self.unreadable.read(place) {
            tracing::info!(topic = %self.name.topic, partition = %self.name, "the log can be read again");
        }
    }

    fn begin_read(
        &self,
        ask: &ReadAsk,
        at_least_one: bool,
        or_follower: bool,
    ) -> ControlFlow<Fetched, (Read, Fetched)> {
        let state = self.state.borrow();
        if let Some(refusal) = refusal(&state, ask, or_follower) {
            return ControlFlow::Break(refusal);
        }
        let (base, upto) = (told(&state, ask.reader), readable_end(&state, ask.reader));
        if ask.offset >= upto || (ask.max_bytes == 0 && !at_least_one) {
            return ControlFlow::Break(base);
        }
        if state.log.is_remote(ask.offset) {
            return ControlFlow::Break(moved(&state, ask.reader));
        }
        match state.log.read(ask.offset, ask.max_bytes, upto, at_least_one) {
            Ok(read) => ControlFlow::Continue((read, base)),
            Err(error) => ControlFlow::Break(Fetched::failed(read_code(&error))),
        }
    }
}

fn readable_end(state: &State, reader: Reader) -> Offset {
    match reader {
        Reader::Consumer => state.high_watermark,
        Reader::CommittedConsumer => state.last_stable_offset(),
        Reader::Replica { .. } => state.log.written_offset(),
    }
}

/// The answer to a read with the wrong leader, epoch or offset.
pub(super) fn refusal(state: &State, ask: &ReadAsk, or_follower: bool) -> Option<Fetched> {
    if let Err(error) = state.check_reader(ask.current_leader_epoch, or_follower) {
        return Some(Fetched { current_leader: state.current_leader(error), ..Fetched::failed(error) });
    }
    let (start, end) = (state.log.start_offset(), state.log.written_offset());
    if let Reader::Replica { id, .. } = ask.reader {
        if !state.is_replica(id) {
            // A client that calls itself a follower gets nothing a client may not have.
            return Some(Fetched::failed(ErrorCode::UnknownLeaderEpoch));
        }
        let epoch = ask.last_fetched_epoch;
        if ask.offset < start || (epoch != LeaderEpoch::UNKNOWN && state.log.end_of_epoch(epoch) == EpochEnd::UNDEFINED)
        {
            return Some(Fetched::failed(ErrorCode::OffsetOutOfRange));
        }
    }
    if let Some(diverging) = diverging(state, ask) {
        return Some(Fetched { diverging: Some(Box::new(diverging)), ..told(state, ask.reader) });
    }
    if matches!(ask.reader, Reader::Replica { .. }) && state.log.is_remote(ask.offset) {
        return Some(moved(state, ask.reader));
    }
    (ask.offset < start || ask.offset > end).then(|| Fetched::failed(ErrorCode::OffsetOutOfRange))
}

fn moved(state: &State, reader: Reader) -> Fetched {
    Fetched { error: ErrorCode::OffsetMovedToTieredStorage, ..told(state, reader) }
}

fn told(state: &State, reader: Reader) -> Fetched {
    Fetched {
        error: ErrorCode::None,
        high_watermark: state.high_watermark.0,
        last_stable_offset: state.last_stable_offset().0,
        log_start_offset: state.log.start_offset().0,
        records: None,
        remote: None,
        diverging: None,
        aborted: (reader == Reader::CommittedConsumer).then(Vec::new),
        current_leader: None,
        preferred_replica: None,
        is_catching_up: false,
        compaction: None,
    }
}

/// Where the reader's log left ours, when its last epoch says so (KIP-595).
fn diverging(state: &State, ask: &ReadAsk) -> Option<(i32, i64)> {
    if ask.last_fetched_epoch == LeaderEpoch::UNKNOWN {
        return None;
    }
    let end = state.log.end_of_epoch(ask.last_fetched_epoch);
    let (epoch, offset) = (end.epoch, end.end_offset);
    let unknown = epoch == LeaderEpoch::UNKNOWN || offset == Offset(-1);
    (!unknown && (epoch < ask.last_fetched_epoch || offset < ask.offset)).then_some((epoch.0, offset.0))
}
