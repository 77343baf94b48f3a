//! Where a follower starts whose next records the leader has only in the remote tier, and with what state.

use super::RemoteLogs;
use super::metadata::on_first_core;
use crate::partition::{EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD};
use crate::shard::Shard;
use crate::shard::leader_client::{LeaderClient, RequestError};
use corelog_base::{BrokerId, LeaderEpoch, Offset, TopicIdPartition, TopicPartition};
use corelog_cluster::peer::leader::{Leader, check};
use corelog_cluster::replication::FetchPosition;
use corelog_log::format::epochs::Epochs;
use corelog_log::format::snapshot;
use corelog_log::tiered::RemotePrefix;
use corelog_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use corelog_remote_storage::{ErrorKind, IndexType, RemoteSegment, StorageError};
use std::rc::Rc;
use std::sync::Arc;

/// So many overlapping segments are compared with the leader's log.
const CANDIDATES_MAX: usize = 8;

/// A fetch that got OFFSET_MOVED_TO_TIERED_STORAGE.
pub struct PrefixRequest {
    pub id: TopicIdPartition,
    pub name: TopicPartition,
    pub leader: BrokerId,
    pub position: FetchPosition,
    /// The leader's log start offset.
    pub log_start: Offset,
}

/// The state at the end of a remote segment that reaches the leader's local records.
pub(in crate::shard) async fn find_prefix(shard: &Rc<Shard>, request: &PrefixRequest) -> Result<RemotePrefix, String> {
    let logs = shard.shared.remote_logs.get().ok_or("tiered storage is off on this broker")?;
    let found = build_prefix(shard, logs, request).await;
    logs.status.count(request.id.topic_id, |counts| {
        counts.restarts += 1;
        counts.restart_errors += u64::from(found.is_err());
    });
    found
}

async fn build_prefix(
    shard: &Rc<Shard>,
    logs: &Arc<RemoteLogs>,
    request: &PrefixRequest,
) -> Result<RemotePrefix, String> {
    let PrefixRequest { id, position, log_start, .. } = *request;
    let topic = (*request.name.topic).into();
    let leader =
        LeaderClient { shard, leader: Leader { id, topic, broker: request.leader, epoch: position.leader_epoch } };
    let wanted = wanted_start(&leader, position).await.map_err(|error| format!("ListOffsets failed: {error}"))?;
    on_first_core(shard, logs, async move |metadata| metadata.catch_up(id).await).await?;
    for (segment, end, last_epoch) in candidates(logs, id, wanted) {
        let is_shared = has_record(&leader, last_epoch, end).await;
        if !is_shared.map_err(|error| format!("OffsetForLeaderEpoch failed: {error}"))? || end <= position.offset {
            continue;
        }
        return read_prefix(logs, &segment, log_start, end).await.map_err(|error| error.to_string());
    }
    let (topic, missing) = (request.name.topic.clone(), wanted.plus(-1));
    // The leader may know the segment only from its snapshot.
    on_first_core(shard, logs, async move |metadata| metadata.fill_gap(id, topic, missing, log_start).await).await?;
    Err(format!("no remote segment of the leader's log reaches offset {wanted}"))
}

/// The state of a log that goes on after `segment`.
pub(super) async fn read_prefix(
    logs: &RemoteLogs,
    segment: &RemoteSegment,
    log_start: Offset,
    end: Offset,
) -> Result<RemotePrefix, StorageError> {
    let read = |index| logs.storage.read_index(segment.clone(), index);
    let (epochs, producers) = (read(IndexType::LeaderEpoch).await?, read(IndexType::ProducerSnapshot).await?);
    let epochs = Epochs::decode(&String::from_utf8_lossy(&epochs)).filter(|_| snapshot::entries(&producers).is_some());
    let malformed = || format!("the indexes of remote segment {} are malformed", segment.start_offset);
    let epochs = epochs.ok_or_else(|| StorageError::new(ErrorKind::Corrupt, malformed()))?;
    Ok(RemotePrefix { log_start, end, epochs, producer_snapshot: producers.to_vec() })
}

/// The leader's first local offset. With KIP-1023 an empty replica leaves out all that is uploaded.
async fn wanted_start(leader: &LeaderClient<'_>, position: FetchPosition) -> Result<Offset, RequestError> {
    let node = leader.shard.shared.identity.node_id;
    if leader.shard.live().remote_log.follows_from_last_tiered
        && position.offset <= position.log_start
        && let Ok(pending @ Offset(1..)) = leader.list_offset(EARLIEST_PENDING_UPLOAD, node).await
    {
        return Ok(pending);
    }
    leader.list_offset(EARLIEST_LOCAL, node).await
}

/// The segments that end at `wanted` or span it, each with its end and its last epoch.
fn candidates(logs: &RemoteLogs, id: TopicIdPartition, wanted: Offset) -> Vec<(RemoteSegment, Offset, LeaderEpoch)> {
    let index = logs.index();
    let Some(segments) = index.segments(id).filter(|_| wanted > Offset::ZERO) else { return Vec::new() };
    let near = segments.covering(wanted.plus(-1)).chain(segments.covering(wanted)).take(CANDIDATES_MAX);
    near.map(|segment| (segments.locate(segment), segment.end, segment.epoch_at(segment.end.plus(-1)))).collect()
}

/// Whether the leader's record before `end` is of `epoch`. All earlier records are then the same too.
async fn has_record(client: &LeaderClient<'_>, epoch: LeaderEpoch, end: Offset) -> Result<bool, RequestError> {
    let leader = &client.leader;
    let partition = OffsetForLeaderPartition {
        partition: leader.id.partition,
        current_leader_epoch: leader.epoch.0,
        leader_epoch: epoch.0,
    };
    let topics = vec![OffsetForLeaderTopic { topic: leader.topic.clone(), partitions: vec![partition] }];
    let replica_id = client.shard.shared.identity.node_id.0;
    let response = client.send(&OffsetForLeaderEpochRequest { replica_id, topics }).await?;
    let Some(answer) = response.topics.first().and_then(|topic| topic.partitions.first()) else { return Ok(false) };
    check(answer.error_code)?;
    Ok(answer.leader_epoch == epoch.0 && answer.end_offset >= end.0)
}
