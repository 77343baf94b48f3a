//! One move: copies the log's files while it serves, then holds its writes for the rest and lets it go on in the copy.

use super::move_limits::MoveLimits;
use super::mover::Move;
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::failure::{dir_failed, dir_of};
use crate::shard::maintenance::housekeeping::{set_checkpoint, write_checkpoints};
use corelog_base::{TopicIdPartition, TopicPartition};
use corelog_log::directories::log_copy::{CHUNK_BYTES, CopyError, LogCopy, LogFiles, retire};
use corelog_log::removal::deleted::remove_dir_after;
use corelog_ring::runtime::Disk;
use corelog_ring::{retry, runtime};
use futures_lite::future::or;
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A slow target must not stop the partition. The limit doubles with each attempt, so that the move ends.
const HOLD_MIN: Duration = Duration::from_millis(500);
const HOLD_MAX: Duration = Duration::from_secs(8);
const IDLE_POLL: Duration = Duration::from_millis(1);
const SWAP_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Why a move has not finished.
pub(super) enum Ended {
    /// The next start resumes it.
    Stopping,
    /// The log is wanted elsewhere, or was truncated, closed or deleted.
    Cancelled,
    Copy(CopyError),
}

pub(super) struct Copier {
    pub shard: Rc<Shard>,
    pub id: TopicIdPartition,
    pub name: TopicPartition,
    pub progress: Rc<Move>,
    partition: Weak<Partition>,
    /// Never contended: the core waits for each job.
    copy: Arc<Mutex<LogCopy>>,
}

