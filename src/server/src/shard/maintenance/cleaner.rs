//! When and where logs are compacted (`LogCleaner`, `LogCleanerManager`).
//!
//! `log.cleaner.threads` tasks on the first core ask all cores for their dirtiest log, and have the owner of the dirtiest
//! of all clean it: never more than so many logs at once, the most urgent first, whatever core it is on. A round runs in
//! bounded steps on background threads, which give way to the cores. With nothing to clean the tasks sleep until a
//! compacted log closes a segment, or a compaction lag is over: an idle broker has no timer for them.

use super::cleanable::{cleanable_range, lasting_obstacle};
use super::flush::flush_for_compaction;
use super::retention::{delete_old_of, ids_where};
use super::tombstones::{holds_much, must_hold, plan_hold};
use crate::partition::{Partition, Verdict};
use crate::shard::failure::disk_failed;
use crate::shard::hung_disks::unless_hung;
use crate::shard::replicas::{Job, Lease, WarningKind};
use crate::shard::{CONTROLLER, Shard, ShardIndex, SharedServices, call_all};
use corelog_base::local::Event;
use corelog_base::{Instant, Offset, TimestampMs, TopicIdPartition, TopicPartition};
use corelog_cluster::replication::ReplicaFault;
use corelog_log::cleaner::range::Cleanable;
use corelog_log::cleaner::{CleanError, Round, RoundPlan, RoundStats, RoundStep, Throttle};
use corelog_log::recovery::segment_ends::ExpectedEnd;
use corelog_log::removal::deleted::remove_after;
use corelog_log::removal::replace::Replacement;
use corelog_ring::process::limits;
use corelog_ring::runtime::Disk;
use corelog_ring::{errno, fs, runtime};
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// What one step reads and writes at most: a few milliseconds of a background thread.
const STEP_BYTES: u64 = 1 << 20;
/// A compaction lag ends by the wall clock, which may be set meanwhile: it is looked at again after this time at most.
const LOOK_AGAIN_MAX: Duration = Duration::from_secs(600);
/// A round that found no space or descriptors is repeated after this time, or after `RETRY_FACTOR` times its duration.
const RETRY_AFTER_MIN: Duration = Duration::from_secs(5);
const RETRY_FACTOR: u32 = 10;

/// One core's part.
#[derive(Default)]
pub struct Cleaner {
    /// Logs whose cleaning failed: left alone until the next start (`uncleanable-partitions-count`).
    uncleanable: RefCell<HashSet<TopicIdPartition>>,
    /// Logs whose last round lacked resources. The others are cleaned meanwhile.
    retry_at: RefCell<HashMap<TopicIdPartition, Instant>>,
    /// On the first core: something may have become cleanable.
    woken: Event,
    pending: Cell<bool>,
    /// On the first core: cleaning tasks there are.
    workers: Cell<usize>,
}

impl Cleaner {
    /// A log was replaced, so it may be cleanable again.
    pub(in crate::shard) fn forget(&self, id: &TopicIdPartition) {
        self.uncleanable.borrow_mut().remove(id);
    }

    /// On the first core, once the partitions are open and whenever settings may have changed: as many cleaning tasks
    /// as `log.cleaner.threads` says. What is too many ends by itself.
    pub fn start(&self, shard: &Rc<Shard>) {
        let wanted = shard.live().cleaner.clone();
        while wanted.enable && self.workers.get() < wanted.threads && !shard.is_stopping() {
            let worker = self.workers.get();
            self.workers.set(worker + 1);
            runtime::spawn_background(clean_logs(shard.clone(), worker)).detach();
        }
    }

    /// Waits for a reason to look again.
    async fn until_pending(&self, shard: &Shard, look_again: Option<TimestampMs>) {
        let woken = self.woken.listen();
        if self.pending.get() || shard.is_stopping() {
            return;
        }
        let wake = or(woken, shard.until_stopping());
        match look_again {
            Some(at) => {
                let wait = Duration::from_millis(at.0.saturating_sub(shard.now().wall.0).max(0).unsigned_abs());
                or(wake, runtime::sleep(wait.min(LOOK_AGAIN_MAX))).await;
            }
            None => wake.await,
        }
    }

