//! Why records may go, and how many bytes have gone for each reason.

use crate::journal::is_journal_file;
use corelog_base::{Offset, Uuid};
use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The evidence for a removal. Where none of these holds, the bytes become a [stray log](super::stray).
///
/// Only the check that establishes a reason constructs it. Other crates cannot, and `tests/lint/structure` names the files of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// `retention.ms` or `retention.bytes` has passed the records before this offset.
    #[non_exhaustive]
    Retention(Offset),
    /// They are before this log start offset, which DeleteRecords, the leader or a metadata snapshot has set.
    #[non_exhaustive]
    BelowLogStart(Offset),
    /// Finished remote segments hold the records before this offset.
    #[non_exhaustive]
    Uploaded(Offset),
    /// Committed metadata has deleted this topic, or reassigned the replica.
    #[non_exhaustive]
    ReplicaDeleted(Uuid),
    /// The compacted segment is durable.
    #[non_exhaustive]
    Compacted,
    /// The leader's log differs from this offset on, which is not below this replica's high watermark. All elections
    /// since the logs last matched were clean.
    #[non_exhaustive]
    Diverged(Offset),
    /// The bytes were written after the last sync, and are the rest of a failed write or hold no intact batch.
    #[non_exhaustive]
    TornEnd,
    /// A durable copy has every intact batch.
    #[non_exhaustive]
    Copied,
    /// This is a copy, and its original is in service.
    #[non_exhaustive]
    UnusedCopy,
    /// `corelog stray-logs --drop`, or `corelog replica --rebuild`.
    #[non_exhaustive]
    Operator,
    /// A leader's log lacks them, the topic has `unclean.leader.election.enable=true`, and their disk is full.
    #[non_exhaustive]
    UncleanElection,
}

const LABELS: [&str; 11] = [
    "retention",
    "log_start",
    "uploaded",
    "replica_deleted",
    "compacted",
    "diverged",
    "torn_end",
    "copied",
    "unused_copy",
    "operator",
    "unclean_election",
];
static REMOVED_BYTES: [AtomicU64; LABELS.len()] = [const { AtomicU64::new(0) }; LABELS.len()];

/// What this process has removed, by the label of each reason.
pub fn removed_bytes() -> impl Iterator<Item = (&'static str, u64)> {
    LABELS.into_iter().zip(REMOVED_BYTES.iter().map(|bytes| bytes.load(Relaxed)))
}

impl Reason {
    fn index(self) -> usize {
        match self {
            Self::Retention(_) => 0,
            Self::BelowLogStart(_) => 1,
            Self::Uploaded(_) => 2,
            Self::ReplicaDeleted(_) => 3,
            Self::Compacted => 4,
            Self::Diverged(_) => 5,
            Self::TornEnd => 6,
            Self::Copied => 7,
            Self::UnusedCopy => 8,
            Self::Operator => 9,
            Self::UncleanElection => 10,
        }
    }

    /// Counts and logs a removal.
    pub(super) fn record(self, path: &Path, bytes: u64) {
        REMOVED_BYTES[self.index()].fetch_add(bytes, Relaxed);
        // Retention and compaction log one line for all their segments, and journal files come and go.
        let is_journal = path.file_name().and_then(|name| name.to_str()).is_some_and(is_journal_file);
        if is_journal || bytes == 0 || matches!(self, Self::Retention(_) | Self::Uploaded(_) | Self::Compacted) {
            tracing::debug!(file = %path.display(), "removed {bytes} bytes: {self}");
        } else {
            tracing::info!(file = %path.display(), "removed {bytes} bytes: {self}");
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Retention(end) => write!(f, "retention has reached offset {end}"),
            Self::BelowLogStart(start) => write!(f, "the log starts at offset {start}"),
            Self::Uploaded(end) => write!(f, "the remote tier has the records before offset {end}"),
            Self::ReplicaDeleted(topic_id) => write!(f, "topic {topic_id} was deleted or reassigned"),
            Self::Compacted => f.write_str("a compacted segment replaces them"),
            Self::Diverged(offset) => write!(f, "the leader's log differs from offset {offset} on"),
            Self::TornEnd => f.write_str("they are the rest of an unfinished write"),
            Self::Copied => f.write_str("a durable copy has all their intact batches"),
            Self::UnusedCopy => f.write_str("they are a copy that is no longer needed"),
            Self::Operator => f.write_str("an operator dropped them"),
            Self::UncleanElection => f.write_str("their topic allows unclean elections, and the disk is full"),
        }
    }
}
