//! What the cleaner may do with one log now.

use super::tombstones::is_hold_over;
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::hung_disks::unless_hung;
use corelog_log::cleaner::FileTimes;
use corelog_log::cleaner::range::{Cleanable, cleanable};
use corelog_log::recovery::repair::reserve_bytes;
use corelog_ring::{clock, fs};
use std::io;

/// So long after `transaction.max.timeout.ms`, Apache Kafka counts an open transaction as late.
const LATE_TRANSACTION_MS: i64 = 300_000;

/// Why compaction ends where `range` does, if that will not pass by itself.
pub(super) fn lasting_obstacle(shard: &Shard, partition: &Partition, range: &Cleanable) -> Option<String> {
    if let Some(time) = range.future_timestamp {
        return Some(format!("min.compaction.lag.ms waits for a record with the future timestamp {}", time.utc()));
    }
    if let Some(cause) = partition.stalled_high_watermark(shard.now()) {
        return Some(cause);
    }
    let timeout_ms = i64::from(shard.shared.config.transactions.max_timeout_ms) + LATE_TRANSACTION_MS;
    let stable = Some(partition.last_stable_offset()).filter(|it| *it < partition.high_watermark())?;
    let open_since = partition.with_log(|log| log.closed_at(stable))?;
    (shard.now().wall.0.saturating_sub(open_since.0) > timeout_ms)
        .then(|| format!("a transaction is still open at offset {stable}; see `corelog transactions find-hanging`"))
}

/// What may be cleaned of a log; `None` where it is not compacted or has no closed segments that are dirty.
pub(super) async fn cleanable_range(shard: &Shard, partition: &Partition) -> io::Result<Option<Cleanable>> {
    let wanted = partition.with_log(|log| {
        // Compaction would make a hole look like its own work, and the repair would leave it.
        (log.config().compact && log.segment_count() > 1 && !log.is_offline() && !log.is_damaged())
            .then(|| (log.config().clone(), log.shared_dir()))
    });
    let Some((config, dir)) = wanted else { return Ok(None) };
    // An idle log would never be due again, so all of it counts as dirty.
    let is_hold_over = is_hold_over(shard, partition).await?;
    let cleaned = shard.shared.log_dirs.dir_of(&dir).and_then(|d| d.cleaned(&partition.name)).filter(|_| !is_hold_over);
    let state = partition.cleaner_state(cleaned);
    if state.cleaned.is_some_and(|at| at >= state.active_base && at <= state.end) {
        return Ok(None);
    }
    let now = clock::now().wall;
    let by_time = config.min_compaction_lag_ms > 0 || config.max_compaction_lag_ms < i64::MAX;
    let mut found = if by_time {
        let job = partition.disk().run(move || cleanable(&state, &config, &FileTimes(dir), now));
        unless_hung(&partition.with_log(|log| log.health().clone()), job).await.ok_or(io::ErrorKind::TimedOut)??
    } else {
        cleanable(&state, &config, &FileTimes(dir), now)?
    };
    let blocked = partition.with_log(|log| found.end < log.active_base()) && found.look_again.is_none();
    if blocked {
        // An open transaction or a high watermark that lags: nothing tells when it is over.
        found.look_again = Some(now);
    }
    Ok(Some(found))
}

/// Whether `retention.bytes` has to wait for a round that is due. As in Kafka, the cleaner applies it afterwards, so that superseded
/// records push no live key out. A busy cleaner must not fill the disk.
pub(super) async fn awaits_compaction(shard: &Shard, partition: &Partition) -> bool {
    let is_too_large = partition.with_log(|log| {
        log.config().compact && u64::try_from(log.config().retention_bytes).is_ok_and(|max| log.size_bytes() > max)
    });
    let is_due = |range: Cleanable| partition.with_log(|log| range.is_due(log.config()));
    is_too_large
        && shard.live().cleaner.enable
        && shard.live().cleaner.threads > 0
        && !shard.maintenance.cleaner.is_uncleanable(&partition.id)
        && cleanable_range(shard, partition).await.is_ok_and(|range| range.is_some_and(is_due))
        && has_room(partition).await
}

async fn has_room(partition: &Partition) -> bool {
    let (dir, bytes) = partition.with_log(|log| (log.shared_dir(), log.size_bytes()));
    let space = partition.disk().run(move || fs::free_and_total_bytes(&dir)).await;
    space.is_ok_and(|(free, total)| free > reserve_bytes(total).min(bytes))
}
