//! Periodic work of a core: checkpoints and producer id expiration. It runs on events or long timers, so an idle broker
//! stays idle.

use crate::partition::Partition;
use crate::shard::failure::dir_failed;
use crate::shard::{Shard, SharedServices};
use corelog_log::removal::deleted::remove_after;
use corelog_ring::runtime::Disk;
use corelog_ring::{errno, runtime};
use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// Rolls within this time share one writing of the checkpoint files.
const CHECKPOINT_AFTER: Duration = Duration::from_secs(1);

/// Offset indexes of deleted segments, and their `file.delete.delay.ms`.
type Deleted = Vec<(Vec<PathBuf>, Duration)>;

/// Schedules one core's writes of the checkpoint files. Each log directory has at most one under way, and waits for no other.
#[derive(Default)]
pub struct Checkpoints(RefCell<BTreeMap<usize, PendingWrite>>);

#[derive(Default)]
struct PendingWrite {
    is_due: bool,
    has_writer: bool,
    deleted: Deleted,
}

impl Checkpoints {
    /// The log's recovery point or start offset moved: it stands in the checkpoint files soon, at the latest after
    /// `log.flush.offset.checkpoint.interval.ms` and `log.flush.start.offset.checkpoint.interval.ms`.
    pub fn schedule(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        self.schedule_and_remove(shard, partition, Vec::new(), Duration::ZERO);
    }

    /// Also removes `paths` afterwards. Until a checkpoint has the new log start offset, only these files tell a start after a
    /// crash that their segments were not lost.
    pub(super) fn schedule_and_remove(
        &self,
        shard: &Rc<Shard>,
        partition: &Partition,
        paths: Vec<PathBuf>,
        delay: Duration,
    ) {
        set_checkpoint(&shard.shared, partition);
        let Some(dir) = shard.shared.log_dirs.number_of_partition(&partition.name) else { return };
        if !paths.is_empty() {
            self.pending(dir).deleted.push((paths, delay.saturating_sub(write_delay(&shard.shared))));
        }
        self.write_after(shard, dir, write_delay(&shard.shared));
    }

    /// Writes the files that have changed, without waiting for them.
    pub(in crate::shard) fn write_all_soon(&self, shard: &Rc<Shard>) {
        let changed = shard.shared.log_dirs.dirs().iter().enumerate().filter(|(_, it)| it.has_checkpoint_changes());
        changed.for_each(|(dir, _)| self.write_after(shard, dir, Duration::ZERO));
    }

    fn pending(&self, dir: usize) -> RefMut<'_, PendingWrite> {
        RefMut::map(self.0.borrow_mut(), |dirs| dirs.entry(dir).or_default())
    }

    fn write_after(&self, shard: &Rc<Shard>, dir: usize, delay: Duration) {
        self.pending(dir).is_due = true;
        if !std::mem::replace(&mut self.pending(dir).has_writer, true) {
            runtime::spawn_background(write_while_due(shard.clone(), dir, delay)).detach();
        }
    }
}

fn write_delay(shared: &SharedServices) -> Duration {
    let log = &shared.config.log;
    let interval = log.recovery_point_checkpoint_interval_ms.min(log.log_start_checkpoint_interval_ms);
    CHECKPOINT_AFTER.min(Duration::from_millis(interval.unsigned_abs()))
}

async fn write_while_due(shard: Rc<Shard>, dir: usize, mut delay: Duration) {
    let pending = || shard.maintenance.checkpoints.pending(dir);
    while pending().is_due {
        runtime::sleep(std::mem::replace(&mut delay, write_delay(&shard.shared))).await;
        pending().is_due = false;
        let deleted = std::mem::take(&mut pending().deleted);
        if write_checkpoints(&shard, [dir]).await.is_empty() {
            deleted.into_iter().for_each(|(paths, delay)| remove_after(paths, delay));
        } else {
            pending().deleted.extend(deleted);
        }
    }
    pending().has_writer = false;
}

/// Notes the partition's offsets for the next writing of the checkpoint files.
pub(in crate::shard) fn set_checkpoint(shared: &SharedServices, partition: &Partition) {
    let high_watermark = partition.high_watermark();
    partition.with_log(|log| {
        // The name of a deleted log may belong to another one by now.
        if !log.is_offline() {
            shared.log_dirs.set_checkpoint(log, high_watermark);
        }
    });
}

/// Writes the checkpoint files of the log dirs with these numbers, as far as they changed. Returns the failures by number.
pub(in crate::shard) async fn write_checkpoints(
    shard: &Shard,
    numbers: impl IntoIterator<Item = usize>,
) -> BTreeMap<usize, io::Error> {
    let start = |number: usize| {
        let (dirs, path) = (shard.shared.log_dirs.clone(), shard.shared.log_dirs.dirs()[number].path());
        let rates = shard.shared.fill_rates.clone();
        let write = move || {
            rates.sample(dirs.dirs()[number].path());
            dirs.dirs()[number].write_checkpoints()
        };
        (number, Disk::of(path).run(write))
    };
    let mut failures = BTreeMap::new();
    for (number, write) in Vec::from_iter(BTreeSet::from_iter(numbers).into_iter().map(start)) {
        failures.extend(write.await.err().map(|error| (number, error)));
    }
    for (number, e) in &failures {
        let dir = shard.shared.log_dirs.dirs()[*number].path();
        if errno::is_lack_of_resources(e) {
            // Until there is space the next start only reads more than it had to.
            tracing::warn!(
                dir = %dir.display(), error = %e,
                "cannot write the checkpoint files; recovery after a crash may take longer"
            );
        } else {
            dir_failed(shard, dir, "writing checkpoints", e);
        }
    }
    failures
}

/// Forgets producers that have been silent for `producer.id.expiration.ms`, and silent client instances, for ever.
pub async fn expire_producers(shard: Rc<Shard>) {
    const PRODUCERS_PER_TURN: usize = 10_000;
    let interval_ms = shard.shared.config.settings.number("producer.id.expiration.check.interval.ms");
    loop {
        runtime::sleep(Duration::from_millis(interval_ms)).await;
        let now = shard.now();
        shard.telemetry.borrow_mut().expire(now.mono);
        let mut visited = 0;
        for id in Vec::from_iter(shard.open_partitions().into_iter().map(|partition| partition.id)) {
            if let Some(partition) = shard.partition(&id) {
                visited += 1 + partition.with_log(|log| log.producers().len());
                partition.with_log(|log| log.expire_producers(now));
            }
            if visited >= PRODUCERS_PER_TURN {
                visited = 0;
                runtime::yield_now().await;
            }
        }
    }
}