fn locked(copy: &Mutex<LogCopy>) -> MutexGuard<'_, LogCopy> {
    copy.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Copier {
    pub fn new(shard: &Rc<Shard>, partition: &Rc<Partition>, progress: Rc<Move>, copy: LogCopy) -> Self {
        let (id, name, partition) = (partition.id, partition.name.clone(), Rc::downgrade(partition));
        Self { shard: shard.clone(), id, name, progress, partition, copy: Arc::new(Mutex::new(copy)) }
    }

    /// The partition, as long as the move is to go on.
    pub fn partition(&self) -> Result<Rc<Partition>, Ended> {
        match self.partition.upgrade() {
            _ if self.progress.cancelled.get() => Err(Ended::Cancelled),
            _ if self.shard.is_stopping() => Err(Ended::Stopping),
            partition => partition.filter(|it| it.with_log(|log| !log.is_offline())).ok_or(Ended::Cancelled),
        }
    }

    fn target_disk(&self) -> Disk {
        Disk::of(self.shard.shared.log_dirs.dirs()[self.progress.target].path())
    }

    pub fn has_hung_disk(&self) -> bool {
        let dirs = &self.shard.shared.log_dirs;
        dirs.of_partition(&self.name)
            .into_iter()
            .chain([&dirs.dirs()[self.progress.target]])
            .any(|dir| dir.health().is_hung())
    }

    /// For a job that touches only the copy.
    pub async fn run<R: Send + 'static>(&self, job: impl FnOnce(&mut LogCopy) -> R + Send + 'static) -> R {
        let copy = self.copy.clone();
        self.target_disk().run(move || job(&mut locked(&copy))).await
    }

    /// Ends early with the move.
    pub async fn sleep(&self, pause: Duration) {
        or(runtime::sleep(pause), self.until_ended()).await;
    }

    pub async fn until_ended(&self) {
        while self.partition().is_ok() {
            or(self.shard.until_stopping(), self.shard.log_dir_mover.freed.listen()).await;
        }
    }

    /// Runs a job on the log's present files. `None` where retention has deleted one under it.
    async fn on_files<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut LogCopy, &LogFiles) -> Result<R, CopyError> + Send + 'static,
    ) -> Result<Option<(R, LogFiles)>, Ended> {
        let first_segment =
            || self.partition().map(|it| it.with_log(|log| log.segment_sizes().next().map(|(base, _)| base)));
        let (first, files) = (first_segment()?, self.partition()?.with_log(|log| log.files()));
        let (source, copy) = (self.partition()?.disk(), self.copy.clone());
        match source.run_copy(self.target_disk(), move || Ok((job(&mut locked(&copy), &files)?, files))).await {
            Err(CopyError::Source(_)) if first_segment()? != first => Ok(None),
            done => done.map(Some).map_err(Ended::Copy),
        }
    }

    pub async fn copy_and_swap(&self) -> Result<(), Ended> {
        let mut hold_max = HOLD_MIN;
        loop {
            // The sync may take long, so the second round catches up with what came meanwhile.
            self.catch_up().await?;
            self.on_files(|copy, _| Ok(copy.sync()?)).await?;
            self.catch_up().await?;
            self.partition()?.hold_writes(true);
            let release_in_time = async {
                runtime::sleep(hold_max).await;
                self.release_writes();
                std::future::pending().await
            };
            let source = self.shard.shared.log_dirs.number_of_partition(&self.name);
            let swapped = or(self.complete_and_swap(), release_in_time).await;
            self.release_writes();
            if swapped? {
                write_checkpoints(&self.shard, source.into_iter().chain([self.progress.target])).await;
                return Ok(());
            }
            hold_max = HOLD_MAX.min(hold_max * 2);
            self.sleep(SWAP_RETRY_PAUSE).await;
        }
    }

    /// Copies within the rate, until a step has reached the end that the log had before it.
    async fn catch_up(&self) -> Result<(), Ended> {
        let (shard, limits) = (&self.shard, &self.shard.shared.moves);
        loop {
            let rate = self.partition().map(|_| shard.live().log_dirs.move_bytes_per_second)?;
            let pause = limits.pause(rate, shard.now().mono);
            if !pause.is_zero() {
                self.sleep(pause).await;
                continue;
            }
            let step = self.on_files(move |copy, files| copy.step(files, MoveLimits::chunk(rate, CHUNK_BYTES)));
            let Some((written, files)) = step.await? else { continue };
            limits.copied(written, rate, shard.now().mono);
            let (bytes, end) = locked(&self.copy).position(&files);
            self.progress.bytes.set(bytes);
            self.progress.end.set(end);
            if locked(&self.copy).has_reached_end(&files) {
                return Ok(());
            }
        }
    }

    fn release_writes(&self) {
        if let Some(partition) = self.partition.upgrade() {
            partition.hold_writes(false);
            self.shard.maintenance.flusher.mark_dirty(&partition);
        }
    }

    async fn until_idle(&self) -> Result<Rc<Partition>, Ended> {
        while !self.partition()?.with_log(|log| log.has_no_job()) {
            runtime::sleep(IDLE_POLL).await;
        }
        self.partition()
    }

    /// False where the log has changed meanwhile.
    async fn complete_and_swap(&self) -> Result<bool, Ended> {
        let high_watermark = self.until_idle().await?.high_watermark();
        let (dirs, target) = (self.shard.shared.log_dirs.clone(), self.progress.target);
        let cleaned = dirs.of_partition(&self.name).and_then(|dir| dir.cleaned(&self.name));
        let swap = async {
            let complete = self.on_files(move |copy, files| {
                copy.complete(files)?;
                Ok(copy.checkpoint(files, &dirs.dirs()[target], high_watermark, cleaned)?)
            });
            let Some(((), files)) = complete.await? else { return Ok(false) };
            self.swap(&*self.until_idle().await?, files).await
        };
        let swapped = swap.await;
        if !matches!(swapped, Ok(true)) {
            // A later log of this name must not get these offsets.
            self.release_writes();
            self.shard.shared.log_dirs.dirs()[target].forget(&self.name);
            write_checkpoints(&self.shard, [target]).await;
        }
        swapped
    }

    async fn swap(&self, partition: &Partition, files: LogFiles) -> Result<bool, Ended> {
        let (shard, at) = (&self.shard, self.progress.target);
        let (dirs, source) = (shard.shared.log_dirs.clone(), dir_of(partition).unwrap_or_default());
        let target = &shard.shared.log_dirs.dirs()[at];
        if target.health().has_failed() {
            return Err(Ended::Cancelled);
        }
        if !partition.with_log(|log| log.begin_move(&files)) {
            return Ok(false);
        }
        self.progress.target_after_swap.set(Some(at));
        if let Err(error) = self.run(move |copy| copy.promote(&dirs.dirs()[at])).await {
            partition.end_move(None);
            return Err(Ended::Copy(error.into()));
        }
        let old = (locked(&self.copy).retired_path(&files), files);
        let ((path, _), retired) =
            retry::through_shortage(partition.disk(), old, |(path, files)| retire(files, path)).await;
        shard.shared.log_dirs.of_partition(&self.name).inspect(|source| source.forget(&self.name));
        shard.shared.log_dirs.set_place(&self.name, at);
        partition.end_move(Some(target));
        set_checkpoint(&shard.shared, partition);
        let delay_ms = partition.with_log(|log| log.config().file_delete_delay_ms.max(0).unsigned_abs());
        match retired {
            Ok(()) => remove_dir_after(path, Duration::from_millis(delay_ms)),
            Err(error) => dir_failed(shard, &source, &format!("moving {}", self.name), &error),
        }
        Ok(true)
    }
}
