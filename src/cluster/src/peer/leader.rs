//! The requests with which a node's own services use partitions: ListOffsets, OffsetForLeaderEpoch, Fetch and Produce (pure).

use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use corelog_protocol::messages::fetch_response::PartitionData;
use corelog_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use corelog_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelog_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, ProduceRequest,
    ProduceResponse,
};
use corelog_protocol::{Records, Str};
use corelog_record::FetchedBatches;
use std::time::Duration;

/// The `timestamp` that asks for the end of the log.
pub const LATEST: i64 = -1;
/// The `timestamp` that asks for the log start offset.
pub const EARLIEST: i64 = -2;
const ACKS_ALL: i16 = -1;
/// For a response that lacks the partition.
const MISSING: ErrorCode = ErrorCode::NetworkException;

/// A partition, and where requests for it go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: TopicIdPartition,
    pub topic: Str,
    /// `BrokerId::NONE` during an election.
    pub broker: BrokerId,
    pub epoch: LeaderEpoch,
}

/// An offset of a partition, as ListOffsets finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    LogStart,
    /// A new leader tells it only when it has reached that of its predecessor (KIP-207).
    HighWatermark,
    LastStable,
    /// A time in milliseconds, or one of Kafka's negative markers.
    Timestamp(i64),
}

/// How a fetch without a session reads.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions {
    /// For the first record.
    pub wait: Duration,
    /// A larger first batch still comes whole.
    pub partition_bytes_max: i32,
    pub response_bytes_max: i32,
    pub is_read_committed: bool,
    /// For one partition, the epoch of the record before its fetch offset. The leader then tells if its log has diverged.
    pub last_fetched_epoch: LeaderEpoch,
}

/// A partition's part of a fetch response that has no error.
#[derive(Debug, Default)]
pub struct Fetched {
    /// The last batch may be cut off.
    pub records: Bytes,
    /// The first offset and the producer id of each aborted transaction.
    pub aborted: Vec<(i64, i64)>,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// The log does not have the fetch's `last_fetched_epoch` up to its offset.
    pub is_diverging: bool,
}

impl Leader {
    /// `None` if the partition does not exist.
    pub fn of(image: &MetadataImage, id: &TopicIdPartition) -> Option<Self> {
        Self::in_topic(image.topic_by_id(&id.topic_id)?, id.partition)
    }

    pub fn in_topic(topic: &TopicImage, partition: i32) -> Option<Self> {
        Self::all_in_topic(topic, [partition]).next()
    }

    /// Those of `partitions` that exist. They share one copy of the topic's name.
    pub fn all_in_topic(topic: &TopicImage, partitions: impl IntoIterator<Item = i32>) -> impl Iterator<Item = Self> {
        let name = Str::from(&*topic.name);
        partitions.into_iter().filter_map(move |partition| {
            let (id, state) = (TopicIdPartition { topic_id: topic.id, partition }, topic.partition(partition)?);
            Some(Self { id, topic: name.clone(), broker: state.leader, epoch: state.leader_epoch })
        })
    }

    /// For a caller that keeps an image for long: only another leader fails its requests.
    pub fn in_any_epoch(self) -> Self {
        Self { epoch: LeaderEpoch::UNKNOWN, ..self }
    }
}

impl FetchOptions {
    /// Up to the high watermark, without waiting.
    pub const fn of_bytes(bytes_max: i32) -> Self {
        Self {
            wait: Duration::ZERO,
            partition_bytes_max: bytes_max,
            response_bytes_max: bytes_max,
            is_read_committed: false,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
        }
    }
}

impl Fetched {
    pub fn new(data: PartitionData) -> Result<Self, ErrorCode> {
        check(data.error_code)?;
        Ok(Self {
            records: if let Some(Records::Bytes(records)) = data.records { records } else { Bytes::new() },
            aborted: data.aborted_transactions.iter().flatten().map(|it| (it.first_offset, it.producer_id)).collect(),
            high_watermark: Offset(data.high_watermark),
            last_stable_offset: Offset(data.last_stable_offset),
            is_diverging: data.diverging_epoch.end_offset >= 0,
        })
    }

    /// From the response to a fetch of one partition.
    pub fn only(mut response: FetchResponse) -> Result<Self, ErrorCode> {
        check(response.error_code)?;
        Self::new(response.responses.pop().and_then(|mut topic| topic.partitions.pop()).ok_or(MISSING)?)
    }

    /// `from` is the offset of the fetch.
    pub fn batches(&self, from: Offset, decompressed_bytes_max: usize) -> FetchedBatches {
        FetchedBatches::new(self.records.clone(), from, decompressed_bytes_max).with_aborted(self.aborted.clone())
    }
}

