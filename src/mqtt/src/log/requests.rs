//! Requests to the leaders of partitions.

use super::{Chunk, Position, Positions};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, within};
use corelog_base::local::join_all;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicIdPartition};
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelog_protocol::messages::fetch_response::PartitionData;
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelog_protocol::messages::{FetchRequest, ListOffsetsRequest, WriteTxnMarkersRequest};
use corelog_protocol::{Records, Str};
use corelog_ring::runtime;
use std::collections::BTreeMap;
use std::time::Duration;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const CONSUMER: i32 = -1;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
/// Beyond the time for which a request waits on purpose.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const PARTITION_BYTES_MAX: i32 = 256 << 10;
const RESPONSE_BYTES_MAX: i32 = 1 << 20;

/// An offset at one end of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    LogStart,
    LastStable,
    HighWatermark,
}

/// Where requests for a partition go.
pub(super) struct Leader {
    pub broker: BrokerId,
    pub epoch: i32,
    pub topic: Str,
}

/// `None` if the partition does not exist. Its broker is `BrokerId::NONE` during an election.
pub(super) fn leader(context: &Context, id: &TopicIdPartition) -> Option<Leader> {
    context.node.with_image(|image| {
        let topic = image.topic_by_id(&id.topic_id)?;
        let partition = topic.partition(id.partition)?;
        Some(Leader { broker: partition.leader, epoch: partition.leader_epoch.0, topic: Str::from(&*topic.name) })
    })
}

/// The leader epoch, if this broker leads the partition.
pub fn own_leader_epoch(context: &Context, id: &TopicIdPartition) -> Option<LeaderEpoch> {
    leader(context, id).filter(|it| it.broker == context.broker_id()).map(|it| LeaderEpoch(it.epoch))
}

/// Warns of an error that a retry or an election does not cure.
pub(super) fn report(action: &str, topic: &str, error: ErrorCode) {
    match error {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
            tracing::warn!(
                topic,
                %error,
                "MQTT cannot {action} on another broker: make the brokers' principal a super user"
            );
        }
        _ => tracing::debug!(topic, %error, "MQTT cannot {action}"),
    }
}

/// A fetch without a session, for partitions of one topic.
pub(super) fn fetch_request(topic: Str, positions: &[(Position, i32)], wait: Duration) -> FetchRequest {
    let partitions = positions.iter().map(|(position, leader_epoch)| FetchPartition {
        partition: position.partition.partition,
        current_leader_epoch: *leader_epoch,
        fetch_offset: position.offset.0,
        partition_max_bytes: PARTITION_BYTES_MAX,
        ..Default::default()
    });
    let topic_id = positions.first().map(|(position, _)| position.partition.topic_id).unwrap_or_default();
    FetchRequest {
        max_wait_ms: wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: RESPONSE_BYTES_MAX,
        isolation_level: READ_COMMITTED,
        topics: vec![FetchTopic { topic, topic_id, partitions: partitions.collect() }].into(),
        ..Default::default()
    }
}

/// One partition's part of a fetch response. After an offset that is out of range, the chunk is empty and ends at the
/// nearest one that is in range.
pub(super) async fn chunk_of(context: &Context, from: Position, data: PartitionData) -> Result<Chunk, ErrorCode> {
    let Position { partition, offset } = from;
    match ErrorCode::from_wire(data.error_code) {
        ErrorCode::None => {}
        error @ ErrorCode::OffsetOutOfRange => {
            let start = offset_at(context, partition, Bound::LogStart).await.map_err(|_| error)?;
            let end = offset_at(context, partition, Bound::HighWatermark).await.map_err(|_| error)?;
            let mut chunk = Chunk::empty(partition, offset, offset.min(end).max(start));
            chunk.removed = start.since(offset).max(0).unsigned_abs();
            return Ok(chunk);
        }
        error => return Err(error),
    }
    let Some(Records::Bytes(bytes)) = data.records else { return Ok(Chunk::empty(partition, offset, offset)) };
    let is_compressed = Chunk::is_compressed(&bytes);
    let decode = move || Chunk::decode(partition, offset, &bytes, data.aborted_transactions.unwrap_or_default());
    Ok(if is_compressed { runtime::blocking_for_requests(decode).await } else { decode() })
}