    /// How many logs cannot be cleaned until the next start (`uncleanable-partitions-count`).
    pub fn uncleanable_logs(&self) -> usize {
        self.uncleanable.borrow().len()
    }

    pub(in crate::shard) fn is_uncleanable(&self, id: &TopicIdPartition) -> bool {
        self.uncleanable.borrow().contains(id)
    }

    /// A round ended early: the log is left alone if it is the log's fault, its directory goes offline if that failed.
    fn round_failed(&self, shard: &Rc<Shard>, id: TopicIdPartition, error: &CleanError, begun: Instant) {
        let Some(partition) = shard.partition(&id) else { return };
        shard.shared.log_warnings.set(WarningKind::Compaction, id, &partition.name, error);
        match error {
            CleanError::Read(e) | CleanError::Write(e) if errno::is_lack_of_resources(e) => {
                let now = shard.now().mono;
                self.retry_at.borrow_mut().insert(id, now.plus(RETRY_AFTER_MIN.max(now.since(begun) * RETRY_FACTOR)));
                tracing::warn!(
                    topic = %partition.name.topic, partition = %partition.name, error = %e,
                    "compaction aborted; retrying later"
                );
            }
            CleanError::Write(e)
                if e.kind() != io::ErrorKind::NotFound || partition.with_log(|log| log.is_offline()) =>
            {
                disk_failed(shard, &partition, e)
            }
            CleanError::Read(_) | CleanError::Write(_) | CleanError::Uncleanable { .. } => {
                self.uncleanable.borrow_mut().insert(id);
                partition.suspect(partition.start_offset()..partition.written_offset());
                tracing::error!(
                    topic = %partition.name.topic, partition = %partition.name, %error,
                    "the partition is uncleanable and will not be compacted until the next start"
                );
            }
        }
    }
}

/// A core's most urgent log, and when it has to be asked again.
struct Survey {
    dirtiest: Option<(f64, TopicIdPartition)>,
    look_again: Option<TimestampMs>,
}

impl Survey {
    /// True if the log is due.
    fn add(&mut self, partition: &Partition, range: &Cleanable) -> bool {
        self.look_again = earlier(self.look_again, range.look_again);
        let is_due = partition.with_log(|log| range.is_due(log.config()));
        if is_due && self.dirtiest.is_none_or(|(ratio, _)| range.ratio > ratio) {
            self.dirtiest = Some((range.ratio, partition.id));
        }
        is_due
    }
}

/// Something may have become cleanable: a compacted log closed a segment, or settings changed.
pub(in crate::shard) fn wake_cleaner(shard: &Shard) {
    if shard.shared.config.cleaner.enable {
        shard.post(CONTROLLER, |first| {
            first.maintenance.cleaner.pending.set(true);
            first.maintenance.cleaner.woken.notify();
            first.maintenance.cleaner.start(first);
        });
    }
}

/// Cleans the dirtiest log, and the next, until the broker stops or there are enough other tasks.
async fn clean_logs(shard: Rc<Shard>, worker: usize) {
    while !shard.is_stopping() {
        let config = shard.live().cleaner.clone();
        if worker >= config.threads && worker + 1 == shard.maintenance.cleaner.workers.get() {
            shard.maintenance.cleaner.workers.set(worker);
            return;
        }
        shard.maintenance.cleaner.pending.set(false);
        let (dirtiest, look_again) = survey_all(&shard).await;
        let cleaned = match dirtiest {
            Some((core, id)) => shard.call(core, move |owner| clean_unless_hung(owner, id)).await.unwrap_or(false),
            None => false,
        };
        if !cleaned {
            let backoff = Duration::from_millis(config.backoff_ms.unsigned_abs());
            or(runtime::sleep(backoff), shard.until_stopping()).await;
            shard.maintenance.cleaner.until_pending(&shard, look_again).await;
        }
    }
}

