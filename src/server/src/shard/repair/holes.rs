//! Fills the holes of a damaged log from the other replicas. `corelog_log::recovery::repair` works on the files.
//!
//! Invariant: a segment is replaced only by one that has all its intact batches.

use super::decisions::{Obstacle, Offer, Search};
use super::faults::{announce, clear_fault};
use super::orders::ReplicaOrder;
use crate::partition::{Gaps, Partition};
use crate::shard::Shard;
use crate::shard::failure::disk_failed;
use crate::shard::maintenance::cleaner::wake_cleaner;
use crate::shard::maintenance::housekeeping::write_checkpoints;
use crate::shard::maintenance::tombstones::{compaction_of, report_difference};
use crate::shard::remote::verify_before;
use crate::shard::replicas::{Job, Lease, WarningKind};
use crate::shard::replication::repair_fetch::{self, Answer};
use bytes::Bytes;
use corelog_base::{BrokerId, Offset, TopicIdPartition, TopicPartition};
use corelog_cluster::replication::{ReplicaFault, ReplicaStanding};
use corelog_log::gaps::{Compaction, Fill};
use corelog_log::recovery::deleted_keys::DeletedKeys;
use corelog_log::recovery::loss::mark_damaged;
use corelog_log::recovery::repair::{Filling, Hole, SegmentRepair};
use corelog_log::removal::deleted::remove_after;
use corelog_record::{BatchBuilder, BatchHeader};
use corelog_ring::{errno, runtime};
use futures_lite::future::or;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(4);
/// A round that has read much is followed by a pause so many times as long.
const RETRY_FACTOR: u32 = 4;

/// Never contended: the core waits for each job.
type Segment = Arc<Mutex<SegmentRepair>>;

fn locked(segment: &Segment) -> MutexGuard<'_, SegmentRepair> {
    segment.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Repairer {
    shard: Rc<Shard>,
    id: TopicIdPartition,
    name: TopicPartition,
    lease: Lease,
    /// As it was before the repair lowered the cleaner's checkpoint.
    compaction: Compaction,
}

/// Batches for a hole, and how far the replica that sent them is compacted.
#[derive(Default)]
struct Source {
    broker: Option<BrokerId>,
    filling: Option<Filling>,
    records: Bytes,
    compaction: Compaction,
}

/// Does nothing while a repair of the partition runs.
pub(super) fn start(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    let (id, name, leases) = (partition.id, partition.name.clone(), &shard.replicas.leases);
    let is_alone = shard.borrow_image().partition(&id).is_some_and(|it| it.replicas.len() == 1);
    if !leases.has(&id, Job::Repair) && (!is_alone || partition.refuses_gaps()) {
        let (lease, compaction) = (leases.request(id, Job::Repair), compaction_of(&shard.shared, partition));
        let repairer = Repairer { shard: shard.clone(), id, name, lease, compaction };
        runtime::spawn_background(async move { _ = repairer.run().await }).detach();
    }
}

impl Repairer {
    fn partition(&self) -> Result<Rc<Partition>, Obstacle> {
        let goes_on = !self.lease.is_cancelled() && !self.shard.is_stopping();
        self.shard.partition(&self.id).filter(|_| goes_on).ok_or(Obstacle::Ended)
    }

