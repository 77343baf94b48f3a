//! Performs repairs on the core that owns the replicas.

use super::detection::{is_dispensable, is_only_replica};
use super::faults::{announce, clear_fault};
use super::holes;
use super::orders::ReplicaOrder;
use crate::partition::Partition;
use crate::shard::hung_disks::unresponsive;
use crate::shard::opening::open_logs;
use crate::shard::replicas::{Job, Lease, Retirement, WarningKind, report_loss, retire};
use crate::shard::stop::{RELEASE_TRIES, into_log};
use crate::shard::{Shard, removal};
use corelog_base::{TopicIdPartition, TopicPartition, Uuid};
use corelog_cluster::replication::{Repair, ReplicaFault, ReplicaStanding};
use corelog_log::removal::stray::StrayLog;
use corelog_ring::fs;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The caller keeps new metadata from the cores meanwhile.
pub async fn repair(shard: Rc<Shard>, repairs: Vec<(TopicIdPartition, Repair)>) {
    let (image, faults) = (shard.image(), &shard.shared.replica_faults);
    let (mut to_open, mut hung) = (Vec::new(), None);
    for &(id, repair) in &repairs {
        let Some((topic, registration)) = image.topic_by_id(&id.topic_id).zip(image.partition(&id)) else { continue };
        let name = TopicPartition::new(topic.name.clone(), id.partition);
        let dirs = &shard.shared.log_dirs;
        let waits_for_disk = !matches!(repair, Repair::FillHoles | Repair::Release | Repair::Finish);
        if let Some(dir) = dirs.of_partition(&name).filter(|_| waits_for_disk) {
            if hung.is_none() {
                let due = BTreeSet::from_iter(repairs.iter().filter_map(|(id, _)| {
                    let topic = image.topic_by_id(&id.topic_id)?;
                    dirs.number_of_partition(&TopicPartition::new(topic.name.clone(), id.partition))
                }));
                hung = Some(unresponsive(due.into_iter().map(|number| &dirs.dirs()[number])).await);
            }
            if hung.iter().flatten().any(|path| *path == dir.path()) {
                continue;
            }
        }
        if faults.get(&id).is_some() && !shard.is_stopping() && prepare(&shard, id, &name, repair).await {
            shard.replicas.leases.request(id, Job::Closing).granted().await;
            to_open.push((id, name, registration.clone()));
        }
    }
    if to_open.is_empty() {
        return;
    }
    let ids: Vec<_> = to_open.iter().map(|(id, ..)| *id).collect();
    open_logs(&shard, &image, to_open).await;
    // A log may be shorter than before, and the old checkpoints would call its next records flushed.
    for partition in ids.iter().filter_map(|id| shard.partition(id)) {
        shard.maintenance.checkpoints.schedule(&shard, &partition);
    }
    ids.into_iter().for_each(|id| shard.replication.fetchers.assign(&shard, id));
    shard.coordinators.follow_leadership(&shard);
}

/// True where the log has to be opened now.
async fn prepare(shard: &Rc<Shard>, id: TopicIdPartition, name: &TopicPartition, repair: Repair) -> bool {
    match (repair, shard.partition(&id)) {
        (Repair::Reopen, None) => return true,
        (Repair::RestoreTopicId, None) => return restore_topic_id(shard, id, name).await,
        (Repair::Rebuild, partition) => {
            let is_open = partition.is_some();
            drop(partition);
            return if may_rebuild(shard, id, name).await { discard(shard, id, name).await } else { !is_open };
        }
        (Repair::Close, Some(partition)) => close(shard, partition).await,
        (Repair::FillHoles, Some(partition)) => holes::start(shard, &partition),
        (Repair::Release, Some(partition)) => release(shard, &partition),
        (Repair::Finish, Some(partition)) if partition.leads().is_none() && partition.follower_lag() != Some(0) => {}
        (Repair::Finish | Repair::Reopen, Some(partition)) => clear_fault(shard, &partition),
        (Repair::RestoreTopicId, Some(_))
        | (Repair::Close | Repair::FillHoles | Repair::Release | Repair::Finish, None) => {}
    }
    false
}

fn release(shard: &Shard, partition: &Rc<Partition>) {
    let id = partition.id;
    if is_only_replica(shard, &id) {
        report_loss(shard, partition, None, shard.shared.replica_faults.cause(&id));
    }
    if shard.shared.replica_faults.is_rebuilt(&id) {
        shard.shared.replica_faults.advance(&id, ReplicaFault::Rebuilding);
        announce(shard, id);
    } else {
        clear_fault(shard, partition);
    }
}

/// The controller has asked where this log ends, so it compares logs. It will not take a replica that returns from `LOST`
/// for complete, and an incomplete one can go online.
pub fn offer_for_comparison(shard: &Shard, partition: &Rc<Partition>) {
    let (image, node, faults) = (shard.image(), shard.shared.identity.node_id, &shard.shared.replica_faults);
    let Some(registration) = image.partition(&partition.id).filter(|it| it.directory_of(node) == Uuid::LOST) else {
        return;
    };
    if faults.get(&partition.id) != Some(ReplicaFault::Incomplete) {
        return;
    }
    let has_peer = ReplicaStanding::of(&image, registration, node).has_complete_peer();
    if !has_peer && shard.shared.log_dirs.of_partition(&partition.name).is_some_and(|dir| dir.was_clean()) {
        let cause = faults.cause(&partition.id);
        report_loss(shard, partition, None, format!("{cause}, and no other replica is known to be complete"));
    }
    release(shard, partition);
}

