//! The topic `_schemas` in the cluster: its leader, its creation, and whether it is safe to write.

use crate::TOPIC;
use crate::error::{Error, Result, code};
use corelog_base::java_hash::partition_for;
use corelog_base::topic::GROUP_METADATA_TOPIC;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use corelog_metadata::ResourceType;
use corelog_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::messages::{DescribeGroupsRequest, ListOffsetsRequest};
use corelog_server::local::{LocalNode, NodeClient};
use std::time::Duration;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// Partition 0, which has all the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partition {
    pub id: TopicIdPartition,
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
}

pub fn partition(node: &LocalNode) -> Option<Partition> {
    node.with_image(|image| {
        let topic = image.topic_by_name(TOPIC)?;
        let (id, state) = (TopicIdPartition { topic_id: topic.id, partition: 0 }, topic.partition(0)?);
        Some(Partition { id, leader: state.leader, epoch: state.leader_epoch })
    })
}

/// The result of `work`, or `None` as soon as the partition is no longer as `known`.
pub async fn unless_changed<T>(node: &LocalNode, known: Option<Partition>, work: impl Future<Output = T>) -> Option<T> {
    let changed = async {
        while partition(node) == known {
            node.image_changed().await;
        }
        None
    };
    futures_lite::future::or(async { Some(work.await) }, changed).await
}

/// A change is flushed before it is answered, and only a replica that has it can become the leader.
pub async fn create(node: &LocalNode, client: &NodeClient) -> Result<()> {
    let replicas = if node.is_member() { node.shared().config.groups.offsets_topic_replication_factor } else { 1 };
    let configs = [
        ("cleanup.policy", "compact"),
        ("flush.messages", "1"),
        ("min.insync.replicas", if replicas > 2 { "2" } else { "1" }),
        ("unclean.leader.election.enable", "false"),
    ];
    let configs = configs.map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let topic = CreatableTopic {
        name: TOPIC.into(),
        num_partitions: 1,
        replication_factor: replicas,
        assignments: Vec::new(),
        configs: configs.into(),
    };
    client.create_topic(topic).await.map_err(|error| {
        let message = format!("{TOPIC} cannot be created with offsets.topic.replication.factor={replicas}: {error}");
        Error::new(code::STORE_FAILED, message)
    })
}

/// Refuses to write to a topic whose retention would delete schemas.
pub fn require_compaction(node: &LocalNode) -> Result<()> {
    let overrides = node.with_image(|image| image.config(ResourceType::Topic, TOPIC));
    if corelog_config::topic::resolve(&*overrides, &node.live().topic_defaults).cleanup_delete {
        let message = format!("Retention would delete the schemas. Set cleanup.policy=compact on the topic {TOPIC}.");
        return Err(Error::new(code::STORE_FAILED, message));
    }
    Ok(())
}

/// The settings that a topic of another registry lacks to keep every acknowledged id.
pub(super) fn missing_settings(node: &LocalNode) -> Vec<&'static str> {
    let overrides = node.with_image(|image| image.config(ResourceType::Topic, TOPIC));
    let flushes = corelog_config::topic::resolve(&*overrides, &node.live().topic_defaults).flush_messages == 1;
    // The default is the controller's, which a broker does not know.
    let elects_cleanly =
        overrides.get("unclean.leader.election.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("false"));
    let settings = [(flushes, "flush.messages=1"), (elects_cleanly, "unclean.leader.election.enable=false")];
    settings.into_iter().filter(|(is_set, _)| !is_set).map(|(_, setting)| setting).collect()
}

/// For [`LATEST`], the high watermark, which a new leader tells only when it has reached that of its predecessor.
pub(super) async fn offset(client: &NodeClient, partition: Partition, which: i64) -> Result<Offset, String> {
    let wanted =
        ListOffsetsPartition { current_leader_epoch: partition.epoch.0, timestamp: which, ..Default::default() };
    let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions: vec![wanted] }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let mut response = client.send(partition.leader, &request, REQUEST_TIMEOUT).await.map_err(|it| it.to_string())?;
    let answer = response.topics.pop().and_then(|mut topic| topic.partitions.pop()).ok_or("the response is empty")?;
    check(answer.error_code).map(|()| Offset(answer.offset))
}

/// Whether `group`, in which other registries elect their writer, has members.
pub(super) async fn has_members(node: &LocalNode, client: &NodeClient, group: &str) -> Result<bool, String> {
    let coordinator = node.with_image(|image| {
        let topic = image.topic_by_name(GROUP_METADATA_TOPIC)?;
        Some(topic.partition(partition_for(group, topic.partition_count()))?.leader)
    });
    let Some(coordinator) = coordinator else { return Ok(false) };
    let request = DescribeGroupsRequest { groups: vec![group.to_owned().into()], include_authorized_operations: false };
    let mut response = client.send(coordinator, &request, REQUEST_TIMEOUT).await.map_err(|it| it.to_string())?;
    let described = response.groups.pop().ok_or("the response is empty")?;
    if described.error_code == ErrorCode::GroupIdNotFound.code() {
        return Ok(false);
    }
    check(described.error_code).map(|()| !described.members.is_empty())
}

pub(super) fn check(error_code: i16) -> Result<(), String> {
    match ErrorCode::from_wire(error_code) {
        ErrorCode::None => Ok(()),
        error @ (ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed) => Err(format!("{error}; add the brokers' principal to super.users")),
        error => Err(error.to_string()),
    }
}
