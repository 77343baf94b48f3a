//! The listener as a Kafka client: it appends to and reads from the leaders, on this broker or any other.

mod cache;
mod chunk;
mod feed;
mod producer;
mod queue;
mod ranges;
mod removed;
mod requests;
mod topics;
mod transactions;
mod walk;
mod writer;

pub use cache::Cache;
pub use chunk::{Chunk, RECORDS_AT_ONCE};
pub use feed::{Feed, FeedState, Sink, Start, warn_of_deleted_topic};
pub use producer::{NewRecord, Producer, Register};
pub use queue::{AppendError, Receipt};
pub use ranges::Ranges;
pub use requests::{
    PARTITION_PATIENCE, READ_BYTES_MAX, await_end, current_epoch, epoch_ends, fence_producer, is_leaderless, offset_at,
    offsets_at, own_leader_epoch, read,
};
pub use topics::{Topics, state_partition};
pub use transactions::OpenTransactions;
pub use walk::{Cursor, Cursors, Run, Walk};
pub use writer::{Revocation, Writer};

use corelog_base::{LeaderEpoch, Offset, TopicIdPartition};
use std::collections::BTreeMap;

/// Where a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub partition: TopicIdPartition,
    pub offset: Offset,
}

/// The next offset to read in each partition.
pub type Positions = BTreeMap<TopicIdPartition, Offset>;

/// For each partition, a leader epoch in which its log had all records before a position.
pub type Epochs = BTreeMap<TopicIdPartition, LeaderEpoch>;

/// The position in a partition that had no leader: it stands for the end of its epoch.
pub const END_OF_EPOCH: Offset = Offset(i64::MAX);
/// In place of the offset of a record that a truncation has removed.
pub const TRUNCATED: Offset = Offset(-1);
