//! Serving DescribeQuorum and the changes of the voter set.

use super::Quorum;
use super::convert::{id_and_epoch, key, read_endpoints, write_endpoints};
use super::inbound::{leader_address, only};
use crate::raft::replica::{Body, Endpoint, Event, Progress, ReplicaKey, Request, Response, Voter};
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{ErrorCode, Instant, LeaderEpoch, Uuid};
use corelog_protocol::Str;
use corelog_protocol::messages::describe_quorum_response as describe;
use corelog_protocol::messages::*;
use corelog_ring::clock;

/// The first DescribeQuorum version with directory ids and endpoints.
const DIRECTORIES_VERSION: i16 = 2;
const NOT_LEADER: &str = "This controller is not the leader of the metadata quorum.";

impl Quorum {
    /// DescribeQuorum.
    pub async fn describe_quorum(
        &self,
        request: DescribeQuorumRequest,
        version: i16,
        _listener: &str,
    ) -> DescribeQuorumResponse {
        let topic = only(request.topics.iter()).filter(|topic| topic.topic_name == CLUSTER_METADATA_TOPIC);
        if topic.and_then(|topic| only(topic.partitions.iter())).is_none_or(|it| it.partition_index != 0) {
            let message = "This server does not host this topic-partition.";
            return describe_error(&request, ErrorCode::UnknownTopicOrPartition, message);
        }
        self.step(Event::Tick);
        let (replica, now) = (&self.state.borrow().replica, clock::now());
        let Some(quorum) = replica.describe() else {
            return describe_error(&request, ErrorCode::NotLeaderOrFollower, NOT_LEADER);
        };
        let timestamp = |at: Option<Instant>| at.map_or(-1, |at| now.wall.0 - now.mono.since(at).as_millis() as i64);
        let replica_state = |(key, progress): &(ReplicaKey, Progress)| describe::ReplicaState {
            replica_id: key.id.0,
            replica_directory_id: if version >= DIRECTORIES_VERSION { key.directory } else { Uuid::ZERO },
            log_end_offset: progress.end.map_or(-1, |offset| offset.0),
            last_fetch_timestamp: timestamp(progress.fetched_at),
            last_caught_up_timestamp: timestamp(progress.caught_up_at),
        };
        let partitions = vec![describe::PartitionData {
            leader_id: self.store.node_id.0,
            leader_epoch: replica.election().epoch.0,
            high_watermark: quorum.high_watermark.map_or(-1, |offset| offset.0),
            current_voters: quorum.voters.iter().map(replica_state).collect(),
            observers: quorum.observers.iter().map(replica_state).collect(),
            ..Default::default()
        }];
        let node = |voter: &Voter| describe::Node {
            node_id: voter.key.id.0,
            listeners: write_endpoints!(describe::Listener, voter.endpoints),
        };
        DescribeQuorumResponse {
            topics: vec![describe::TopicData { topic_name: CLUSTER_METADATA_TOPIC.into(), partitions }],
            nodes: replica.voters().iter().filter(|_| version >= DIRECTORIES_VERSION).map(node).collect(),
            ..Default::default()
        }
    }

    /// AddRaftVoter. As in Kafka, `controller.quorum.request.timeout.ms` limits it.
    pub async fn add_raft_voter(&self, request: AddRaftVoterRequest, _: i16, _: &str) -> AddRaftVoterResponse {
        let key = key(request.voter_id, request.voter_directory_id);
        let voter = Voter { key, endpoints: read_endpoints!(request.listeners), kraft_versions: (0, 0) };
        let change = Request::AddVoter { voter, ack_when_committed: request.ack_when_committed };
        let (error_code, error_message) = self.change_voters(&request.cluster_id, change).await;
        AddRaftVoterResponse { throttle_time_ms: 0, error_code, error_message }
    }

    /// RemoveRaftVoter.
    pub async fn remove_raft_voter(&self, request: RemoveRaftVoterRequest, _: i16, _: &str) -> RemoveRaftVoterResponse {
        let change = Request::RemoveVoter(key(request.voter_id, request.voter_directory_id));
        let (error_code, error_message) = self.change_voters(&request.cluster_id, change).await;
        RemoveRaftVoterResponse { throttle_time_ms: 0, error_code, error_message }
    }

    async fn change_voters(&self, cluster_id: &Option<Str>, change: Request) -> (i16, Option<Str>) {
        if let Err(error) = self.check_cluster(cluster_id) {
            let (given, ours) = (cluster_id.as_deref().unwrap_or_default(), &self.config.cluster_id);
            let message = format!("The given id \"{given:.255}\" doesn't match the cluster id \"{ours}\"");
            return (error.code(), Some(message.into()));
        }
        let Response { error, body, .. } = self.handle(change).await;
        match body {
            Body::ErrorMessage(message) => (error.code(), Some(message.into())),
            _ => (error.code(), (error == ErrorCode::NotLeaderOrFollower).then(|| NOT_LEADER.into())),
        }
    }

    /// UpdateRaftVoter.
    pub async fn update_raft_voter(
        &self,
        request: UpdateRaftVoterRequest,
        _version: i16,
        listener: &str,
    ) -> UpdateRaftVoterResponse {
        let (epoch, versions) = (LeaderEpoch(request.current_leader_epoch), &request.kraft_version_feature);
        let voter = Voter {
            key: key(request.voter_id, request.voter_directory_id),
            endpoints: read_endpoints!(request.listeners),
            kraft_versions: (versions.min_supported_version, versions.max_supported_version),
        };
        let response = match self.check_cluster(&request.cluster_id) {
            Ok(()) => self.handle(Request::UpdateVoter { epoch, voter }).await,
            Err(error) => Response::bare(error),
        };
        let (leader_id, leader_epoch) = id_and_epoch(&response.leader);
        let (host, port) = leader_address(&response.leader, listener).unwrap_or_default();
        let leader = update_raft_voter_response::CurrentLeader { leader_id, leader_epoch, host, port: port.into() };
        UpdateRaftVoterResponse { throttle_time_ms: 0, error_code: response.error.code(), current_leader: leader }
    }
}

fn describe_error(request: &DescribeQuorumRequest, error: ErrorCode, message: &'static str) -> DescribeQuorumResponse {
    let partition = |asked: &describe_quorum_request::PartitionData| describe::PartitionData {
        partition_index: asked.partition_index,
        error_code: error.code(),
        error_message: Some(Str::from_static(message)),
        ..Default::default()
    };
    let topics = request.topics.iter().map(|topic| describe::TopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    DescribeQuorumResponse { topics: topics.collect(), ..Default::default() }
}
