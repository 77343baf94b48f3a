//! Fills the holes of a damaged log from the other replicas. `corelog_log::recovery::repair` works on the files.
//!
//! Invariants:
//! - A segment is replaced only by one that has all its intact batches.
//! - Offsets are given up only when every other replica has answered that it lacks them, also in its stray logs.
//! - Compacted ranges of two replicas are not mixed while the leader is healthy: one may have a record whose tombstone the
//!   other has removed. Such a log is rebuilt instead.
//! - A log is also rebuilt if its leader epochs contradict a healthy leader's batches.

use super::faults::{announce, clear_fault};
use super::sources::{self, Answer};
use crate::partition::{Gaps, Partition};
use crate::shard::Shard;
use crate::shard::failure::disk_failed;
use crate::shard::remote::verify_before;
use bytes::Bytes;
use corelog_base::{BrokerId, Offset, TopicIdPartition, TopicPartition};
use corelog_cluster::replication::{ReplicaFault, ReplicaStanding};
use corelog_log::recovery::loss::mark_damaged;
use corelog_log::recovery::repair::{Filling, Hole, SegmentRepair};
use corelog_log::removal::deleted::{delete_segments, remove_after};
use corelog_log::removal::retention::Breach;
use corelog_record::BatchBuilder;
use corelog_ring::{errno, runtime};
use futures_lite::future::or;
use std::io;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(4);
/// A round that has read much is followed by a pause so many times as long.
const RETRY_FACTOR: u32 = 4;

/// Why a segment is not repaired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// The leader lacks the records too, and another replica does not answer.
    AbsentReplica,
    /// Something that passes by itself.
    Temporary,
    /// Only a copy of the leader's whole log helps.
    NeedsRebuild,
    /// The log was closed or truncated, or the broker stops.
    Ended,
}

/// Never contended: the core waits for each job.
type Segment = Arc<Mutex<SegmentRepair>>;

fn locked(segment: &Segment) -> MutexGuard<'_, SegmentRepair> {
    segment.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Repairer {
    shard: Rc<Shard>,
    id: TopicIdPartition,
    name: TopicPartition,
    partition: Weak<Partition>,
    truncations: u64,
}

/// Does nothing while a repair of the partition runs.
pub(super) fn start(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    if !partition.set_under_repair(true) {
        let (id, name, truncations) = (partition.id, partition.name.clone(), partition.truncations());
        let repairer = Repairer { shard: shard.clone(), id, name, partition: Rc::downgrade(partition), truncations };
        runtime::spawn_background(async move {
            _ = repairer.run().await;
            repairer.partition.upgrade().inspect(|partition| _ = partition.set_under_repair(false));
        })
        .detach();
    }
}

impl Repairer {
    fn partition(&self) -> Result<Rc<Partition>, Obstacle> {
        let is_same =
            |it: &Rc<Partition>| Rc::as_ptr(it) == self.partition.as_ptr() && it.truncations() == self.truncations;
        self.shard.partition(&self.id).filter(|it| is_same(it) && !self.shard.is_stopping()).ok_or(Obstacle::Ended)
    }

    /// The removal of a log waits for its repair.
    async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, Obstacle> {
        let ended = async {
            loop {
                drop(self.partition()?);
                or(self.shard.maintenance.replicas_removed.listen(), self.shard.until_stopping()).await;
            }
        };
        or(ended, async { Ok(work.await) }).await
    }

    /// The other replicas, the leader if it is among them, and whether this one leads with none to take over.
    fn replicas(&self) -> (Vec<BrokerId>, Option<BrokerId>, bool) {
        let (image, node) = (self.shard.image(), self.shard.shared.identity.node_id);
        let Some(partition) = image.partition(&self.id) else { return Default::default() };
        let mut others = Vec::from_iter(partition.replicas.iter().copied().filter(|id| *id != node));
        others.sort_by_key(|id| *id != partition.leader);
        let leader = Some(partition.leader).filter(|leader| others.contains(leader));
        (others, leader, ReplicaStanding::of(&image, partition, node).is_last_leader())
    }

    /// Whether all other replicas are in the ISR, so that each can answer the repair.
    fn are_others_in_sync(&self) -> bool {
        let (others, ..) = self.replicas();
        self.shard.image().partition(&self.id).is_some_and(|it| others.iter().all(|id| it.isr.contains(id)))
    }

