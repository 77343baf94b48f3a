//! Rebuilds a corrupt index of a closed segment in the background once a lookup has detected it.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::failure::disk_failed;
use crate::shard::replicas::{Job, Lease};
use corelog_base::TopicIdPartition;
use corelog_ring::{errno, runtime};
use std::io;
use std::rc::Rc;

/// After a look-up: sees to indexes that it found wrong.
pub fn repair_damaged_indexes(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    if partition.with_log(|log| log.has_suspects())
        && let Some(lease) = shard.replicas.leases.try_acquire(partition.id, Job::IndexRepair)
    {
        runtime::spawn_background(repair_indexes(shard.clone(), partition.id, lease)).detach();
    }
}

async fn repair_indexes(shard: Rc<Shard>, id: TopicIdPartition, lease: Lease) {
    while !lease.is_cancelled() && repair_segment(&shard, id).await {}
}

/// Writes one segment's indexes anew. True when there may be more to do.
async fn repair_segment(shard: &Rc<Shard>, id: TopicIdPartition) -> bool {
    let open = || shard.partition(&id).filter(|_| !shard.is_stopping());
    let Some((job, disk)) = open().and_then(|it| Some((it.with_log(|log| log.begin_mend())?, it.disk()))) else {
        return false;
    };
    // The partition is not held meanwhile: it may be closed or deleted.
    let (done, job) = disk.run_in_background(move || (job.run(), job)).await;
    let Some(partition) = open() else { return false };
    let (name, base) = (partition.name.clone(), job.base());
    let (mended, failed) = match done {
        Ok(mended) => (Some(mended), None),
        Err(e) => (None, Some(e)),
    };
    let void = partition.with_log(|log| log.complete_mend(job, mended));
    match failed {
        None if void.is_none() => tracing::info!(
            topic = %name.topic, partition = %name,
            "rebuilt the indexes of segment {base}"
        ),
        None => {}
        Some(e) if e.kind() == io::ErrorKind::InvalidData => {
            tracing::error!(
                topic = %name.topic, partition = %name, error = %e,
                "cannot rebuild the indexes of segment {base}; check the log with `corelog verify`"
            );
        }
        Some(e) if e.kind() == io::ErrorKind::NotFound => {}
        Some(e) if errno::is_lack_of_resources(&e) => {
            tracing::warn!(
                topic = %name.topic, partition = %name, error = %e,
                "cannot write the rebuilt indexes of segment {base}"
            );
        }
        Some(e) => disk_failed(shard, &partition, &e),
    }
    if let Some(job) = void
        && let Err(e) = disk.run(move || job.remove()).await
    {
        tracing::debug!(
            topic = %name.topic, partition = %name, error = %e,
            "cannot remove the indexes of a deleted segment; the next start removes them"
        );
    }
    true
}
