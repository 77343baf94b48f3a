//! Step 2 of appending, a turn's worth at a time.
//!
//! Requests that are read in one turn of the loop enqueue their batches and mark their partitions.
//! The flusher runs after them and carries what each partition collected to its file in one
//! vectored write: see [`super::write_batch`].

use super::cleaner::wake_cleaner;
use super::cohort::Cohorts;
use super::copied_segments::list_copied_segments;
use super::disk_full::handle_disk_full;
use super::housekeeping::set_checkpoint;
use super::write_batch::{WriteBatches, WriteHooks};
use super::write_slots::{DirSlots, WriteSlots};
use crate::partition::{PREFETCHED_MAX, Partition, prefetch_all};
use crate::shard::Shard;
use crate::shard::failure::{close_if_inconsistent, disk_failed};
use corelog_base::local::Event;
use corelog_base::{Instant, Offset, TopicIdPartition};
use corelog_cluster::replication::SyncRule;
use corelog_log::Access;
use corelog_ring::runtime::Disk;
use corelog_ring::{prefetch, runtime};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

/// How often producers' deadlines are looked at while any producer waits.
const ACK_SWEEP: Duration = Duration::from_millis(200);
/// How often the cleaner looks whether a flush that was already running has ended.
const FLUSH_POLL: Duration = Duration::from_millis(5);
/// Few at a time, because the kernel's part of a write fills the CPU's caches.
const PREFETCHED_WRITES: usize = 8;
/// A turn takes so many new partitions, and as many that earlier turns have left.
const WRITES_PER_TURN: usize = 256;

/// Writes and flushes the partitions of one core.
#[derive(Default)]
pub(in crate::shard) struct Flusher {
    /// Partitions that accepted something which is not written yet.
    dirty: RefCell<Vec<Rc<Partition>>>,
    dirty_event: Event,
    slots: WriteSlots,
    cohorts: Cohorts,
    /// Partitions in which producers may be waiting.
    swept: RefCell<Vec<TopicIdPartition>>,
    sync_rule: RefCell<Arc<SyncRule>>,
}

impl Flusher {
    /// The rule that this core's partitions get.
    pub(in crate::shard) fn sync_rule(&self) -> Arc<SyncRule> {
        self.sync_rule.borrow().clone()
    }

    /// True if the rule has changed. The open partitions then have to be reconfigured.
    pub(in crate::shard) fn set_sync_rule(&self, rule: SyncRule) -> bool {
        let has_changed = **self.sync_rule.borrow() != rule;
        if has_changed {
            self.sync_rule.replace(Arc::new(rule));
        }
        has_changed
    }

    /// `partition` accepted something: it is written once what is runnable now has run.
    pub(in crate::shard) fn mark_dirty(&self, partition: &Rc<Partition>) {
        if partition.set_dirty(true) {
            return;
        }
        let mut dirty = self.dirty.borrow_mut();
        if dirty.is_empty() {
            dirty.reserve(PREFETCHED_MAX);
            self.dirty_event.notify();
        }
        dirty.push(partition.clone());
    }

    /// Writes what `partitions` accepted. Writes that have to wait go on in other tasks.
    pub(in crate::shard) fn write(&self, shard: &Rc<Shard>, partitions: Vec<Rc<Partition>>) {
        let mut batches = WriteBatches::new(shard);
        let prefetch = |group: &[Rc<Partition>]| prefetch_all(group.iter().map(|it| (it, Access::Write)));
        for partition in prefetch::in_groups(partitions, PREFETCHED_WRITES, prefetch) {
            let slots = self.slots.of(shard, &partition);
            if slots.try_take(shard) {
                batches.begin(partition, slots);
                continue;
            }
            self.sweep_acks(shard, &partition);
            if !partition.set_dirty(true) && slots.enqueue(partition) {
                runtime::spawn(write_queued(shard.clone(), slots.clone())).detach();
            }
        }
        batches.submit();
    }

