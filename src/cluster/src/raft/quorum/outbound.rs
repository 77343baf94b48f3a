//! The replica's requests as Kafka's messages, and their responses.

use super::QuorumConfig;
use super::convert::{self, hint, id_and_epoch, position, write_endpoints};
use crate::peer::{Cause, Connection, PeerError, api_versions_request};
use crate::raft::observer::{bytes_of, fetch_request_for, fetch_snapshot_request_for};
use crate::raft::replica::{
    Body, Endpoint, Fetch, Fetched, LeaderHint, LogPosition, ReplicaKey, Request, Response, SNAPSHOT_BYTES_MAX, Vote,
    Voter,
};
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{ErrorCode, LeaderEpoch, Offset};
use corelog_protocol::messages::*;
use corelog_protocol::{self as protocol, ApiKey, Str};

/// The one partition of a response; returns from the function if the whole request failed.
macro_rules! partition {
    ($call:ident, $response:ident.$topics:ident) => {
        match $response.$topics.first().and_then(|topic| topic.partitions.first()) {
            _ if $response.error_code != 0 => return Ok(Response::bare(ErrorCode::from_wire($response.error_code))),
            Some(partition) => partition,
            None => return Err($call.invalid("it has no partition".into())),
        }
    };
}

/// The replica's view of a response. `$leader` has the fields `leader_id` and `leader_epoch`.
macro_rules! response {
    ($call:ident, $response:ident, $partition:ident, $leader:expr, $body:expr) => {{
        let listed = $response.node_endpoints.iter().filter(|node| node.node_id == $leader.leader_id);
        let endpoints = listed.filter_map(|node| $call.endpoint(&node.host, node.port)).take(1).collect();
        let leader = hint($leader.leader_id, $leader.leader_epoch, endpoints);
        Ok(Response { error: ErrorCode::from_wire($partition.error_code), leader, body: $body })
    }};
}

type Outcome = Result<Response, PeerError>;

/// Sends one request.
pub async fn exchange(config: &QuorumConfig, connection: &mut Connection, request: Request) -> Outcome {
    let mut call = Call { config, connection };
    match request {
        Request::Vote(vote) => call.vote(vote).await,
        Request::BeginEpoch { leader, voter } => call.begin_epoch(&leader, voter).await,
        Request::EndEpoch { leader, successors } => call.end_epoch(&leader, &successors).await,
        Request::Fetch(fetch) => call.fetch(fetch).await,
        Request::FetchSnapshot { epoch, replica, snapshot, position } => {
            call.fetch_snapshot(epoch, replica, snapshot, position).await
        }
        Request::AddVoter { voter, ack_when_committed } => call.add_voter(&voter, ack_when_committed).await,
        Request::RemoveVoter(key) => call.remove_voter(key).await,
        Request::UpdateVoter { epoch, voter } => call.update_voter(epoch, &voter).await,
        Request::ApiVersions => call.kraft_versions().await,
    }
}

struct Call<'a> {
    config: &'a QuorumConfig,
    connection: &'a mut Connection,
}

