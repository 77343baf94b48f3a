//! Retention on one core: each log is looked at every `log.retention.check.interval.ms`; what may go is renamed to
//! `.deleted` at once and removed after `file.delete.delay.ms`. Nothing is read on the core, and no partition is held
//! up while another waits for its disk.

use super::cleanable::awaits_compaction;
use super::disk_full::handle_disk_full;
use super::flush::flush;
use super::housekeeping::{set_checkpoint, write_checkpoints};
use super::index_repair::repair_damaged_indexes;
use super::metadata_snapshots::shorten_metadata_log;
use super::recovery_hold;
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::failure::{close_if_inconsistent, disk_failed};
use crate::shard::replicas::{Job, WarningKind, forget_expired_loss};
use corelog_base::{Instant, Now, Offset, TopicIdPartition};
use corelog_log::LogConfig;
use corelog_log::directories::dir::{CheckpointEntry, LogDir};
use corelog_log::removal::deleted::{remove_after, take_deletion_evidence};
use corelog_log::removal::retention::Age;
use corelog_ring::{clock, errno, fs, runtime};
use futures_lite::future::{or, poll_once};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The least time between two looks at logs that are compacted and deleted from.
const BACKOFF_MS_MIN: i64 = 100;
/// Checking a log with nothing to delete costs less than a turn of the loop.
const LOGS_PER_TURN: usize = 64;
const MS_PER_DAY: i64 = 86_400_000;

/// The log directories that have a pass under way, with the logs for their next one. Each has its own, so that a hung disk does
/// not let the others fill up.
#[derive(Default)]
struct Passes(Rc<RefCell<BTreeMap<Option<usize>, BTreeSet<TopicIdPartition>>>>);

impl Passes {
    async fn start(&self, shard: &Rc<Shard>, ids: Vec<TopicIdPartition>) {
        // A pass starts with all its logs, so that it writes the checkpoints only once.
        let mut by_dir: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (done, id) in (1..).zip(ids) {
            by_dir.entry(dir_number(shard, &id)).or_default().insert(id);
            if done % LOGS_PER_TURN == 0 {
                runtime::yield_now().await;
            }
        }
        for (dir, mut ids) in by_dir {
            let is_running = self.0.borrow().contains_key(&dir);
            self.0.borrow_mut().entry(dir).or_default().append(&mut ids);
            if !is_running {
                runtime::spawn_background(Self(self.0.clone()).run(shard.clone(), dir)).detach();
            }
        }
    }

    async fn run(self, shard: Rc<Shard>, dir: Option<usize>) {
        let take = || self.0.borrow_mut().get_mut(&dir).map(std::mem::take).filter(|ids| !ids.is_empty());
        while let Some(ids) = take() {
            let mut due = Vec::with_capacity(ids.len());
            for (done, id) in (1..).zip(ids) {
                if let Some(partition) = shard.partition(&id)
                    && !awaits_compaction(&shard, &partition).await
                {
                    due.push(id);
                }
                if done % LOGS_PER_TURN == 0 {
                    runtime::yield_now().await;
                }
            }
            delete_old_of(&shard, due).await;
        }
        self.0.borrow_mut().remove(&dir);
    }
}

fn dir_number(shard: &Shard, id: &TopicIdPartition) -> Option<usize> {
    match shard.shared.log_dirs.dirs() {
        [_] => Some(0),
        _ => shard.shared.log_dirs.number_of_partition(&shard.partition(id)?.name),
    }
}

/// Deletes old segments of this core's logs, again and again, until the broker stops. For a background task.
pub async fn enforce_retention(shard: Rc<Shard>) {
    let config = shard.shared.config.log.clone();
    let millis = |ms: i64| Duration::from_millis(ms.unsigned_abs());
    runtime::sleep(millis(config.initial_task_delay_ms)).await;
    let (passes, mut shortening) = (Passes::default(), None);
    while !shard.is_stopping() {
        let ids = shard.replicas.open().keys().copied().collect();
        passes.start(&shard, ids).await;
        // In a task, because it waits for the metadata's disk.
        let running =
            if let Some(mut task) = shortening { poll_once(&mut task).await.is_none().then_some(task) } else { None };
        let core = shard.clone();
        shortening = running.or_else(|| Some(runtime::spawn(async move { shorten_metadata_log(&core).await })));
        let next = shard.now().mono.plus_ms(config.retention_check_interval_ms);
        or(shorten_compacted_until(&shard, &passes, next), check_held_logs(&shard, &passes)).await;
    }
    if let Some(task) = shortening {
        task.await;
    }
}

/// Between two checks of all logs, until it is dropped.
async fn check_held_logs(shard: &Rc<Shard>, passes: &Passes) {
    loop {
        recovery_hold::until_short_of_room(shard).await;
        let held = shard.open_partitions().into_iter().filter(|it| recovery_hold::holds_local_segments(shard, it));
        passes.start(shard, held.map(|it| it.id).collect()).await;
    }
}

