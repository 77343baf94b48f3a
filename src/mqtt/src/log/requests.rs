//! Requests to the leaders of partitions.

use super::{Chunk, Position, Positions};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off, within};
use corelog_base::local::join_all;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerId, TopicIdPartition};
use corelog_cluster::peer::leader::{FetchOptions, Fetched, Leader, OffsetSpec, check, list_offsets_request};
use corelog_protocol::messages::WriteTxnMarkersRequest;
use corelog_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use corelog_ring::runtime;
use corelog_server::local::{PartitionError, REQUEST_TIMEOUT};
use std::collections::BTreeMap;

pub(super) const FETCH: FetchOptions =
    FetchOptions { partition_bytes_max: 256 << 10, is_read_committed: true, ..FetchOptions::of_bytes(1 << 20) };
/// A larger batch is skipped.
const BATCH_BYTES_MAX: usize = 128 << 20;

/// `None` if the partition does not exist.
pub(super) fn leader(context: &Context, id: &TopicIdPartition) -> Option<Leader> {
    context.node.with_image(|image| Leader::of(image, id))
}

/// The leader epoch, if this broker leads the partition.
pub fn own_leader_epoch(context: &Context, id: &TopicIdPartition) -> Option<LeaderEpoch> {
    leader(context, id).filter(|it| it.broker == context.broker_id()).map(|it| it.epoch)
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

/// One partition's part of a fetch response. After an offset that is out of range, the chunk is empty and ends at the
/// nearest one that is in range.
pub(super) async fn chunk_of(
    context: &Context,
    Position { partition, offset }: Position,
    fetched: Result<Fetched, ErrorCode>,
) -> Result<Chunk, ErrorCode> {
    if let Err(error @ ErrorCode::OffsetOutOfRange) = fetched {
        let start = offset_at(context, partition, OffsetSpec::LogStart).await.map_err(|_| error)?;
        let end = offset_at(context, partition, OffsetSpec::HighWatermark).await.map_err(|_| error)?;
        let mut chunk = Chunk::empty(partition, offset, offset.min(end).max(start));
        chunk.removed = start.since(offset).max(0).unsigned_abs();
        return Ok(chunk);
    }
    let batches = fetched?.batches(offset, BATCH_BYTES_MAX);
    let is_compressed = batches.has_compression();
    let decode = move || Chunk::decode(partition, batches);
    Ok(if is_compressed { runtime::blocking_for_requests(decode).await } else { decode() })
}

/// The records from a position on, without waiting for new ones. `None` if the partition does not exist.
pub async fn read(context: &Context, from: Position) -> Result<Option<Chunk>, Unavailable> {
    let attempts = async {
        loop {
            let leader = leader(context, &from.partition)?;
            let fetched = context.client.read(&leader, from.offset, FETCH).await.map_err(|error| match error {
                PartitionError::Refused(code) => code,
                PartitionError::NoLeader | PartitionError::Request(_) => ErrorCode::NetworkException,
            });
            match chunk_of(context, from, fetched).await {
                Ok(chunk) => return Some(chunk),
                Err(error) => report("read", &leader.topic, error),
            }
            back_off().await;
        }
    };
    within(OPERATION_TIMEOUT, attempts).await
}

/// One of the bounds of a partition.
pub async fn offset_at(
    context: &Context,
    partition: TopicIdPartition,
    spec: OffsetSpec,
) -> Result<Offset, Unavailable> {
    offsets_at(context, vec![partition], spec).await?.remove(&partition).ok_or(Unavailable)
}

/// The same for partitions of one topic. Those that no longer exist are left out.
pub(super) async fn offsets_at(
    context: &Context,
    partitions: Vec<TopicIdPartition>,
    spec: OffsetSpec,
) -> Result<Positions, Unavailable> {
    let attempts = async {
        let mut found = Positions::new();
        loop {
            let mut by_leader: BTreeMap<BrokerId, Vec<Leader>> = BTreeMap::new();
            for id in partitions.iter().filter(|id| !found.contains_key(id)) {
                leader(context, id).into_iter().for_each(|it| by_leader.entry(it.broker).or_default().push(it));
            }
            let wanted = found.len() + by_leader.values().map(Vec::len).sum::<usize>();
            let requests = by_leader.values().map(|led| Box::pin(list_offsets(context, led, spec)));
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
pub(super) async fn list_offsets(context: &Context, led: &[Leader], spec: OffsetSpec) -> Positions {
    let Some(Leader { id, broker, topic, .. }) = led.first() else { return Positions::new() };
    let request = list_offsets_request(led, spec, REQUEST_TIMEOUT);
    let response = context.client.send(*broker, &request, REQUEST_TIMEOUT).await.unwrap_or_default();
    let mut found = Positions::new();
    for listed in response.topics.into_iter().flat_map(|topic| topic.partitions) {
        let partition = TopicIdPartition { partition: listed.partition_index, ..*id };
        match check(listed.error_code) {
            Ok(()) => _ = found.insert(partition, Offset(listed.offset)),
            Err(error) => report("list offsets", topic, error),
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