/// Stops serving a replica. Its files stay as they are.
pub(super) fn take_offline(shard: &Rc<Shard>, id: TopicIdPartition) -> (Option<Rc<Partition>>, Lease) {
    let retired = retire(shard, id, Retirement::Offline);
    shard.coordinators.follow_leadership(shard);
    retired
}

async fn close(shard: &Rc<Shard>, partition: Rc<Partition>) {
    let (id, name, high_watermark) = (partition.id, partition.name.clone(), partition.high_watermark());
    let (_, lease) = take_offline(shard, id);
    lease.granted().await;
    let (dirs, mut tries) = (shard.shared.log_dirs.clone(), RELEASE_TRIES);
    match into_log(partition, &mut tries).await {
        Some(log) => dirs.disk_of(&name).run(move || dirs.close_all(vec![(log, high_watermark)], 1)).await,
        None => dirs.of_partition(&name).into_iter().for_each(|dir| dir.leave_unclean()),
    }
}

pub(super) const NO_ROOM: &str = "the disk has no room to rebuild the replica beside its old log; free some, or stop the \
                                  broker and move the replica's directory elsewhere";

/// Whether the log may be set aside now. Tells the operator if it takes an order.
async fn may_rebuild(shard: &Shard, id: TopicIdPartition, name: &TopicPartition) -> bool {
    const NEEDS_ORDER: &str = "the replica is offline, and a compacted one is not replaced unasked; run \
                               `corelog replica --rebuild`";
    let refuse = |cause: &str| {
        if shard.shared.log_warnings.set(WarningKind::Repair, id, name, cause) {
            tracing::error!(topic = %name.topic, partition = %name, "{cause}");
        }
        false
    };
    let (faults, dirs, rebuilt) = (&shard.shared.replica_faults, shard.shared.log_dirs.clone(), name.clone());
    let is_compacted = || shard.log_config(&shard.topic_config(&shard.image(), &name.topic)).compact;
    match faults.order(&id).filter(|order| *order != ReplicaOrder::Accept) {
        _ if dirs.of_partition(name).is_some_and(|dir| dir.health().is_full()) => return false,
        None if faults.get(&id) == Some(ReplicaFault::Closed) && (is_compacted() || !is_dispensable(shard, &id)) => {
            return false;
        }
        None if is_compacted() => return refuse(NEEDS_ORDER),
        _ => {}
    }
    let has_room = dirs.disk_of(name).run(move || dirs.has_room_to_rebuild(&rebuilt)).await;
    has_room.is_ok_and(|has_room| has_room || refuse(NO_ROOM))
}

async fn discard(shard: &Rc<Shard>, id: TopicIdPartition, name: &TopicPartition) -> bool {
    let (faults, (partition, lease)) = (&shard.shared.replica_faults, take_offline(shard, id));
    lease.granted().await;
    if let Some(partition) = partition {
        faults.advance(&id, ReplicaFault::NeedsRebuild);
        removal::until_unused(partition).await;
    }
    let (dirs, discarded) = (shard.shared.log_dirs.clone(), name.clone());
    let set_aside = move || {
        // On a disk that fails as a whole the log may be intact, and no new one could be written.
        dirs.of_partition(&discarded).map_or(Ok(()), |dir| fs::sync_dir(dir.path()))?;
        let path = dirs.discard(id, &discarded)?;
        let bytes = path.clone().and_then(|path| StrayLog::at(path, discarded).ok()).map_or(0, |stray| stray.bytes);
        std::io::Result::Ok((path, bytes))
    };
    match shard.shared.log_dirs.disk_of(name).run(set_aside).await {
        Ok((None, _)) => true,
        Ok((Some(path), bytes)) => {
            shard.shared.stray_logs.room.add(id, bytes);
            tracing::warn!(
                topic = %name.topic, partition = %name,
                "rebuilding the replica from its leader; the old log is kept as {} until the new one has all its records",
                path.display()
            );
            faults.note_rebuild(&id);
            true
        }
        Err(error) => {
            tracing::warn!(topic = %name.topic, partition = %name, %error, "cannot set the log aside; retrying");
            // What kept the log from being opened may have ended.
            faults.get(&id) == Some(ReplicaFault::Unopened)
        }
    }
}

async fn restore_topic_id(shard: &Shard, id: TopicIdPartition, name: &TopicPartition) -> bool {
    let (dirs, restored) = (shard.shared.log_dirs.clone(), name.clone());
    match dirs.disk_of(name).run(move || dirs.restore_topic_id(&restored, id.topic_id)).await {
        Ok(false) => {}
        Ok(true) => tracing::warn!(
            topic = %name.topic, partition = %name,
            "rewrote the malformed partition.metadata, because no other replica has all records"
        ),
        Err(error) => {
            tracing::warn!(topic = %name.topic, partition = %name, %error, "cannot rewrite partition.metadata")
        }
    }
    true
}
