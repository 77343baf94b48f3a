//! Writes metadata snapshots by size and time, and deletes the log they cover. Runs in the background on the first
//! core; no timer runs while the metadata is unchanged.

use crate::shard::Shard;
use corelog_log::removal::deleted::remove_after;
use corelog_metadata::store::{MetadataLog, SnapshotJob};
use corelog_ring::runtime;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// How long files stay after they are renamed (`ServerLogConfigs.LOG_DELETE_DELAY_MS_DEFAULT`).
const DELETE_DELAY: Duration = Duration::from_secs(60);

/// Schedules the snapshots of a standalone node.
#[derive(Default)]
pub(in crate::shard) struct MetadataSnapshots {
    /// A task waits for the time of the next snapshot.
    awaited: Cell<bool>,
}

impl MetadataSnapshots {
    /// Begins a snapshot where one is due after a change, else sees to it that it comes when its time is.
    pub(in crate::shard) fn write_when_due(&self, shard: &Rc<Shard>, log: &mut MetadataLog) {
        let now = shard.now();
        if let Some(job) = log.due_snapshot(now) {
            runtime::spawn_background(write_snapshot(shard.clone(), job)).detach();
        } else if let Some(wait) = log.until_snapshot(now).filter(|_| !self.awaited.replace(true)) {
            let shard = shard.clone();
            runtime::spawn_background(async move {
                runtime::sleep(wait).await;
                let snapshots = &shard.maintenance.metadata_snapshots;
                snapshots.awaited.set(false);
                shard.metadata_writer.with_log(|log| snapshots.write_when_due(&shard, log)).await;
            })
            .detach();
        }
    }
}

async fn write_snapshot(shard: Rc<Shard>, job: SnapshotJob) {
    let outcome = runtime::Disk::of(&shard.shared.config.metadata_log_dir).run(move || job.run()).await;
    shard.metadata_writer.with_log(|log| log.snapshot_ended(outcome)).await;
    shorten_metadata_log(&shard).await;
}

/// Deletes snapshots and segments of the metadata log that are past `metadata.max.retention.bytes` or `.ms`.
pub(in crate::shard) async fn shorten_metadata_log(shard: &Rc<Shard>) {
    let now = shard.now();
    let Some(Some(shortening)) = shard.metadata_writer.with_log(|log| log.shorten(now)).await else { return };
    match runtime::Disk::of(&shard.shared.config.metadata_log_dir).run(move || shortening.run()).await {
        Ok(renamed) => remove_after(renamed, DELETE_DELAY),
        Err(e) => tracing::warn!(
            error = %e,
            "cannot remove old files of the metadata log; they remain until the next start"
        ),
    }
}
