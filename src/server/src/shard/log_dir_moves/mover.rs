//! Moving logs from one directory to another while they serve (AlterReplicaLogDirs, `ReplicaAlterLogDirsThread`).
//!
//! A background task on the owner copies what is written, batch by batch, into a log in a `-future` directory of the
//! target. When little is left the copy is made durable and gets the partition's name; then writes are held (accepted
//! batches wait) for the last bytes, and the copy takes the log's place in one step. The old directory is renamed to be
//! deleted only when the copy is on the device. How many logs move at once, and how fast, is [`crate::shard::log_dir_moves::move_limits`]'; the
//! owner's requests go first.

use crate::partition::Partition;
use crate::shard::changes::change_metadata;
use crate::shard::failure::dir_failed;
use crate::shard::log_dir_moves::move_limits::MoveLimits;
use crate::shard::maintenance::housekeeping::set_checkpoint;
use crate::shard::{Shard, ShardIndex, SharedServices};
use corelog_base::local::Event;
use corelog_base::{ErrorCode, Offset, TopicIdPartition};
use corelog_cluster::controller::assign_directory;
use corelog_log::close::delete_dir;
use corelog_log::directories::future::FutureOf;
use corelog_log::{Log, Read, ReadError, WriteError};
use corelog_ring::{clock, errno, runtime};
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// What is read and written at once.
const CHUNK_BYTES: u32 = 1 << 20;
/// With less than this to copy, the copy is made durable; writes are held only for what comes after that.
const NEARLY: i64 = 10_000;
/// Writes are not held longer at a time.
const HOLD_TRIES: u32 = 200;
const HOLD_PAUSE: Duration = Duration::from_millis(1);
/// A log that is being compacted is waited for.
const CLEANER_PAUSE: Duration = Duration::from_millis(50);

/// One core's moves.
#[derive(Default)]
pub struct Mover {
    moves: RefCell<HashMap<TopicIdPartition, Rc<Move>>>,
    /// A move elsewhere has ended: one that waits may begin.
    freed: Event,
}

/// A log on its way to another directory.
pub struct Move {
    /// The number of the directory it moves to.
    pub target: usize,
    /// Where the copy ends.
    pub end: Cell<Offset>,
    /// Bytes of the copy.
    pub bytes: Cell<u64>,
    /// Bytes that were copied, those of a copy that was begun anew too.
    copied: Cell<u64>,
    cancelled: Cell<bool>,
}

/// Why a move ended before its time.
enum Ended {
    /// The partition, or the broker, goes away: the copy is kept for the next start.
    ShardStopped,
    /// Somebody wants it elsewhere: the copy goes.
    Cancelled,
    /// The log, or a disk, does not let itself be copied.
    Failed(String),
    /// The target directory failed.
    Target(io::Error),
}

impl Mover {
    /// The move of a partition that is under way.
    pub fn move_of(&self, id: &TopicIdPartition) -> Option<Rc<Move>> {
        self.moves.borrow().get(id).cloned()
    }

    /// Begins to move the log of a partition of this core to the directory with the number `target`; a move to another
    /// one is given up.
    ///
    /// # Errors
    /// As `ReplicaManager.alterReplicaLogDirs`: 56 when a directory is offline, 9 when the partition is not here.
    pub fn start(&self, shard: &Rc<Shard>, id: TopicIdPartition, target: usize) -> Result<(), ErrorCode> {
        let dirs = &shard.shared.log_dirs;
        let Some(partition) = shard.partition(&id) else {
            let offline = shard.why_absent(&id) == ErrorCode::KafkaStorageError;
            return Err(if offline { ErrorCode::KafkaStorageError } else { ErrorCode::ReplicaNotAvailable });
        };
        if self.move_of(&id).is_some_and(|running| running.target == target) {
            return Ok(());
        }
        self.cancel(&id);
        if dirs.number_of_partition(&partition.name) == Some(target) {
            return Ok(());
        }
        if !dirs.are_all_online() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let one = Rc::new(Move {
            target,
            end: Cell::new(partition.local_start_offset()),
            bytes: Cell::new(0),
            copied: Cell::new(0),
            cancelled: Cell::new(false),
        });
        self.moves.borrow_mut().insert(id, one.clone());
        let partition = Rc::downgrade(&partition);
        runtime::spawn_background(run_move(shard.clone(), id, partition, one)).detach();
        Ok(())
    }

    /// Gives up a partition's move, if there is one, and returns its target.
    pub(in crate::shard) fn cancel(&self, id: &TopicIdPartition) -> Option<usize> {
        let running = self.moves.borrow_mut().remove(id)?;
        running.cancelled.set(true);
        Some(running.target)
    }

