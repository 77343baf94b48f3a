//! Captures all logs of a running node at one instant, for `corelog backup`.
//!
//! Every core stops starting writes. When all have stopped, each notes what its logs hold and resumes at once. So every
//! write that completed before that instant is captured, and none that started after it: a committed offset or a
//! transaction marker is never captured without what it refers to. Segments stay until they are hard-linked.

use super::cleaner::wake_cleaner;
use crate::partition::Partition;
use crate::shard::hung_disks::unless_hung;
use crate::shard::{Shard, call_all};
use corelog_base::{TimestampMs, TopicIdPartition, Uuid};
use corelog_config::meta_properties::META_PROPERTIES;
use corelog_log::backup::{BackupHold, LogState, Staging, staging_dir};
use corelog_log::removal::disk;
use corelog_log_dirs::{KNOWN_DIRS, all_dirs, remote_owner};
use corelog_metadata::store::disk_marker::DISK_MARKER;
use corelog_metadata::store::{METADATA_PARTITION_DIR, QUORUM_STATE, SnapshotId};
use corelog_ring::copy::DirLock;
use corelog_ring::{fs, runtime};
use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// An attempt fails if a log is swapping in a compacted segment, or is truncated, moved or deleted meanwhile.
const ATTEMPTS_MAX: u32 = 20;
/// Multiplied by the number of the attempt.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
const COMMAND_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Why the logs were not captured.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("a log directory or partition is offline, so the backup would be incomplete")]
    Offline,
    /// Every attempt found a log that had changed.
    #[error("partitions keep being truncated, moved or deleted; try again later")]
    Unsettled,
    #[error("cannot create hard links in {0}: {1}")]
    HardLinks(PathBuf, #[source] io::Error),
    #[error("the node is shutting down")]
    Stopping,
}

/// A log's partition and generation, and its state.
type Captured = (TopicIdPartition, u64, LogState);

/// One core's part in a backup.
#[derive(Default)]
pub(super) struct Backup {
    /// Partitions whose writes wait until all logs are captured.
    paused: RefCell<Vec<Rc<Partition>>>,
}

impl Backup {
    fn pause_writes(&self, shard: &Rc<Shard>) {
        let partitions = shard.open_partitions();
        for partition in &partitions {
            partition.with_log(|log| log.hold_for_backup(BackupHold::SegmentsAndWrites));
        }
        self.paused.replace(partitions);
    }

    /// `None` if a log was opened after the pause, has gone offline, or its files are being replaced.
    fn capture_and_resume(&self, shard: &Rc<Shard>) -> Option<Vec<Captured>> {
        let captured = shard.open_partitions().into_iter().map(|partition| {
            let high_watermark = partition.high_watermark();
            partition.with_log(|log| {
                let was_paused = log.hold_for_backup(BackupHold::Segments) == BackupHold::SegmentsAndWrites;
                let cleaned = shard.shared.log_dirs.dir_of(log.dir())?.cleaned(&partition.name);
                (was_paused && !log.is_replacing())
                    .then(|| (partition.id, log.generation(), log.state_for_backup(high_watermark, cleaned)))
            })
        });
        let captured = captured.collect::<Option<_>>().filter(|_| shard.offline_partitions() == 0);
        // This list also has the partitions that were closed meanwhile and wait for their last write.
        for partition in self.paused.take() {
            partition.with_log(|log| log.hold_for_backup(BackupHold::Segments));
            if !partition.with_log(|log| log.is_idle()) {
                shard.maintenance.flusher.mark_dirty(&partition);
            }
        }
        captured
    }
}

/// On the first core: fills the staging directories of backup `id` and returns the instant that they show.
pub async fn stage_backup(shard: &Rc<Shard>, id: Uuid) -> Result<TimestampMs, BackupError> {
    // On a standalone node this keeps the metadata, and each partition's core, as they are.
    let _turn = shard.metadata_writer.change_lock().lock().await;
    let mut outcome = Ok(None);
    for attempt in 1..=ATTEMPTS_MAX {
        outcome = try_stage(shard, id).await;
        if !matches!(outcome, Ok(None)) {
            break;
        }
        runtime::sleep(RETRY_BACKOFF * attempt).await;
    }
    ask_each_core(shard, release_backup_holds).await?;
    runtime::spawn(remove_staging_after_command(shard.clone(), id)).detach();
    outcome?.ok_or(BackupError::Unsettled)
}