/// The records from a position on, without waiting for new ones. `None` if the partition does not exist.
pub async fn read(context: &Context, from: Position) -> Result<Option<Chunk>, Unavailable> {
    let attempts = async {
        loop {
            let Leader { broker, epoch, topic } = leader(context, &from.partition)?;
            let request = fetch_request(topic.clone(), &[(from, epoch)], Duration::ZERO);
            let response = context.client.send(broker, &request, REQUEST_TIMEOUT).await.ok();
            if let Some(data) = response.and_then(|mut response| response.responses.pop()?.partitions.pop()) {
                match chunk_of(context, from, data).await {
                    Ok(chunk) => return Some(chunk),
                    Err(error) => report("read", &topic, error),
                }
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}

/// One of the bounds of a partition.
pub async fn offset_at(context: &Context, partition: TopicIdPartition, bound: Bound) -> Result<Offset, Unavailable> {
    offsets_at(context, vec![partition], bound).await?.remove(&partition).ok_or(Unavailable)
}

/// The same for partitions of one topic. Those that no longer exist are left out.
pub(super) async fn offsets_at(
    context: &Context,
    partitions: Vec<TopicIdPartition>,
    bound: Bound,
) -> Result<Positions, Unavailable> {
    let attempts = async {
        let mut found = Positions::new();
        loop {
            let mut by_leader: BTreeMap<BrokerId, Vec<(TopicIdPartition, Leader)>> = BTreeMap::new();
            for id in partitions.iter().filter(|id| !found.contains_key(id)) {
                leader(context, id).into_iter().for_each(|it| by_leader.entry(it.broker).or_default().push((*id, it)));
            }
            let wanted = found.len() + by_leader.values().map(Vec::len).sum::<usize>();
            let requests = by_leader.values().map(|led| Box::pin(list_offsets(context, led, bound)));
            found.extend(join_all(requests.collect()).await.into_iter().flatten());
            if found.len() >= wanted {
                return found;
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}

/// One request for partitions of one topic and leader. Those that fail are left out.
pub(super) async fn list_offsets(context: &Context, led: &[(TopicIdPartition, Leader)], bound: Bound) -> Positions {
    let Some((first, Leader { broker, topic, .. })) = led.first() else { return Positions::new() };
    let partitions = led.iter().map(|(id, leader)| ListOffsetsPartition {
        partition_index: id.partition,
        current_leader_epoch: leader.epoch,
        timestamp: if bound == Bound::LogStart { EARLIEST } else { LATEST },
        ..Default::default()
    });
    let request = ListOffsetsRequest {
        replica_id: CONSUMER,
        isolation_level: if bound == Bound::LastStable { READ_COMMITTED } else { READ_UNCOMMITTED },
        topics: vec![ListOffsetsTopic { name: topic.clone(), partitions: partitions.collect() }],
        timeout_ms: REQUEST_TIMEOUT.as_millis() as i32,
    };
    let response = context.client.send(*broker, &request, REQUEST_TIMEOUT).await.unwrap_or_default();
    let mut found = Positions::new();
    for answer in response.topics.into_iter().flat_map(|topic| topic.partitions) {
        match ErrorCode::from_wire(answer.error_code) {
            ErrorCode::None => {
                _ = found
                    .insert(TopicIdPartition { partition: answer.partition_index, ..*first }, Offset(answer.offset))
            }
            error => report("list offsets", topic, error),
        }
    }
    found
}

/// Makes a partition refuse all further batches of one of the listener's producers, as a transaction coordinator fences
/// a producer: with an abort marker of the next epoch. Consumers see no record. When this returns, the marker is
/// committed.
pub async fn fence_producer(
    context: &Context,
    partition: TopicIdPartition,
    producer: ProducerId,
) -> Result<(), Unavailable> {
    let attempts = async {
        while let Some(Leader { broker, topic, .. }) = leader(context, &partition) {
            let marker = WritableTxnMarker {
                producer_id: producer.0,
                producer_epoch: 1,
                topics: vec![WritableTxnMarkerTopic {
                    name: topic.clone(),
                    partition_indexes: vec![partition.partition],
                }],
                ..Default::default()
            };
            let request = WriteTxnMarkersRequest { markers: vec![marker] };
            let response = context.client.send(broker, &request, REQUEST_TIMEOUT).await.ok();
            match response.and_then(|mut it| it.markers.pop()?.topics.pop()?.partitions.pop()) {
                Some(result) if result.error_code == 0 => return,
                Some(result) => report("fence a producer", &topic, ErrorCode::from_wire(result.error_code)),
                None => {}
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}