/// An error code as a result.
pub fn check(error_code: i16) -> Result<(), ErrorCode> {
    if error_code == 0 { Ok(()) } else { Err(ErrorCode::from_wire(error_code)) }
}

/// A consumer's request. The partitions of a topic must follow each other.
pub fn list_offsets_request(partitions: &[Leader], spec: OffsetSpec, timeout: Duration) -> ListOffsetsRequest {
    let timestamp = match spec {
        OffsetSpec::LogStart => EARLIEST,
        OffsetSpec::HighWatermark | OffsetSpec::LastStable => LATEST,
        OffsetSpec::Timestamp(timestamp) => timestamp,
    };
    let partition = |leader: &Leader| ListOffsetsPartition {
        partition_index: leader.id.partition,
        current_leader_epoch: leader.epoch.0,
        timestamp,
        ..Default::default()
    };
    let topics = partitions.chunk_by(|a, b| a.id.topic_id == b.id.topic_id).map(|of_topic| ListOffsetsTopic {
        name: of_topic[0].topic.clone(),
        partitions: of_topic.iter().map(partition).collect(),
    });
    ListOffsetsRequest {
        replica_id: BrokerId::NONE.0,
        isolation_level: (spec == OffsetSpec::LastStable).into(),
        topics: topics.collect(),
        timeout_ms: timeout.as_millis() as i32,
    }
}

/// From the response for one partition.
pub fn listed_offset(response: &ListOffsetsResponse) -> Result<Offset, ErrorCode> {
    let listed = response.topics.first().and_then(|topic| topic.partitions.first()).ok_or(MISSING)?;
    check(listed.error_code).map(|()| Offset(listed.offset))
}

/// A consumer's request for partitions of one topic, each with the epoch whose end is wanted.
pub fn epoch_ends_request(epochs: &[(&Leader, LeaderEpoch)]) -> OffsetForLeaderEpochRequest {
    let partitions = epochs.iter().map(|(leader, epoch)| OffsetForLeaderPartition {
        partition: leader.id.partition,
        current_leader_epoch: leader.epoch.0,
        leader_epoch: epoch.0,
    });
    let topic = epochs
        .first()
        .map(|(first, _)| OffsetForLeaderTopic { topic: first.topic.clone(), partitions: partitions.collect() });
    OffsetForLeaderEpochRequest { replica_id: BrokerId::NONE.0, topics: topic.into_iter().collect() }
}

/// For partitions of one topic, each with its fetch offset.
pub fn fetch_request(positions: &[(&Leader, Offset)], options: FetchOptions) -> FetchRequest {
    let partitions = positions.iter().map(|(leader, offset)| FetchPartition {
        partition: leader.id.partition,
        current_leader_epoch: leader.epoch.0,
        fetch_offset: offset.0,
        last_fetched_epoch: options.last_fetched_epoch.0,
        partition_max_bytes: options.partition_bytes_max,
        ..Default::default()
    });
    let topic = positions.first().map(|(first, _)| FetchTopic {
        topic: first.topic.clone(),
        topic_id: first.id.topic_id,
        partitions: partitions.collect(),
    });
    FetchRequest {
        max_wait_ms: options.wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes: options.response_bytes_max,
        isolation_level: options.is_read_committed.into(),
        topics: topic.into_iter().collect(),
        ..Default::default()
    }
}

/// With `acks=all`. The partitions of a topic must follow each other.
pub fn produce_request(batches: &[(Leader, Bytes)], timeout: Duration) -> ProduceRequest {
    let partition = |(leader, batch): &(Leader, Bytes)| PartitionProduceData {
        index: leader.id.partition,
        records: Some(batch.clone()),
    };
    let topics = batches.chunk_by(|a, b| a.0.id.topic_id == b.0.id.topic_id).map(|of_topic| TopicProduceData {
        name: of_topic[0].0.topic.clone(),
        topic_id: of_topic[0].0.id.topic_id,
        partition_data: of_topic.iter().map(partition).collect(),
    });
    let timeout_ms = timeout.as_millis() as i32;
    ProduceRequest { transactional_id: None, acks: ACKS_ALL, timeout_ms, topic_data: topics.collect() }
}

/// The base offset of a partition's batch. Older versions name a topic, and newer ones have its id.
pub fn appended_at(response: &ProduceResponse, leader: &Leader) -> Result<Offset, ErrorCode> {
    let topic = response.responses.iter().find(|it| it.topic_id == leader.id.topic_id || it.name == leader.topic);
    let result = topic.and_then(|topic| topic.partition_responses.iter().find(|it| it.index == leader.id.partition));
    result.map_or(Err(MISSING), |result| check(result.error_code).map(|()| Offset(result.base_offset)))
}