/// Between two checks of all logs: those that are compacted and deleted from are looked at every
/// `log.cleaner.backoff.ms`, as Kafka's cleaner does it.
async fn shorten_compacted_until(shard: &Rc<Shard>, passes: &Passes, next: Instant) {
    while !shard.is_stopping() && shard.now().mono < next {
        // The pause comes first, so that a burst of metadata changes costs one pass over the partitions.
        let backoff = shard.live().cleaner.backoff_ms.max(BACKOFF_MS_MIN);
        runtime::sleep_until(next.min(shard.now().mono.plus_ms(backoff))).await;
        let ids = ids_where(shard, |config| config.compact && config.delete);
        if ids.is_empty() || !shard.live().cleaner.enable {
            // With newer metadata there may be one.
            or(runtime::sleep_until(next), shard.image_taken.listen()).await;
        } else {
            passes.start(shard, ids).await;
        }
    }
}

/// Deletes old segments of this core's logs, except on disks that hang.
pub(in crate::shard) async fn delete_all_old(shard: Rc<Shard>) {
    let working = shard.open_partitions().into_iter().filter(|it| !it.with_log(|log| log.health().is_hung()));
    let ids = working.map(|it| it.id).collect();
    delete_old_of(&shard, ids).await;
}

pub(super) async fn delete_old_of(shard: &Rc<Shard>, ids: Vec<TopicIdPartition>) {
    let mut postponed = Vec::new();
    for (done, id) in (1..).zip(ids) {
        if let Some(partition) = shard.partition(&id).filter(|_| !shard.is_stopping()) {
            if needs_start_checkpoint(&partition, Offset::ZERO) && partition.expired(shard.now()).is_some() {
                set_checkpoint(&shard.shared, &partition);
                postponed.push((id, partition.start_offset()));
            } else {
                delete_old_segments(shard, &partition, Offset::ZERO).await;
            }
        }
        if done % LOGS_PER_TURN == 0 {
            runtime::yield_now().await;
        }
    }
    if !postponed.is_empty() {
        // On a full disk this fails, and only the deletions make room.
        write_checkpoints(shard, postponed.iter().filter_map(|(id, _)| dir_number(shard, id))).await;
    }
    for (id, checkpointed_start) in postponed {
        if let Some(partition) = shard.partition(&id).filter(|_| !shard.is_stopping()) {
            delete_old_segments(shard, &partition, checkpointed_start).await;
        }
    }
}

/// A tiered log's segments do not show where it starts. After a crash, it would look for the deleted ones in the remote tier.
fn needs_start_checkpoint(partition: &Partition, checkpointed_start: Offset) -> bool {
    partition.is_tiered() && partition.start_offset() > checkpointed_start.max(partition.first_segment())
}

async fn delete_old_segments(shard: &Rc<Shard>, partition: &Rc<Partition>, checkpointed_start: Offset) {
    close_if_inconsistent(shard, partition);
    if partition.is_tiered() && partition.with_log(|log| log.awaits_flush_for_tiering()) {
        flush(shard.clone(), partition.clone()).await;
    }
    let looked = look_at_ages(shard, partition).await;
    warn_of_future_timestamp(partition);
    let future = partition.with_log(|log| log.held_up_until(shard.now()));
    let future = future.map(|time| format!("the oldest segment has a record with the future timestamp {}", time.utc()));
    let now = shard.now();
    let stalled = partition.stalled_high_watermark(now).filter(|_| partition.has_expired_above_high_watermark(now));
    match looked.err().map(|error| format!("cannot read the age of a segment: {error}")).or(future).or(stalled) {
        Some(cause) => shard.shared.log_warnings.set(WarningKind::Retention, partition.id, &partition.name, cause),
        None => shard.shared.log_warnings.clear(WarningKind::Retention, &partition.id),
    };
    if let Err(e) = delete_expired(shard, partition, checkpointed_start).await {
        disk_failed(shard, partition, &e);
    }
    forget_expired_loss(shard, partition);
}

