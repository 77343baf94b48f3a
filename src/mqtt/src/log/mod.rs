//! The listener as a Kafka client: it appends to and reads from the leaders, on this broker or any other.

mod chunk;
mod feed;
mod producer;
mod queue;
mod requests;
mod topics;

pub use chunk::{Chunk, RECORDS_AT_ONCE};
pub use feed::{Feed, Sink, Start};
pub use producer::{NewRecord, Producer};
pub use queue::{AppendError, Receipt};
pub use requests::{fence_producer, offset_at, own_leader_epoch, read};
pub use topics::{Topics, state_partition};

use corelog_base::{Offset, TopicIdPartition};
use std::collections::BTreeMap;

/// Where a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub partition: TopicIdPartition,
    pub offset: Offset,
}

/// The next offset to read in each partition.
pub type Positions = BTreeMap<TopicIdPartition, Offset>;