    /// Goes on with the moves that the last end of the process cut off.
    pub fn resume(&self, shard: &Rc<Shard>) {
        for (name, target) in shard.shared.log_dirs.unfinished_moves() {
            let image = shard.image();
            let Some(topic) = image.topic_by_name(&name.topic) else { continue };
            let id = TopicIdPartition { topic_id: topic.id, partition: name.partition };
            if shard.placement.owner_of(&id) == shard.index && shard.partition(&id).is_some() {
                tracing::info!(topic = %name.topic, partition = %name, "resuming the move to another log dir");
                if let Err(e) = self.start(shard, id, target) {
                    tracing::warn!(
                        topic = %name.topic, partition = %name, error = %e,
                        "cannot resume the move to another log dir"
                    );
                }
            }
        }
    }

    /// Waits until fewer moves run than may. False: it is not to run any more.
    async fn acquire_slot(&self, shard: &Shard, one: &Move) -> bool {
        loop {
            let freed = self.freed.listen();
            if one.cancelled.get() || shard.is_stopping() {
                return false;
            }
            if shard.shared.moves.begin(shard.live().log_dirs.moves_max) {
                return true;
            }
            or(freed, shard.until_stopping()).await;
        }
    }

    fn finish(&self, shard: &Rc<Shard>, id: TopicIdPartition, partition: &Weak<Partition>, one: &Rc<Move>) {
        let mut moves = self.moves.borrow_mut();
        if moves.get(&id).is_some_and(|current| Rc::ptr_eq(current, one)) {
            moves.remove(&id);
        }
        drop(moves);
        if let Some(partition) = partition.upgrade() {
            partition.hold_writes(false);
            shard.maintenance.flusher.mark_dirty(&partition);
        }
    }
}

impl Move {
    async fn copy_and_swap(&self, shard: &Rc<Shard>, partition: &Weak<Partition>) -> Result<(), Ended> {
        let mut copy = self.open_copy(&shard.shared, partition).await?;
        let mut promoted = false;
        let outcome = async {
            while self.copy_throttled(shard, partition, &mut copy).await? > NEARLY {}
            flush(&mut copy).await?;
            let dirs = shard.shared.log_dirs.clone();
            let mut log = copy.take().ok_or(Ended::ShardStopped)?;
            let (log, renamed) = runtime::blocking(move || {
                let renamed = dirs.promote(&mut log);
                (log, renamed)
            })
            .await;
            copy = Some(log);
            renamed.map_err(Ended::Target)?;
            promoted = true;
            loop {
                while self.copy_throttled(shard, partition, &mut copy).await? > 0 {}
                if let Some(old) = self.swap_held(shard, partition, &mut copy).await? {
                    return Ok(old);
                }
            }
        }
        .await;
        match outcome {
            Ok(old) => self.retire(shard, partition, old).await,
            Err(ended) => {
                give_up(shard, copy, promoted, matches!(ended, Ended::ShardStopped)).await;
                Err(ended)
            }
        }
    }

    async fn open_copy(&self, shared: &SharedServices, partition: &Weak<Partition>) -> Result<Option<Log>, Ended> {
        let (dirs, now, target) = (shared.log_dirs.clone(), clock::now(), self.target);
        let of = future_of(partition)?;
        let opened = runtime::blocking(move || dirs.open_future(target, &of, now)).await;
        opened.map(Some).map_err(Ended::Target)
    }

    /// Copies one chunk when the rate allows it. How many offsets were left before it.
    async fn copy_throttled(
        &self,
        shard: &Shard,
        partition: &Weak<Partition>,
        copy: &mut Option<Log>,
    ) -> Result<i64, Ended> {
        let rate = || shard.live().log_dirs.move_bytes_per_second;
        loop {
            let pause = shard.shared.moves.pause(rate(), shard.now().mono);
            if pause.is_zero() {
                break;
            }
            if self.cancelled.get() {
                return Err(Ended::Cancelled);
            }
            if shard.is_stopping() || partition.strong_count() == 0 {
                return Err(Ended::ShardStopped);
            }
            or(runtime::sleep(pause), or(shard.until_stopping(), shard.maintenance.replicas_removed.listen())).await;
        }
        let before = self.copied.get();
        let left = self.copy_some(shard, partition, copy, MoveLimits::chunk(rate(), CHUNK_BYTES)).await?;
        shard.shared.moves.copied(self.copied.get() - before, rate(), shard.now().mono);
        Ok(left)
    }

