//! Lists the segments that a follower has copied from the compacted part of its leader's log. Only that list tells a start
//! that one is gone, and the follower's own cleaner, which keeps it otherwise, may never run.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::replicas::Job;

/// After a flush. If this fails, the next one tries again.
pub(super) async fn list_copied_segments(shard: &Shard, partition: &Partition) {
    // The cleaner takes segments off the list before it merges them.
    let unlisted = || {
        let unlisted = partition.with_log(|log| log.unlisted_copied_segments());
        Some(unlisted).filter(|it| !it.is_empty() && shard.replicas.leases.is_free(&partition.id, Job::Compaction))
    };
    if unlisted().is_some() {
        drop(partition.update_gaps(|gaps| gaps.segments.extend(unlisted().into_iter().flatten())).await);
    }
}
