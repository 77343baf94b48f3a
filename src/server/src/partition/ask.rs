//! What is asked of a partition, and what it answers: plain values that may cross cores.

use bytes::Bytes;
use corelog_base::state_budget::AccountId;
use corelog_base::{BrokerId, ErrorCode, Instant, LeaderEpoch, Offset};
use corelog_log::gaps::Compaction;
use corelog_log::{FileRange, Guard, Verification};
use corelog_ring::runtime::ClientKey;
use std::sync::Arc;

/// The `acks` of a produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredAcks {
    /// 0: no answer at all.
    None,
    /// 1: the leader has it.
    Leader,
    /// -1: all in-sync replicas have it.
    All,
}

impl RequiredAcks {
    /// Reads the number on the wire; anything but -1, 0 and 1 is INVALID_REQUIRED_ACKS.
    pub const fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// One partition's share of a produce request.
pub struct AppendAsk {
    /// The records as sent: exactly one batch.
    pub records: Bytes,
    /// When to answer.
    pub acks: RequiredAcks,
    /// REQUEST_TIMED_OUT after this, for acks=all.
    pub deadline: Instant,
    /// The produce request's version (zstd is refused below 7).
    pub version: i16,
    /// Whether the transaction coordinator knows of the batch's transaction.
    pub verification: Verification,
    /// Who is charged if the producer id is new to the partition.
    pub user: Option<AccountId>,
    /// Connections take turns in the checks that leave the core.
    pub client: ClientKey,
    /// The request has used up its time on this core, so the batch is queued.
    pub is_deferred: bool,
    /// The most records that an error names.
    pub record_errors_max: u16,
}

/// What a producer is told of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendOutcome {
    /// `None` where the batch is appended.
    pub error: ErrorCode,
    /// Offset of the batch's first record, -1 on an error.
    pub base_offset: i64,
    /// The broker's time where the topic stamps it, else -1.
    pub log_append_time_ms: i64,
    /// The partition's log start offset, -1 where unknown.
    pub log_start_offset: i64,
    /// Who leads, where that is the error.
    pub current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// When the leader had written the batch, if it then had to wait for followers.
    pub written_at: Option<Instant>,
    /// Boxed, because the outcomes of a request are moved several times and few have any.
    pub details: Option<Box<ErrorDetails>>,
}

/// More about a refused batch than its error code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorDetails {
    /// The reason in words.
    pub message: String,
    /// Index in the batch and reason, for each record refused.
    pub record_errors: Vec<(i32, String)>,
    /// The batch may be appended again once the transaction coordinator was asked under this guard.
    pub unverified: Option<(Guard, Bytes)>,
}

impl AppendOutcome {
    /// Nothing appended, because of `error`.
    pub fn failed(error: ErrorCode) -> Self {
        Self {
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            current_leader: None,
            written_at: None,
            details: None,
        }
    }

    /// The same with a message, and the reasons for single records.
    pub fn explained(error: ErrorCode, message: String, record_errors: Vec<(i32, String)>) -> Self {
        let details = ErrorDetails { message, record_errors, unverified: None };
        Self { details: Some(Box::new(details)), ..Self::failed(error) }
    }

    /// True where the coordinator of the batch's transaction has to be asked first.
    pub fn is_unverified(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.unverified.is_some())
    }
}

/// Who reads: it decides how far (consumers to the high watermark).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// An ordinary consumer, below the high watermark.
    Consumer,
    /// A consumer of committed transactions, below the last stable offset.
    CommittedConsumer,
    /// A follower, to the log's end.
    Replica {
        /// Its node id.
        id: BrokerId,
        /// Its registration, -1 where it does not say.
        epoch: i64,
    },
}

/// One partition's share of a fetch.
#[derive(Clone, Debug)]
pub struct ReadAsk {
    /// Where to begin.
    pub offset: Offset,
    /// At most this many bytes (more when the first batch is larger and must be returned).
    pub max_bytes: u32,
    /// The leader epoch the reader believes in, -1 when it has none.
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of the reader's last record, -1 when it does not say: divergence is checked with it.
    pub last_fetched_epoch: LeaderEpoch,
    /// Who reads.
    pub reader: Reader,
}

/// One partition's share of a consumer's fetch (KIP-392).
#[derive(Clone, Debug)]
pub struct ConsumerAsk {
    /// What to read.
    pub read: ReadAsk,
    /// A follower may serve it.
    pub or_follower: bool,
    /// The brokers in the consumer's rack, unless this is one of them.
    pub same_rack: Option<Arc<[BrokerId]>>,
}

/// What a reader is told of one partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// `None` where the read succeeded.
    pub error: ErrorCode,
    /// -1 where unknown.
    pub high_watermark: i64,
    /// -1 where unknown.
    pub last_stable_offset: i64,
    /// -1 where unknown.
    pub log_start_offset: i64,
    /// The bytes to send; none when there is nothing to read yet.
    pub records: Option<FileRange>,
    /// Instead of `records`, for an offset in the remote tier: whole batches, or none while they are being downloaded.
    pub remote: Option<Box<Bytes>>,
    /// Where the reader's log leaves ours: epoch and its end offset.
    pub diverging: Option<Box<(i32, i64)>>,
    /// Aborted transactions in the range: producer id and first offset; `None` unless asked for.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// Who leads, where that is the error.
    pub current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// The follower that the consumer should fetch from.
    pub preferred_replica: Option<BrokerId>,
    /// The records are in a closed segment, so waiting for `min_bytes` would add none.
    pub is_catching_up: bool,
    /// For a follower that is behind, and for a repair.
    pub compaction: Option<Box<Compaction>>,
}

impl Fetched {
    /// Nothing read, because of `error`.
    pub fn failed(error: ErrorCode) -> Self {
        Self {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            records: None,
            remote: None,
            diverging: None,
            aborted: None,
            preferred_replica: None,
            is_catching_up: false,
            compaction: None,
            current_leader: None,
        }
    }

    /// Bytes read.
    pub fn len(&self) -> u32 {
        let remote = || self.remote.as_ref().map_or(0, |records| records.len() as u32);
        self.records.as_ref().map_or_else(remote, |range| range.len)
    }

    /// True where the offset is in the remote tier, which the partition does not read itself.
    pub fn is_moved(&self) -> bool {
        self.error == ErrorCode::OffsetMovedToTieredStorage
    }

    /// Keeps the remote batches that fit into `max_bytes`, and with `at_least_one` the first in any case.
    pub fn limit_remote(&mut self, max_bytes: u32, at_least_one: bool) {
        let Some(records) = self.remote.as_mut().filter(|records| records.len() > max_bytes as usize) else { return };
        let mut len = 0;
        // In every message format the length follows the offset.
        while let Some(length) = records.get(len + 8..).and_then(<[u8]>::first_chunk) {
            let end = len + 12 + u32::from_be_bytes(*length) as usize;
            if end > max_bytes as usize && (len > 0 || !at_least_one) {
                break;
            }
            len = end;
        }
        records.truncate(len);
    }

    /// True when no bytes were read.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// True where the answer must not wait: an error, a divergence or a redirection.
    pub fn is_urgent(&self) -> bool {
        self.error != ErrorCode::None || self.diverging.is_some() || self.preferred_replica.is_some()
    }
}
