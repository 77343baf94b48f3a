//! From errors of a member's logs to the faults of its replicas.

use super::faults::{announce, clear_fault, set_fault};
use super::holes::only_replica::{is_being_copied, rewrite, rewrite_incomplete};
use super::steps::take_offline;
use crate::partition::{Gaps, Partition, Verdict};
use crate::shard::failure::{dir_failed, dir_of};
use crate::shard::maintenance::tombstones::report_difference;
use crate::shard::replicas::{WarningKind, report_earlier_loss, report_loss};
use crate::shard::{Shard, removal};
use corelog_base::{Offset, TopicIdPartition, TopicPartition};
use corelog_cluster::replication::ReplicaFault;
use corelog_log::Log;
use corelog_log::directories::dir::{DirState, state_of};
use corelog_log::recovery::loss::Loss;
use corelog_metadata::features::METADATA_VERSION_DIRECTORIES;
use corelog_record::BatchHeader;
use corelog_record::legacy::is_legacy;
use corelog_ring::runtime::Disk;
use corelog_ring::{errno, retry, runtime};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The pause after a step of a verification, which reads about a megabyte.
const VERIFY_PAUSE: Duration = Duration::from_millis(10);
/// The pause after the check of a segment's end, as a multiple of its time: all cores may use one disk.
const CHECK_PAUSE_FACTOR: u32 = 16;
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A log was opened: ends its fault, or records what it lacks.
pub(in crate::shard) fn note_opened(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    let (id, name, faults) = (partition.id, &partition.name, &shard.shared.replica_faults);
    let loss = shard.shared.log_dirs.take_loss(&id);
    report_difference(shard, partition);
    report_earlier_loss(shard, partition);
    check_segment_ends(shard, partition);
    if !shard.is_member() {
        shard.shared.log_warnings.clear(WarningKind::Repair, &id);
        // No repair will come, so compaction need not wait.
        partition.with_log(|log| log.set_damaged(false));
        partition.set_suspect_logs(&shard.replication.suspect_logs);
        partition.set_gaps(Gaps::Reported);
        if let Some(loss) = loss.filter(|loss| *loss != Loss::Marked) {
            let before = matches!(loss, Loss::Segment(_) | Loss::Hole).then(|| partition.end_offset());
            report_loss(shard, partition, before, loss);
        }
        return;
    }
    partition.with_log(|log| shard.shared.held_tombstones.set(id, log.shared_dir(), log.gaps().held_bytes));
    partition.with_log(|log| log.sync_topic_id_before_first_write());
    partition.report_damage_to(&shard.replication.suspect_logs);
    match loss {
        Some(Loss::All) if faults.get(&id).is_some() => {
            faults.advance(&id, ReplicaFault::Incomplete);
            announce(shard, id);
        }
        Some(Loss::End(end)) if partition.end_offset() >= end => clear_fault(shard, partition),
        Some(loss @ (Loss::All | Loss::End(_))) => set_fault(shard, id, name, ReplicaFault::Incomplete, loss),
        Some(loss @ (Loss::Segment(_) | Loss::Hole | Loss::Marked)) => {
            set_fault(shard, id, name, ReplicaFault::Damaged, loss);
        }
        None => clear_fault(shard, partition),
    }
}

/// Looks for missing segments in the background. Nobody reads a follower, so it would otherwise learn of them only as the leader.
fn check_segment_ends(shard: &Rc<Shard>, partition: &Partition) {
    let (ends, dir) = partition.with_log(|log| (log.expected_ends(), log.shared_dir()));
    if ends.is_empty() {
        return;
    }
    let (shard, id, disk) = (shard.clone(), partition.id, partition.disk());
    runtime::spawn_background(async move {
        let _turn = shard.replication.segment_check_turn.lock().await;
        for end in ends.into_iter().take_while(|_| !shard.is_stopping()) {
            let (dir, begun) = (dir.clone(), shard.now().mono);
            // An error is no suspicion: retention may have deleted the segment.
            let missing = disk.run(move || end.missing_offsets(&dir)).await.unwrap_or_default();
            if !missing.is_empty() && !shard.is_stopping() {
                _ = shard.call(shard.placement.owner_of(&id), move |owner| verify_gap(owner, id, missing)).await;
            }
            runtime::sleep(CHECK_PAUSE_MAX.min(shard.now().mono.since(begun) * CHECK_PAUSE_FACTOR)).await;
        }
    })
    .detach();
}

