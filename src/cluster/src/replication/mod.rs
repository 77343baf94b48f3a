//! The decisions of replication, pure: who is in sync, how far the high watermark may go, what a follower fetches next.
//! `shard::replication` sends the requests. See docs/concepts/REPLICATION.md.

mod compaction;
mod fetch_session;
mod isr;
mod new_replica;
mod pipeline;
mod refused_batches;
mod replica_faults;
mod sync_rule;
#[cfg(test)]
mod tests;
mod throttled_replicas;
mod under_replicated;

pub use compaction::{assumed_compaction, reported_compaction};
pub use fetch_session::{FetchPosition, FetchSession, NextFetch};
pub use isr::{FollowerFetch, FollowerProgress, Isr, IsrChange};
pub use new_replica::NewReplica;
pub use pipeline::{FetchWindow, Generation, ReadCursor, ReadPosition};
pub use refused_batches::{FirstBatch, RefusedBatches};
pub use replica_faults::{Repair, ReplicaFault, ReplicaStanding};
pub use sync_rule::{Protection, SyncRule};
pub use throttled_replicas::ThrottledReplicas;
pub use under_replicated::UnderReplicated;
