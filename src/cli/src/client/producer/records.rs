//! Records as the producer takes them, and what it reports about them.

use crate::client::ClientError;
use corelog_base::{Instant, TopicPartition};
use corelog_protocol::messages::produce_response::PartitionProduceResponse;

/// What is to be written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// Decides the partition.
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
    /// Names and values.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Identifies a record in [`Written`] and [`Failure`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The number of earlier calls of `send`.
    pub number: u64,
    /// When it was handed to the producer.
    pub sent: Instant,
    /// The size of its value.
    pub value_bytes: usize,
}

/// A batch that could not be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Its partition.
    pub at: TopicPartition,
    /// Its records.
    pub records: Vec<Receipt>,
    /// The last error.
    pub error: ClientError,
}

/// A batch that was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// Its partition.
    pub at: TopicPartition,
    /// The offset of its first record; -1 where the broker did not report it.
    pub base_offset: i64,
    /// Its records, in order.
    pub records: Vec<Receipt>,
    /// When the response arrived.
    pub acknowledged: Instant,
}

/// The base offset of a batch, or why it was refused.
pub(super) fn outcome(result: Option<&PartitionProduceResponse>) -> Result<i64, ClientError> {
    let Some(result) = result else {
        return Err(ClientError::Malformed("the Produce response omits a requested partition".into()));
    };
    let of_record = result.record_errors.iter().find_map(|error| error.batch_index_error_message.as_deref());
    ClientError::check(result.error_code, result.error_message.as_deref().or(of_record)).map(|()| result.base_offset)
}
