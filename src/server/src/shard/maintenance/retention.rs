//! Retention on one core: each log is looked at every `log.retention.check.interval.ms`; what may go is renamed to
//! `.deleted` at once and removed after `file.delete.delay.ms`. Nothing is read on the core, and no partition is held
//! up while another waits for its disk.

use super::metadata_snapshots::shorten_metadata_log;
use crate::partition::Partition;
use crate::shard::Shard;
use corelog_base::{Instant, TopicIdPartition};
use corelog_log::LogConfig;
use corelog_log::deleted::{Snapshots, delete_segments};
use corelog_ring::{errno, runtime};
use futures_lite::future::or;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The least time between two looks at logs that are compacted and deleted from.
const BACKOFF_MS_MIN: i64 = 100;
/// Checking a log with nothing to delete costs less than a turn of the loop.
const LOGS_PER_TURN: usize = 64;
const MS_PER_DAY: i64 = 86_400_000;

impl Shard {
    /// Deletes old segments of this core's logs, again and again, until the broker stops. For a background task.
    pub async fn enforce_retention(self: Rc<Self>) {
        let config = self.shared.config.log.clone();
        let millis = |ms: i64| Duration::from_millis(ms.unsigned_abs());
        runtime::sleep(millis(config.initial_task_delay_ms)).await;
        while !self.is_stopping() {
            self.clone().delete_all_old().await;
            shorten_metadata_log(&self).await;
            let next = self.now().mono.plus_ms(config.retention_check_interval_ms);
            self.shorten_compacted_until(next).await;
        }
    }

    /// Between two checks of all logs: those that are compacted and deleted from are looked at every
    /// `log.cleaner.backoff.ms`, as Kafka's cleaner does it.
    async fn shorten_compacted_until(self: &Rc<Self>, next: Instant) {
        while !self.is_stopping() && self.now().mono < next {
            // The pause comes first, so that a burst of metadata changes costs one pass over the partitions.
            let backoff = self.live().cleaner.backoff_ms.max(BACKOFF_MS_MIN);
            runtime::sleep_until(next.min(self.now().mono.plus_ms(backoff))).await;
            let ids = ids_where(self, |config| config.compact && config.delete);
            if ids.is_empty() || !self.live().cleaner.enable {
                // With newer metadata there may be one.
                or(runtime::sleep_until(next), self.image_taken.listen()).await;
            } else {
                self.delete_old_of(ids).await;
            }
        }
    }

    /// Deletes old segments of this core's logs.
    pub(in crate::shard) async fn delete_all_old(self: Rc<Self>) {
        let ids = self.partitions.borrow().keys().copied().collect();
        self.delete_old_of(ids).await;
    }

    async fn delete_old_of(self: &Rc<Self>, ids: Vec<TopicIdPartition>) {
        for (done, id) in (1..).zip(ids) {
            if let Some(partition) = self.partition(&id).filter(|_| !self.is_stopping()) {
                self.delete_old_segments(&partition).await;
            }
            if done % LOGS_PER_TURN == 0 {
                runtime::yield_now().await;
            }
        }
    }

    async fn delete_old_segments(self: &Rc<Self>, partition: &Rc<Partition>) {
        let looked = self.look_at_ages(partition).await;
        self.warn_of_future_timestamp(partition);
        let deleted = match looked {
            Ok(()) => self.delete_expired(partition).await,
            // The files were replaced while we looked, or there was no descriptor: the next check finds them in order.
            Err(e) if e.kind() == io::ErrorKind::NotFound || errno::is_out_of_descriptors(&e) => Ok(()),
            Err(e) => Err(e),
        };
        if let Err(e) = deleted {
            self.disk_failed(partition, &e);
        }
    }

    /// A record dated in the future is never deleted for it: whoever sees the disk fill up learns the reason.
    fn warn_of_future_timestamp(&self, partition: &Partition) {
        let now = self.now();
        if let Some(until) = partition.note_held_up(now) {
            let days = (until.0 - now.wall.0) / MS_PER_DAY;
            tracing::warn!(
                topic = %partition.name.topic, partition = %partition.name,
                "retention.ms deletes nothing before {} ({days} days from now): the oldest segment has a record \
                 with that future timestamp. Check the producers' clocks; use kafka-delete-records.sh to delete it \
                 earlier",
                until.utc()
            );
        }
    }

    async fn look_at_ages(&self, partition: &Partition) -> io::Result<()> {
        let now = self.now();
        let Some(look) = partition.with_log(|log| log.look_at_ages(now)) else { return Ok(()) };
        let ages = runtime::blocking(move || look.run()).await?;
        partition.with_log(|log| log.note_ages(&ages));
        Ok(())
    }

    async fn delete_expired(self: &Rc<Self>, partition: &Rc<Partition>) -> io::Result<()> {
        let now = self.now();
        let Some(expired) = partition.expired(now) else { return Ok(()) };
        if expired.all {
            partition.with_log(|log| log.roll(now));
            partition.clone().write_accepted().await?;
            self.flush_as_asked(partition);
            self.handle_disk_full(partition);
        }
        let Some(expired) = partition.expired(now) else { return Ok(()) };
        let (dir, bases, delay) = partition.with_log(|log| {
            // A full disk cannot wait.
            let delay = if log.health().is_full() { 0 } else { log.config().file_delete_delay_ms.unsigned_abs() };
            let delay = Duration::from_millis(delay);
            (log.shared_dir(), log.remove_oldest(expired.segments), delay)
        });
        if bases.is_empty() {
            return Ok(());
        }
        let start = partition.start_offset();
        tracing::info!(
            topic = %partition.name.topic, partition = %partition.name,
            "deleting {} segments due to {}; the log start offset is now {start}",
            bases.len(),
            expired.why
        );
        delete_segments(dir, bases, Snapshots::Go, delay).await?;
        self.checkpoint_soon(partition);
        Ok(())
    }
}

/// By id: a partition that is deleted meanwhile must not be held.
pub(super) fn ids_where(shard: &Shard, wanted: impl Fn(&LogConfig) -> bool) -> Vec<TopicIdPartition> {
    let partitions = shard.partitions.borrow();
    partitions.values().filter(|one| one.with_log(|log| wanted(log.config()))).map(|one| one.id).collect()
}