    async fn run(&self) -> Result<(), Obstacle> {
        let (shard, id) = (&self.shard, self.id);
        if self.replicas().0.is_empty() {
            return self.serve_alone().await;
        }
        let dir = self.partition()?.with_log(|log| log.shared_dir());
        // Without the marker a reader finds the damage again after a restart.
        drop(runtime::blocking(move || mark_damaged(&dir)).await);
        let mut pending = self.partition()?.with_log(|log| Vec::from_iter(log.segment_sizes().map(|(base, _)| base)));
        let (mut pause, mut is_first) = (RETRY_MIN, true);
        while let (Some(obstacle), took) = self.round(&mut pending).await? {
            let (others, leader, is_last_leader) = self.replicas();
            match obstacle {
                _ if others.is_empty() => return Ok(()),
                Obstacle::NeedsRebuild if leader.is_some() => return self.advance(ReplicaFault::NeedsRebuild),
                Obstacle::AbsentReplica if leader.is_some() || is_last_leader => {
                    self.partition()?.set_gaps(Gaps::RefusedToFollowers);
                    self.advance(ReplicaFault::AwaitingReplica)?;
                }
                _ => {}
            }
            // The first round reads the whole log.
            let rest = if std::mem::take(&mut is_first) { Duration::ZERO } else { took * RETRY_FACTOR };
            self.unless_ended(runtime::sleep(pause.max(rest))).await?;
            pause = RETRY_MAX.min(pause * 2);
        }
        self.accept_as_it_is().await?;
        let partition = self.partition()?;
        partition.with_log(|log| log.set_damaged(false));
        shard.maintenance.cleaner.forget(&id);
        clear_fault(shard, &partition);
        Ok(())
    }

    fn advance(&self, fault: ReplicaFault) -> Result<(), Obstacle> {
        if self.partition().map(|_| self.shard.shared.replica_faults.get(&self.id))? == Some(ReplicaFault::Damaged)
            || fault == ReplicaFault::NeedsRebuild
        {
            self.shard.shared.replica_faults.advance(&self.id, fault);
            announce(&self.shard, self.id);
        }
        Ok(())
    }

    /// The only replica stays as it is, and keeps its fault.
    async fn serve_alone(&self) -> Result<(), Obstacle> {
        let (is_tier_unknown, empty) = self.partition()?.with_log(|log| {
            let empty =
                log.segment_sizes().filter(|(base, size)| *size == 0 && log.uploaded_through(*base).is_some()).last();
            (log.config().tiered.is_some() && log.tiered_offsets().is_none(), empty)
        });
        if let Some((base, _)) = empty
            && !self.drop_if_uploaded(base).await?
        {
            return Ok(());
        }
        if is_tier_unknown { Ok(()) } else { self.accept_as_it_is().await }
    }

    async fn accept_as_it_is(&self) -> Result<(), Obstacle> {
        self.partition()?.set_gaps(Gaps::Accepted);
        let (dirs, name) = (self.shard.shared.log_dirs.clone(), self.name.clone());
        // If this fails, the next start looks again.
        drop(runtime::blocking(move || dirs.unmark_damaged(&name)).await);
        Ok(())
    }

    /// Tries each of the `pending` segments, and leaves those that met an obstacle. Returns the worst, and the time taken.
    async fn round(&self, pending: &mut Vec<Offset>) -> Result<(Option<Obstacle>, Duration), Obstacle> {
        let (shard, cleaner) = (&self.shard, &self.shard.maintenance.cleaner);
        let _turn = self.unless_ended(shard.replication.repair_turn.lock()).await?;
        // A move may hold the log for hours, and its copy would be out of date.
        let is_urgent =
            shard.shared.replica_faults.get(&self.id) == Some(ReplicaFault::Damaged) || self.are_others_in_sync();
        let moving_to = is_urgent.then(|| shard.log_dir_mover.cancel(&self.id)).flatten();
        while !cleaner.pause(self.id) {
            if moving_to.is_none() {
                return Ok((Some(Obstacle::Temporary), Duration::ZERO));
            }
            self.unless_ended(runtime::sleep(RETRY_MIN)).await?;
        }
        let (begun, mut worst) = (shard.now().mono, None);
        for base in std::mem::take(pending) {
            let obstacle = if worst < Some(Obstacle::NeedsRebuild) { self.repair(base).await.err() } else { worst };
            pending.extend(obstacle.map(|_| base));
            worst = worst.max(obstacle);
        }
        cleaner.resume(shard, self.id);
        moving_to.inspect(|target| _ = shard.log_dir_mover.start(shard, self.id, *target));
        self.partition().map(|_| (worst, shard.now().mono.since(begun)))
    }