async fn verify_gap(shard: Rc<Shard>, id: TopicIdPartition, gap: Range<Offset>) {
    let Some(partition) = shard.partition(&id) else { return };
    let gap = gap.start.max(partition.local_start_offset())..gap.end;
    if gap.is_empty() || partition.with_log(|log| log.gaps().explains(gap.clone())) {
        return;
    }
    match shard.shared.replica_faults.get(&id) {
        None => verify(&shard, id, gap.start..gap.start.plus(1)).await,
        // The operator accepts all its gaps at once, so none may raise the warning again after a restart.
        Some(ReplicaFault::Damaged) if is_only_replica(&shard, &id) => {
            if partition.verify(gap.start).await.is_damage() {
                note_lost(&shard, &partition, gap, &shard.shared.replica_faults.cause(&id)).await;
            }
        }
        // A repair reads the whole log.
        Some(ReplicaFault::Damaged | ReplicaFault::AwaitingReplica) => {}
        Some(_) if is_only_replica(&shard, &id) => {}
        Some(_) if !partition.verify(gap.start).await.is_damage() => {}
        // The repair follows the other fault.
        Some(_) if shard.shared.replica_faults.get(&id).is_some() => partition.with_log(|log| log.set_damaged(true)),
        Some(_) => partition.suspect(gap.start..gap.start.plus(1)),
    }
}

/// For an only replica. A repair takes these offsets for reported, and a member may get a follower before its repair runs.
async fn note_lost(shard: &Shard, partition: &Rc<Partition>, offsets: Range<Offset>, cause: &str) {
    // The remote tier may have them.
    if shard.is_member() && !partition.is_tiered() {
        report_loss(shard, partition, Some(offsets.end), cause);
    }
    drop(partition.update_gaps(|gaps| gaps.note_lost(offsets)).await);
}

pub(super) fn is_only_replica(shard: &Shard, id: &TopicIdPartition) -> bool {
    shard.with_image(|image| image.partition(id).is_some_and(|it| it.replicas.len() == 1))
}

/// Whether the partition survives another fault without this replica's log.
pub(super) fn is_dispensable(shard: &Shard, id: &TopicIdPartition) -> bool {
    let is_other = |broker: &&_| **broker != shard.shared.identity.node_id;
    shard.with_image(|image| image.partition(id).is_some_and(|it| it.isr.iter().filter(is_other).count() >= 2))
}

/// Whether `offset` is in a closed segment that neither the remote tier nor another replica has.
fn is_only_copy_to_upload(shard: &Shard, partition: &Partition, offset: Offset) -> bool {
    let awaits_upload =
        |log: &mut Log| log.tiered_offsets().is_some_and(|it| (it.end..log.active_base()).contains(&offset));
    partition.leads().is_some() && partition.with_log(awaits_upload) && is_only_replica(shard, &partition.id)
}

/// A log could not be opened or created.
pub(in crate::shard) fn note_unopened(shard: &Shard, id: TopicIdPartition, name: &TopicPartition, error: &io::Error) {
    let fault = if errno::is_lack_of_resources(error) { ReplicaFault::NoResources } else { ReplicaFault::Unopened };
    set_fault(shard, id, name, fault, error);
}