impl Call<'_> {
    async fn send<R: protocol::Request>(&mut self, request: R) -> Result<R::Response, PeerError> {
        self.connection.send(&request, self.config.replica.request_timeout).await
    }

    fn cluster_id(&self) -> Option<Str> {
        Some((&*self.config.cluster_id).into())
    }

    fn endpoint(&self, host: &str, port: impl TryInto<u16>) -> Option<Endpoint> {
        let port = port.try_into().ok().filter(|_| !host.is_empty())?;
        Some(Endpoint { listener: self.config.replica.listener.clone(), host: host.into(), port })
    }

    fn invalid(&self, why: String) -> PeerError {
        PeerError::new(self.connection.node(), Cause::InvalidResponse(why))
    }

    async fn vote(&mut self, vote: Vote) -> Outcome {
        let partitions = vec![vote_request::PartitionData {
            partition_index: 0,
            replica_epoch: vote.epoch.0,
            replica_id: vote.candidate.id.0,
            replica_directory_id: vote.candidate.directory,
            voter_directory_id: vote.voter.directory,
            last_offset_epoch: vote.log_end.epoch.0,
            last_offset: vote.log_end.offset.0,
            pre_vote: vote.pre_vote,
        }];
        let topics = vec![vote_request::TopicData { topic_name: CLUSTER_METADATA_TOPIC.into(), partitions }];
        let reply = self.send(VoteRequest { cluster_id: self.cluster_id(), voter_id: vote.voter.id.0, topics }).await?;
        let partition = partition!(self, reply.topics);
        let is_granted = partition.vote_granted && partition.error_code == 0;
        response!(self, reply, partition, partition, if is_granted { Body::VoteGranted } else { Body::Empty })
    }

    async fn begin_epoch(&mut self, leader: &LeaderHint, voter: ReplicaKey) -> Outcome {
        use begin_quorum_epoch_request as m;
        let ((leader_id, leader_epoch), voter_directory_id) = (id_and_epoch(leader), voter.directory);
        let partitions = vec![m::PartitionData { partition_index: 0, voter_directory_id, leader_id, leader_epoch }];
        let request = BeginQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            voter_id: voter.id.0,
            topics: vec![m::TopicData { topic_name: CLUSTER_METADATA_TOPIC.into(), partitions }],
            leader_endpoints: write_endpoints!(m::LeaderEndpoint, leader.endpoints),
        };
        let reply = self.send(request).await?;
        let partition = partition!(self, reply.topics);
        response!(self, reply, partition, partition, Body::Empty)
    }

    async fn end_epoch(&mut self, leader: &LeaderHint, successors: &[ReplicaKey]) -> Outcome {
        use end_quorum_epoch_request as m;
        let (leader_id, leader_epoch) = id_and_epoch(leader);
        let info = |key: &ReplicaKey| m::ReplicaInfo { candidate_id: key.id.0, candidate_directory_id: key.directory };
        let partitions = vec![m::PartitionData {
            partition_index: 0,
            leader_id,
            leader_epoch,
            preferred_successors: successors.iter().map(|key| key.id.0).collect(),
            preferred_candidates: successors.iter().map(info).collect(),
        }];
        let request = EndQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            topics: vec![m::TopicData { topic_name: CLUSTER_METADATA_TOPIC.into(), partitions }],
            leader_endpoints: write_endpoints!(m::LeaderEndpoint, leader.endpoints),
        };
        let reply = self.send(request).await?;
        let partition = partition!(self, reply.topics);
        response!(self, reply, partition, partition, Body::Empty)
    }

    async fn fetch(&mut self, fetch: Fetch) -> Outcome {
        let version = self.connection.version(ApiKey::Fetch, self.config.replica.request_timeout).await?;
        let request = fetch_request_for(&fetch, version, &self.config.cluster_id, self.config.fetch_bytes_max);
        let reply = self.send(request).await?;
        let partition = partition!(self, reply.responses);
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        let outcome = if diverging.epoch >= 0 && diverging.end_offset >= 0 {
            Fetched::Diverging(position(diverging.epoch, diverging.end_offset))
        } else if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
            Fetched::Snapshot(position(snapshot.epoch, snapshot.end_offset))
        } else {
            let records = partition.records.as_ref().map(bytes_of).unwrap_or_default();
            convert::fetched_records(&records).map_err(|why| self.invalid(why))?
        };
        let high_watermark = Some(Offset(partition.high_watermark)).filter(|offset| offset.0 >= 0);
        response!(self, reply, partition, partition.current_leader, Body::Fetched { high_watermark, outcome })
    }

    async fn fetch_snapshot(
        &mut self,
        epoch: LeaderEpoch,
        replica: ReplicaKey,
        end: LogPosition,
        from: u64,
    ) -> Outcome {
        let QuorumConfig { cluster_id, snapshot_bytes_max, .. } = self.config;
        let id = convert::snapshot_id(end);
        let request = fetch_snapshot_request_for(epoch, replica, id, from, cluster_id, *snapshot_bytes_max);
        let reply = self.send(request).await?;
        let partition = partition!(self, reply.topics);
        let (size, position) = (partition.size.max(0) as u64, partition.position as u64);
        if size > SNAPSHOT_BYTES_MAX {
            return Err(self.invalid(format!("a snapshot of {size} bytes is over the limit of {SNAPSHOT_BYTES_MAX}")));
        }
        let body = Body::SnapshotChunk { size, position, bytes: bytes_of(&partition.unaligned_records) };
        response!(self, reply, partition, partition.current_leader, body)
    }

    async fn add_voter(&mut self, voter: &Voter, ack_when_committed: bool) -> Outcome {
        let request = AddRaftVoterRequest {
            cluster_id: self.cluster_id(),
            timeout_ms: self.config.replica.request_timeout.as_millis() as i32,
            voter_id: voter.key.id.0,
            voter_directory_id: voter.key.directory,
            listeners: write_endpoints!(add_raft_voter_request::Listener, voter.endpoints),
            ack_when_committed,
        };
        self.send(request).await.map(|reply| with_message(reply.error_code, reply.error_message))
    }

    async fn remove_voter(&mut self, key: ReplicaKey) -> Outcome {
        let (voter_id, voter_directory_id) = (key.id.0, key.directory);
        let request = RemoveRaftVoterRequest { cluster_id: self.cluster_id(), voter_id, voter_directory_id };
        self.send(request).await.map(|reply| with_message(reply.error_code, reply.error_message))
    }

    async fn update_voter(&mut self, epoch: LeaderEpoch, voter: &Voter) -> Outcome {
        use update_raft_voter_request as m;
        let (min_supported_version, max_supported_version) = voter.kraft_versions;
        let request = UpdateRaftVoterRequest {
            cluster_id: self.cluster_id(),
            current_leader_epoch: epoch.0,
            voter_id: voter.key.id.0,
            voter_directory_id: voter.key.directory,
            listeners: write_endpoints!(m::Listener, voter.endpoints),
            kraft_version_feature: m::KRaftVersionFeature { min_supported_version, max_supported_version },
        };
        self.send(request).await.map(|reply| with_message(reply.error_code, None))
    }

    async fn kraft_versions(&mut self) -> Outcome {
        // Asked again: the version that opens a connection omits features whose lowest level is 0.
        let reply = self.send(api_versions_request()).await?;
        let feature = reply.supported_features.iter().find(|feature| feature.name == "kraft.version");
        let (min, max) = feature.map_or((0, 0), |feature| (feature.min_version, feature.max_version));
        Ok(Response { body: Body::KRaftVersions(min, max), ..Response::bare(ErrorCode::None) })
    }
}

fn with_message(code: i16, message: Option<Str>) -> Response {
    let body = message.map_or(Body::Empty, |message| Body::ErrorMessage(message.into()));
    Response { body, ..Response::bare(ErrorCode::from_wire(code)) }
}