/// The dirtiest log of all cores that is due.
async fn survey_all(shard: &Rc<Shard>) -> (Option<(ShardIndex, TopicIdPartition)>, Option<TimestampMs>) {
    let surveys = call_all(shard, survey).await;
    let mut dirtiest: Option<(f64, ShardIndex, TopicIdPartition)> = None;
    let mut look_again: Option<TimestampMs> = None;
    for (core, survey) in surveys.into_iter().enumerate().filter_map(|(i, s)| Some((ShardIndex(i), s.ok()?))) {
        if let Some((ratio, id)) = survey.dirtiest.filter(|d| dirtiest.is_none_or(|(ratio, ..)| d.0 > ratio)) {
            dirtiest = Some((ratio, core, id));
        }
        look_again = earlier(look_again, survey.look_again);
    }
    (dirtiest.map(|(_, core, id)| (core, id)), look_again)
}

/// Looks at this core's compacted logs.
async fn survey(shard: Rc<Shard>) -> Survey {
    let (retry_at, now) = (&shard.maintenance.cleaner.retry_at, shard.now());
    let (cleaner, warnings) = (&shard.maintenance.cleaner, &shard.shared.log_warnings);
    retry_at.borrow_mut().retain(|_, at| *at > now.mono);
    let mut resolved = warnings.partitions(WarningKind::Compaction);
    resolved.retain(|id| shard.partition(id).is_some());
    let next_retry = retry_at.borrow().values().min().map(|at| at.since(now.mono).as_millis() as i64);
    let mut survey = Survey { dirtiest: None, look_again: next_retry.map(|ms| TimestampMs(now.wall.0 + ms)) };
    for id in ids_where(&shard, |config| config.compact) {
        let Some(partition) = shard.partition(&id) else { continue };
        let first_segment = partition.first_segment();
        let has_work = if cleaner.is_uncleanable(&id) || retry_at.borrow().contains_key(&id) {
            true
        } else if is_on_hung_disk(&partition) || !shard.replicas.leases.is_free(&id, Job::Compaction) {
            if shard.shared.replica_faults.get(&id) == Some(ReplicaFault::AwaitingReplica) {
                warnings.set(
                    WarningKind::Compaction,
                    id,
                    &partition.name,
                    "it waits for the repair, or for `corelog replica --accept`",
                );
            }
            survey.look_again = Some(now.wall);
            true
        } else {
            if holds_much(&partition) {
                // Nothing tells when the hold is over.
                survey.look_again = Some(now.wall);
            }
            match cleanable_range(&shard, &partition).await {
                Ok(None) => false,
                Ok(Some(range)) => {
                    let cause = lasting_obstacle(&shard, &partition, &range);
                    let cause = cause.inspect(|it| _ = warnings.set(WarningKind::Compaction, id, &partition.name, it));
                    survey.add(&partition, &range) || cause.is_some()
                }
                Err(error) => {
                    if !is_on_hung_disk(&partition)
                        && partition.first_segment() == first_segment
                        && shard.replicas.leases.is_free(&id, Job::Compaction)
                    {
                        warnings.set(WarningKind::Compaction, id, &partition.name, CleanError::Read(error));
                        partition.suspect(partition.start_offset()..partition.written_offset());
                    }
                    survey.look_again = Some(now.wall);
                    true
                }
            }
        };
        if has_work && let Ok(at) = resolved.binary_search(&id) {
            resolved.remove(at);
        }
    }
    resolved.iter().for_each(|id| _ = warnings.clear(WarningKind::Compaction, id));
    survey
}

fn is_on_hung_disk(partition: &Partition) -> bool {
    partition.with_log(|log| log.health().is_hung())
}

