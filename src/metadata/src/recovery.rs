//! What every recovery writes to metadata that may be out of date (docs/recover/AFTER_A_RECOVERY.md). Pure.
//!
//! Invariants:
//! - No leader epoch or producer id that the lost history may have used is used again, and no ISR is believed.
//! - Leader epochs jump only together with the hold. So a record is *inherited* if its epoch is from before a jump, and every
//!   replica can tell that from its log.

use crate::features::{ELR_VERSION, REMOTE_GENERATION, REMOTE_RESTORED};
use crate::{FeatureRange, LeaderRecoveryState, MetadataImage, MetadataRecord, PartitionRegistration, ResourceType};
use corelog_base::{BrokerId, LeaderEpoch, PartitionEpoch, TimestampMs, TopicIdPartition};
use corelog_protocol::messages::{BrokerRegistrationChangeRecord, ConfigRecord, ProducerIdsRecord};

/// The least jump of a partition's leader epoch.
pub const EPOCH_STEP: i32 = 100_000;
/// If a log's last record is this many leader epochs old, another recovery may have written it. A wrong guess only raises the epoch.
const ELECTIONS_MAX: i32 = 100;
/// A producer id that was handed out twice would get its records dropped as duplicates.
const PRODUCER_ID_STEP: i64 = 1_000_000_000;
/// A second recovery from the same state must not repeat the ids of the first, so they follow the clock. They stay below 2^53.
const PRODUCER_IDS_PER_MS: i64 = 1000;

/// A key in the default configuration of all brokers, which Apache Kafka keeps too. Retention spares inherited records while it is set.
pub const HOLD_KEY: &str = "corelog.recovery.v1.hold";
/// Such a key for a cluster that was restored as a read-only copy.
pub const READ_ONLY_KEY: &str = "corelog.recovery.v1.read.only";
/// The last sentence of each command that recovers.
pub const HOLD_ADVICE: &str = "Retention spares the recovered records until you run corelog accept-recovery.";

/// Whether a recovery has not been accepted yet.
pub fn is_held(image: &MetadataImage) -> bool {
    image.config_value(ResourceType::Broker, "", HOLD_KEY).is_some()
}

/// Whether there has been a recovery, accepted or not. It looks at every topic.
pub fn is_recovered(image: &MetadataImage) -> bool {
    is_held(image) || image.topics().filter_map(|topic| topic.partition(0)).any(|it| it.leader_epoch.0 >= EPOCH_STEP)
}

pub fn is_read_only_copy(image: &MetadataImage) -> bool {
    image.config_value(ResourceType::Broker, "", READ_ONLY_KEY).is_some()
}

/// Whether a broker that registers these features has taken its object store. A read-only one registers level 1.
pub fn has_owned_store(features: &[FeatureRange]) -> bool {
    features.iter().any(|it| &*it.name == REMOTE_GENERATION && it.max > 1)
}

/// Whether a record of `epoch` is from before a recovery of a partition that is now in `current`.
pub fn is_inherited(epoch: LeaderEpoch, current: LeaderEpoch) -> bool {
    current.0.saturating_sub(epoch.0) >= EPOCH_STEP
}

/// Whether a log whose last record has `epoch` may have been written after another recovery from the same metadata. Its leader then
/// asks for a further jump.
pub fn is_of_other_recovery(epoch: LeaderEpoch, current: LeaderEpoch) -> bool {
    !is_inherited(epoch, current) && !(0..ELECTIONS_MAX).contains(&current.0.saturating_sub(epoch.0))
}

pub fn hold_record() -> MetadataRecord {
    key_record(HOLD_KEY, true)
}

pub fn read_only_record(is_read_only: bool) -> MetadataRecord {
    key_record(READ_ONLY_KEY, is_read_only)
}

fn key_record(key: &str, is_set: bool) -> MetadataRecord {
    let (resource_type, value) = (ResourceType::Broker.id(), is_set.then(|| "true".into()));
    ConfigRecord { resource_type, resource_name: "".into(), name: key.into(), value }.into()
}

/// Higher than the producer ids of any earlier time.
pub fn producer_id_at(now: TimestampMs) -> i64 {
    now.0.saturating_mul(PRODUCER_IDS_PER_MS)
}

/// Continues the producer ids after `known_max`, the highest that the recovered state knows of.
pub fn producer_ids_record(known_max: i64, now: TimestampMs) -> MetadataRecord {
    let next_producer_id = known_max.saturating_add(PRODUCER_ID_STEP).max(producer_id_at(now));
    ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id }.into()
}

/// Two recoveries from the same state should differ too.
pub fn epoch_step(now: TimestampMs) -> i32 {
    EPOCH_STEP + now.0.rem_euclid(EPOCH_STEP.into()) as i32
}

