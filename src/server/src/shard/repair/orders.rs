//! What only an operator may decide about a replica: `corelog replica`.

use super::detection::is_only_replica;
use super::faults::{clear_fault, set_fault};
use super::steps::NO_ROOM;
use crate::shard::Shard;
use crate::shard::maintenance::tombstones::report_difference;
use crate::shard::replicas::WarningKind;
use crate::shard::replication::repair_fetch::{Answer, ask};
use corelog_base::{BrokerId, Offset, TopicIdPartition, TopicPartition};
use corelog_cluster::replication::ReplicaFault;
use corelog_metadata::features::METADATA_VERSION_DIRECTORIES;
use corelog_ring::runtime;
use std::io;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaOrder {
    /// Take the log as it is, and stop waiting for absent replicas.
    Accept,
    /// Copy the leader's log, and keep the old one until then.
    Rebuild,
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
    #[error("a rebuild needs metadata.version 3.7-IV2 or later")]
    OldMetadataVersion,
    #[error("{NO_ROOM}")]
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
                Answer::Records { .. } | Answer::Refused => rebuild(&owner, id, &name).await?,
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
    // A pause for room goes on, and so does its warning.
    let is_paused = shard.shared.stray_logs.room.is_paused(&id);
    let was_refused = shard.shared.replica_faults.get(&id).is_none() && !is_paused && clear(WarningKind::Repair);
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
        partition.with_log(|log| gaps.update_sizes(log));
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

async fn rebuild(shard: &Shard, id: TopicIdPartition, name: &TopicPartition) -> Result<(), OrderError> {
    let (dirs, rebuilt) = (shard.shared.log_dirs.clone(), name.clone());
    if !dirs.disk_of(name).run(move || dirs.has_room_to_rebuild(&rebuilt)).await? {
        return Err(OrderError::NoRoom);
    }
    if shard.partition(&id).is_some() {
        set_fault(shard, id, name, ReplicaFault::NeedsRebuild, "an operator has ordered a rebuild");
    }
    shard.shared.replica_faults.get(&id).map(drop).ok_or(OrderError::NotOpen)
}