    /// After a write: a flush where records wait for it, one in the background where a
    /// segment was closed, one planned where `flush.ms` ask for it.
    pub(in crate::shard) fn flush_as_asked(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        let rolled = partition.take_flush_due();
        if rolled && partition.with_log(|log| log.config().compact) {
            wake_cleaner(shard);
        }
        if self.flush_if_awaited(shard, partition) {
            self.sweep_acks(shard, partition);
        } else if rolled {
            runtime::spawn_background(flush(shard.clone(), partition.clone())).detach();
        } else {
            plan_flush(shard, partition);
        }
    }

    /// Starts a flush if records wait for one, as they do when the ISR stops spanning racks. True if it did.
    pub(in crate::shard) fn flush_if_awaited(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) -> bool {
        let must_flush = partition.must_flush();
        if must_flush && !shard.maintenance.journals.submit(shard, partition) {
            runtime::spawn(flush(shard.clone(), partition.clone())).detach();
        }
        must_flush
    }

    /// After a flush of the segments, which leaves what was written meanwhile to the journal.
    pub(in crate::shard) fn continue_in_journal(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) {
        if partition.with_log(|log| log.can_flush_to_journal()) {
            self.flush_as_asked(shard, partition);
        }
    }

    /// Checks the deadlines of the partition's producers until none waits. An idle broker has no timer for it.
    pub(in crate::shard) fn sweep_acks(&self, shard: &Rc<Shard>, partition: &Partition) {
        if partition.is_swept.replace(true) {
            return;
        }
        let mut swept = self.swept.borrow_mut();
        swept.push(partition.id);
        if swept.len() > 1 {
            return;
        }
        drop(swept);
        let shard = shard.clone();
        runtime::spawn(async move {
            while !shard.maintenance.flusher.swept.borrow().is_empty() {
                runtime::sleep(ACK_SWEEP).await;
                let now = shard.now().mono;
                shard.maintenance.flusher.swept.borrow_mut().retain(|id| {
                    shard.partition(id).is_some_and(|partition| {
                        partition.expire_acks(now);
                        partition.is_swept.set(partition.has_waiting_acks());
                        partition.is_swept.get()
                    })
                });
            }
        })
        .detach();
    }
}

impl WriteHooks for Rc<Shard> {
    fn cohorts(&self) -> &Cohorts {
        &self.maintenance.flusher.cohorts
    }

    fn write_waits(&self, partition: &Partition) {
        self.maintenance.flusher.sweep_acks(self, partition);
    }

    fn writes_ended(&self, partition: &Rc<Partition>, slots: &DirSlots, result: io::Result<()>) {
        self.stats.writes.update(|n| n + 1);
        self.maintenance.open_files.track(&self.shared, partition);
        slots.release();
        if let Err(e) = result {
            return disk_failed(self, partition, &e);
        }
        self.maintenance.flusher.flush_as_asked(self, partition);
        close_if_inconsistent(self, partition);
        handle_disk_full(self, partition);
        if partition.has_waiting_acks() {
            self.maintenance.flusher.sweep_acks(self, partition);
        }
    }
}

/// Writes what partitions accept, for as long as the core lives.
pub async fn flush_dirty(shard: Rc<Shard>) {
    let mut backlog = VecDeque::new();
    loop {
        let listener = shard.maintenance.flusher.dirty_event.listen();
        if shard.maintenance.flusher.dirty.borrow().is_empty() && backlog.is_empty() {
            listener.await;
            continue;
        }
        // Requests that were read in the same turn, or arrived since, go with these: fewer writes, fuller answers.
        runtime::let_others_run().await;
        let partitions = next_writes(shard.maintenance.flusher.dirty.take(), &mut backlog);
        partitions.iter().for_each(|partition| _ = partition.set_dirty(false));
        shard.maintenance.flusher.write(&shard, partitions);
        if !backlog.is_empty() {
            runtime::yield_now().await;
        }
    }
}

/// The writes of one turn. Those of a wide request take several, and the small requests in between go first.
fn next_writes<T>(mut dirty: Vec<T>, backlog: &mut VecDeque<T>) -> Vec<T> {
    if dirty.len() > WRITES_PER_TURN {
        backlog.extend(dirty.drain(WRITES_PER_TURN..));
    }
    dirty.extend(backlog.drain(..backlog.len().min(WRITES_PER_TURN)));
    dirty
}

