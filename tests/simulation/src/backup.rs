//! Backups of running brokers. One that is staged has the committed batches that its broker had before and still has.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::broker_shard_on;
use crate::random::pause;
use crate::replica_log::{self, LOG_DIRS, intact_batches};
use crate::workload::{PARTITIONS, TOPIC, partition_name};
use corelog::base::{TopicPartition, Uuid};
use corelog::log::backup::staging_dir;
use corelog::log::format::checkpoint::{LOG_STARTS, OffsetCheckpoint};
use corelog::ring::{fs, sim};
use corelog::storage::random_uuid;
use std::rc::Rc;

pub async fn take_repeatedly(cluster: Rc<Cluster>) {
    while !cluster.healed.get() {
        pause(500..2500).await;
        let (node, partition) = (cluster.any_broker(), sim::random(PARTITIONS as u64) as usize);
        let Some(shard) = node.broker_shard().filter(|_| node.is_ready()) else { continue };
        let (id, name, machine) = (random_uuid(), partition_name(partition), node.machine);
        let (history, mut expected) =
            (&cluster.history.borrow().partitions[partition], replica_log::read(machine, &name));
        expected.retain(|(batch, _)| {
            history.committed.get(&batch.offset) == Some(batch) && !node.losses.was_damaged(&name)
        });
        let (is_tiered, broker) = (cluster.store.is_some(), node.id);
        shard.stage_backup(id, move || {
            let staged = machine.with_disk(|| {
                let segments =
                    LOG_DIRS.map(|dir| replica_log::segments_in(&staging_dir(dir.as_ref(), id).join(&name))).concat();
                Vec::from_iter(
                    segments.iter().flat_map(|(_, path)| intact_batches(&fs::read(path).expect("a listed file"))),
                )
            });
            let now = replica_log::read(machine, &name);
            // The files of deleted segments may still be there.
            let start = machine.with_disk(|| staged_start(id, partition, is_tiered));
            expected.retain(|(batch, _)| batch.offset >= start);
            // So may those of a replica that was just reassigned, also if it is being added again.
            let image = broker_shard_on(machine).map(|shard| shard.image());
            let state = image.as_ref().and_then(|image| image.topic_by_name(TOPIC)?.partition(partition as i32));
            expected.retain(|_| {
                state.is_none_or(|it| it.replicas.contains(&broker) && !it.adding_replicas.contains(&broker))
            });
            let missing =
                expected.iter().find(|it| now.contains(it) && !staged.iter().any(|(batch, _)| *batch == it.0));
            assert_eq!(missing, None, "the backup of {name} on broker {broker} is incomplete");
            count("backups staged");
        });
    }
}

/// The log start offset in backup `id`, or for a tiered log its first segment.
fn staged_start(id: Uuid, partition: usize, is_tiered: bool) -> i64 {
    let name = TopicPartition::new(TOPIC, partition as i32);
    let start_in = |dir: &str| {
        let staged = staging_dir(dir.as_ref(), id);
        let first = replica_log::segments_in(&staged.join(name.to_string())).first()?.0;
        if is_tiered { Some(first) } else { Some(OffsetCheckpoint::read(&staged, LOG_STARTS).ok()?.get(&name)?.0) }
    };
    LOG_DIRS.into_iter().find_map(start_in).unwrap_or(0)
}
