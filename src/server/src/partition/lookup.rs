//! ListOffsets and OffsetForLeaderEpoch on the owner.

use super::Partition;
use super::ask::Reader;
use super::error::read_code;
use super::state::State;
use super::unreadable::Place;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, TimestampMs};
pub use corelog_cluster::peer::leader::{EARLIEST, LATEST};
use corelog_log::reading::timestamp::{TimestampLookup, TimestampOffset};

/// The replica id of tools that look at any replica.
pub const DEBUGGING_REPLICA: BrokerId = BrokerId(-2);
/// The `timestamp` that asks for the record with the largest one.
pub const MAX_TIMESTAMP: i64 = -3;
/// The `timestamp` that asks for the first offset on the broker's disk.
pub const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
/// The `timestamp` that asks for the first offset that is not uploaded.
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// What is asked of one partition.
#[derive(Clone, Copy, Debug)]
pub struct OffsetAsk {
    /// A time in milliseconds, or one of Kafka's negative markers.
    pub timestamp: i64,
    /// The leader epoch the client believes in, -1 when it has none.
    pub current_leader_epoch: LeaderEpoch,
    /// Who asks.
    pub reader: Reader,
}

impl OffsetAsk {
    /// True where records have to be looked at.
    pub fn is_search(&self) -> bool {
        self.timestamp >= 0 || self.timestamp == MAX_TIMESTAMP
    }
}

/// An offset, the timestamp found there and the epoch it was written in; each -1 where there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetAnswer {
    /// `None` where the rest holds.
    pub error: ErrorCode,
    /// The record's timestamp; -1 for markers.
    pub timestamp: i64,
    /// The offset found.
    pub offset: i64,
    /// Its leader epoch.
    pub leader_epoch: i32,
}

impl OffsetAnswer {
    const NOTHING: Self = Self { error: ErrorCode::None, timestamp: -1, offset: -1, leader_epoch: -1 };

    /// Nothing found, because of `error`.
    pub const fn failed(error: ErrorCode) -> Self {
        Self { error, ..Self::NOTHING }
    }
}

/// The end of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochAnswer {
    /// `None` where the rest holds.
    pub error: ErrorCode,
    /// The largest epoch not above the one asked for, -1 where unknown.
    pub leader_epoch: i32,
    /// Where it ends, -1 where unknown.
    pub end_offset: i64,
}

enum Begin {
    Answer(OffsetAnswer),
    Search(TimestampLookup),
}

impl Partition {
    /// The offset `ask` means.
    pub async fn list_offset(&self, ask: OffsetAsk) -> OffsetAnswer {
        let found = loop {
            let generation = self.settled_generation().await;
            let lookup = match self.begin_lookup(&ask) {
                Begin::Answer(answer) => return answer,
                Begin::Search(lookup) => lookup,
            };
            let local_start = self.local_start_offset();
            let found = lookup.run().await;
            let was_deleted = found.is_err() && self.local_start_offset() > local_start;
            if self.settled_generation().await == generation && !was_deleted {
                break found;
            }
        };
        if found.is_ok() {
            self.note_read(Place::Time(ask.timestamp));
        }
        match found {
            Ok(Some(found)) => self.answer_with(found, ask.reader),
            Ok(None) => not_available(&self.state.borrow(), ask.reader).unwrap_or(OffsetAnswer::NOTHING),
            Err(error) => {
                self.note_failed(Place::Time(ask.timestamp), &error);
                OffsetAnswer::failed(read_code(&error))
            }
        }
    }

    /// The answer to a search that has found a record.
    pub fn answer_with(&self, found: TimestampOffset, reader: Reader) -> OffsetAnswer {
        let state = self.state.borrow();
        // What a consumer may not read yet does not exist for it.
        if found.offset >= upto(&state, reader) {
            return not_available(&state, reader).unwrap_or(OffsetAnswer::NOTHING);
        }
        OffsetAnswer {
            error: ErrorCode::None,
            timestamp: found.timestamp.0,
            offset: found.offset.0,
            leader_epoch: state.log.epoch_at(found.offset).unwrap_or(LeaderEpoch::UNKNOWN).0,
        }
    }

    fn begin_lookup(&self, ask: &OffsetAsk) -> Begin {
        let state = self.state.borrow_mut();
        let or_follower = matches!(ask.reader, Reader::Replica { id: DEBUGGING_REPLICA, .. });
        if let Err(error) = state.check_reader(ask.current_leader_epoch, or_follower) {
            return Begin::Answer(OffsetAnswer::failed(error));
        }
        if let Some(answer) = not_available(&state, ask.reader).filter(|_| ask.timestamp == LATEST) {
            return Begin::Answer(answer);
        }
        let answer = |offset: corelog_base::Offset, epoch: LeaderEpoch| {
            Begin::Answer(OffsetAnswer { offset: offset.0, leader_epoch: epoch.0, ..OffsetAnswer::NOTHING })
        };
        let at = |offset: Option<corelog_base::Offset>| match offset {
            Some(offset) => answer(offset, state.log.epoch_at(offset).unwrap_or(LeaderEpoch::UNKNOWN)),
            None => Begin::Answer(OffsetAnswer::NOTHING),
        };
        match ask.timestamp {
            LATEST => answer(upto(&state, ask.reader), state.leader_epoch()),
            EARLIEST => at(Some(state.log.start_offset())),
            EARLIEST_LOCAL => at(Some(state.log.local_start_offset())),
            LATEST_TIERED => at(state.log.tiered_offsets().and_then(|tiered| tiered.highest)),
            EARLIEST_PENDING_UPLOAD => at(state.log.tiered_offsets().map(|tiered| tiered.end)),
            MAX_TIMESTAMP => Begin::Search(state.log.max_timestamp()),
            timestamp if timestamp >= 0 => Begin::Search(state.log.offset_for_timestamp(TimestampMs(timestamp))),
            _ => Begin::Answer(OffsetAnswer::failed(ErrorCode::UnsupportedVersion)),
        }
    }

    /// Where `epoch` ends in this log.
    pub fn epoch_end(&self, current: LeaderEpoch, epoch: LeaderEpoch) -> EpochAnswer {
        let state = self.state.borrow();
        if let Err(error) = state.check_leader(current) {
            return EpochAnswer { error, leader_epoch: -1, end_offset: -1 };
        }
        let end = state.log.end_of_epoch(epoch);
        EpochAnswer { error: ErrorCode::None, leader_epoch: end.epoch.0, end_offset: end.end_offset.0 }
    }
}

/// A new leader's high watermark may be below its predecessor's. Clients must not see it go back (KIP-207).
fn not_available(state: &State, reader: Reader) -> Option<OffsetAnswer> {
    let lags = state.isr().is_some_and(|isr| isr.epoch_start() > state.high_watermark);
    (lags && !matches!(reader, Reader::Replica { .. })).then_some(OffsetAnswer::failed(ErrorCode::OffsetNotAvailable))
}

fn upto(state: &State, reader: Reader) -> corelog_base::Offset {
    match reader {
        Reader::Consumer => state.high_watermark,
        Reader::CommittedConsumer => state.last_stable_offset(),
        Reader::Replica { .. } => state.log.written_offset(),
    }
}