async fn write_queued(shard: Rc<Shard>, slots: Rc<DirSlots>) {
    while let Some(partition) = slots.dequeue(&shard).await {
        partition.set_dirty(false);
        let mut batches = WriteBatches::new(&shard);
        batches.begin(partition, &slots);
        batches.submit();
    }
}

pub(in crate::shard) async fn flush(shard: Rc<Shard>, partition: Rc<Partition>) {
    let count = || shard.stats.flushes.set(shard.stats.flushes.get() + 1);
    match partition.clone().flush_written(count).await {
        Ok(true) => shard.maintenance.checkpoints.schedule(&shard, &partition),
        Ok(false) => {}
        Err(e) => return disk_failed(&shard, &partition, &e),
    }
    shard.maintenance.flusher.continue_in_journal(&shard, &partition);
    list_copied_segments(&shard, &partition).await;
}

/// Prepares a compaction up to `end`. False if that has failed.
///
/// All that is written becomes durable: a later transaction marker decides which of the earlier records go. A member also puts a
/// recovery point of at least `end` on the disk, before the cleaner leaves gaps below it.
pub(super) async fn flush_for_compaction(shard: &Rc<Shard>, id: TopicIdPartition, end: Offset) -> bool {
    let written = shard.partition(&id).map_or(end, |it| it.written_offset().max(end));
    let reaches_end = |it: &Rc<Partition>| it.with_log(|log| !log.is_offline() && log.written_offset() >= written);
    while let Some(partition) = shard.partition(&id).filter(|it| reaches_end(it) && !shard.is_stopping()) {
        if partition.with_log(|log| log.flushed_offset() >= end && log.durable_offset() >= written) {
            if !shard.is_member() {
                return true;
            }
            let Some(dir) = shard.shared.log_dirs.number_of_partition(&partition.name) else { break };
            // Usually the flush after the roll has set it, and the files are written already.
            if shard.shared.log_dirs.dirs()[dir].checkpoint(&partition.name).recovery_point < end {
                set_checkpoint(&shard.shared, &partition);
            }
            drop(partition);
            let dirs = shard.shared.log_dirs.clone();
            return Disk::of(dirs.dirs()[dir].path()).run(move || dirs.dirs()[dir].write_checkpoints()).await.is_ok();
        }
        flush(shard.clone(), partition).await;
        runtime::sleep(FLUSH_POLL).await;
    }
    false
}

/// What is written now is flushed in `flush.ms`, if it was not before. A log that is idle has no timer.
fn plan_flush(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    let after = partition.with_log(|log| {
        let unflushed = log.durable_offset() < log.written_offset();
        Some(log.config().flush_ms).filter(|ms| unflushed && *ms < i64::MAX)
    });
    if let Some(ms) = after {
        plan_flush_at(shard, partition, shard.now().mono.plus_ms(ms));
    }
}

/// Plans a flush for `due`, unless one is planned.
pub(in crate::shard) fn plan_flush_at(shard: &Rc<Shard>, partition: &Rc<Partition>, due: Instant) {
    if !partition.plan_timed_flush(due) {
        return;
    }
    // Whoever closes or deletes the partition does not wait for the timer.
    let (shard, partition) = (shard.clone(), Rc::downgrade(partition));
    runtime::spawn_background(async move {
        runtime::sleep_until(due).await;
        if let Some(partition) = Weak::upgrade(&partition) {
            partition.flush_timer_fired();
            flush(shard, partition).await;
        }
    })
    .detach();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_writes_as_much_for_any_width_and_a_later_small_request_goes_first() {
        for width in [1000, 10_000] {
            let mut backlog = VecDeque::new();
            let mut written = next_writes(Vec::from_iter(0..width), &mut backlog);
            assert_eq!(written.len(), 2 * WRITES_PER_TURN);
            while !backlog.is_empty() {
                let turn = next_writes(vec![-1], &mut backlog);
                assert!(turn[0] == -1 && turn.len() <= 1 + WRITES_PER_TURN);
                written.extend(&turn[1..]);
            }
            assert!(written.into_iter().eq(0..width));
        }
    }
}
