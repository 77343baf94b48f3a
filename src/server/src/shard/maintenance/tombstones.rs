//! Keeps expired tombstones and transaction markers while a replica is out of sync: it may have the records that they delete.
//!
//! Any replica can become the leader, so each decides this for itself, from the ISR in its metadata.

use crate::partition::Partition;
use crate::shard::cluster::membership::has_session_expired;
use crate::shard::hung_disks::unless_hung;
use crate::shard::replicas::WarningKind;
use crate::shard::{CONTROLLER, Shard, SharedServices};
use corelog_base::{BrokerId, TopicIdPartition};
use corelog_log::cleaner::TombstoneHold;
use corelog_log::gaps::Compaction;
use corelog_metadata::MetadataImage;
use corelog_ring::{fs, runtime};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The held tombstones of all logs on a disk take at most this part of its free bytes.
const FREE_BYTES_DIVISOR: u64 = 10;

/// The directory of each log that holds any, and their bytes as of its last round.
type Held = BTreeMap<TopicIdPartition, (Arc<Path>, u64)>;

/// Shared by all cores.
#[derive(Debug, Default)]
pub struct HeldTombstones(Mutex<Held>);

impl HeldTombstones {
    fn logs(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::shard) fn set(&self, id: TopicIdPartition, dir: Arc<Path>, bytes: u64) {
        if bytes == 0 { self.forget(&id) } else { drop(self.logs().insert(id, (dir, bytes))) }
    }

    pub(in crate::shard) fn forget(&self, id: &TopicIdPartition) {
        self.logs().remove(id);
    }

    /// What the log in `dir` may hold.
    fn budget(&self, dir: &Path, free_bytes: u64) -> u64 {
        let is_neighbour = |other: &Path| other != dir && other.parent() == dir.parent();
        let others = self.logs().values().filter(|(other, _)| is_neighbour(other)).map(|(_, bytes)| bytes).sum();
        (free_bytes / FREE_BYTES_DIVISOR).saturating_sub(others)
    }

    /// The bytes that wait for each broker.
    pub fn bytes_by_broker(&self, image: &MetadataImage) -> BTreeMap<BrokerId, u64> {
        let mut sums = BTreeMap::new();
        for (id, (_, bytes)) in self.logs().iter() {
            out_of_sync(image, id).for_each(|broker| *sums.entry(broker).or_default() += bytes);
        }
        sums
    }
}

fn out_of_sync(image: &MetadataImage, id: &TopicIdPartition) -> impl Iterator<Item = BrokerId> {
    image.partition(id).into_iter().flat_map(|it| it.replicas.iter().copied().filter(|id| !it.isr.contains(id)))
}

pub(super) fn must_hold(shard: &Shard, id: &TopicIdPartition) -> bool {
    // Without a session the ISR in the metadata may be out of date.
    out_of_sync(&shard.borrow_image(), id).next().is_some() || has_session_expired(shard, shard.now().mono)
}

/// `None` if all replicas have the committed records.
pub(super) async fn plan_hold(
    shard: &Shard,
    id: &TopicIdPartition,
    dir: Arc<Path>,
) -> io::Result<Option<TombstoneHold>> {
    let Some(member) = shard.shared.config.member.as_ref().filter(|_| must_hold(shard, id)) else { return Ok(None) };
    let (shared, ms, disk) = (shard.shared.clone(), member.tombstone_hold_max_ms, runtime::Disk::of(&dir));
    let budget = move || fs::free_and_total_bytes(&dir).map(|(free, _)| shared.held_tombstones.budget(&dir, free));
    disk.run(budget).await.map(|bytes| Some(TombstoneHold { ms, bytes }))
}

/// Whether the held bytes alone would make the log due for compaction, if they were dirty.
pub(super) fn holds_much(partition: &Partition) -> bool {
    partition.with_log(|log| {
        let held = log.gaps().held_bytes;
        held > 0 && held as f64 > log.size_bytes() as f64 * log.config().min_cleanable_dirty_ratio
    })
}

/// Whether a round would free much: no replica needs the held bytes, or they take twice their part of the disk.
pub(super) async fn is_hold_over(shard: &Shard, partition: &Partition) -> io::Result<bool> {
    if !holds_much(partition) {
        return Ok(false);
    }
    let (dir, held, health) = partition.with_log(|log| (log.shared_dir(), log.gaps().held_bytes, log.health().clone()));
    let hold =
        unless_hung(&health, Box::pin(plan_hold(shard, &partition.id, dir))).await.ok_or(io::ErrorKind::TimedOut)??;
    Ok(hold.is_none_or(|hold| held / 2 > hold.bytes))
}

pub(in crate::shard) fn compaction_of(shared: &SharedServices, partition: &Partition) -> Compaction {
    let cleaned = || shared.log_dirs.of_partition(&partition.name)?.cleaned(&partition.name);
    partition.with_log(|log| log.gaps().compaction((log.gaps().compacted_before.0 > 0).then(cleaned).flatten()))
}

/// After an unclean election. If that has reopened a compacted transaction, the values that it superseded are gone.
pub(in crate::shard) async fn check_lost_marker(shard: &Shard, partition: &Partition) {
    if partition.with_log(|log| log.producers().first_open().is_some_and(|first| first < log.gaps().compacted_before)) {
        // On a full disk the replica must go on.
        drop(partition.update_gaps(|gaps| gaps.may_differ = true).await);
        report_difference(shard, partition);
    }
}

/// Tells the operator and the controller whether the log may differ from the other replicas.
pub(in crate::shard) fn report_difference(shard: &Shard, partition: &Partition) {
    const CAUSE: &str = "the log may serve deleted keys or aborted records, or lack values that other replicas have; \
                         `corelog replica` rebuilds or accepts it";
    let (warnings, name) = (&shard.shared.log_warnings, &partition.name);
    if !partition.with_log(|log| log.gaps().may_differ) {
        warnings.clear(WarningKind::MayDiffer, &partition.id);
    } else if warnings.set(WarningKind::MayDiffer, partition.id, name, CAUSE) {
        tracing::error!(topic = %name.topic, partition = %name, "{CAUSE}");
        shard.post(CONTROLLER, |first| first.membership.heartbeat_wanted.notify());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;

    #[test]
    fn the_logs_of_a_disk_share_a_tenth_of_its_free_bytes() {
        let held = HeldTombstones::default();
        for (partition, dir, bytes) in [(0, "/a/t-0", 30), (1, "/a/t-1", 50), (2, "/b/t-2", 500)] {
            held.set(TopicIdPartition { topic_id: Uuid::ONE, partition }, Path::new(dir).into(), bytes);
        }
        assert_eq!(["/a/t-0", "/a/t-3", "/b/t-3"].map(|dir| held.budget(dir.as_ref(), 1000)), [50, 20, 0]);
    }
}
