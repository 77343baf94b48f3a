//! After a recovery, retention spares the inherited records until an operator accepts the result
//! (docs/recover/AFTER_A_RECOVERY.md). `corelog_metadata::recovery` has the invariants.

use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::hung_disks::unless_hung;
use corelog_base::Offset;
use corelog_metadata::recovery::is_held;
use corelog_ring::fs;
use corelog_ring::runtime::{self, Disk};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A disk with less than this part free counts as about to fill.
const FREE_PART_MIN: u64 = 50;
/// The rate at which it fills counts only with less than this part free, since a short burst gives a high rate too.
const FORECAST_BELOW_PART: u64 = 5;
const ROOM_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The end of the partition's held records. Retention deletes from the start of a log, so it spares the later ones too.
pub(in crate::shard) fn held_end(shard: &Shard, partition: &Partition) -> Option<Offset> {
    partition.inherited_end().filter(|_| shard.with_image(is_held))
}

/// Whether retention would delete the last copy of held records. Segments that are verified in the remote tier may go.
pub(in crate::shard) fn holds_local_segments(shard: &Shard, partition: &Partition) -> bool {
    (held_end(shard, partition).is_some() || may_be_snapshot(shard))
        && !partition.with_log(|log| log.config().tiered.is_some_and(|it| it.copies))
}

/// A hold may still start, for all records.
fn may_be_snapshot(shard: &Shard) -> bool {
    shard.shared.is_catalog_uncompared.load(Ordering::Relaxed)
}

/// Whether retention has to spare the log now. A hold that nobody ends must not fill the disk.
pub(super) async fn spares(shard: &Shard, partition: &Partition) -> bool {
    if !holds_local_segments(shard, partition) {
        return false;
    }
    let Some(dir) = shard.shared.log_dirs.of_partition(&partition.name) else { return true };
    if !dir.health().is_full() && !is_about_to_fill(shard, partition, dir.path()).await {
        return true;
    }
    if held_end(shard, partition).is_some() {
        report_deletion(shard, partition);
    }
    false
}

pub(in crate::shard) fn report_deletion(shard: &Shard, partition: &Partition) {
    shard.shared.has_deleted_held_records.store(true, Ordering::Relaxed);
    tracing::warn!(
        topic = %partition.name.topic, partition = %partition.name,
        "the disk is about to fill, so retention deletes recovered records although the recovery is not accepted"
    );
}

/// Waits until a recovery is held while a disk has so little room that the next check of retention may come too late.
pub(super) async fn until_short_of_room(shard: &Shard) {
    loop {
        while !shard.with_image(is_held) && !may_be_snapshot(shard) {
            shard.image_taken.listen().await;
        }
        runtime::sleep(ROOM_CHECK_INTERVAL).await;
        if is_short_of_room(shard).await {
            return;
        }
    }
}

pub(in crate::shard) async fn is_short_of_room(shard: &Shard) -> bool {
    for dir in shard.shared.log_dirs.dirs().iter().filter(|dir| !dir.health().has_failed()) {
        let path = dir.path().to_owned();
        let space = Disk::of(&path).run(move || fs::free_and_total_bytes(&path));
        if let Some(Ok((free, total))) = unless_hung(dir.health(), space).await
            && free < total / FORECAST_BELOW_PART
        {
            return true;
        }
    }
    false
}

async fn is_about_to_fill(shard: &Shard, partition: &Partition, dir: &Path) -> bool {
    let path = dir.to_owned();
    let Ok((free, total)) = partition.disk().run(move || fs::free_and_total_bytes(&path)).await else { return false };
    let two_checks = Duration::from_millis(shard.shared.config.log.retention_check_interval_ms.unsigned_abs()) * 2;
    let fills_soon = shard.shared.fill_rates.full_in(dir, free).is_some_and(|time| time <= two_checks);
    free < total / FREE_PART_MIN || (free < total / FORECAST_BELOW_PART && fills_soon)
}
