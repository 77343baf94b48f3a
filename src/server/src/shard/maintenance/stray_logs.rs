//! Keeps count of the stray logs, on the first core, and gathers the evidence on which they are deleted.

use super::flush::flush;
use super::stray_room::StrayRoom;
use crate::shard::hung_disks::unless_hung;
use crate::shard::replicas::LogWarnings;
use crate::shard::{CONTROLLER, Shard};
use corelog_base::local::Event;
use corelog_base::{Offset, TopicIdPartition, TopicPartition, Uuid};
use corelog_log::directories::dirs::LogDirs;
use corelog_log::recovery::repair::reserve_bytes;
use corelog_log::removal::Cause;
use corelog_log::removal::comparison::{Compared, ComparedLog, Comparison, delete_copied_segment};
use corelog_log::removal::stray::StrayLog;
use corelog_log::removal::stray_evidence::{HealthyReplica, StrayEvidence};
use corelog_metadata::{MetadataDelta, MetadataImage, recovery};
use corelog_ring::runtime::Disk;
use corelog_ring::{errno, fs, runtime};
use futures_lite::future::or;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// `/health` warns while stray logs take more than this part of a disk.
const DISK_PART_MAX: u64 = 4;
/// The interval doubles while nothing changes. Without stray logs there is no timer.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(8);
/// Closing the replicas of a deleted topic can still set files aside.
const DELETED_TOPICS_MAX: usize = 4096;
const STEP_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug)]
struct Entry {
    log: StrayLog,
    /// A comparison that found records missing, with the generation of the log.
    compared: Option<(Compared, u64)>,
    is_topic_deleted: bool,
    /// Recovered metadata may have forgotten that the partition was moved here, so its replicas may lack these records.
    is_of_recovered_partition: bool,
}

impl Entry {
    fn new(log: StrayLog) -> Self {
        Self { log, compared: None, is_topic_deleted: false, is_of_recovered_partition: false }
    }
}

fn has_partition_name(log: &StrayLog) -> bool {
    log.path.ends_with(log.partition.to_string())
}

fn may_have_diverged(log: &StrayLog) -> bool {
    matches!(log.cause, Cause::Truncation | Cause::Reassignment)
}

fn id_of(log: &StrayLog) -> Option<TopicIdPartition> {
    Some(TopicIdPartition { topic_id: log.topic_id?, partition: log.partition.partition })
}

/// A log may have been set aside for a malformed `partition.metadata`.
fn id_in(image: &MetadataImage, log: &StrayLog) -> Option<TopicIdPartition> {
    let topic_id = log.topic_id.or_else(|| Some(image.topic_by_name(&log.partition.topic)?.id))?;
    Some(TopicIdPartition { topic_id, partition: log.partition.partition })
}

fn is_known(image: &MetadataImage, name: &TopicPartition) -> bool {
    image.topic_by_name(&name.topic).is_some_and(|topic| topic.partition(name.partition).is_some())
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<PathBuf, Entry>,
    dirs_over_limit: BTreeSet<PathBuf>,
    deleted_topics: VecDeque<Option<Uuid>>,
}

/// Shared by all cores.
#[derive(Debug, Default)]
pub struct StrayLogs {
    state: Mutex<State>,
    pub(in crate::shard) room: StrayRoom,
}

/// For health and metrics.
#[derive(Clone, Debug, Default)]
pub struct StraySummary {
    pub count: usize,
    pub bytes: u64,
    /// How many have records of a partition that its log lacks.
    pub with_missing_records: usize,
    pub dirs_over_limit: Vec<PathBuf>,
    /// Some of them, those with such records first. One that is not compared yet may have some too.
    pub sample: Vec<(StrayLog, bool)>,
}

impl StrayLogs {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn summary(&self, sample_max: usize) -> StraySummary {
        let state = self.state();
        let is_needed = |entry: &Entry| {
            entry.compared.is_some()
                || entry.is_of_recovered_partition
                || matches!(entry.log.cause, Cause::Journal | Cause::Reassignment | Cause::Truncation)
        };
        let (needed, others): (Vec<_>, Vec<_>) = state.entries.values().partition(|entry| is_needed(entry));
        StraySummary {
            count: state.entries.len(),
            bytes: state.entries.values().map(|entry| entry.log.bytes).sum(),
            with_missing_records: needed.len(),
            dirs_over_limit: state.dirs_over_limit.iter().cloned().collect(),
            sample: needed
                .iter()
                .chain(&others)
                .take(sample_max)
                .map(|entry| (entry.log.clone(), entry.log.cause != Cause::Unknown || entry.is_of_recovered_partition))
                .collect(),
        }
    }

