//! The broker of a standalone node. It has no session, and no other broker can take over its partitions. The records
//! are those that Apache Kafka writes for such a broker, so that either finds what it expects.

use super::fencing::{change_of, fencing};
use crate::controller::draft::Draft;
use crate::controller::{Decision, LocalNode, Mode};
use corelog_base::{BrokerId, Offset, TopicIdPartition, TopicPartition, Uuid};
use corelog_metadata::{
    BrokerEndpoint, BrokerRegistration, FeatureRange, MetadataImage, MetadataRecord, PartitionRegistration, features,
};
use corelog_protocol::messages::{BrokerRegistrationChangeRecord, PartitionChangeRecord};
use std::sync::Arc;

/// What a starting broker says of itself.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerStart {
    /// `node.id`.
    pub id: BrokerId,
    /// New for each start of the process.
    pub incarnation_id: Uuid,
    /// What clients are told, one per listener.
    pub endpoints: Vec<BrokerEndpoint>,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The ids of its log dirs.
    pub log_dirs: Vec<Uuid>,
}

/// Registers a broker, fenced. The answer is its epoch: the offset its record gets, which is `next_offset`.
pub fn register_broker(image: &MetadataImage, start: &BrokerStart, next_offset: Offset) -> Decision<i64> {
    let ranges = features::REGISTERED.iter().map(|f| FeatureRange { name: f.name.into(), min: f.min, max: f.max });
    let mut broker = BrokerRegistration {
        id: start.id,
        epoch: next_offset.0,
        incarnation_id: start.incarnation_id,
        endpoints: start.endpoints.clone(),
        features: ranges.collect(),
        rack: start.rack.as_deref().map(Into::into),
        fenced: true,
        in_controlled_shutdown: false,
        log_dirs: start.log_dirs.clone(),
        cordoned_log_dirs: Some(Vec::new()),
    };
    broker.log_dirs.sort();
    Decision { records: vec![broker.record(image.metadata_version()).into()], response: broker.epoch }
}

/// Puts `broker` in service: it is unfenced, every other broker is fenced (a standalone node hears of none), and it
/// leads each of its partitions that it may lead. Each gets a new leader epoch, so that nothing written before this
/// start passes for something written after it.
pub fn unfence_broker(image: &MetadataImage, broker: BrokerId) -> Decision<()> {
    let mut records: Vec<MetadataRecord> = Vec::new();
    for other in image.live_brokers().filter(|other| other.id != broker) {
        records.push(fencing(other, true).into());
    }
    let Some(own) = image.broker(broker) else { return Decision { records, response: () } };
    records.push(fencing(own, false).into());
    let elr_enabled = image.feature(features::ELR_VERSION) > 0;
    for topic in image.topics() {
        for (index, partition) in &topic.partitions {
            records.extend(elect(partition, broker, elr_enabled).map(|change| {
                MetadataRecord::from(PartitionChangeRecord { partition_id: *index, topic_id: topic.id, ..change })
            }));
        }
    }
    Decision { records, response: () }
}

/// `broker` can use only the directories `online` from now on (KIP-858); others hold no new replicas.
pub fn change_log_dirs(image: &MetadataImage, broker: BrokerId, mut online: Vec<Uuid>) -> Decision<()> {
    online.sort();
    let own = image.broker(broker).filter(|own| image.metadata_version() >= 17 && own.log_dirs != online);
    let change = own.map(|own| BrokerRegistrationChangeRecord { log_dirs: online, ..change_of(own) });
    Decision { records: change.map(MetadataRecord::from).into_iter().collect(), response: () }
}

/// `broker` places no new replicas in the directories `cordoned` from now on (KIP-1066). Before metadata.version 4.3-IV0
/// the metadata cannot say so.
pub fn change_cordoned_dirs(image: &MetadataImage, broker: BrokerId, mut cordoned: Vec<Uuid>) -> Decision<()> {
    cordoned.sort();
    let known = |own: &&Arc<BrokerRegistration>| own.cordoned_log_dirs.as_deref().unwrap_or_default() == cordoned;
    let own = image.broker(broker).filter(|own| image.metadata_version() >= 30 && !known(own));
    let change =
        own.map(|own| BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(cordoned.clone()), ..change_of(own) });
    Decision { records: change.map(MetadataRecord::from).into_iter().collect(), response: () }
}