/// Starts the hold in a cluster that keeps running: all partitions keep their leaders, in a far later epoch.
pub fn hold_records(image: &MetadataImage, step: i32) -> Vec<MetadataRecord> {
    let raised = image.partitions().map(|(id, current)| raised_record(image, id, current, step));
    [hold_record()].into_iter().chain(raised).collect()
}

pub fn raised_record(
    image: &MetadataImage,
    id: TopicIdPartition,
    current: &PartitionRegistration,
    step: i32,
) -> MetadataRecord {
    let next = current.in_leader_epoch(LeaderEpoch(current.leader_epoch.0.saturating_add(step)));
    next.record(id.topic_id, id.partition, image.metadata_version()).into()
}

/// Whether a broker with these features is the first to register after the store was taken.
pub fn has_taken_store(image: &MetadataImage, features: &[FeatureRange]) -> bool {
    let level = |features: &[FeatureRange]| features.iter().find(|it| &*it.name == REMOTE_GENERATION).map(|it| it.max);
    has_owned_store(features)
        && features.iter().any(|it| &*it.name == REMOTE_RESTORED)
        && image.brokers().all(|broker| level(&broker.features) < level(features))
}

/// Starts the hold, fences all brokers, and has every partition elect its leader again in a far later epoch.
pub fn records(image: &MetadataImage, now: TimestampMs) -> Vec<MetadataRecord> {
    let (version, has_elr) = (image.metadata_version(), image.feature(ELR_VERSION) > 0);
    let step = epoch_step(now);
    let partitions = image.partitions().map(|(id, current)| {
        MetadataRecord::from(without_leader(current, has_elr, step).record(id.topic_id, id.partition, version))
    });
    let fencings = image.live_brokers().map(|broker| {
        let (broker_id, broker_epoch) = (broker.id.0, broker.epoch);
        MetadataRecord::from(BrokerRegistrationChangeRecord {
            broker_id,
            broker_epoch,
            fenced: 1,
            ..Default::default()
        })
    });
    let producer_ids = producer_ids_record(image.producer_ids().map_or(0, |block| block.next.0), now);
    [hold_record(), producer_ids].into_iter().chain(partitions).chain(fencings).collect()
}

/// The partition as it is after all its replicas have crashed, when their logs decide the next election.
fn without_leader(current: &PartitionRegistration, has_elr: bool, step: i32) -> PartitionRegistration {
    let mut complete = Vec::new();
    for id in [&current.leader].into_iter().chain(&current.last_known_elr).chain(&current.isr).chain(&current.elr) {
        if current.replicas.contains(id) && !complete.contains(id) {
            complete.push(*id);
        }
    }
    let mut next = PartitionRegistration {
        leader: BrokerId::NONE,
        leader_epoch: LeaderEpoch(current.leader_epoch.0.saturating_add(step)),
        partition_epoch: PartitionEpoch(current.partition_epoch.0.saturating_add(step)),
        ..current.clone()
    };
    let is_replicated = current.replicas.len() > 1;
    if has_elr {
        next.elr = if is_replicated { Vec::new() } else { complete.clone() };
        (next.isr, next.last_known_elr) = (Vec::new(), complete);
    } else if is_replicated && !current.isr.is_empty() {
        complete.retain(|id| current.isr.contains(id));
        complete.truncate(1);
        (next.isr, next.recovery) = (complete, LeaderRecoveryState::Recovering);
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_protocol::messages::PartitionRecord;

    #[test]
    fn a_partition_remembers_who_was_complete_also_after_a_second_recovery() {
        // Replicas, whether eligible leader replicas are on; then ISR, ELR and last known ELR.
        for (replicas, has_elr, expected) in [
            (vec![1, 2, 3], true, [vec![], vec![], vec![2, 1]]),
            (vec![1, 2, 3], false, [vec![2], vec![], vec![]]),
            (vec![2], true, [vec![], vec![2], vec![2]]),
            (vec![2], false, [vec![2], vec![], vec![]]),
        ] {
            let isr = replicas.iter().copied().filter(|id| *id != 3).collect();
            let mut state =
                PartitionRegistration::of(&PartitionRecord { replicas, isr, leader: 2, ..Default::default() });
            for _ in 0..2 {
                let next = without_leader(&state, has_elr, EPOCH_STEP);
                assert!(next.leader == BrokerId::NONE && next.leader_epoch.0 > state.leader_epoch.0 + 1000);
                let lists = [&next.isr, &next.elr, &next.last_known_elr];
                assert_eq!(lists.map(|ids| Vec::from_iter(ids.iter().map(|id| id.0))), expected);
                state = next;
            }
        }
    }
}
