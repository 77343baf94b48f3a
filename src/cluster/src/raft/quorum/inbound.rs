//! Serving elections and replication. `listener` names the listener that a request came in on: the leader's endpoint in
//! the response is the one of that name. A handler may be dropped at any time.

use super::Quorum;
use super::convert::{self, hint, id_and_epoch, key, position, read_endpoints};
use crate::raft::replica::{Body, Endpoint, Fetch, Fetched, LeaderHint, Request, Response, Vote};
use bytes::Bytes;
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{ErrorCode, LeaderEpoch, Offset, Uuid};
use corelog_log::{Read, ReadError};
use corelog_metadata::store::{LogRead, SnapshotId};
use corelog_protocol::messages::*;
use corelog_protocol::{Records, Str};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::runtime;
use std::time::Duration;

/// A response carries no more than this, whatever the request allows (`KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
const RESPONSE_BYTES_MAX: i32 = 8 << 20;
/// The first Fetch version in which Kafka's controllers name the leader's endpoint.
const FETCH_ENDPOINTS_VERSION: i16 = 17;

/// The one partition of a request, which must be the metadata partition of this cluster. Otherwise returns from the
/// function with a `$response` that has the error.
macro_rules! partition {
    ($quorum:ident, $request:ident, $name:ident, $index:ident, $response:ident) => {{
        let topic = only($request.topics.iter()).filter(|topic| topic.$name == CLUSTER_METADATA_TOPIC);
        let partition = topic.and_then(|topic| only(topic.partitions.iter())).filter(|it| it.$index == 0);
        match $quorum.check_cluster(&$request.cluster_id).and(partition.ok_or(ErrorCode::InvalidRequest)) {
            Ok(partition) => partition,
            Err(error) => return $response { error_code: error.code(), ..Default::default() },
        }
    }};
}

/// The responses to Vote, BeginQuorumEpoch and EndQuorumEpoch have the same shape.
macro_rules! election_response {
    ($module:ident::$name:ident, $response:ident, $version:ident, $listener:ident $(, $field:ident)?) => {{
        let ((leader_id, leader_epoch), error_code) = (id_and_epoch(&$response.leader), $response.error.code());
        let partition = $module::PartitionData { partition_index: 0, error_code, leader_id, leader_epoch, $($field)? };
        let address = leader_address(&$response.leader, $listener).filter(|_| $version >= 1);
        let endpoint = address.map(|(host, port)| $module::NodeEndpoint { node_id: leader_id, host, port });
        $module::$name {
            error_code: 0,
            topics: vec![$module::TopicData { topic_name: CLUSTER_METADATA_TOPIC.into(), partitions: vec![partition] }],
            node_endpoints: Vec::from_iter(endpoint),
        }
    }};
}

pub(super) fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

pub(super) fn leader_address(leader: &LeaderHint, listener: &str) -> Option<(Str, u16)> {
    Endpoint::find(&leader.endpoints, listener).map(|endpoint| ((&*endpoint.host).into(), endpoint.port))
}

impl Quorum {
    pub(super) fn check_cluster(&self, given: &Option<Str>) -> Result<(), ErrorCode> {
        let is_ours = given.as_deref().is_none_or(|id| id == &*self.config.cluster_id);
        if is_ours { Ok(()) } else { Err(ErrorCode::InconsistentClusterId) }
    }

    /// Vote, and pre-vote.
    pub async fn vote(&self, request: VoteRequest, version: i16, listener: &str) -> VoteResponse {
        let partition = partition!(self, request, topic_name, partition_index, VoteResponse);
        let vote = Vote {
            epoch: LeaderEpoch(partition.replica_epoch),
            candidate: key(partition.replica_id, partition.replica_directory_id),
            voter: key(request.voter_id, partition.voter_directory_id),
            log_end: position(partition.last_offset_epoch, partition.last_offset),
            pre_vote: partition.pre_vote,
        };
        let response = self.handle(Request::Vote(vote)).await;
        let vote_granted = response.body == Body::VoteGranted;
        election_response!(vote_response::VoteResponse, response, version, listener, vote_granted)
    }