    /// The removal of a log waits for its repair.
    async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, Obstacle> {
        let ended = async {
            or(self.lease.cancelled(), self.shard.until_stopping()).await;
            Err(Obstacle::Ended)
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

    fn is_below_min_isr(&self) -> bool {
        let image = self.shard.image();
        let min_isr = self.shard.topic_config(&image, &self.name.topic).min_insync_replicas;
        image.partition(&self.id).is_some_and(|it| it.isr.len() < it.replicas.len().min(min_isr as usize))
    }

    async fn run(&self) -> Result<(), Obstacle> {
        let (shard, id) = (&self.shard, self.id);
        self.unless_ended(self.lease.granted()).await?;
        if self.replicas().0.is_empty() {
            return self.serve_alone().await;
        }
        let dir = self.partition()?.with_log(|log| log.shared_dir());
        // Without the marker a reader finds the damage again after a restart.
        drop(runtime::blocking(move || mark_damaged(&dir)).await);
        let mut pending = self.partition()?.with_log(|log| Vec::from_iter(log.segment_sizes().map(|(base, _)| base)));
        let (mut pause, mut is_first, begun) = (RETRY_MIN, true, shard.now().mono);
        let reader_wait = shard.shared.config.member.as_ref().map_or(Duration::ZERO, |it| it.repair_reader_wait);
        let mut were_holes_skipped = false;
        while let (Some(obstacle), took) = self.round(&mut pending).await? {
            let (others, leader, is_last_leader) = self.replicas();
            match obstacle {
                _ if others.is_empty() => return Ok(()),
                Obstacle::NeedsRebuild if leader.is_some() => return self.advance(ReplicaFault::NeedsRebuild),
                Obstacle::AbsentReplica if leader.is_some() || is_last_leader => {
                    self.advance(ReplicaFault::AwaitingReplica)?
                }
                // As in Kafka, a damaged replica in the ISR is better than a partition that takes no writes.
                Obstacle::NoRoom if self.is_below_min_isr() => self.advance(ReplicaFault::AwaitingReplica)?,
                _ => {}
            }
            if shard.now().mono.since(begun) >= reader_wait || self.is_loss_accepted() {
                self.partition()?.set_gaps(Gaps::RefusedToFollowers);
                were_holes_skipped = true;
            }
            // The first round reads the whole log.
            let rest = if std::mem::take(&mut is_first) { Duration::ZERO } else { took * RETRY_FACTOR };
            self.unless_ended(runtime::sleep(pause.max(rest))).await?;
            pause = RETRY_MAX.min(pause * 2);
        }
        self.accept_as_it_is().await?;
        shard.maintenance.cleaner.forget(&id);
        if were_holes_skipped {
            shard.coordinators.reload_repaired(shard, &self.partition()?);
        }
        clear_fault(shard, &*self.partition()?);
        Ok(())
    }

    fn is_loss_accepted(&self) -> bool {
        self.shard.shared.replica_faults.order(&self.id) == Some(ReplicaOrder::Accept)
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
        self.partition()?.with_log(|log| log.set_damaged(false));
        wake_cleaner(&self.shard);
        Ok(())
    }

    /// Tries each of the `pending` segments, and leaves those that met an obstacle. Returns the worst, and the time taken.
    async fn round(&self, pending: &mut Vec<Offset>) -> Result<(Option<Obstacle>, Duration), Obstacle> {
        let (shard, leases) = (&self.shard, &self.shard.replicas.leases);
        let _turn = self.unless_ended(shard.replication.repair_turn.lock()).await?;
        // A move may hold the log for hours, and its copy would be out of date.
        let is_urgent =
            shard.shared.replica_faults.get(&self.id) == Some(ReplicaFault::Damaged) || self.are_others_in_sync();
        let moving_to = is_urgent.then(|| shard.log_dir_mover.cancel(&self.id)).flatten();
        if moving_to.is_none() && !leases.is_free(&self.id, Job::RepairRound) {
            return Ok((Some(Obstacle::Temporary), Duration::ZERO));
        }
        let lease = leases.request(self.id, Job::RepairRound);
        self.unless_ended(lease.granted()).await?;
        let (begun, mut worst) = (shard.now().mono, None);
        for base in std::mem::take(pending) {
            let obstacle = if worst < Some(Obstacle::NeedsRebuild) { self.repair(base).await.err() } else { worst };
            pending.extend(obstacle.map(|_| base));
            worst = worst.max(obstacle);
        }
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
            self.shard.shared.log_warnings.set(WarningKind::Repair, self.id, &self.name, &error);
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
        let is_compacted =
            cleaned.max(Some(self.compaction.finished_before)) > Some(base) || locked(segment).looks_compacted;
        let may_be_compacted = is_compacted || cleaned.is_some() || partition.with_log(|log| log.config().compact);
        let is_whole = {
            let found = locked(segment);
            let is_explained = is_compacted && (cleaned.is_none() || found.end() <= self.compaction.started_before);
            !found.has_bad_file && (is_explained || found.holes.is_empty())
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
        let rewritten = self.rewrite(segment, may_be_compacted).await;
        if rewritten.is_err() {
            let segment = segment.clone();
            // The next start removes what stays.
            drop(runtime::blocking(move || locked(&segment).abandon()).await);
        }
        if rewritten == Err(Obstacle::AbsentReplica) && self.on(segment, SegmentRepair::has_vanished).await? {
            // Readers can skip an empty segment when their wait is over, and the next round finds the same hole.
            self.replace(segment).await?;
        }
        rewritten
    }

    async fn drop_if_uploaded(&self, base: Offset) -> Result<bool, Obstacle> {
        let Some((_, end)) = self.partition()?.with_log(|log| log.uploaded_through(base)) else { return Ok(false) };
        self.unless_ended(verify_before(&self.shard, self.id, end)).await?;
        let partition = self.partition()?;
        let Some(removed) = partition.with_log(|log| log.remove_uploaded_through(base)) else { return Ok(false) };
        let renamed =
            runtime::blocking(move || removed.mark_deleted()).await.map_err(|error| self.fail(&partition, &error))?;
        remove_after(renamed, Duration::ZERO);
        Ok(true)
    }

    fn fail(&self, partition: &Rc<Partition>, error: &io::Error) -> Obstacle {
        disk_failed(&self.shard, partition, error);
        Obstacle::Ended
    }

    /// Returns the bytes that were fetched, and how many offsets are lost.
    async fn fill(&self, segment: &Segment, hole: &Hole, may_be_compacted: bool) -> Result<(usize, i64), Obstacle> {
        let (mut wanted, mut bytes, mut lost) = (hole.offsets.clone(), 0, 0);
        // Asking comes first: most rounds that wait for a replica end here.
        let mut next = self.fetch(segment, &wanted, may_be_compacted).await?;
        self.copy_until(segment, Some(hole)).await?;
        let (mut deleted_keys, mut read_from) = (None, None);
        while !wanted.is_empty() {
            let (Source { broker, filling, records, compaction }, is_gap_lost) = next;
            let Filling { offsets, len, lacks_records, has_transactions } = filling.unwrap_or(Filling {
                offsets: wanted.end..wanted.end,
                len: 0,
                lacks_records: false,
                has_transactions: false,
            });
            let mut fill = Fill {
                offsets: hole.offsets.clone(),
                source: compaction,
                has_gap: lacks_records || offsets.start > wanted.start,
                may_add_records: len > 0 && (bytes + len) as u64 > hole.damaged_bytes(),
                has_transactions,
                is_filtered: false,
            };
            // The first batches of a long hole fit into its bytes, whatever they hold.
            let is_same_size = offsets == hole.offsets && len as u64 == hole.damaged_bytes();
            let needs_filter = len > 0 && !is_same_size && fill.may_revive_keys(self.compaction);
            if let Some(source) = broker.filter(|_| needs_filter && read_from != broker) {
                (deleted_keys, read_from) = (self.read_tombstones(segment, source, &fill).await?, broker);
                // Meanwhile the source may have removed a value of these batches, and its tombstone.
                next = self.fetch(segment, &wanted, may_be_compacted).await?;
                continue;
            }
            let keys = deleted_keys.clone().filter(|_| needs_filter && read_from == broker);
            let append = move |segment: &mut SegmentRepair| {
                let filtered = keys.and_then(|keys| keys.filter(&records[..len]));
                segment.append(filtered.as_deref().unwrap_or(&records[..len])).map(|()| filtered.is_some())
            };
            fill.is_filtered = self.on(segment, append).await?;
            self.record(&fill, is_gap_lost).await?;
            bytes += len;
            lost += if is_gap_lost { offsets.start.since(wanted.start) } else { 0 };
            if len == 0 {
                self.mark_log_end(segment, wanted.clone()).await?;
            }
            wanted.start = offsets.end;
            next = self.fetch(segment, &wanted, may_be_compacted).await?;
        }
        if lost > 0 {
            locked(segment).leave_unfilled(hole.clone());
        }
        Ok((bytes, lost))
    }

    /// The tombstones that `source` has after the hole, and this log has removed. `None` if some may be missing.
    async fn read_tombstones(
        &self,
        segment: &Segment,
        source: BrokerId,
        fill: &Fill,
    ) -> Result<Option<Arc<DeletedKeys>>, Obstacle> {
        let mut keys = DeletedKeys::before(self.compaction.tombstones_removed_before);
        let mut rest = fill.offsets.end..Offset(i64::MAX);
        while keys.needs(rest.start) {
            let records = match self.unless_ended(repair_fetch::ask(&self.shard, source, self.id, &rest)).await? {
                // A log that may differ reports no finished compaction.
                Answer::Records { records, is_healthy: true, compaction }
                    if compaction.is_none_or(|it| it.tombstones_removed_before <= it.finished_before) =>
                {
                    records
                }
                Answer::Unknown => return Err(Obstacle::Temporary),
                Answer::Records { .. } | Answer::Refused => return Ok(None),
            };
            let Some(Filling { len, offsets, .. }) = locked(segment).filling(&records, &rest, rest.end) else {
                return Ok(None);
            };
            let Some(more) = runtime::blocking(move || keys.read(&records[..len])).await else { return Ok(None) };
            (keys, rest.start) = (more, offsets.end);
        }
        Ok(Some(Arc::new(keys)))
    }

    /// Records what `fill` means for the log, before it becomes a part of it.
    async fn record(&self, fill: &Fill, is_lost: bool) -> Result<(), Obstacle> {
        let partition = self.partition()?;
        let start = partition.start_offset();
        let update = partition.update_gaps(|gaps| {
            gaps.note_fill(fill, self.compaction, start);
            if is_lost {
                gaps.note_lost(fill.offsets.clone());
            }
        });
        update.await.map_err(|_| Obstacle::Temporary)?;
        report_difference(&self.shard, &partition);
        // The next compaction has to remove the superseded records before their tombstones.
        let dirty_from = fill.offsets.start.max(fill.source.finished_before);
        if fill.may_add_records && dirty_from < self.compaction.finished_before {
            self.shard
                .shared
                .log_dirs
                .of_partition(&self.name)
                .inspect(|dir| dir.limit_cleaned(&self.name, dirty_from));
            write_checkpoints(&self.shard).await.then_some(()).ok_or(Obstacle::Temporary)?;
        }
        Ok(())
    }

    async fn rewrite(&self, segment: &Segment, may_be_compacted: bool) -> Result<(), Obstacle> {
        let (holes, mut fetched_bytes, mut lost) = (locked(segment).holes.clone(), 0, 0);
        if let missing @ 1.. = self.on(segment, SegmentRepair::missing_room).await? {
            let cause = format!("the repair of a segment needs {missing} more free bytes on its disk");
            self.shard.shared.log_warnings.set(WarningKind::Repair, self.id, &self.name, cause);
            return Err(Obstacle::NoRoom);
        }
        for hole in &holes {
            let (bytes, offsets) = self.fill(segment, hole, may_be_compacted).await?;
            (fetched_bytes, lost) = (fetched_bytes + bytes, lost + offsets);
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

    /// The earliest batches of `wanted` that any replica has, and whether the offsets before them are lost.
    async fn fetch(
        &self,
        segment: &Segment,
        wanted: &Range<Offset>,
        may_be_compacted: bool,
    ) -> Result<(Source, bool), Obstacle> {
        let ((others, leader, _), mut search) = (self.replicas(), Search::new(wanted.clone(), may_be_compacted));
        for broker in others.into_iter().map(Some).chain([None]).filter(|_| !wanted.is_empty()) {
            let answer = if let Some(broker) = broker {
                self.unless_ended(repair_fetch::ask(&self.shard, broker, self.id, wanted)).await?
            } else {
                let own = repair_fetch::read_stray_logs(&self.shard, &*self.partition()?, wanted.clone()).await;
                Answer::Records { records: own.map_err(|_| Obstacle::Temporary)?, is_healthy: false, compaction: None }
            };
            let is_leader = leader.is_some() && leader == broker;
            let (offer, source) = offer_of(answer, &locked(segment), wanted, (is_leader, may_be_compacted));
            if let Some(source) = search.add(offer, is_leader, Source { broker, ..source })? {
                return Ok((source, false));
            }
        }
        Ok((search.finish(self.is_loss_accepted())?.unwrap_or_default(), true))
    }
}

fn offer_of(
    answer: Answer,
    segment: &SegmentRepair,
    wanted: &Range<Offset>,
    (is_leader, may_be_compacted): (bool, bool),
) -> (Offer, Source) {
    let (records, is_healthy, compaction) = match answer {
        Answer::Records { records, is_healthy, compaction } => (records, is_healthy, compaction),
        Answer::Refused => return (Offer::Refused, Source::default()),
        Answer::Unknown => return (Offer::Unknown, Source::default()),
    };
    // Apache Kafka and older releases do not say how far they have compacted.
    let assumed = if may_be_compacted && is_healthy { wanted.end } else { Offset::ZERO };
    let compaction = compaction.unwrap_or(Compaction {
        started_before: assumed,
        tombstones_removed_before: assumed,
        ..Compaction::default()
    });
    let filling = segment.filling(&records, wanted, compaction.started_before);
    let after_hole = BatchHeader::of(&records).map(BatchHeader::base_offset).filter(|base| *base >= wanted.end);
    // In a compacted log an epoch can begin inside a gap, so only a batch that fits no epoch is a contradiction.
    let is_strict = filling.is_none() || (is_leader && is_healthy && !may_be_compacted);
    let offer = match filling.as_ref().map(|it| it.offsets.start).or(after_hole) {
        _ if is_strict && segment.is_contradicted_by(&records, wanted) => Offer::OtherEpochs { is_healthy },
        Some(from) => Offer::Batches { from, compacted_before: compaction.started_before },
        None => Offer::Nothing,
    };
    (offer, Source { broker: None, filling, records, compaction })
}