/// Takes only this replica offline after an error that says nothing about the disk. False where its log dir has to fail.
pub(in crate::shard) fn close_broken(shard: &Rc<Shard>, partition: &Rc<Partition>, error: &io::Error) -> bool {
    let can_report = shard.is_member() && shard.borrow_image().metadata_version() >= METADATA_VERSION_DIRECTORIES;
    let is_of_log = !errno::is_of_disk(error);
    let Some(dir) = dir_of(partition).filter(|_| can_report && is_of_log && !shard.is_stopping()) else { return false };
    let (id, name) = (partition.id, partition.name.clone());
    if !shard.partition(&id).is_some_and(|open| Rc::ptr_eq(&open, partition)) {
        return true;
    }
    let is_follower = partition.follows().is_some();
    let was_incomplete = shard.shared.replica_faults.get(&id) == Some(ReplicaFault::Incomplete);
    let loss = if was_incomplete { Loss::All } else { Loss::End(partition.written_offset()) };
    shard.shared.log_dirs.note_loss(id, loss);
    partition.with_log(|log| log.set_offline());
    let (_, lease) = take_offline(shard, id);
    // A follower's log is as after a crash, so it needs no rebuild.
    let can_reopen = errno::is_lack_of_resources(error) && is_follower;
    set_fault(shard, id, &name, if can_reopen { ReplicaFault::NoResources } else { ReplicaFault::Closed }, error);
    let (shard, partition, error) = (shard.clone(), partition.clone(), io::Error::new(error.kind(), error.to_string()));
    runtime::spawn(async move {
        lease.granted().await;
        removal::until_unused(partition).await;
        drop(lease);
        let path = dir.clone();
        if !matches!(
            retry::through_shortage(Disk::of(&dir), path, |path| state_of(path)).await.1,
            Ok(DirState::Formatted)
        ) {
            dir_failed(&shard, &dir, &name.to_string(), &error);
        }
    })
    .detach();
    true
}

/// A member rebuilds the replica. A standalone node recovers it at its next start.
#[cold]
pub(in crate::shard) fn close_inconsistent(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    if !close_broken(shard, partition, &io::Error::new(io::ErrorKind::InvalidData, "an invariant is violated")) {
        shard.shared.log_dirs.of_partition(&partition.name).inspect(|dir| dir.leave_unclean());
        if shard.partition(&partition.id).is_some() {
            drop(take_offline(shard, partition.id));
            let cause = "an invariant of the log is violated; it is offline until the next start";
            shard.shared.log_warnings.set(WarningKind::Repair, partition.id, &partition.name, cause);
        }
    }
}

/// Verifies what reads on this core suspect.
pub async fn verify_suspects(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        let (id, offsets) = shard.replication.suspect_logs.next().await;
        let fault = shard.shared.replica_faults.get(&id);
        if matches!(fault, None | Some(ReplicaFault::Rebuilding))
            || (fault == Some(ReplicaFault::Damaged) && is_only_replica(&shard, &id))
            || shard.partition(&id).is_some_and(|it| is_only_copy_to_upload(&shard, &it, offsets.start))
        {
            verify(&shard, id, offsets).await;
        }
        runtime::sleep(VERIFY_PAUSE).await;
    }
}