    /// BeginQuorumEpoch.
    pub async fn begin_quorum_epoch(
        &self,
        request: BeginQuorumEpochRequest,
        version: i16,
        listener: &str,
    ) -> BeginQuorumEpochResponse {
        let partition = partition!(self, request, topic_name, partition_index, BeginQuorumEpochResponse);
        let leader = hint(partition.leader_id, partition.leader_epoch, read_endpoints!(request.leader_endpoints));
        let voter = key(request.voter_id, partition.voter_directory_id);
        let response = self.handle(Request::BeginEpoch { leader, voter }).await;
        election_response!(begin_quorum_epoch_response::BeginQuorumEpochResponse, response, version, listener)
    }

    /// EndQuorumEpoch.
    pub async fn end_quorum_epoch(
        &self,
        request: EndQuorumEpochRequest,
        version: i16,
        listener: &str,
    ) -> EndQuorumEpochResponse {
        let partition = partition!(self, request, topic_name, partition_index, EndQuorumEpochResponse);
        let leader = hint(partition.leader_id, partition.leader_epoch, read_endpoints!(request.leader_endpoints));
        let by_key = partition.preferred_candidates.iter().map(|it| key(it.candidate_id, it.candidate_directory_id));
        let successors = by_key.chain(partition.preferred_successors.iter().map(|id| key(*id, Uuid::ZERO))).collect();
        let response = self.handle(Request::EndEpoch { leader, successors }).await;
        election_response!(end_quorum_epoch_response::EndQuorumEpochResponse, response, version, listener)
    }

    /// Fetch, by topic id (version 13 and later).
    pub async fn fetch(&self, request: FetchRequest, version: i16, listener: &str) -> FetchResponse {
        use fetch_response as m;
        let bytes_max = request.max_bytes.clamp(1, RESPONSE_BYTES_MAX) as u32;
        let fetch = match self.check_cluster(&request.cluster_id).and(read_fetch(request)) {
            Ok(fetch) => fetch,
            Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
        };
        let Response { error, leader, body } = self.handle(Request::Fetch(fetch)).await;
        let (leader_id, leader_epoch) = id_and_epoch(&leader);
        let mut partition = m::PartitionData {
            error_code: error.code(),
            high_watermark: -1,
            log_start_offset: self.state.borrow().replica.log().start.offset.0,
            current_leader: m::LeaderIdAndEpoch { leader_id, leader_epoch },
            ..Default::default()
        };
        if let Body::Fetched { high_watermark, outcome } = body {
            partition.high_watermark = high_watermark.map_or(-1, |offset| offset.0);
            match outcome {
                Fetched::Diverging(end) => {
                    partition.diverging_epoch = m::EpochEndOffset { epoch: end.epoch.0, end_offset: end.offset.0 };
                }
                Fetched::Snapshot(end) => {
                    partition.snapshot_id = m::SnapshotId { epoch: end.epoch.0, end_offset: end.offset.0 };
                }
                Fetched::Records(..) => match self.read_log(&fetch, bytes_max).await {
                    Ok(records) => partition.records = Some(Records::Bytes(records)),
                    Err(error) => partition.error_code = error.code(),
                },
            }
        }
        let address = leader_address(&leader, listener).filter(|_| version >= FETCH_ENDPOINTS_VERSION);
        let endpoint = |(host, port)| m::NodeEndpoint { node_id: leader_id, host, port: i32::from(port), rack: None };
        let topic = CLUSTER_METADATA_TOPIC.into();
        FetchResponse {
            responses: vec![m::FetchableTopicResponse { topic, topic_id: Uuid::ONE, partitions: vec![partition] }],
            node_endpoints: Vec::from_iter(address.map(endpoint)),
            ..Default::default()
        }
    }

    async fn read_log(&self, fetch: &Fetch, bytes_max: u32) -> Result<Bytes, ErrorCode> {
        let planned = self.state.borrow().log.as_ref().map(|log| log.read(fetch.log_end.offset, bytes_max));
        let records = read_planned(planned.ok_or(ErrorCode::NotLeaderOrFollower)?).await;
        // Under a later leader the log may have been truncated meanwhile.
        if self.state.borrow().replica.election().epoch != fetch.epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        records.map_err(|error| {
            tracing::error!(dir = %self.dir.display(), %error, "cannot read the metadata log for a replica");
            ErrorCode::KafkaStorageError
        })
    }

