//! What the controller decides: pure functions of the image and a request. A decision is records for the metadata log
//! and a response that holds once they are committed. A standalone node and the leader of a quorum call the same
//! functions; the leader also has an [`ActiveController`] for what is not in the log.

mod active;
mod brokers;
mod config;
mod configs;
mod draft;
mod features;
mod partitions;
mod producer_ids;
mod recovery;
mod security;
#[cfg(test)]
mod tests;
mod topics;

pub use active::ActiveController;
pub use brokers::registration::{register_controller, unregister_broker, unregister_controller};
pub use brokers::standalone::{
    BrokerStart, assign_directories, assign_directory, change_cordoned_dirs, change_log_dirs, register_broker,
    shut_down_broker, unfence_broker,
};
pub use brokers::{crashes, reachability};
pub use config::{ControllerConfig, LocalNode, Mode, QuorumView};
pub use configs::any_node::{QuorumRequest, alter_configs_in_quorum};
pub use configs::{AlterContext, Alteration, KeyChange, SET, alter_configs, apply_log_levels, check_before_forwarding};
pub use features::update_features;
pub use partitions::alter_partition::{RAISE_LEADER_EPOCH, START_HOLD, alter_partition, raise_leader_epoch};
pub use partitions::avoided_leaders::AvoidedLeaders;
pub use partitions::balancing::apply_balancer_changes;
pub use partitions::directories::assign_replicas_to_dirs;
pub use partitions::elections::{await_handovers, elect_leaders};
pub use partitions::reassignment::alter_partition_reassignments;
pub use producer_ids::{PRODUCER_ID_BLOCK, ProducerIdRange, allocate_producer_ids};
pub use recovery::awaited_brokers_advice;
pub use security::acls::{AclMatches, create_acls, delete_acls, find_acls_to_delete};
pub use security::client_quotas::{QuotaEntity, alter_client_quotas};
pub use security::delegation_tokens;
pub use security::scram::alter_scram_credentials;
pub use topics::auto_create::{InternalTopics, creatable};
pub use topics::create_partitions::create_partitions;
pub use topics::create_topics::{TopicContext, create_topics};
pub use topics::delete_topics::delete_topics;
pub use topics::placement::Unresponsive;

use corelog_base::{BrokerId, ErrorCode, TopicIdPartition};
use corelog_config::replica_defaults::MIN_ISR;
use corelog_metadata::{BrokerRegistration, MetadataImage, MetadataRecord, PartitionRegistration};
use std::sync::Arc;

/// The most records one request of a user may cause (`MAX_RECORDS_PER_USER_OP`).
pub const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// The outcome of one request to the controller.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// What is to be appended, all or nothing; empty where nothing changes.
    pub records: Vec<MetadataRecord>,
    /// What is answered once the records are applied everywhere.
    pub response: R,
}

impl<R> Decision<R> {
    /// An answer that changes nothing.
    pub fn unchanged(response: R) -> Self {
        Self { records: Vec::new(), response }
    }
}

/// Why one thing of a request was not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Kafka's error code.
    pub code: ErrorCode,
    /// The reason in words; `None` where the code says it all.
    pub message: Option<String>,
}

impl Refusal {
    fn new(code: ErrorCode, message: impl ToString) -> Self {
        Self { code, message: Some(message.to_string()) }
    }

    /// The topic policy, or the protection of a topic, refuses it.
    pub fn by_policy(violation: impl std::error::Error) -> Self {
        Self::new(ErrorCode::PolicyViolation, violation)
    }

    fn too_many_records() -> Self {
        Self::new(ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.")
    }

    /// `error_message` of a response.
    pub fn text(&self) -> Option<corelog_protocol::Str> {
        self.message.as_deref().map(Into::into)
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

/// The registration of the broker that sent a request, unless a newer one has replaced it.
pub fn check_broker_epoch(image: &MetadataImage, id: i32, epoch: i64) -> Result<&Arc<BrokerRegistration>, ErrorCode> {
    image.broker(BrokerId(id)).filter(|broker| broker.epoch == epoch).ok_or(ErrorCode::StaleBrokerEpoch)
}

fn find_partition(image: &MetadataImage, id: TopicIdPartition) -> Result<&Arc<PartitionRegistration>, ErrorCode> {
    let topic = image.topic_by_id(&id.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    topic.partition(id.partition).ok_or(ErrorCode::UnknownTopicOrPartition)
}
