//! What can go wrong, one enum per operation. The partition layer maps each to Kafka's error code.

use crate::appending::verification::Guard;
use corelog_base::{Offset, ProducerEpoch, ProducerId};
use std::io;

/// What is wrong with one record of a batch; travels in `record_errors` of the Produce response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFault {
    /// The record's index in the batch, from 0.
    pub index: i32,
    /// What it is.
    pub kind: FaultKind,
}

/// The faults of single records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// No key, in a compacted topic.
    NoKey,
    /// Dated outside of what the topic allows.
    OutOfRange {
        /// The record's time.
        timestamp: i64,
        /// Its offset as it was sent.
        offset: i64,
        /// The oldest time allowed.
        oldest: i64,
        /// The newest.
        newest: i64,
    },
    /// The producer claims that the broker stamped it.
    Stamped {
        /// Its offset as it was sent.
        offset: i64,
        /// The claimed time.
        timestamp: i64,
        /// Bytes of its key; negative: null.
        key_len: i32,
        /// Bytes of its value; negative: null.
        value_len: i32,
        /// It came in a compressed batch; Kafka's sentence tells.
        packed: bool,
    },
}

impl RecordFault {
    /// The reason in Kafka's words. `partition` is `topic-N`.
    pub fn message(&self, partition: &str) -> String {
        match self.kind {
            FaultKind::NoKey => {
                format!("Compacted topic cannot accept message without key in topic partition {partition}")
            }
            FaultKind::OutOfRange { timestamp, offset, oldest, newest } => format!(
                "Timestamp {timestamp} of message with offset {offset} is out of range. The timestamp should be within \
                 [{oldest}, {newest}]"
            ),
            FaultKind::Stamped { offset, timestamp, key_len, value_len, packed } => format!(
                "Invalid timestamp type in message {}DefaultRecord(offset={offset}, timestamp={timestamp}, \
                 key={} bytes, value={} bytes). Producer should not set timestamp type to LogAppendTime.",
                if packed { "Partial" } else { "" },
                key_len.max(0),
                value_len.max(0)
            ),
        }
    }
}