/// A round on a hung disk goes on by itself, so that the other disks are cleaned meanwhile.
async fn clean_unless_hung(shard: Rc<Shard>, id: TopicIdPartition) -> bool {
    let Some(dir) = shard.partition(&id).map(|it| it.with_log(|log| log.health().clone())) else { return false };
    let mut round = runtime::spawn(clean(shard.clone(), id));
    unless_hung(&dir, &mut round).await.unwrap_or_else(|| {
        round.detach();
        true
    })
}

/// Runs one round over a log of this core. True where the next round may follow without a pause.
async fn clean(shard: Rc<Shard>, id: TopicIdPartition) -> bool {
    let first_segment = || shard.partition(&id).map(|partition| partition.first_segment());
    let (running, begun, first) = (&shard.stats.cleaned.running, shard.now().mono, first_segment());
    running.set(running.get() + 1);
    let outcome = match shard.replicas.leases.try_acquire(id, Job::Compaction) {
        Some(lease) => run_round(&shard, id, &lease).await,
        None => Ok(false),
    };
    running.set(running.get() - 1);
    let has_lost_first = first_segment() != first;
    if shard.partition(&id).is_some_and(|it| it.with_log(|log| log.config().delete)) {
        // Retention has left the log alone, and its next round may follow at once.
        delete_old_of(&shard, vec![id]).await;
    }
    if matches!(outcome, Ok(true)) {
        shard.shared.log_warnings.clear(WarningKind::Compaction, &id);
        return true;
    }
    wake_cleaner(&shard);
    match outcome {
        // Only retention deletes segments during a round. Any other missing file is damage.
        Err(CleanError::Read(e) | CleanError::Write(e)) if e.kind() == io::ErrorKind::NotFound && has_lost_first => {
            false
        }
        Err(CleanError::Read(e)) if e.kind() == io::ErrorKind::TimedOut => false,
        Err(error) => {
            shard.maintenance.cleaner.round_failed(&shard, id, &error, begun);
            // The next log has its turn at once, unless this one would be chosen again.
            shard.maintenance.cleaner.retry_at.borrow().contains_key(&id)
        }
        Ok(_) => false,
    }
}

/// `None` where the log is not due.
async fn plan_round(shard: &Shard, partition: &Partition) -> Result<Option<RoundPlan>, CleanError> {
    let Some(range) = cleanable_range(shard, partition).await.map_err(CleanError::Read)? else {
        return Ok(None);
    };
    let config = shard.live().cleaner.clone();
    let state = partition.cleaner_state(None);
    let (log_config, dir) = partition.with_log(|log| (log.config().clone(), log.shared_dir()));
    Ok(range.is_due(&log_config).then(|| RoundPlan {
        dir,
        config: log_config,
        closed: state.closed,
        active_base: state.active_base,
        range,
        producers: partition.last_records(),
        hold: Default::default(),
        now: shard.now().wall,
        // In a small memory the map is smaller, and a round takes fewer records.
        map_bytes: config.map_bytes().min(limits::part_of_memory(8) / config.threads.max(1)),
        load_factor: config.load_factor,
        window_bytes: config.window_bytes(),
        secret: [shard.random_u64(), shard.random_u64()],
    }))
}

