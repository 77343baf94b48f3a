//! A model of Apache Kafka 4.3's KRaft controllers, as brokers see them on the wire.
//!
//! The voters share one state, so there is no raft between them. The decisions follow `ClusterControlManager`,
//! `BrokerHeartbeatManager` and `ReplicationControlManager`, with eligible leader replicas (KIP-966).

mod brokers;
mod elections;
mod log;
mod partitions;
mod quorum;

pub use elections::Election;
pub use quorum::Quorum;

use corelog::base::{BrokerId, TopicIdPartition};
use corelog::metadata::{MetadataImage, PartitionRegistration};
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

pub const CLUSTER_ID: &str = "c2ltdWxhdGVkLWNsdXN0ZQ";
pub const SESSION_TIMEOUT: Duration = Duration::from_millis(1500);
/// `min.insync.replicas` of the cluster.
const MIN_ISR: usize = 2;
const REPLICATION_FACTOR: usize = 3;

/// The state of the active controller.
#[derive(Default)]
pub struct Controller {
    log: log::MetadataLog,
    sessions: BTreeMap<BrokerId, brokers::Session>,
    /// For the checks only, never for a decision: the broker epoch at each broker's last power cut.
    power_cuts: BTreeMap<BrokerId, i64>,
    /// For the checks only: partitions that elected a leader that need not have all committed records.
    lossy: HashSet<TopicIdPartition>,
}

impl Controller {
    fn image(&self) -> &MetadataImage {
        self.log.image()
    }

    pub fn partition_id(&self, topic: &str, partition: i32) -> Option<TopicIdPartition> {
        self.image().topic_by_name(topic).map(|topic| TopicIdPartition { topic_id: topic.id, partition })
    }

    pub fn partition_ids(&self) -> Vec<TopicIdPartition> {
        let ids = self.image().topics().flat_map(|topic| topic.partitions.keys().map(|index| (topic.id, *index)));
        ids.map(|(topic_id, partition)| TopicIdPartition { topic_id, partition }).collect()
    }

    pub fn partition(&self, id: TopicIdPartition) -> &PartitionRegistration {
        self.image().partition(&id).expect("a partition that was created")
    }

    pub fn name_of(&self, id: TopicIdPartition) -> String {
        format!("{}-{}", self.image().topic_by_id(&id.topic_id).expect("a topic that was created").name, id.partition)
    }

    pub fn is_active(&self, id: BrokerId) -> bool {
        self.image().broker(id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
    }

    fn broker_epoch(&self, id: BrokerId) -> Option<i64> {
        self.image().broker(id).map(|broker| broker.epoch)
    }

    pub fn take_snapshot(&mut self) {
        self.log.take_snapshot();
    }

    pub fn note_power_cut(&mut self, id: BrokerId) {
        self.power_cuts.insert(id, self.broker_epoch(id).unwrap_or(-1));
    }

    /// Whether the broker has not registered since a power cut.
    pub fn has_undetected_power_cut(&self, id: BrokerId) -> bool {
        self.power_cuts.get(&id).copied() == self.broker_epoch(id)
    }

    pub fn is_durable(&self, topic: &str, partition: i32) -> bool {
        self.partition_id(topic, partition).is_none_or(|id| !self.lossy.contains(&id))
    }
}