    /// Those that a recovery holds, each with the log start offset from which on it would be deleted.
    pub(in crate::shard) fn held(&self) -> Vec<(StrayLog, Offset)> {
        let needed_until = |entry: &Entry| entry.compared.and_then(|(it, _)| it.needed_until()).unwrap_or_default();
        let state = self.state();
        let held = state.entries.values().filter(|entry| may_have_diverged(&entry.log));
        held.map(|entry| (entry.log.clone(), needed_until(entry))).collect()
    }

    pub(in crate::shard) fn note_deleted_topics(&self, delta: &MetadataDelta) {
        let deleted = BTreeSet::from_iter(delta.deleted_topics().map(|(id, _)| Some(id)));
        if !deleted.is_empty() {
            let State { entries, deleted_topics, .. } = &mut *self.state();
            entries.values_mut().for_each(|entry| entry.is_topic_deleted |= deleted.contains(&entry.log.topic_id));
            deleted_topics.extend(deleted);
            deleted_topics.drain(..deleted_topics.len().saturating_sub(DELETED_TOPICS_MAX));
        }
    }

    fn note_bytes_set_aside(&self, image: &MetadataImage, warnings: &LogWarnings) {
        let state = self.state();
        let logs = state.entries.values().map(|it| &it.log);
        let logs = logs.filter(|log| matches!(log.cause, Cause::Truncation | Cause::Rebuild));
        self.room.set_listed(logs.filter_map(|log| Some((id_in(image, log)?, log.bytes))), warnings);
    }

    fn note_recovered_partitions(&self, image: &MetadataImage) {
        for entry in self.state().entries.values_mut().filter(|it| it.log.cause == Cause::Unknown && it.log.bytes > 0) {
            let partition = id_of(&entry.log).and_then(|id| image.partition(&id));
            entry.is_of_recovered_partition = partition.is_some_and(|it| it.leader_epoch.0 >= recovery::EPOCH_STEP);
        }
    }

    /// A standalone node leaves the logs that its metadata lacks where they are, so that they serve again with the right metadata.
    /// Blocking.
    fn add_unknown(&self, dirs: &LogDirs, image: &MetadataImage) {
        for name in dirs.on_disk().into_iter().filter(|name| !is_known(image, name)) {
            let path = dirs.of_partition(&name).map(|dir| dir.path().join(name.to_string()));
            if let Some(log) = path.and_then(|path| StrayLog::at(path, name).ok()) {
                self.state().entries.insert(log.path.clone(), Entry::new(log));
            }
        }
    }