    /// FetchSnapshot.
    pub async fn fetch_snapshot(
        &self,
        request: FetchSnapshotRequest,
        version: i16,
        listener: &str,
    ) -> FetchSnapshotResponse {
        use fetch_snapshot_response as m;
        let wanted = partition!(self, request, name, partition, FetchSnapshotResponse);
        let snapshot = position(wanted.snapshot_id.epoch, wanted.snapshot_id.end_offset);
        let (epoch, position) = (LeaderEpoch(wanted.current_leader_epoch), wanted.position as u64);
        let replica = key(request.replica_id, wanted.replica_directory_id);
        let response = self.handle(Request::FetchSnapshot { epoch, replica, snapshot, position }).await;
        let (leader_id, leader_epoch) = id_and_epoch(&response.leader);
        let current_leader = m::LeaderIdAndEpoch { leader_id, leader_epoch };
        let chunk = match response.error {
            ErrorCode::None => self.read_snapshot(convert::snapshot_id(snapshot), position, request.max_bytes).await,
            error => Err(error),
        };
        let partition = match chunk {
            Ok((size, bytes)) => m::PartitionSnapshot {
                snapshot_id: m::SnapshotId { end_offset: snapshot.offset.0, epoch: snapshot.epoch.0 },
                current_leader,
                size: size as i64,
                position: wanted.position,
                unaligned_records: Records::Bytes(bytes),
                ..Default::default()
            },
            Err(error) => m::PartitionSnapshot { error_code: error.code(), current_leader, ..Default::default() },
        };
        let address = leader_address(&response.leader, listener).filter(|_| version >= 1);
        let endpoint = address.map(|(host, port)| m::NodeEndpoint { node_id: leader_id, host, port });
        FetchSnapshotResponse {
            topics: vec![m::TopicSnapshot { name: CLUSTER_METADATA_TOPIC.into(), partitions: vec![partition] }],
            node_endpoints: Vec::from_iter(endpoint),
            ..Default::default()
        }
    }

    /// The snapshot's size, and its bytes from `position` on.
    async fn read_snapshot(&self, id: SnapshotId, position: u64, bytes_max: i32) -> Result<(u64, Bytes), ErrorCode> {
        let file = self.state.borrow().log.iter().flat_map(|log| log.snapshots()).find(|file| file.id == id).copied();
        let size = file.filter(|_| id != SnapshotId::BOOTSTRAP).ok_or(ErrorCode::SnapshotNotFound)?.bytes;
        if position >= size {
            return Err(ErrorCode::PositionOutOfRange);
        }
        let path = self.dir.join(id.file_name());
        let mut bytes = vec![0; (size - position).min(bytes_max.clamp(1, RESPONSE_BYTES_MAX) as u64) as usize];
        let read = runtime::blocking(move || {
            let len = File::open(&path, OpenMode::Read)?.read_at(&mut bytes, position)?;
            Ok((size, Bytes::from(bytes).slice(..len)))
        });
        read.await.map_err(|error: std::io::Error| {
            tracing::error!(dir = %self.dir.display(), %error, "cannot read the metadata snapshot {}", id.file_name());
            ErrorCode::SnapshotNotFound
        })
    }
}

/// Consumes the request, so that a waiting fetch holds no receive buffer.
fn read_fetch(request: FetchRequest) -> Result<Fetch, ErrorCode> {
    let topic = only(request.topics.iter()).filter(|topic| topic.topic_id == Uuid::ONE);
    let partition = topic.and_then(|topic| only(topic.partitions.iter())).filter(|it| it.partition == 0);
    let (partition, wait_ms) = partition.zip(request.max_wait_ms.try_into().ok()).ok_or(ErrorCode::InvalidRequest)?;
    Ok(Fetch {
        epoch: LeaderEpoch(partition.current_leader_epoch),
        // A version has one of the two fields; the other is -1.
        replica: key(request.replica_id.max(request.replica_state.replica_id), partition.replica_directory_id),
        log_end: position(partition.last_fetched_epoch, partition.fetch_offset),
        high_watermark: Some(Offset(partition.high_watermark)).filter(|offset| offset.0 >= 0),
        max_wait: Duration::from_millis(wait_ms),
    })
}

async fn read_planned(planned: Result<LogRead, ReadError>) -> Result<Bytes, Box<dyn std::error::Error>> {
    let plan = match planned? {
        LogRead::Cached(bytes) => return Ok(bytes),
        LogRead::Stored(read) => match *read {
            Read::Ready(plan) => plan,
            Read::Lookup(lookup) => lookup.run().await?,
        },
    };
    // An empty response would tell the replica that it has everything.
    let range = plan.range.ok_or("the segment lacks the records")?;
    Ok(range.file.read(range.position, range.len as usize).await?)
}
