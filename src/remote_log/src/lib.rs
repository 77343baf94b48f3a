//! What is known of tiered segments, and which to copy, read and delete. Pure: `server` does the I/O.
//!
//! `__remote_log_metadata` is the truth. A [`RemoteIndex`] is its content up to some offsets, and a [`Lineage`] is the part
//! of one partition's segments that agrees with a replica's leader epochs.

mod index;
mod lineage;
mod record;
mod resume;
mod retention;
mod segment;
mod segments;
mod snapshot;
#[cfg(test)]
mod tests;

pub use index::{Position, RemoteIndex};
pub use lineage::{Lineage, Span};
pub use record::{MetadataRecord, decode_batches, encode_segment, encode_update, metadata_partition};
pub use resume::{LogEnd, PastRetention};
pub use retention::{RetentionLimits, Summary};
pub use segment::{Segment, SegmentState};
pub use segments::PartitionSegments;
pub use snapshot::{SNAPSHOT_FILE, SnapshotError};