    /// Forgets what is gone from `dir`, and `with_new` looks for more. Blocking.
    fn refresh(&self, dir: &Path, with_new: bool) -> io::Result<()> {
        let is_here = |path: &Path| path.parent() == Some(dir);
        let mut logs =
            Vec::from_iter(self.state().entries.values().filter(|it| is_here(&it.log.path)).map(|it| it.log.clone()));
        let gone = Vec::from_iter(logs.extract_if(.., |log| !fs::exists(&log.path)));
        if with_new {
            logs.retain(has_partition_name);
            for mut log in StrayLog::list(dir)? {
                if let Err(error) = log.migrate() {
                    tracing::warn!(dir = %log.path.display(), %error, "cannot protect the stray log from Apache Kafka's recovery");
                }
                logs.push(log);
            }
        }
        let bytes: u64 = logs.iter().map(|log| log.bytes).sum();
        let is_over_limit = bytes > fs::free_and_total_bytes(dir)?.1 / DISK_PART_MAX;
        let mut state = self.state();
        gone.iter().for_each(|log| _ = state.entries.remove(&log.path));
        for log in logs {
            let is_topic_deleted = with_new && state.deleted_topics.contains(&log.topic_id);
            let entry = state.entries.entry(log.path.clone()).or_insert(Entry::new(log.clone()));
            (entry.log, entry.is_topic_deleted) = (log, entry.is_topic_deleted || is_topic_deleted);
        }
        if !is_over_limit {
            state.dirs_over_limit.remove(dir);
        } else if state.dirs_over_limit.insert(dir.to_owned()) {
            tracing::error!(dir = %dir.display(), "stray logs take {bytes} bytes; see `corelog stray-logs`");
        }
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct Wakeup {
    is_listed: Cell<bool>,
    woken: Event,
}

/// Something may have been set aside.
pub(in crate::shard) fn list_again(shard: &Shard) {
    shard.post(CONTROLLER, |first| {
        first.maintenance.stray_logs.is_listed.set(false);
        first.maintenance.stray_logs.woken.notify();
    });
}

pub(crate) async fn watch(shard: Rc<Shard>) {
    let (wakeup, strays, mut interval) = (&shard.maintenance.stray_logs, &shard.shared.stray_logs, INTERVAL_MIN);
    if !shard.is_member() {
        let (shared, image) = (shard.shared.clone(), shard.image());
        runtime::blocking(move || shared.stray_logs.add_unknown(&shared.log_dirs, &image)).await;
    }
    while !shard.is_stopping() {
        let mut with_new = !wakeup.is_listed.replace(true);
        // A new topic of that name has renamed such a log.
        strays.state().entries.retain(|_, Entry { log, .. }| {
            let is_replaced = has_partition_name(log) && shard.with_image(|image| is_known(image, &log.partition));
            with_new |= is_replaced;
            !is_replaced
        });
        for dir in shard.shared.log_dirs.dirs().iter().filter(|dir| !dir.health().has_failed()) {
            let mut refreshed = None;
            if !dir.health().is_hung() {
                // It may be flushing a log, so it is never dropped.
                let (shard, path) = (shard.clone(), dir.path().to_owned());
                let mut pass =
                    runtime::spawn_background(async move { refresh_and_delete(&shard, &path, with_new).await });
                refreshed = unless_hung(dir.health(), &mut pass).await;
                pass.detach();
            }
            if refreshed.is_none_or(|it| it.is_err()) {
                wakeup.is_listed.set(false);
            }
        }
        strays.note_recovered_partitions(&shard.image());
        if wakeup.is_listed.get() {
            strays.note_bytes_set_aside(&shard.image(), &shard.shared.log_warnings);
        }
        runtime::sleep(INTERVAL_MIN).await;
        interval = if with_new { INTERVAL_MIN } else { INTERVAL_MAX.min(interval * 2) };
        let is_empty = strays.state().entries.is_empty();
        match wakeup.is_listed.get() {
            true if is_empty => wakeup.woken.listen().await,
            true => or(wakeup.woken.listen(), runtime::sleep(interval - INTERVAL_MIN)).await,
            false => {}
        }
    }
}

/// Deletes the stray logs of the log directory `dir` that are no longer needed.
async fn refresh_and_delete(shard: &Rc<Shard>, dir: &Path, with_new: bool) -> io::Result<()> {
    let (shared, path) = (shard.shared.clone(), dir.to_owned());
    let refreshed = Disk::of(dir).run(move || shared.stray_logs.refresh(&path, with_new)).await;
    let is_candidate = |it: &&Entry| it.log.cause != Cause::Unknown && it.log.path.starts_with(dir);
    let entries = Vec::from_iter(shard.shared.stray_logs.state().entries.values().filter(is_candidate).cloned());
    let is_short_of_room = is_full(shard, dir) || shard.shared.stray_logs.state().dirs_over_limit.contains(dir);
    for entry in entries {
        let Some(reason) = evidence(shard, &entry).await.and_then(|it| it.reason(entry.log.cause)) else {
            if is_short_of_room && entry.log.cause == Cause::Damage && entry.compared.is_none() {
                delete_copied_segments(shard, &entry.log).await;
            }
            continue;
        };
        if let Err(error) = Disk::of(&entry.log.files).run_deletion(move || entry.log.delete(reason)).await {
            tracing::warn!(%error, "cannot delete a stray log that is no longer needed");
        }
        list_again(shard);
    }
    refreshed
}

fn is_full(shard: &Shard, path: &Path) -> bool {
    shard.shared.log_dirs.dirs().iter().any(|dir| path.starts_with(dir.path()) && dir.health().is_full())
}

/// A directory counts as full for a while after a deletion has made room.
async fn lacks_room(path: PathBuf) -> bool {
    let space = Disk::of(&path).run(move || fs::free_and_total_bytes(&path)).await;
    space.is_ok_and(|(free, total)| free < reserve_bytes(total))
}

/// Frees a stray log as its replica fetches the same records again. The disk may have no room for both, and then the replica
/// would never be in sync.
async fn delete_copied_segments(shard: &Rc<Shard>, stray: &StrayLog) -> Option<()> {
    let HealthyLog { files, replica, .. } = healthy_log(shard, id_of(stray)?, Offset(i64::MAX)).await?;
    let (log, safe_end) = (files.dir, replica.safe_end);
    while !shard.is_stopping() {
        let (files, log) = (stray.files.clone(), log.clone());
        let delete = Disk::of(&stray.files).run_in_background(move || delete_copied_segment(&files, &log, safe_end));
        delete.await.ok().filter(|is_deleted| *is_deleted)?;
        list_again(shard);
    }
    None
}

/// A replica that has no fault.
struct HealthyLog {
    is_in_sync: bool,
    files: ComparedLog,
    generation: u64,
    replica: HealthyReplica,
}

async fn healthy_log(shard: &Rc<Shard>, id: TopicIdPartition, flushed_to: Offset) -> Option<HealthyLog> {
    let look = shard.call(shard.placement.owner_of(&id), move |owner| async move {
        let partition =
            owner.partition(&id).filter(|_| !owner.is_stopping() && owner.shared.replica_faults.get(&id).is_none())?;
        if partition.with_log(|log| log.durable_offset()) < flushed_to {
            flush(owner.clone(), partition.clone()).await;
        }
        let registration = owner.image().partition(&id)?.clone();
        let is_in_sync = registration.isr.contains(&owner.shared.identity.node_id)
            && (partition.leads().is_some() || partition.follower_lag() == Some(0));
        let high_watermark = partition.high_watermark();
        let log = partition.with_log(|log| HealthyLog {
            is_in_sync,
            files: ComparedLog {
                dir: log.dir().to_owned(),
                start: log.local_start_offset(),
                uploaded: log.config().tiered.map(|_| (log.start_offset(), log.epochs().clone())),
                is_replicated: registration.replicas.len() > 1,
                is_compacted: log.config().compact,
                gaps: log.gaps().clone(),
            },
            generation: log.generation(),
            replica: HealthyReplica {
                log_start: log.start_offset(),
                safe_end: log.durable_offset().min(high_watermark),
            },
        });
        owner.shared.replica_faults.get(&id).is_none().then_some(log)
    });
    look.await.ok().flatten()
}

async fn evidence(
    shard: &Rc<Shard>,
    Entry { log: stray, compared, is_topic_deleted, .. }: &Entry,
) -> Option<StrayEvidence> {
    let (image, strays) = (shard.image(), &shard.shared.stray_logs);
    let id @ TopicIdPartition { topic_id, .. } = id_in(&image, stray)?;
    let mut evidence =
        StrayEvidence { deleted_topic: is_topic_deleted.then_some(topic_id), ..StrayEvidence::default() };
    evidence.must_make_room = (is_full(shard, &stray.path) || strays.room.is_paused(&id))
        && image.topic_by_id(&topic_id).is_some_and(|it| shard.topic_config(&image, &it.name).unclean_leader_election)
        && lacks_room(stray.path.clone()).await;
    if stray.cause == Cause::Journal || evidence.reason(stray.cause).is_some() {
        return Some(evidence);
    }
    // An inherited log start offset is no evidence that its records may go.
    evidence.is_held = may_have_diverged(stray) && recovery::is_held(&image);
    // It does not get in sync while the stray log takes its room.
    if strays.room.is_paused(&id) {
        let start = move |owner: Rc<Shard>| async move { owner.partition(&id).map(|it| it.start_offset()) };
        let (log_start, files) = (shard.call(shard.placement.owner_of(&id), start).await.ok()??, stray.files.clone());
        let compared = Disk::of(&stray.files).run_in_background(move || Compared::if_before(&files, log_start));
        evidence.compared = compared.await.ok()?;
        evidence.replica = Some(HealthyReplica { log_start, safe_end: Offset::ZERO });
        return Some(evidence);
    }
    let mut log = healthy_log(shard, id, Offset::ZERO).await.filter(|it| it.is_in_sync)?;
    // Newer values may have superseded the missing records by the next compaction.
    let known = compared.filter(|(_, generation)| !log.files.is_compacted || *generation == log.generation);
    if let Some((compared, _)) = known {
        evidence.compared = Some(compared);
    } else {
        if may_have_diverged(stray) {
            // The remote tier has the records before the local start, but not those that diverged.
            log.files.start = log.replica.log_start;
        }
        let result = compare(shard, stray.files.clone(), log.files.clone()).await;
        evidence.compared = result.map_or_else(|error| errno::is_of_disk(&error).then_some(Compared::UNREADABLE), Some);
    }
    let now = healthy_log(shard, id, evidence.compared?.shared_end()).await.filter(|it| it.is_in_sync)?;
    evidence.replica =
        Some(((now.generation, &now.files.dir) == (log.generation, &log.files.dir)).then_some(now.replica)?);
    let missing = evidence.compared.filter(Compared::has_missing_records);
    if missing.is_some() && compared.is_none() {
        tracing::error!(
            topic = %stray.partition.topic, partition = %stray.partition, dir = %stray.path.display(),
            "the stray log has records that the partition lacks; `corelog stray-logs` restores or drops them"
        );
    }
    strays.state().entries.get_mut(&stray.path)?.compared = missing.zip(Some(log.generation));
    Some(evidence)
}

async fn compare(shard: &Shard, stray: PathBuf, log: ComparedLog) -> io::Result<Compared> {
    let disk = Disk::of(&stray);
    let mut comparison = disk.run(move || Comparison::open(&stray, log)).await?;
    while !shard.is_stopping() {
        let result;
        (result, comparison) = disk.run_in_background(move || (comparison.step(STEP_BYTES), comparison)).await;
        if let Some(compared) = result? {
            return Ok(compared);
        }
    }
    Err(io::ErrorKind::Interrupted.into())
}