/// Why records were not appended. Kafka's code in parentheses; nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The bytes hold no batch, end inside one, or its length is impossible (CORRUPT_MESSAGE 2).
    #[error("{0}")]
    Malformed(String),
    /// The checksum does not match (CORRUPT_MESSAGE 2).
    #[error("Record is corrupt (stored crc = {stored}, computed crc = {computed})")]
    CorruptCrc {
        /// What the header says.
        stored: u32,
        /// What the bytes give.
        computed: u32,
    },
    /// The format is 0 or 1 (UNSUPPORTED_FOR_MESSAGE_FORMAT 43 from Kafka's converter; INVALID_RECORD 87 for
    /// Produce v3 and newer).
    #[error("Batches of magic {0} are not supported")]
    UnsupportedMagic(i8),
    /// More than one batch where Produce allows one (INVALID_RECORD 87).
    #[error("Produce requests must contain exactly one record batch, not {0}")]
    NotOneBatch(usize),
    /// The batch is larger than `max.message.bytes` (MESSAGE_TOO_LARGE 10).
    #[error("The record batch size is {size} bytes which exceeds the maximum configured value of {max}")]
    TooLarge {
        /// The batch's size in bytes.
        size: usize,
        /// The limit in bytes.
        max: u32,
    },
    /// The records are larger than a segment (RECORD_LIST_TOO_LARGE 18).
    #[error("Message batch size is {size} bytes which exceeds the maximum configured segment size of {max}")]
    LargerThanSegment {
        /// Their size in bytes.
        size: usize,
        /// `segment.bytes`.
        max: u32,
    },
    /// What Apache Kafka's own code trips over, and answers as it does then: a length beyond what an i32 can add up,
    /// a codec that nobody defined (UNKNOWN_SERVER_ERROR -1).
    #[error("{0}")]
    Unexpected(String),
    /// The header contradicts itself, or says what a client may not say: offsets and count differ, a control
    /// batch, a producer id without a sequence, a base offset other than 0, an unknown codec (INVALID_RECORD 87).
    #[error("{0}")]
    InvalidBatch(String),
    /// Records that cannot be read under a good checksum (INVALID_RECORD 87).
    #[error("{0}")]
    InvalidRecords(String),
    /// Records without a key in a compacted topic (INVALID_RECORD 87 with record errors).
    #[error(
        "One or more records have been rejected due to {} record errors in total, and only showing the first \
         three errors at most: ",
        .0.len()
    )]
    NullKeys(Vec<RecordFault>),
    /// Records dated too far from now, or stamped as only the broker may (INVALID_TIMESTAMP 32 with record errors).
    #[error("One or more records have been rejected due to invalid timestamp")]
    InvalidTimestamps(Vec<RecordFault>),
    /// The sequence number does not follow the producer's last, or repeats one older than the last five batches
    /// (OUT_OF_ORDER_SEQUENCE_NUMBER 45).
    #[error(
        "Out of order sequence number for producer {producer}: {incoming} (incoming seq. number), {last} \
         (current end sequence number)"
    )]
    OutOfOrderSequence {
        /// Whose.
        producer: ProducerId,
        /// What came.
        incoming: i32,
        /// The last sequence number known.
        last: i32,
    },
    /// The producer's epoch is older than one already seen (INVALID_PRODUCER_EPOCH 47).
    #[error("Epoch of producer {producer} is {incoming}, smaller than the last seen epoch {current}")]
    InvalidProducerEpoch {
        /// Whose.
        producer: ProducerId,
        /// What came.
        incoming: ProducerEpoch,
        /// The newest seen.
        current: ProducerEpoch,
    },
    /// A write outside the transaction the producer has open (INVALID_TXN_STATE 48).
    #[error("Expected transactional write from producer {0}")]
    InvalidTxnState(ProducerId),
    /// The transaction coordinator has to be asked first, under this guard (INVALID_TXN_STATE 48 where nobody asks).
    #[error("Record was not part of an ongoing transaction")]
    Unverified(Guard),
    /// The state budget has no room for another producer (THROTTLING_QUOTA_EXCEEDED 89).
    #[error("The broker has no memory for more producer ids ({})", corelog_base::state_budget::KEY)]
    TooManyProducers,
    /// A marker of an older transaction coordinator (TRANSACTION_COORDINATOR_FENCED 52).
    #[error("Invalid coordinator epoch: {incoming} (zombie), {current} (current)")]
    TransactionCoordinatorFenced {
        /// What came.
        incoming: i32,
        /// The newest seen.
        current: i32,
    },
    /// Append as follower: offsets not ascending (Kafka's OffsetsOutOfOrderException; the fetcher marks the
    /// partition failed).
    #[error("Out of order offsets found in append")]
    OffsetsOutOfOrder,
    /// Append as follower: begins before the log's end (UnexpectedAppendOffsetException).
    #[error("Unexpected offset in append: {first} is less than the next offset {expected}")]
    UnexpectedOffset {
        /// The first offset that came.
        first: Offset,
        /// The offset the log expects next.
        expected: Offset,
    },
    /// The log's directory failed, or the log was closed (KAFKA_STORAGE_ERROR 56).
    #[error("The log directory is offline")]
    Offline,
    /// The disk is full (KAFKA_STORAGE_ERROR 56, until there is space).
    #[error("The disk is full")]
    DiskFull,
}

/// Why a log could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is before the log start offset or after the given end (OFFSET_OUT_OF_RANGE 1).
    #[error("Received request for offset {offset}, but we only have log segments from {start} up to {end}")]
    OutOfRange {
        /// What was asked for.
        offset: Offset,
        /// The log start offset.
        start: Offset,
        /// The end of what may be read.
        end: Offset,
    },
    /// The log was closed or its directory is offline (KAFKA_STORAGE_ERROR 56).
    #[error("The log directory is offline")]
    Offline,
    /// The disk could not read it, or what it gave back is no log (KAFKA_STORAGE_ERROR 56). The directory stays online: what
    /// else is in it may be read, and what it acknowledges is written.
    #[error("reading the log failed: {0}")]
    Io(#[from] io::Error),
}

/// Why a write job failed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// No space or quota left (ENOSPC, EDQUOT), or no descriptor to open the next file with. The torn tail was cut back to the last whole batch: the log stays
    /// open, what was not written is answered with KAFKA_STORAGE_ERROR 56, and later appends may succeed.
    #[error("no space left for the log: {0}")]
    DiskFull(#[source] io::Error),
    /// Anything else: the log's directory goes offline for good.
    #[error("writing the log failed: {0}")]
    Failed(#[source] io::Error),
}