    /// Copies one chunk of `most` bytes, one batch at least. How many offsets were left before it.
    async fn copy_some(
        &self,
        shard: &Shard,
        partition: &Weak<Partition>,
        copy: &mut Option<Log>,
        most: u32,
    ) -> Result<i64, Ended> {
        if self.cancelled.get() {
            return Err(Ended::Cancelled);
        }
        let from = copy.as_ref().ok_or(Ended::ShardStopped)?.end_offset();
        let (read, start, end) = {
            let partition = partition.upgrade().filter(|_| !shard.is_stopping()).ok_or(Ended::ShardStopped)?;
            partition.with_log(|log| {
                let end = log.written_offset();
                (log.read(from, most, end, true), log.local_start_offset(), end)
            })
        };
        if from < start {
            // Retention was faster.
            let of = future_of(partition)?;
            *copy = Some(restart(copy.take().ok_or(Ended::ShardStopped)?, of).await?);
            return Ok(end.since(start) + 1);
        }
        let plan = match read.map_err(|e| failed_read(&e))? {
            Read::Ready(plan) => plan,
            Read::Lookup(lookup) => lookup.run().await.map_err(|e| failed_read(&e))?,
        };
        let Some(range) = plan.range else { return Ok(0) };
        let read = range.file.read(range.position, range.len as usize).await;
        let bytes = read.map_err(|e| Ended::Failed(e.to_string()))?;
        self.copied.set(self.copied.get() + bytes.len() as u64);
        let log = copy.as_mut().ok_or(Ended::ShardStopped)?;
        log.append_as_follower(bytes, shard.now())
            .map_err(|e| Ended::Failed(format!("cannot append to the future log: {e}")))?;
        write(log).await?;
        self.end.set(log.end_offset());
        self.bytes.set(log.size_bytes());
        runtime::yield_now().await;
        Ok(end.since(from))
    }

    /// Holds writes until the copy is complete, and swaps. `None`: it took too long, writes go on.
    async fn swap_held(
        &self,
        shard: &Rc<Shard>,
        partition: &Weak<Partition>,
        copy: &mut Option<Log>,
    ) -> Result<Option<Log>, Ended> {
        for _ in 0..HOLD_TRIES {
            partition.upgrade().ok_or(Ended::ShardStopped)?.hold_writes(true);
            if self.copy_some(shard, partition, copy, CHUNK_BYTES).await? > 0 {
                continue;
            }
            let held = partition.upgrade().ok_or(Ended::ShardStopped)?;
            let log = copy.take().ok_or(Ended::ShardStopped)?;
            match held.swap_log(log, shard.now()) {
                Ok(Ok(old)) => {
                    shard.shared.log_dirs.set_place(&held.name, self.target);
                    held.hold_writes(false);
                    shard.maintenance.flusher.mark_dirty(&held);
                    return Ok(Some(old));
                }
                Ok(Err(log)) => *copy = Some(log),
                Err(e) => return Err(Ended::Failed(format!("cannot append pending records to the future log: {e}"))),
            }
            drop(held);
            runtime::sleep(HOLD_PAUSE).await;
        }
        let partition = partition.upgrade().ok_or(Ended::ShardStopped)?;
        partition.hold_writes(false);
        shard.maintenance.flusher.mark_dirty(&partition);
        Ok(None)
    }

    /// The copy serves. Once it is on the device the old log goes.
    async fn retire(&self, shard: &Rc<Shard>, partition: &Weak<Partition>, old: Log) -> Result<(), Ended> {
        let shared = &shard.shared;
        let delay = old.config().file_delete_delay_ms.max(0).unsigned_abs();
        if let Some(partition) = partition.upgrade() {
            partition.clone().flush_written(|| {}).await.map_err(Ended::Target)?;
            shard.maintenance.flusher.continue_in_journal(shard, &partition);
            set_checkpoint(shared, &partition);
        }
        let dirs = shared.log_dirs.clone();
        let target = self.target;
        let retired = runtime::blocking(move || {
            if let Some(dir) = dirs.dirs().get(target) {
                // What is clean stays so (`LogCleanerManager.alterCheckpointDir`).
                match dirs.dir_of(old.dir()).and_then(|from| from.cleaned(old.partition())) {
                    Some(upto) => dir.set_cleaned(old.partition(), upto)?,
                    None => dir.write_checkpoints()?,
                }
            }
            dirs.retire(old)
        });
        let path =
            retired.await.map_err(|e| Ended::Failed(format!("cannot remove the old partition directory: {e}")))?;
        runtime::spawn_background(async move {
            runtime::sleep(Duration::from_millis(delay)).await;
            if let Err(e) = runtime::blocking_for_deletions(move || delete_dir(&path)).await {
                tracing::warn!(error = %e, "cannot remove the old files of a partition that moved to another log dir");
            }
        })
        .detach();
        Ok(())
    }
}