    async fn on<R: Send + 'static>(
        &self,
        segment: &Segment,
        job: impl FnOnce(&mut SegmentRepair) -> io::Result<R> + Send + 'static,
    ) -> Result<R, Obstacle> {
        let (segment, start) = (segment.clone(), self.partition()?.local_start_offset());
        let done = runtime::blocking(move || job(&mut locked(&segment))).await;
        let is_retention = self.partition()?.local_start_offset() != start;
        done.map_err(|error| {
            tracing::warn!(topic = %self.name.topic, partition = %self.name, %error, "cannot repair a segment");
            if is_retention || errno::is_lack_of_resources(&error) {
                Obstacle::Temporary
            } else {
                Obstacle::NeedsRebuild
            }
        })
    }

    async fn repair(&self, base: Offset) -> Result<(), Obstacle> {
        let (segment, is_active) =
            self.partition()?.with_log(|log| (log.repair_segment(base), log.active_base() <= base));
        let segment = &Arc::new(Mutex::new(segment));
        while !self.on(segment, SegmentRepair::survey).await? {}
        let partition = self.partition()?;
        let cleaned = self.shard.shared.log_dirs.of_partition(&self.name).and_then(|dir| dir.cleaned(&self.name));
        let is_compacted = cleaned > Some(base) || locked(segment).looks_compacted;
        let may_be_compacted = is_compacted || cleaned.is_some() || partition.with_log(|log| log.config().compact);
        let is_whole = {
            let found = locked(segment);
            !found.has_bad_file && (is_compacted || found.holes.is_empty())
        };
        if is_whole || locked(segment).end() <= partition.start_offset() {
            return Ok(());
        }
        if is_active {
            partition.with_log(|log| log.roll_if_active(base, self.shard.now()));
            self.shard.maintenance.flusher.mark_dirty(&partition);
            return Err(Obstacle::Temporary);
        }
        drop(partition);
        if self.drop_if_uploaded(base).await? {
            return Ok(());
        }
        let rewritten = self.rewrite(segment, Compaction { is_compacted, may_be_compacted }).await;
        if rewritten.is_err() {
            let segment = segment.clone();
            // The next start removes what stays.
            drop(runtime::blocking(move || locked(&segment).abandon()).await);
        }
        rewritten
    }

    async fn drop_if_uploaded(&self, base: Offset) -> Result<bool, Obstacle> {
        let Some((_, end)) = self.partition()?.with_log(|log| log.uploaded_through(base)) else { return Ok(false) };
        self.unless_ended(verify_before(&self.shard, self.id, end)).await?;
        let partition = self.partition()?;
        let (dir, bases, reason) = partition.with_log(|log| {
            let verified = log.uploaded_through(base).filter(|(_, end)| *end <= log.verified_end());
            (
                log.shared_dir(),
                log.remove_oldest(verified.map_or(0, |(count, _)| count)),
                log.removal_reason(Breach::Time),
            )
        });
        if bases.is_empty() {
            return Ok(false);
        }
        delete_segments(dir, bases, reason, Duration::ZERO)
            .await
            .map(|()| true)
            .map_err(|error| self.fail(&partition, &error))
    }

    fn fail(&self, partition: &Rc<Partition>, error: &io::Error) -> Obstacle {
        disk_failed(&self.shard, partition, error);
        Obstacle::Ended
    }

    async fn rewrite(&self, segment: &Segment, compaction: Compaction) -> Result<(), Obstacle> {
        let (holes, mut fetched_bytes, mut lost) = (locked(segment).holes.clone(), 0, 0);
        for hole in &holes {
            let (mut wanted, mut missing) = (hole.offsets.clone(), hole.offsets.end.since(hole.offsets.start).max(0));
            // Asking comes first: most rounds that wait for a replica end here.
            let mut next = self.fetch(segment, &wanted, compaction).await?;
            self.copy_until(segment, Some(hole)).await?;
            while let Some((Filling { offsets, len, .. }, records)) = next {
                self.on(segment, move |segment| segment.append(&records[..len])).await?;
                (wanted.start, missing, fetched_bytes) =
                    (offsets.end, missing - offsets.end.since(offsets.start), fetched_bytes + len);
                next = self.fetch(segment, &wanted, compaction).await?;
            }
            if missing > 0 {
                lost += missing;
                locked(segment).leave_unfilled(hole.clone());
                self.mark_log_end(segment, wanted).await?;
            }
        }
        let (name, file) = (&self.name, self.partition()?.file_of(locked(segment).end().plus(-1)));
        if fetched_bytes > 0 || locked(segment).has_bad_file {
            self.copy_until(segment, None).await?;
            self.replace(segment).await?;
            self.shard.shared.replica_faults.repaired_bytes.fetch_add(fetched_bytes as u64, Relaxed);
            tracing::info!(topic = %name.topic, partition = %name, file = %file.display(), "repaired the segment with {fetched_bytes} bytes from other replicas");
        } else {
            self.on(segment, SegmentRepair::abandon).await?;
        }
        if lost > 0 {
            tracing::error!(topic = %name.topic, partition = %name, file = %file.display(), "{lost} offsets of the segment are on no replica; readers skip them");
        }
        Ok(())
    }

    /// Ends a leader's log with an empty batch if its last offsets are `lost`. Followers could not reach its end otherwise, and
    /// without them it takes no writes.
    async fn mark_log_end(&self, segment: &Segment, lost: Range<Offset>) -> Result<(), Obstacle> {
        let (partition, last) = (self.partition()?, lost.end.plus(-1));
        let is_needed = partition.leads().is_some() && !lost.is_empty() && lost.end == partition.end_offset();
        let Some(epoch) = partition.with_log(|log| log.epochs().epoch_at(last)).filter(|_| is_needed) else {
            return Ok(());
        };
        let unacknowledged = lost.start.max(partition.high_watermark());
        partition.with_log(|log| log.forget_producer_batches_from(unacknowledged));
        drop(partition);
        let batch = BatchBuilder::new(last).leader_epoch(epoch).build();
        self.on(segment, move |segment| segment.append(&batch)).await
    }

    async fn copy_until(&self, segment: &Segment, hole: Option<&Hole>) -> Result<(), Obstacle> {
        loop {
            let hole = hole.cloned();
            if self.on(segment, move |segment| segment.copy_until(hole.as_ref())).await? {
                return Ok(());
            }
        }
    }

    async fn replace(&self, segment: &Segment) -> Result<(), Obstacle> {
        let earlier = self.partition()?.with_log(|log| log.segments_before(&locked(segment)));
        let replacement = self.on(segment, move |segment| segment.finish(&earlier)).await?;
        let partition = self.partition()?;
        let removable = partition.replace_segments(replacement).await.map_err(|error| self.fail(&partition, &error))?;
        remove_after(removable.ok_or(Obstacle::Temporary)?, Duration::ZERO);
        Ok(())
    }

    /// The earliest batches of `wanted` that any replica has. `None` where all lack the rest.
    async fn fetch(
        &self,
        segment: &Segment,
        wanted: &Range<Offset>,
        compaction: Compaction,
    ) -> Result<Option<(Filling, Bytes)>, Obstacle> {
        let ((others, leader, is_last_leader), mut found, mut obstacle) = (self.replicas(), Vec::new(), None);
        for broker in others.into_iter().filter(|_| !wanted.is_empty()) {
            let is_leader = leader == Some(broker);
            let (records, is_healthy) =
                match self.unless_ended(sources::ask(&self.shard, broker, self.id, wanted)).await? {
                    Answer::Records { records, is_healthy } => (records, is_healthy),
                    Answer::Unknown if is_leader && compaction.may_be_compacted => return Err(Obstacle::Temporary),
                    answer => {
                        obstacle = obstacle.max(Some(match answer {
                            Answer::Refused if is_leader => Obstacle::NeedsRebuild,
                            _ if is_leader => Obstacle::Temporary,
                            _ => Obstacle::AbsentReplica,
                        }));
                        continue;
                    }
                };
            let filling = locked(segment).filling(&records, wanted);
            let is_exact = filling.as_ref().is_some_and(|it| it.offsets.start == wanted.start && !it.lacks_records);
            let mixes = compaction.is_compacted || (compaction.may_be_compacted && !is_exact);
            let has_wrong_epochs = is_leader && locked(segment).is_contradicted_by(&records, wanted);
            match filling {
                _ if (mixes || has_wrong_epochs) && is_leader && is_healthy => return Err(Obstacle::NeedsRebuild),
                None if has_wrong_epochs => return Err(Obstacle::Temporary),
                _ if mixes && leader.is_none() && !is_last_leader => return Err(Obstacle::Temporary),
                Some(filling) if filling.offsets.start == wanted.start => return Ok(Some((filling, records))),
                filling => found.extend(filling.map(|filling| (filling, records))),
            }
        }
        let own = sources::read_stray_logs(&self.shard, &*self.partition()?, wanted.clone()).await;
        let records = own.map_err(|_| Obstacle::Temporary)?;
        match locked(segment).filling(&records, wanted) {
            Some(filling) if filling.offsets.start == wanted.start => return Ok(Some((filling, records))),
            filling => found.extend(filling.map(|filling| (filling, records))),
        }
        obstacle.map_or(Ok(found.into_iter().min_by_key(|(filling, _)| filling.offsets.start)), Err)
    }
}

#[derive(Clone, Copy)]
struct Compaction {
    /// This replica's segment.
    is_compacted: bool,
    /// Another replica's.
    may_be_compacted: bool,
}