/// One step. The rest of a long range queues behind the other suspects.
async fn verify(shard: &Rc<Shard>, id: TopicIdPartition, Range { start: offset, end }: Range<Offset>) {
    let Some(partition) = shard.partition(&id) else { return };
    let name = &partition.name;
    let (gap_end, cause) = match partition.verify(offset).await {
        Verdict::Unknown => return,
        Verdict::Intact(_) if end == offset.plus(1) => return check_leader_epoch(shard, &partition, offset).await,
        Verdict::Intact(next) => return partition.suspect(next..end),
        Verdict::Compacted => return partition.set_gaps(Gaps::Accepted),
        Verdict::Gap(next) => (Some(next), format!("the records from offset {offset} to {next} are missing")),
        Verdict::Unreadable(_) | Verdict::Malformed(_)
            if is_only_replica(shard, &id) && is_being_copied(shard, &partition, offset).await =>
        {
            return partition.suspect(offset..end);
        }
        // No repair will come, and readers could never reach the later records.
        Verdict::Unreadable(_) | Verdict::Malformed(_)
            if is_only_replica(shard, &id) && rewrite_incomplete(shard, &partition, offset).await =>
        {
            return partition.suspect(offset.plus(1)..end);
        }
        Verdict::Malformed(_)
            if is_only_replica(shard, &id)
                && has_damage(&partition, offset).await
                && rewrite(shard, &partition, vec![offset], None).await =>
        {
            return partition.suspect(offset.plus(1)..end);
        }
        Verdict::Damaged(why) | Verdict::Unreadable(why) | Verdict::Malformed(why) => {
            (None, format!("{}, from offset {offset}: {why}", partition.file_of(offset).display()))
        }
    };
    // The damage would stop all uploads, and the disk would fill.
    if gap_end.is_none()
        && is_only_copy_to_upload(shard, &partition, offset)
        && rewrite(shard, &partition, vec![offset], None).await
    {
        return;
    }
    if is_only_replica(shard, &id)
        && let Some(next) = if gap_end.is_some() { gap_end } else { end_of_damage(&partition, offset).await }
    {
        // Otherwise the next reader would bring back a warning that the operator has accepted.
        if partition.with_log(|log| log.gaps().is_lost(&(offset..next))) {
            return partition.suspect(next..end);
        }
        note_lost(shard, &partition, offset..next, &cause).await;
    }
    let is_open = shard.partition(&id).is_some_and(|open| Rc::ptr_eq(&open, &partition));
    if is_open && !shard.is_member() {
        let segment_end = partition.with_log(|log| log.repair_segment(offset).end());
        report_loss(shard, &partition, Some(segment_end), cause);
    } else if is_open && shard.shared.replica_faults.get(&id) != Some(ReplicaFault::Damaged) {
        partition.with_log(|log| log.set_damaged(true));
        partition.set_gaps(Gaps::Refused);
        partition.set_unrepaired(None);
        set_fault(shard, id, name, ReplicaFault::Damaged, cause);
    }
}

/// Whether the segment has bytes before its next intact batch from `offset` that a rewrite would remove.
async fn has_damage(partition: &Partition, offset: Offset) -> bool {
    let segment = partition.with_log(|log| log.repair_segment(offset));
    partition.disk().run_read(move || segment.read_intact(offset, 1)).await.is_ok_and(|(_, is_damaged)| is_damaged)
}

/// Where the next intact batch or segment begins, if no intact batch holds `offset`. Reads one segment at most.
async fn end_of_damage(partition: &Partition, offset: Offset) -> Option<Offset> {
    let (segment, generation) = partition.with_log(|log| (log.repair_segment(offset), log.generation()));
    let end = Some(segment.end()).filter(|end| *end < partition.written_offset());
    let (records, _) = partition.disk().run_read(move || segment.read_intact(offset, 1)).await.ok()?;
    let next = if records.is_empty() { end } else { BatchHeader::of(&records).map(BatchHeader::base_offset) };
    next.filter(|next| {
        *next > offset && partition.with_log(|log| !log.is_replacing() && log.generation() == generation)
    })
}

/// No checksum covers a batch's leader epoch, and followers stop before one that is later than their leader's.
async fn check_leader_epoch(shard: &Shard, partition: &Partition, offset: Offset) {
    let Some(current) = partition.leads().filter(|_| shard.is_member()) else { return };
    let Ok((records, _)) = partition.read_intact(offset).await else { return };
    let epoch = BatchHeader::of(&records).filter(|_| !is_legacy(&records)).map(BatchHeader::leader_epoch);
    let Some(epoch) = epoch.filter(|epoch| *epoch > current && partition.leads() == Some(current)) else { return };
    let name = &partition.name;
    let cause = format!(
        "followers cannot copy the batch at offset {offset}: its leader epoch {epoch} is later than the partition's. Let another \
         replica lead, and rebuild this one"
    );
    if shard.shared.log_warnings.set(WarningKind::Repair, partition.id, name, &cause) {
        tracing::error!(topic = %name.topic, partition = %name, "{cause}");
    }
}