async fn run_move(shard: Rc<Shard>, id: TopicIdPartition, partition: Weak<Partition>, one: Rc<Move>) {
    if !shard.log_dir_mover.acquire_slot(&shard, &one).await {
        return shard.log_dir_mover.finish(&shard, id, &partition, &one);
    }
    while !shard.maintenance.cleaner.pause(id) && !shard.is_stopping() {
        runtime::sleep(CLEANER_PAUSE).await;
    }
    let mut ended = one.copy_and_swap(&shard, &partition).await;
    // Before the metadata change, which may have to wait for this log's removal.
    shard.maintenance.cleaner.resume(&shard, id);
    if ended.is_ok() {
        ended = record_directory(&shard, id, one.target).await;
    }
    release_move_slot(&shard);
    shard.log_dir_mover.finish(&shard, id, &partition, &one);
    let name = partition.upgrade().map_or_else(|| format!("{id:?}"), |p| p.name.to_string());
    match ended {
        Ok(()) => tracing::info!(partition = %name, "the partition was moved to another log dir"),
        Err(Ended::ShardStopped | Ended::Cancelled) => {}
        Err(Ended::Failed(why)) => tracing::error!(
            partition = %name, error = %why,
            "the partition cannot be moved to another log dir"
        ),
        Err(Ended::Target(e)) => match shard.shared.log_dirs.dirs().get(one.target) {
            Some(dir) => dir_failed(&shard, dir.path(), &format!("moving {name}"), &e),
            None => tracing::error!(
                partition = %name, error = %e,
                "the partition cannot be moved to another log dir"
            ),
        },
    }
}

fn release_move_slot(shard: &Shard) {
    shard.shared.moves.end();
    for core in (0..shard.shard_count()).map(ShardIndex) {
        shard.post(core, |shard| shard.log_dir_mover.freed.notify());
    }
}

/// The move is over before its time: the copy is kept under its `-future` name, or goes.
async fn give_up(shard: &Shard, copy: Option<Log>, promoted: bool, keep: bool) {
    let Some(mut log) = copy else { return };
    let dirs = shard.shared.log_dirs.clone();
    let gone = shard.is_stopping();
    let undone = runtime::blocking(move || {
        if promoted {
            dirs.demote(&mut log)?;
        }
        let path = log.dir().to_owned();
        drop(log);
        if keep && gone { Ok(()) } else { delete_dir(&path) }
    });
    if let Err(e) = undone.await {
        tracing::warn!(error = %e, "cannot remove the future log of an aborted move between log dirs");
    }
}

/// Tells the controller that the replica is in the log dir with the number `target`.
async fn record_directory(shard: &Rc<Shard>, id: TopicIdPartition, target: usize) -> Result<(), Ended> {
    let directory = shard.shared.log_dirs.dirs().get(target).and_then(|dir| dir.meta().directory_id);
    if shard.shared.config.is_member() {
        shard.post(crate::shard::CONTROLLER, move |first| first.membership.check_directories([id]));
    } else if let Some(directory) = directory {
        let node = shard.shared.identity.node_id;
        let told = change_metadata(shard, move |image, _| assign_directory(image, id, node, directory));
        told.await.map_err(|e| Ended::Failed(format!("cannot record the new log directory in the metadata: {e}")))?;
    }
    Ok(())
}

fn future_of(partition: &Weak<Partition>) -> Result<FutureOf, Ended> {
    let partition = partition.upgrade().ok_or(Ended::ShardStopped)?;
    Ok(partition.with_log(|log| FutureOf::new(log, partition.id.topic_id)))
}

async fn restart(mut log: Log, of: FutureOf) -> Result<Log, Ended> {
    let (log, cut) = runtime::blocking(move || {
        let cut = of.restart(&mut log);
        (log, cut)
    })
    .await;
    cut.map(|()| log).map_err(Ended::Target)
}

async fn write(log: &mut Log) -> Result<(), Ended> {
    while let Some(mut job) = log.take_write() {
        let outcome = job.run().await;
        match log.complete_write(job, outcome).failed {
            None => {}
            Some(WriteError::DiskFull(e)) => {
                return Err(Ended::Failed(format!("the destination log dir is full: {e}")));
            }
            Some(WriteError::Failed(e)) => return Err(Ended::Target(e)),
        }
    }
    Ok(())
}

async fn flush(copy: &mut Option<Log>) -> Result<(), Ended> {
    let log = copy.as_mut().ok_or(Ended::ShardStopped)?;
    while let Some(job) = log.begin_flush() {
        let outcome = job.run().await;
        log.complete_flush(job, outcome).map_err(Ended::Target)?;
    }
    Ok(())
}

fn failed_read(error: &ReadError) -> Ended {
    match error {
        ReadError::Offline => Ended::ShardStopped,
        ReadError::Io(e) if errno::is_out_of_descriptors(e) => Ended::Failed("no file descriptor is left".into()),
        other => Ended::Failed(other.to_string()),
    }
}