async fn run_round(shard: &Rc<Shard>, id: TopicIdPartition, lease: &Lease) -> Result<bool, CleanError> {
    let Some(partition) = shard.partition(&id) else { return Ok(false) };
    let Some(mut plan) = plan_round(shard, &partition).await? else { return Ok(false) };
    let (name, dir, config) = (partition.name.clone(), plan.dir.clone(), shard.live().cleaner.clone());
    let (first, end) = (plan.range.first_dirty, plan.range.end);
    let unconfirmed = partition.with_log(|log| log.gaps().unconfirmed_from.map(|from| from.max(log.start_offset())));
    let has_gap =
        suspect_first_gap(shard, &partition, partition.with_log(|log| log.expected_ends_between(first, end))).await;
    drop(partition);
    if has_gap || !flush_for_compaction(shard, id, end).await {
        return Ok(false);
    }
    let hold = plan_hold(shard, &id, dir.clone()).await.map_err(CleanError::Read)?;
    plan.hold = hold.unwrap_or_default();
    let (begun, disk) = (shard.now().mono, Disk::of(&dir));
    let mut round = Round::mapping_from(plan, unconfirmed.unwrap_or(first));
    let mut throttle = Throttle::new(config.io_max_bytes_per_second / config.threads.max(1) as f64);
    let upto = loop {
        let most = throttle.step_bytes(STEP_BYTES);
        let step;
        (step, round) = disk.run_in_background(move || (round.step(most), round)).await;
        let removed_before = round.stats().tombstones_removed_before;
        // A replica that begins to copy the log during the round may need the tombstones.
        let is_outdated = hold.is_none() && removed_before > Offset::ZERO && must_hold(shard, &id);
        let goes_on = !is_outdated && !lease.is_cancelled() && !shard.is_stopping();
        let partition = shard.partition(&id).filter(|it| goes_on && !it.with_log(|log| log.is_damaged()));
        match (step, partition) {
            (Ok(RoundStep::Worked(bytes)), Some(_)) => {
                shard.stats.cleaned.bytes.set(shard.stats.cleaned.bytes.get() + bytes);
                let pause = throttle.pause(bytes, shard.now().mono);
                if !pause.is_zero() {
                    or(runtime::sleep(pause), or(shard.until_stopping(), lease.cancelled())).await;
                }
            }
            (Ok(RoundStep::Swap(replacement)), Some(partition)) => {
                if !swap(&partition, *replacement, end, round.stats()).await.map_err(CleanError::Write)? {
                    return abandon(disk, round).await;
                }
            }
            (Ok(RoundStep::Done(upto)), Some(_)) => break upto,
            // Stopping, or the log is gone or truncated: the next start removes what is left, if this cannot.
            (Ok(RoundStep::Swap(replacement)), None) => {
                disk.run(move || drop(replacement.discard())).await;
                return Ok(false);
            }
            (_, None) => return abandon(disk, round).await,
            (Err(error), _) => return abandon(disk, round).await.and(Err(error)),
        }
    };
    checkpoint_cleaned(&shard.shared, &name, &dir, upto).await?;
    if let Some(partition) = shard.partition(&id) {
        let update = partition.update_gaps(|gaps| {
            (gaps.segments, gaps.unconfirmed_from) = (segments_before(&partition, gaps.compacted_before), None);
            gaps.held_bytes = round.stats().held_bytes;
        });
        update.await.map_err(CleanError::Write)?;
    }
    shard.shared.held_tombstones.set(id, dir, if lease.is_cancelled() { 0 } else { round.stats().held_bytes });
    let (cleaned, stats) = (&shard.stats.cleaned, round.stats());
    cleaned.rounds.set(cleaned.rounds.get() + 1);
    let freed = stats.bytes_before.saturating_sub(stats.bytes_after);
    cleaned.bytes_freed.set(cleaned.bytes_freed.get() + freed);
    tell(&name, (first, upto), stats, shard.now().mono.since(begun));
    Ok(true)
}

/// Reports the first of `ends` that records are missing after. True if there is one. A compaction would hide them.
pub(in crate::shard) async fn suspect_first_gap(shard: &Shard, partition: &Partition, ends: Vec<ExpectedEnd>) -> bool {
    for end in ends.into_iter().take_while(|_| !partition.accepts_gaps() && !shard.is_stopping()) {
        let dir = partition.with_log(|log| log.shared_dir());
        let missing = partition.disk().run_read(move || end.missing_offsets(&dir)).await.unwrap_or_default();
        let offset = missing.start.max(partition.local_start_offset());
        if offset < missing.end && matches!(partition.verify(offset).await, Verdict::Gap(_)) {
            partition.suspect(offset..offset.plus(1));
            return true;
        }
    }
    false
}

