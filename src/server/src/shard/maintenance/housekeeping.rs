//! Periodic work of a core: checkpoints and producer id expiration. It runs on events or long timers, so an idle broker
//! stays idle.

use crate::partition::Partition;
use crate::shard::Shard;
use corelog_ring::{errno, runtime};
use std::rc::Rc;
use std::time::Duration;

/// Rolls within this time share one writing of the checkpoint files.
const CHECKPOINT_AFTER: Duration = Duration::from_secs(1);
/// `producer.id.expiration.check.interval.ms`.
const EXPIRY_EVERY: Duration = Duration::from_secs(600);

impl Shard {
    /// The log's recovery point or start offset moved: it stands in the checkpoint files soon, at the latest after
    /// `log.flush.offset.checkpoint.interval.ms` and `log.flush.start.offset.checkpoint.interval.ms`.
    pub fn checkpoint_soon(self: &Rc<Self>, partition: &Rc<Partition>) {
        self.set_checkpoint(partition);
        if self.maintenance.checkpointing.replace(true) {
            return;
        }
        let log = &self.shared.config.log;
        let interval = log.recovery_point_checkpoint_interval_ms.min(log.log_start_checkpoint_interval_ms);
        let after = CHECKPOINT_AFTER.min(Duration::from_millis(interval.unsigned_abs()));
        let shard = self.clone();
        runtime::spawn_background(async move {
            runtime::sleep(after).await;
            shard.maintenance.checkpointing.set(false);
            shard.write_checkpoints().await;
        })
        .detach();
    }

    /// Notes the partition's offsets for the next writing of the checkpoint files.
    pub(in crate::shard) fn set_checkpoint(&self, partition: &Partition) {
        let high_watermark = partition.high_watermark();
        partition.with_log(|log| {
            // The name of a deleted log may belong to another one by now.
            if !log.is_offline() {
                self.shared.log_dirs.set_checkpoint(log, high_watermark);
            }
        });
    }

    /// Writes the checkpoint files of all log dirs, as far as they changed.
    pub(in crate::shard) async fn write_checkpoints(&self) {
        let dirs = self.shared.log_dirs.clone();
        let write = runtime::blocking(move || {
            let written = dirs.dirs().iter().map(|dir| (dir.path().to_path_buf(), dir.write_checkpoints()));
            written.filter_map(|(path, written)| written.err().map(|e| (path, e))).collect::<Vec<_>>()
        });
        for (dir, e) in write.await {
            if errno::is_disk_full(&e) || errno::is_out_of_descriptors(&e) {
                // Until there is space the next start only reads more than it had to.
                tracing::warn!(
                    dir = %dir.display(), error = %e,
                    "cannot write the checkpoint files; recovery after a crash may take longer"
                );
            } else {
                self.dir_failed(&dir, "writing checkpoints", &e);
            }
        }
    }

    /// Forgets producers that have been silent for `producer.id.expiration.ms`, and silent client instances, for ever.
    pub async fn expire_producers(self: Rc<Self>) {
        loop {
            runtime::sleep(EXPIRY_EVERY).await;
            let now = self.now();
            self.telemetry.borrow_mut().expire(now.mono);
            for partition in self.open_partitions() {
                partition.with_log(|log| log.expire_producers(now));
            }
        }
    }
}