/// A record dated in the future is never deleted for it: whoever sees the disk fill up learns the reason.
fn warn_of_future_timestamp(partition: &Partition) {
    let now = clock::now();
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

pub(in crate::shard) async fn look_at_ages(shard: &Rc<Shard>, partition: &Rc<Partition>) -> io::Result<()> {
    let version =
        || (partition.with_log(|log| (!log.is_replacing()).then(|| log.generation())), partition.first_segment());
    let Some(look) = partition.with_log(|log| log.look_at_ages(shard.now())) else { return Ok(()) };
    let (before, ages) = (version(), partition.disk().run(move || look.run()).await?);
    if before.0.is_none() || version() != before {
        return Ok(());
    }
    partition.with_log(|log| log.note_ages(&ages));
    for base in ages.iter().filter_map(Age::missing_segment) {
        let (name, file) = (&partition.name, partition.file_of(base));
        tracing::warn!(topic = %name.topic, partition = %name, file = %file.display(), "the segment file is missing");
        let offset = base.max(partition.start_offset());
        partition.suspect(offset..offset.plus(1));
    }
    if partition.expired(shard.now()).is_none() {
        repair_damaged_indexes(shard, partition);
    }
    Ok(())
}

async fn delete_expired(shard: &Rc<Shard>, partition: &Rc<Partition>, checkpointed_start: Offset) -> io::Result<()> {
    let is_spared = partition.expired(shard.now()).is_some() && recovery_hold::spares(shard, partition).await;
    let overrides_hold = !is_spared && recovery_hold::holds_local_segments(shard, partition);
    let now = shard.now();
    let Some(expired) = partition.expired(now) else { return Ok(()) };
    // A round that loses a segment has to begin again, and might never end.
    if shard.replicas.leases.has(&partition.id, Job::Compaction) && !partition.with_log(|log| log.health().is_full()) {
        return Ok(());
    }
    if expired.all && !is_spared {
        partition.with_log(|log| log.roll(now));
        partition.clone().write_accepted().await?;
        shard.maintenance.flusher.flush_as_asked(shard, partition);
        handle_disk_full(shard, partition);
    }
    let limit =
        if needs_start_checkpoint(partition, checkpointed_start) { checkpointed_start } else { Offset(i64::MAX) };
    let next_start =
        if is_spared { partition.start_offset() } else { checkpoint_next_start(shard, partition, now).await };
    let limit = limit.min(next_start).min(partition.high_watermark());
    let Some((removed, why)) = partition.with_log(|log| log.remove_expired(limit, now)) else { return Ok(()) };
    let (start, tier) = (partition.local_start_offset(), if partition.is_tiered() { "local " } else { "" });
    tracing::info!(
        topic = %partition.name.topic, partition = %partition.name,
        "deleting {} segments due to {why}; the {tier}log start offset is now {start}",
        removed.count()
    );
    let (delay_ms, is_full) = partition.with_log(|log| (log.config().file_delete_delay_ms, log.health().is_full()));
    let first = partition.first_segment();
    let mut renamed = partition.disk().run(move || removed.mark_deleted()).await?;
    note_first_segment(shard, partition, first).await?;
    let delay = if is_full || overrides_hold { Duration::ZERO } else { Duration::from_millis(delay_ms.unsigned_abs()) };
    shard.maintenance.checkpoints.schedule_and_remove(shard, partition, take_deletion_evidence(&mut renamed), delay);
    remove_after(renamed, delay);
    Ok(())
}

/// Lets a start serve earlier segments that an operator puts back. The sync keeps a power cut from putting them back.
async fn note_first_segment(shard: &Shard, partition: &Partition, first: Offset) -> io::Result<()> {
    let Some(dir) = shard.shared.log_dirs.of_partition(&partition.name).filter(|_| !partition.is_tiered()) else {
        return Ok(());
    };
    let path = partition.with_log(|log| log.shared_dir());
    let synced = partition.disk().run(move || fs::sync_dir(&path)).await;
    synced
        .map(|()| dir.note_first_segment(&partition.name, first))
        .or_else(|error| if errno::is_of_disk(&error) { Err(error) } else { Ok(()) })
}

/// Compaction leaves `.deleted` files too, so after a crash only the checkpoint tells a compacted log's expired segments from
/// lost ones. Returns the offset up to which segments may go.
async fn checkpoint_next_start(shard: &Shard, partition: &Partition, now: Now) -> Offset {
    let expired = partition.expired(now).map_or(0, |it| it.segments);
    let next = partition.with_log(|log| {
        let is_needed = log.config().compact && log.config().tiered.is_none() && !log.is_offline();
        log.segment_sizes().nth(expired).filter(|(base, _)| is_needed && *base > log.start_offset())
    });
    let Some(((log_start, _), dir)) = next.zip(shard.shared.log_dirs.of_partition(&partition.name)) else {
        return Offset(i64::MAX);
    };
    let known = dir.checkpoint(&partition.name);
    dir.set_checkpoint(CheckpointEntry { log_start, recovery_point: known.recovery_point.max(log_start), ..known });
    let (dirs, name) = (shard.shared.log_dirs.clone(), partition.name.clone());
    // On a full disk this fails, and only the deletion makes room.
    drop(partition.disk().run(move || dirs.of_partition(&name).map(LogDir::write_checkpoints)).await);
    log_start
}

/// By id: a partition that is deleted meanwhile must not be held.
pub(super) fn ids_where(shard: &Shard, wanted: impl Fn(&LogConfig) -> bool) -> Vec<TopicIdPartition> {
    let partitions = shard.replicas.open();
    partitions.values().filter(|one| one.with_log(|log| wanted(log.config()))).map(|one| one.id).collect()
}