/// False if the old segments have changed meanwhile.
async fn swap(partition: &Rc<Partition>, replacement: Replacement, end: Offset, stats: RoundStats) -> io::Result<bool> {
    let place = |base: Offset| replacement.old.binary_search_by_key(&base, |it| it.base).ok();
    let update = partition.update_gaps(|gaps| {
        gaps.note_compaction(end, stats.tombstones_removed_before);
        // The rest of the log still has those of the last round.
        gaps.held_bytes = gaps.held_bytes.max(stats.held_bytes);
        gaps.segments = segments_before(partition, gaps.compacted_before);
        // A crash leaves the old segments or the new one, so its size is listed only after the round.
        gaps.segments.retain(|(base, _)| place(*base).is_none_or(|at| at == 0));
        gaps.segments.iter_mut().filter(|(base, _)| place(*base).is_some()).for_each(|(_, size)| *size = None);
    });
    if let Err(error) = update.await {
        return partition.disk().run(move || replacement.discard()).await.and(Err(error));
    }
    let Some(removable) = partition.replace_segments(replacement).await? else { return Ok(false) };
    remove_after(removable, delete_delay(partition).await);
    Ok(true)
}

/// With the delay, a round needs room for a second copy of the log. So there is none on a disk that is short of that.
async fn delete_delay(partition: &Partition) -> Duration {
    let (dir, bytes, delay_ms) =
        partition.with_log(|log| (log.shared_dir(), log.size_bytes(), log.config().file_delete_delay_ms));
    let space = partition.disk().run(move || fs::free_and_total_bytes(&dir)).await;
    let is_short = space.is_ok_and(|(free, _)| free / 2 < bytes);
    if is_short { Duration::ZERO } else { Duration::from_millis(delay_ms.unsigned_abs()) }
}

fn segments_before(partition: &Partition, end: Offset) -> Vec<(Offset, Option<u64>)> {
    partition.with_log(|log| {
        log.segment_sizes().take_while(|(base, _)| *base < end).map(|(base, size)| (base, Some(size))).collect()
    })
}

async fn checkpoint_cleaned(
    shared: &SharedServices,
    name: &TopicPartition,
    dir: &Arc<Path>,
    upto: Offset,
) -> Result<(), CleanError> {
    let (dirs, name, dir) = (shared.log_dirs.clone(), name.clone(), dir.clone());
    let written = Disk::of(&dir).run(move || dirs.dir_of(&dir).map_or(Ok(()), |d| d.set_cleaned(&name, upto)));
    written.await.map_err(CleanError::Write)
}

/// The outcome of a round that got nowhere.
async fn abandon(disk: Disk, round: Round) -> Result<bool, CleanError> {
    if let Err(e) = disk.run(move || round.abandon()).await {
        tracing::debug!(error = %e, "cannot remove the log cleaner's temporary files; the next start removes them");
    }
    Ok(false)
}

fn earlier(one: Option<TimestampMs>, other: Option<TimestampMs>) -> Option<TimestampMs> {
    one.into_iter().chain(other).min()
}

fn tell(name: &TopicPartition, (from, to): (Offset, Offset), stats: RoundStats, took: Duration) {
    let RoundStats { mapped_bytes, keys, bytes_before, bytes_after, records_before, records_after, keyless, .. } =
        stats;
    tracing::info!(
        topic = %name.topic, partition = %name,
        "cleaned {name} (dirty offsets {from} to {to}) in {:.1} s: {mapped_bytes} bytes with {keys} keys mapped; \
         {records_before} records in {bytes_before} bytes reduced to {records_after} in {bytes_after} bytes",
        took.as_secs_f64()
    );
    if keyless > 0 {
        tracing::warn!(topic = %name.topic, partition = %name, "compaction dropped {keyless} records without a key");
    }
}
