//! Decides when the replicas that have a fault are repaired, and hands the steps to their cores.

use crate::shard::repair::{repair, set_fault};
use crate::shard::{Shard, ShardIndex};
use corelog_base::local::join_all;
use corelog_base::{Instant, PartitionEpoch, TopicIdPartition, TopicPartition};
use corelog_cluster::replication::{Repair, ReplicaFault, ReplicaStanding};
use corelog_log::directories::dir::LogDir;
use corelog_log_dirs::member::TIERED_CAUSE;
use corelog_metadata::{MetadataDelta, MetadataImage, ResourceType};
use corelog_ring::{clock, runtime};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How often replicas with a fault are looked at.
const INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait before a step that did not help is tried again.
const RETRY_MAX: Duration = Duration::from_secs(8);

/// A step that is planned for one replica.
#[derive(Clone, Copy, Debug)]
struct Plan {
    repair: Repair,
    epoch: PartitionEpoch,
    due: Instant,
    backoff: Duration,
}

impl Plan {
    /// A step waits one interval without a change of the partition. By then no fetch from before can take the replica into
    /// the ISR any more.
    fn next(before: Option<Self>, repair: Repair, epoch: PartitionEpoch, now: Instant) -> Self {
        let is_urgent = matches!(repair, Repair::Release | Repair::Close | Repair::Finish);
        let new = Self { repair, epoch, due: if is_urgent { now } else { now.plus(INTERVAL) }, backoff: INTERVAL };
        before.filter(|it| (it.repair, it.epoch) == (repair, epoch)).unwrap_or(new)
    }

    /// True if the step is due; its repetition is planned then.
    fn take_due(&mut self, now: Instant) -> bool {
        let is_due = now >= self.due;
        if is_due && self.repair != Repair::Finish {
            self.backoff = (self.backoff * 2).min(RETRY_MAX);
            self.due = now.plus(self.backoff);
        }
        is_due
    }
}

/// The planned steps of all replicas.
#[derive(Default)]
pub struct Repairs(BTreeMap<TopicIdPartition, Plan>);

impl Repairs {
    /// Runs until it is cancelled. It has no timer while all replicas are healthy.
    pub async fn run(mut self, shard: Rc<Shard>) {
        loop {
            let changed = shard.membership.faults_changed.listen();
            if shard.shared.replica_faults.sample(0).0 == 0 {
                self.0.clear();
                changed.await;
            }
            self.perform_due(&shard).await;
            runtime::sleep(INTERVAL).await;
        }
    }

    /// Performs the steps that are due.
    pub async fn perform_due(&mut self, shard: &Rc<Shard>) {
        let _publishing = shard.metadata_writer.publishing_lock().lock().await;
        let (image, now, planned) = (shard.image(), clock::mono(), std::mem::take(&mut self.0));
        let mut due: BTreeMap<ShardIndex, Vec<_>> = BTreeMap::new();
        for (id, fault) in shard.shared.replica_faults.all() {
            let Some((repair, epoch)) = next_repair(shard, &image, id, fault) else { continue };
            let mut plan = Plan::next(planned.get(&id).copied(), repair, epoch, now);
            if plan.take_due(now) {
                due.entry(shard.placement.owner_of(&id)).or_default().push((id, repair));
            }
            self.0.insert(id, plan);
        }
        let calls = due.into_iter().map(|(core, repairs)| shard.call(core, move |owner| repair(owner, repairs)));
        join_all(calls.collect()).await;
    }
}

fn next_repair(
    shard: &Shard,
    image: &MetadataImage,
    id: TopicIdPartition,
    fault: ReplicaFault,
) -> Option<(Repair, PartitionEpoch)> {
    let node = shard.shared.identity.node_id;
    let (topic, partition) = image.topic_by_id(&id.topic_id).zip(image.partition(&id))?;
    let is_tiered = shard.shared.lacks_remote_tier(image, &topic.name);
    let repair = ReplicaStanding::of(image, partition, node).next_repair(fault, is_tiered)?;
    let is_blocked = dir_of(shard, image, id).is_some_and(|dir| dir.health().has_failed() || dir.health().is_stalled());
    (!is_blocked).then_some((repair, partition.partition_epoch))
}

fn dir_of<'a>(shard: &'a Shard, image: &MetadataImage, id: TopicIdPartition) -> Option<&'a LogDir> {
    let topic = image.topic_by_id(&id.topic_id)?;
    shard.shared.log_dirs.of_partition(&TopicPartition::new(topic.name.clone(), id.partition))
}

/// Takes the replicas of topics offline whose tiered storage was switched on, if this broker has none.
pub fn follow_tiered_topics(shard: &Shard, image: &MetadataImage, delta: &MetadataDelta) {
    let changed = delta
        .changed_configs()
        .filter(|(kind, name)| *kind == ResourceType::Topic && shard.shared.lacks_remote_tier(image, name));
    for topic in changed.filter_map(|(_, name)| image.topic_by_name(name)) {
        for (&partition, _) in
            topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&shard.shared.identity.node_id))
        {
            let (id, name) = (
                TopicIdPartition { topic_id: topic.id, partition },
                TopicPartition::new(topic.name.clone(), partition),
            );
            set_fault(shard, id, &name, ReplicaFault::Tiered, TIERED_CAUSE);
        }
    }
}

/// Keeps the shutdown from counting as clean if a log may lack records. True if one may.
pub fn leave_unclean(shard: &Shard) -> bool {
    let (image, mut faults) = (shard.image(), shard.shared.replica_faults.all());
    faults.retain(|(_, fault)| fault.forbids_clean_shutdown());
    faults.iter().filter_map(|(id, _)| dir_of(shard, &image, *id)).for_each(LogDir::leave_unclean);
    !faults.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_waits_for_a_stable_partition_and_is_repeated_with_a_bounded_backoff() {
        let (mut plan, mut performed) = (None, Vec::new());
        for now in (0..80).map(|tick| Instant(0).plus(INTERVAL * tick)) {
            let epoch = PartitionEpoch(i32::from(now > Instant(0)));
            let mut next = Plan::next(plan, Repair::Rebuild, epoch, now);
            performed.extend(next.take_due(now).then(|| now.since(Instant(0)).as_secs()));
            plan = Some(next);
        }
        assert_eq!(performed, [1, 2, 4, 8, 16, 24, 32]);
    }
}