/// The replica of `broker` lies in `directory` now (AssignReplicasToDirs).
pub fn assign_directory(
    image: &MetadataImage,
    id: TopicIdPartition,
    broker: BrokerId,
    directory: Uuid,
) -> Decision<()> {
    let change = image.partition(&id).and_then(|partition| change_directory(image, id, partition, broker, directory));
    Decision { records: change.into_iter().collect(), response: () }
}

/// Every replica of `broker` lies where `directory_of` says. Where it says nothing the metadata stays as it is.
pub fn assign_directories(
    image: &MetadataImage,
    broker: BrokerId,
    directory_of: impl Fn(&TopicPartition) -> Option<Uuid>,
) -> Decision<()> {
    let mut records = Vec::new();
    for topic in image.topics() {
        for (index, partition) in &topic.partitions {
            let id = TopicIdPartition { topic_id: topic.id, partition: *index };
            let directory = directory_of(&TopicPartition::new(topic.name.clone(), *index));
            records.extend(directory.and_then(|directory| change_directory(image, id, partition, broker, directory)));
        }
    }
    Decision { records, response: () }
}

/// `None` where the metadata says so already, or cannot say it.
fn change_directory(
    image: &MetadataImage,
    id: TopicIdPartition,
    partition: &PartitionRegistration,
    broker: BrokerId,
    directory: Uuid,
) -> Option<MetadataRecord> {
    if image.metadata_version() < 17 {
        return None;
    }
    let at = partition.replicas.iter().position(|replica| *replica == broker)?;
    let mut directories = partition.directories.clone();
    directories.resize(partition.replicas.len(), Uuid::ZERO);
    let before = std::mem::replace(directories.get_mut(at)?, directory);
    let change = PartitionChangeRecord {
        partition_id: id.partition,
        topic_id: id.topic_id,
        directories: Some(directories),
        ..Default::default()
    };
    (before != directory).then(|| change.into())
}

/// `broker` is the only one in service. It leads if it was in sync, was eligible, or is the only replica there is;
/// where it may not, nobody leads.
fn elect(partition: &PartitionRegistration, broker: BrokerId, elr_enabled: bool) -> Option<PartitionChangeRecord> {
    let eligible = partition.isr.contains(&broker)
        || partition.elr.contains(&broker)
        || partition.isr.is_empty() && partition.elr.is_empty() && partition.last_known_elr == [broker]
        || partition.replicas == [broker];
    if !eligible {
        let led = partition.leader != BrokerId::NONE;
        return led.then(|| PartitionChangeRecord { leader: BrokerId::NONE.0, ..Default::default() });
    }
    let mut change = PartitionChangeRecord { leader: broker.0, ..Default::default() };
    if partition.isr != [broker] {
        change.isr = Some(vec![broker.0]);
    }
    if elr_enabled && !partition.elr.is_empty() {
        change.eligible_leader_replicas = Some(Vec::new());
    }
    if elr_enabled && !partition.last_known_elr.is_empty() {
        change.last_known_elr = Some(Vec::new());
    }
    Some(change)
}

/// A clean stop of `broker`: it hands over what it leads (to nobody, on a standalone node) and is fenced, so that the
/// next start, also Apache Kafka's, need not wait for a session to end.
pub fn shut_down_broker(image: &MetadataImage, broker: BrokerId) -> Decision<()> {
    let Some(own) = image.broker(broker).filter(|own| !own.fenced) else { return Decision::unchanged(()) };
    // With no other broker in service, the defaults make no difference.
    let node = LocalNode { id: broker, mode: Mode::Standalone, min_isr: 1, unclean_election: false };
    let mut draft = Draft::new(image, node);
    draft.begin_controlled_shutdown(own);
    draft.push(fencing(own, true));
    draft.finish(())
}
