//! How a repair asks other replicas for records, and how they answer.
//!
//! The request is a consumer's fetch with a special rack, which Apache Kafka and older releases serve as such. This release
//! answers it in any role, also while the replica is offline, and skips its own damage.

use crate::partition::Fetched;
use crate::shard::Shard;
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode, Offset, TopicIdPartition};
use corelog_log::recovery::repair::starts_with_intact_batch;
use corelog_protocol::Records;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use corelog_protocol::messages::fetch_response::PartitionData;
use std::ops::Range;
use std::rc::Rc;

pub const REPAIR_RACK: &str = "corelog-repair";
const FETCH_BYTES: i32 = 1 << 20;
/// The last stable offset that a damaged replica reports.
const DAMAGED: i64 = -1;

/// What one replica has of a range.
pub(super) enum Answer {
    /// Its first intact batches from there on, which may lie beyond the range; none if it has none.
    Records { records: Bytes, is_healthy: bool },
    /// It will not serve them: they are in its remote tier, or this broker may not read the topic.
    Refused,
    /// It is away, or cannot tell.
    Unknown,
}

pub(super) async fn ask(shard: &Shard, broker: BrokerId, id: TopicIdPartition, wanted: &Range<Offset>) -> Answer {
    let mut data = fetch(shard, broker, id, wanted.start).await;
    if data.as_ref().is_some_and(|it| it.error_code == ErrorCode::OffsetOutOfRange.code()) {
        // Its log may start inside the range, and an error does not say where.
        data = fetch(shard, broker, id, wanted.end.plus(-1)).await;
        if let Some(start) = data.as_ref().filter(|it| it.error_code == 0).map(|it| Offset(it.log_start_offset)) {
            data = fetch(shard, broker, id, start.max(wanted.start)).await;
        }
    }
    let Some(PartitionData { error_code, last_stable_offset, records, .. }) = data else { return Answer::Unknown };
    let records = if let Some(Records::Bytes(records)) = records { records } else { Bytes::new() };
    match ErrorCode::from_wire(error_code) {
        ErrorCode::None if !starts_with_intact_batch(&records) => Answer::Unknown,
        ErrorCode::None | ErrorCode::OffsetOutOfRange => {
            Answer::Records { records, is_healthy: last_stable_offset != DAMAGED }
        }
        ErrorCode::OffsetMovedToTieredStorage | ErrorCode::TopicAuthorizationFailed => Answer::Refused,
        _ => Answer::Unknown,
    }
}

async fn fetch(shard: &Shard, broker: BrokerId, id: TopicIdPartition, offset: Offset) -> Option<PartitionData> {
    let partition = FetchPartition {
        partition: id.partition,
        fetch_offset: offset.0,
        partition_max_bytes: FETCH_BYTES,
        ..Default::default()
    };
    let topic = FetchTopic { topic_id: id.topic_id, partitions: vec![partition].into(), ..Default::default() };
    let request = FetchRequest { topics: vec![topic].into(), rack_id: REPAIR_RACK.into(), ..Default::default() };
    // A broker that is gone would cost a timeout.
    shard.with_image(|image| image.broker(broker).is_some_and(|it| !it.fenced)).then_some(())?;
    let timeout = shard.live().replication.socket_timeout;
    let response = shard.cluster.send_to_broker(shard, broker, &request, timeout).await.ok()?;
    response.responses.into_iter().flat_map(|topic| topic.partitions).next()
}

/// On the partition's core.
pub async fn read_for_repair(shard: Rc<Shard>, id: TopicIdPartition, offset: Offset) -> Fetched {
    let Some(partition) = shard.partition(&id) else { return Fetched::failed(shard.why_absent(&id)) };
    let offset = offset.max(partition.start_offset());
    let read =
        if offset < partition.local_start_offset() { Ok(Bytes::new()) } else { partition.read_intact(offset).await };
    let (error, records) = match read {
        _ if partition.with_log(|log| log.is_remote(offset)) => (ErrorCode::OffsetMovedToTieredStorage, Bytes::new()),
        Ok(records) if records.is_empty() => (ErrorCode::OffsetOutOfRange, records),
        Ok(records) => (ErrorCode::None, records),
        Err(_) => (ErrorCode::KafkaStorageError, Bytes::new()),
    };
    let last_stable_offset =
        if partition.with_log(|log| log.is_damaged()) { DAMAGED } else { partition.last_stable_offset().0 };
    Fetched { last_stable_offset, remote: Some(Box::new(records)), ..Fetched::failed(error) }
}