/// `None` if another attempt is needed.
async fn try_stage(shard: &Rc<Shard>, id: Uuid) -> Result<Option<TimestampMs>, BackupError> {
    let offline: usize = ask_each_core(shard, |core| core.offline_partitions()).await?.iter().sum();
    if offline > 0 || !shard.shared.log_dirs.are_all_online() || !shard.shared.hung_dirs().is_empty() {
        return Err(BackupError::Offline);
    }
    // Whatever the first step returns, the second must run: it resumes the writes.
    let paused = ask_each_core(shard, |core| core.maintenance.backup.pause_writes(core)).await;
    let instant = shard.now().wall;
    let captured = paused.and(ask_each_core(shard, |core| core.maintenance.backup.capture_and_resume(core)).await)?;
    let Some(captured) = captured.into_iter().collect::<Option<Vec<_>>>() else { return Ok(None) };
    let logs: Arc<[Captured]> = captured.into_iter().flatten().collect();
    for dir in all_dirs(&shard.shared.config) {
        let (path, logs, has_metadata) = (dir.clone(), logs.clone(), dir == shard.shared.config.metadata_log_dir);
        let health = shard.shared.all_dirs().find(|it| it.path() == dir).map(|it| it.health().clone());
        let job = runtime::Disk::of(&dir).run_open(move || stage(&path, id, &logs, has_metadata));
        match unless_hung(&health.unwrap_or_default(), job).await.ok_or(BackupError::Offline)? {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(BackupError::HardLinks(dir, error)),
        }
    }
    let total = logs.len();
    let unchanged = ask_each_core(shard, move |core| logs.iter().filter(|log| is_unchanged(core, log)).count()).await?;
    if shard.is_stopping() {
        return Err(BackupError::Stopping);
    }
    Ok((unchanged.iter().sum::<usize>() == total).then_some(instant))
}

async fn ask_each_core<R: Send + 'static>(
    shard: &Rc<Shard>,
    ask: impl Fn(&Rc<Shard>) -> R + Clone + Send + 'static,
) -> Result<Vec<R>, BackupError> {
    let answers = call_all(shard, move |core| async move { ask(&core) }).await;
    answers.into_iter().map(|answer| answer.map_err(|_| BackupError::Stopping)).collect()
}

fn is_unchanged(shard: &Shard, (id, generation, _): &Captured) -> bool {
    shard.partition(id).is_some_and(|partition| {
        // A log without the hold is another one, after a rebuild.
        partition.with_log(|log| {
            log.hold_for_backup(BackupHold::Segments) == BackupHold::Segments && log.generation() == *generation
        })
    })
}

fn release_backup_holds(shard: &Rc<Shard>) {
    for partition in shard.open_partitions() {
        partition.with_log(|log| log.hold_for_backup(BackupHold::None));
    }
    wake_cleaner(shard);
}

/// The links keep deleted segments on disk, so they must not outlive a command that was killed.
async fn remove_staging_after_command(shard: Rc<Shard>, id: Uuid) {
    loop {
        runtime::sleep(COMMAND_POLL_INTERVAL).await;
        let config = shard.shared.config.clone();
        let remove = move || {
            DirLock::check_free(&config.metadata_log_dir)?;
            all_dirs(&config).iter().try_for_each(|dir| disk::delete_auxiliary_dir(&staging_dir(dir, id)))
        };
        match runtime::blocking(remove).await {
            Ok(()) => return,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return tracing::warn!("a backup's hard links remain until the next start: {error}"),
        }
    }
}

fn stage(dir: &Path, id: Uuid, logs: &[Captured], has_metadata: bool) -> io::Result<()> {
    let mut staging = Staging::create(dir, id)?;
    if has_metadata {
        let is_kraft_file = |name: &str| name == QUORUM_STATE || SnapshotId::parse(name).is_some();
        staging.add_directory(METADATA_PARTITION_DIR, is_kraft_file)?;
        // By the copy of its disk marker a controller notices that it was restored. No link: it changes in place.
        let marker = format!("{METADATA_PARTITION_DIR}/{DISK_MARKER}");
        if fs::exists(&dir.join(&marker)) {
            staging.copy(&marker)?;
        }
    }
    staging.copy(META_PROPERTIES)?;
    for name in
        [KNOWN_DIRS, "bootstrap.checkpoint", remote_owner::FILE].into_iter().filter(|name| fs::exists(&dir.join(name)))
    {
        staging.copy(name)?;
    }
    logs.iter().try_for_each(|(.., log)| staging.add_log(log))?;
    staging.finish()
}
