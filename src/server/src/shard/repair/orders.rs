//! What only an operator may decide about a replica: `corelog replica`.

use super::detection::is_only_replica;
use super::faults::{clear_fault, set_fault};
use crate::shard::Shard;
use crate::shard::maintenance::tombstones::report_difference;
use crate::shard::replicas::WarningKind;
use crate::shard::replication::repair_fetch::{Answer, ask, fetch};
use corelog_base::local::oneshot;
use corelog_base::{BrokerId, ErrorCode, Offset, TopicIdPartition, TopicPartition};
use corelog_cluster::peer::before;
use corelog_cluster::replication::{ReplicaFault, reported_compaction};
use corelog_log::recovery::repair::intact_offsets;
use corelog_metadata::features::METADATA_VERSION_DIRECTORIES;
use corelog_protocol::Records;
use corelog_ring::{clock, runtime};
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The control socket serves one request at a time, so a longer comparison goes on in the background.
const COMPARISON_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaOrder {
    /// Take the log as it is, and stop waiting for absent replicas.
    Accept,
    /// Copy the leader's log, and keep the old one until then.
    Rebuild,
    /// Delete the log, and copy the leader's.
    DiscardAndRebuild,
}

#[derive(Debug, thiserror::Error)]
pub enum OrderError {
    #[error("this node has no replica of that partition")]
    NoReplica,
    #[error("the log is not open; see /health, and try again")]
    NotOpen,
    #[error("the replica has no warning or fault that could be accepted")]
    NothingToAccept,
    #[error("no other replica leads the partition")]
    NoOtherLeader,
    #[error("the leader does not answer, or its log is damaged")]
    UnusableLeader,
    #[error("the leader has the warning may_differ, so --discard could delete the only copy of records")]
    DifferingLeader,
    #[error("the leader lacks offset {0}, which this replica has, so --discard could delete its only copy")]
    IncompleteLeader(Offset),
    #[error(
        "the log is still being compared with the leader's, and will be discarded afterwards; /health shows the outcome"
    )]
    StillComparing,
    #[error("a rebuild needs metadata.version 3.7-IV2 or later")]
    OldMetadataVersion,
    #[error("the disk has no room for a second copy of the log; --discard deletes the old one first")]
    NoRoom,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// On any core. A rebuild goes on in the background.
pub async fn perform_order(shard: &Rc<Shard>, name: TopicPartition, order: ReplicaOrder) -> Result<(), OrderError> {
    let topic_id = shard.image().topic_by_name(&name.topic).ok_or(OrderError::NoReplica)?.id;
    let id = TopicIdPartition { topic_id, partition: name.partition };
    let first_owner = shard.placement.owner_of(&id);
    match perform_on_owner(shard, id, name.clone(), order).await {
        // The partition has moved to another core meanwhile.
        Err(OrderError::NotOpen) if shard.placement.owner_of(&id) != first_owner => {
            perform_on_owner(shard, id, name, order).await
        }
        outcome => outcome,
    }
}

async fn perform_on_owner(
    shard: &Rc<Shard>,
    id: TopicIdPartition,
    name: TopicPartition,
    order: ReplicaOrder,
) -> Result<(), OrderError> {
    let perform = move |owner: Rc<Shard>| async move {
        let (image, node) = (owner.image(), owner.shared.identity.node_id);
        let registration =
            image.partition(&id).filter(|it| it.replicas.contains(&node)).ok_or(OrderError::NoReplica)?;
        match order {
            ReplicaOrder::Accept => accept(&owner, id).await?,
            _ if [node, BrokerId::NONE].contains(&registration.leader) => return Err(OrderError::NoOtherLeader),
            _ if image.metadata_version() < METADATA_VERSION_DIRECTORIES => return Err(OrderError::OldMetadataVersion),
            // The metadata still names a leader that has just failed.
            _ => match ask(&owner, registration.leader, id, &(Offset::ZERO..Offset(1))).await {
                Answer::Unknown => return Err(OrderError::UnusableLeader),
                Answer::Records { is_healthy: false, compaction: Some(_), .. } => {
                    return Err(OrderError::UnusableLeader);
                }
                Answer::Records { compaction: Some(leader), .. }
                    if leader.may_differ && order == ReplicaOrder::DiscardAndRebuild =>
                {
                    return Err(OrderError::DifferingLeader);
                }
                Answer::Records { .. } | Answer::Refused if order == ReplicaOrder::DiscardAndRebuild => {
                    return discard(owner, id, name, registration.leader).await;
                }
                Answer::Records { .. } | Answer::Refused => rebuild(&owner, id, &name, order).await?,
            },
        }
        owner.shared.replica_faults.set_order(&id, order);
        Ok(())
    };
    let call = shard.call(shard.placement.owner_of(&id), move |owner| runtime::spawn(perform(owner)));
    call.await.unwrap_or(Err(OrderError::NotOpen))
}

