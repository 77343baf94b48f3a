//! What a log has accepted and not yet written.

use crate::format::txn_index::AbortedTxn;
use crate::producers::Undo;
use crate::segment::BatchMeta;
use bytes::Bytes;
use corelog_base::{Offset, TimestampMs};
use corelog_record::BatchHeader;
use corelog_record::header::PATCHED_HEAD_LEN;
use zerocopy::IntoBytes;

/// An entry of the queue.
#[derive(Debug)]
pub enum Queued {
    /// A new segment begins.
    Roll {
        /// Its base offset.
        base: Offset,
        /// The producer snapshot as of it.
        snapshot: Vec<u8>,
        /// When.
        created: TimestampMs,
    },
    /// A batch.
    Batch(QueuedBatch),
}

impl Queued {
    pub(crate) fn batch(&self) -> Option<&QueuedBatch> {
        match self {
            Self::Batch(batch) => Some(batch),
            Self::Roll { .. } => None,
        }
    }

    pub(crate) fn into_batch(self) -> Option<QueuedBatch> {
        match self {
            Self::Batch(batch) => Some(batch),
            Self::Roll { .. } => None,
        }
    }
}

/// A batch ready to be written.
#[derive(Debug)]
pub struct QueuedBatch {
    pub head: Head,
    /// The bytes behind `head`, usually as they were received.
    pub rest: Bytes,
    /// What the segment needs to know of it.
    pub meta: BatchMeta,
    /// What to restore when it cannot be written.
    pub undo: Option<Undo>,
    /// The transaction it aborts.
    pub aborted: Option<Box<AbortedTxn>>,
}

/// The first bytes of a batch, which the leader has changed.
#[derive(Debug)]
pub enum Head {
    /// A follower changes nothing.
    None,
    /// Base offset, length and leader epoch.
    Assigned([u8; PATCHED_HEAD_LEN]),
    /// The timestamp or the compression has changed too, and with it the checksum.
    Header(Box<BatchHeader>),
}

impl Head {
    pub(crate) fn assigned(header: &BatchHeader) -> Self {
        Self::Assigned(std::array::from_fn(|at| header.as_bytes()[at]))
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            Self::None => &[],
            Self::Assigned(bytes) => bytes,
            Self::Header(header) => header.as_bytes(),
        }
    }
}