async fn accept(shard: &Shard, id: TopicIdPartition) -> Result<(), OrderError> {
    let partition = shard.partition(&id).ok_or(OrderError::NotOpen)?;
    let is_damaged =
        || matches!(shard.shared.replica_faults.get(&id), Some(ReplicaFault::Damaged | ReplicaFault::AwaitingReplica));
    let clear = |kind| shard.shared.log_warnings.clear(kind, &id);
    let was_refused = shard.shared.replica_faults.get(&id).is_none() && clear(WarningKind::Repair);
    if !clear(WarningKind::RecordsLost)
        && !was_refused
        && !is_damaged()
        && !partition.with_log(|log| log.gaps().may_differ)
    {
        return Err(OrderError::NothingToAccept);
    }
    // A restart forgets the order, and the next repair must still know that it may add no transactional batch.
    let awaits_repair = is_damaged() && !is_only_replica(shard, &id) && partition.with_log(|log| log.is_damaged());
    let update = partition.update_gaps(|gaps| {
        gaps.has_doubtful_aborts &= awaits_repair;
        (gaps.may_differ, gaps.unaccepted_loss_before) = (gaps.has_doubtful_aborts, Offset::ZERO);
        gaps.forget_sizes();
    });
    update.await?;
    report_difference(shard, &partition);
    if is_damaged() && !partition.with_log(|log| log.is_damaged()) {
        // The only replica keeps its fault after the repair.
        clear_fault(shard, &partition);
    }
    tracing::warn!(topic = %partition.name.topic, partition = %partition.name, "an operator has accepted the log as it is");
    Ok(())
}

async fn rebuild(
    shard: &Shard,
    id: TopicIdPartition,
    name: &TopicPartition,
    order: ReplicaOrder,
) -> Result<(), OrderError> {
    let (dirs, rebuilt) = (shard.shared.log_dirs.clone(), name.clone());
    if order == ReplicaOrder::Rebuild && !dirs.disk_of(name).run(move || dirs.has_room_to_rebuild(&rebuilt)).await? {
        return Err(OrderError::NoRoom);
    }
    if shard.partition(&id).is_some() {
        set_fault(shard, id, name, ReplicaFault::NeedsRebuild, "an operator has ordered a rebuild");
    }
    shard.shared.replica_faults.get(&id).map(drop).ok_or(OrderError::NotOpen)
}

/// Orders the deletion once the leader has shown the log's records. The replica goes on meanwhile.
async fn discard(
    shard: Rc<Shard>,
    id: TopicIdPartition,
    name: TopicPartition,
    leader: BrokerId,
) -> Result<(), OrderError> {
    let (sender, outcome) = oneshot();
    runtime::spawn_background(async move {
        let order = ReplicaOrder::DiscardAndRebuild;
        let ordered = async {
            compare_with_leader(&shard, id, leader).await?;
            rebuild(&shard, id, &name, order).await.map(|()| shard.shared.replica_faults.set_order(&id, order))
        };
        match ordered.await {
            Err(error) if sender.is_abandoned() && shard.borrow_image().partition(&id).is_some() => {
                let cause = format!("the log was not discarded: {error}");
                shard.shared.log_warnings.set(WarningKind::Repair, id, &name, &cause);
                tracing::error!(topic = %name.topic, partition = %name, "{cause}");
            }
            result => sender.send(result),
        }
    })
    .detach();
    let outcome = before(clock::mono().plus(COMPARISON_WAIT), outcome).await.ok_or(OrderError::StillComparing)?;
    outcome.unwrap_or(Err(OrderError::NotOpen))
}

/// Reads the leader's batches for the committed offsets of an open log. A leader may not know of its own damage.
async fn compare_with_leader(shard: &Shard, id: TopicIdPartition, leader: BrokerId) -> Result<(), OrderError> {
    let Some((own, mut next, end)) =
        shard.partition(&id).map(|it| (Rc::downgrade(&it), it.local_start_offset(), it.high_watermark()))
    else {
        return Ok(());
    };
    // A Java leader names its log start offset only beside records.
    next = next.max(fetch(shard, leader, id, end.plus(-1)).await.map_or(next, |it| Offset(it.log_start_offset)));
    while next < end {
        let data = fetch(shard, leader, id, next).await;
        let leads = shard.borrow_image().partition(&id).is_some_and(|it| it.leader == leader);
        let (data, own) =
            (data.filter(|_| leads).ok_or(OrderError::UnusableLeader)?, own.upgrade().ok_or(OrderError::NotOpen)?);
        let assumed = if own.with_log(|log| log.config().compact) { end } else { Offset::ZERO };
        let removed_before =
            reported_compaction(&data).map_or(assumed, |it| it.started_before).max(Offset(data.log_start_offset));
        let batches = match (ErrorCode::from_wire(data.error_code), &data.records) {
            (ErrorCode::None, Some(Records::Bytes(records))) => Vec::from_iter(intact_offsets(records)),
            (ErrorCode::OffsetOutOfRange, _) => Vec::from_iter(Some(end..end)),
            // A leader says the same of segments that it has lost before their upload.
            (ErrorCode::OffsetMovedToTieredStorage, _) => {
                let uploaded = own.with_log(|log| log.tiered_offsets()).filter(|it| it.end > next);
                Vec::from_iter(Some(next..uploaded.ok_or(OrderError::IncompleteLeader(next))?.end))
            }
            // The operator's order is the only way out under such a leader.
            (ErrorCode::TopicAuthorizationFailed, _) => return Ok(()),
            _ => Vec::new(),
        };
        batches.first().filter(|first| first.end > next).ok_or(OrderError::UnusableLeader)?;
        for batch in batches {
            let gap = next.max(removed_before).max(own.local_start_offset())..batch.start.min(end);
            if !gap.is_empty()
                && let (records, _) = own.read_intact(gap.start).await.map_err(|_| OrderError::NotOpen)?
                && let Some(kept) = intact_offsets(&records).next().filter(|kept| kept.start < gap.end)
            {
                return Err(OrderError::IncompleteLeader(kept.start.max(gap.start)));
            }
            next = next.max(batch.end);
        }
    }
    Ok(())
}
