//! The Kafka requests that workloads share: topics, produce and fetch.

mod batch;

pub use crate::codec::{frame, invalid, parse, sized_parts};
pub use batch::{Codec, batch, compress, keyed_batch, keyed_from, packed_text, text, transactional_batch};

use crate::socket::Socket;
use bytes::Bytes;
use corelog::protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, FetchRequest, FetchResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ListOffsetsRequest, ListOffsetsResponse, ProduceRequest, ProduceResponse, create_partitions_request,
    create_topics_request, delete_topics_request, fetch_request, incremental_alter_configs_request,
    list_offsets_request, produce_request,
};
use corelog::protocol::{ApiKey, Records, Str};
use corelog::record::batches;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Of the produce requests below.
pub const PRODUCE_VERSION: i16 = 9;
/// Of the fetches below.
pub const FETCH_VERSION: i16 = 12;
const CREATE_VERSION: i16 = 5;
/// How long the leaders of a topic may take: Apache Kafka on a busy machine takes a minute for thousands of partitions.
const LEADERS_MAX: Duration = Duration::from_secs(180);
const PARTITIONS_VERSION: i16 = 1;
/// Brokers refuse 10,000 at once: that is more than a batch of their metadata log may hold.
const PARTITIONS_AT_ONCE: i32 = 5000;
const DELETE_VERSION: i16 = 5;
const OFFSETS_VERSION: i16 = 2;
const ALTER_VERSION: i16 = 0;
/// `ConfigResource.Type.TOPIC`.
const TOPIC_RESOURCE: i8 = 2;

/// One request on a connection of its own.
pub fn call(address: SocketAddr, frame: &[u8]) -> io::Result<Vec<u8>> {
    let mut socket = Socket::connect(address)?;
    socket.tcp().set_read_timeout(Some(Duration::from_secs(120)))?;
    socket.write_all(frame)?;
    socket.read_frame()
}

/// A topic name not used before.
pub fn fresh_topic(prefix: &str) -> String {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    format!("bench-{prefix}-{}", now.map_or(0, |d| d.as_micros()))
}

/// Creates a topic with large segments; replication factor 1.
pub fn create_topic(address: SocketAddr, name: &str, partitions: i32) -> io::Result<()> {
    create_topic_with(address, name, partitions, &[])
}

/// The same with configurations of its own. Its records are of long ago, and nevertheless kept. When it returns, all
/// partitions have their leader.
pub fn create_topic_with(address: SocketAddr, name: &str, partitions: i32, own: &[(&str, &str)]) -> io::Result<()> {
    create_replicated_topic(address, name, partitions, 1, own)
}

/// The same with a replication factor.
pub fn create_replicated_topic(
    address: SocketAddr,
    name: &str,
    partitions: i32,
    replication_factor: i16,
    own: &[(&str, &str)],
) -> io::Result<()> {
    let configs = std::collections::BTreeMap::from_iter([("retention.ms", "-1")].iter().chain(own).copied());
    let configs = configs.iter().map(|(key, value)| create_topics_request::CreatableTopicConfig {
        name: (*key).into(),
        value: Some((*value).into()),
    });
    let at_first = partitions.min(PARTITIONS_AT_ONCE);
    let topic = create_topics_request::CreatableTopic {
        name: name.into(),
        num_partitions: at_first,
        replication_factor,
        configs: configs.collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 100_000, ..Default::default() };
    let reply = call(address, &frame(ApiKey::CreateTopics, CREATE_VERSION, &request)?)?;
    let reply: CreateTopicsResponse = parse(ApiKey::CreateTopics, CREATE_VERSION, &reply)?;
    match reply.topics.first() {
        Some(topic) if topic.error_code == 0 => {}
        topic => return Err(io::Error::other(format!("create {name}: {topic:?}"))),
    }
    let mut there = at_first;
    while there < partitions {
        there = partitions.min(there + PARTITIONS_AT_ONCE);
        more_partitions(address, name, there)?;
    }
    let mut leaders = crate::leaders::of_topic(address, name, partitions)?.into_iter();
    leaders.try_for_each(|(leader, led)| await_leaders(leader, name, led.into_iter()))
}

/// Raises the number of a topic's partitions.
fn more_partitions(address: SocketAddr, name: &str, count: i32) -> io::Result<()> {
    let topic = create_partitions_request::CreatePartitionsTopic { name: name.into(), count, assignments: None };
    let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 100_000, validate_only: false };
    let (api, version) = (ApiKey::CreatePartitions, PARTITIONS_VERSION);
    let reply: CreatePartitionsResponse = parse(api, version, &call(address, &frame(api, version, &request)?)?)?;
    match reply.results.first() {
        Some(topic) if topic.error_code == 0 => Ok(()),
        topic => Err(io::Error::other(format!("cannot add partitions to {name}: {topic:?}"))),
    }
}

/// Returns when the broker leads these partitions.
pub fn await_leaders(address: SocketAddr, name: &str, partitions: impl Iterator<Item = i32>) -> io::Result<()> {
    let asked = partitions.map(|partition_index| list_offsets_request::ListOffsetsPartition {
        partition_index,
        timestamp: -1,
        ..Default::default()
    });
    let topic = list_offsets_request::ListOffsetsTopic { name: name.into(), partitions: asked.collect() };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let frame = frame(ApiKey::ListOffsets, OFFSETS_VERSION, &request)?;
    let begun = Instant::now();
    loop {
        let reply: ListOffsetsResponse = parse(ApiKey::ListOffsets, OFFSETS_VERSION, &call(address, &frame)?)?;
        let wrong = reply.topics.iter().flat_map(|t| &t.partitions).find(|p| p.error_code != 0);
        match wrong {
            None => return Ok(()),
            Some(p) if begun.elapsed() > LEADERS_MAX => {
                return Err(io::Error::other(format!("{name} has no leader: error {}", p.error_code)));
            }
            Some(_) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
}

/// Sets a configuration of topics.
pub fn set_topic_config(address: SocketAddr, topics: &[String], key: &str, value: &str) -> io::Result<()> {
    let resources = topics.iter().map(|topic| incremental_alter_configs_request::AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.as_str().into(),
        configs: vec![incremental_alter_configs_request::AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.into()),
        }],
    });
    let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: false };
    let (api, version) = (ApiKey::IncrementalAlterConfigs, ALTER_VERSION);
    let reply: IncrementalAlterConfigsResponse = parse(api, version, &call(address, &frame(api, version, &request)?)?)?;
    match reply.responses.iter().find(|one| one.error_code != 0) {
        None => Ok(()),
        Some(one) => Err(io::Error::other(format!("{key}={value}: {one:?}"))),
    }
}

/// Deletes a topic.
pub fn delete_topic(address: SocketAddr, name: &str) -> io::Result<()> {
    let request = DeleteTopicsRequest {
        topics: vec![delete_topics_request::DeleteTopicState::default(); 0],
        topic_names: vec![name.into()],
        timeout_ms: 100_000,
    };
    let reply = call(address, &frame(ApiKey::DeleteTopics, DELETE_VERSION, &request)?)?;
    let reply: DeleteTopicsResponse = parse(ApiKey::DeleteTopics, DELETE_VERSION, &reply)?;
    match reply.responses.first() {
        Some(topic) if topic.error_code == 0 => Ok(()),
        topic => Err(io::Error::other(format!("delete {name}: {topic:?}"))),
    }
}

/// A produce request of one batch to one partition.
pub fn produce_request(
    topic: &str,
    partition: i32,
    acks: i16,
    transactional_id: Option<&str>,
    batch: Bytes,
) -> ProduceRequest {
    produce_batches(topic, acks, transactional_id, [(partition, batch)])
}

/// A produce request with one batch for each of several partitions.
pub fn produce_batches(
    topic: &str,
    acks: i16,
    transactional_id: Option<&str>,
    batches: impl IntoIterator<Item = (i32, Bytes)>,
) -> ProduceRequest {
    let partition = |(index, batch)| produce_request::PartitionProduceData { index, records: Some(batch) };
    let topic = produce_request::TopicProduceData {
        name: topic.into(),
        partition_data: batches.into_iter().map(partition).collect(),
        ..Default::default()
    };
    let transactional_id = transactional_id.map(Str::from);
    ProduceRequest { transactional_id, acks, timeout_ms: 30_000, topic_data: vec![topic].into() }
}

/// Such a request as a frame, without a transaction.
pub fn produce(topic: &str, partition: i32, acks: i16, batch: Bytes) -> io::Result<Vec<u8>> {
    frame(ApiKey::Produce, PRODUCE_VERSION, &produce_request(topic, partition, acks, None, batch))
}

/// The error code of the first partition of a produce reply, found without decoding it; 0 is none. What is no such reply has
/// the code of `CORRUPT_MESSAGE`.
pub fn produced_error(head: &[u8]) -> i16 {
    // Correlation id, tagged fields, number of topics.
    error_after_topic(head, 6).unwrap_or(NO_REPLY)
}

/// The same of a fetch reply.
pub fn fetched_error(head: &[u8]) -> i16 {
    // Correlation id, tagged fields, throttle time; then the request's own code, session, number of topics.
    match code_at(head, 9) {
        Some(0) => error_after_topic(head, 16).unwrap_or(NO_REPLY),
        Some(code) => code,
        None => NO_REPLY,
    }
}

/// CORRUPT_MESSAGE.
const NO_REPLY: i16 = 2;

fn code_at(head: &[u8], at: usize) -> Option<i16> {
    Some(i16::from_be_bytes(head.get(at..at + 2)?.try_into().ok()?))
}

/// A topic's name, the number of its partitions, the first partition's index and its error code.
fn error_after_topic(head: &[u8], mut at: usize) -> Option<i16> {
    let mut varint = || {
        let (mut value, mut shift) = (0_usize, 0);
        loop {
            let byte = *head.get(at)?;
            at += 1;
            value |= usize::from(byte & 0x7f) << shift;
            shift += 7;
            if byte < 0x80 || shift > 28 {
                return Some(value);
            }
        }
    };
    let name = varint()?.checked_sub(1)?;
    at += name;
    // Up to 10,000 partitions: three bytes at most.
    while *head.get(at)? >= 0x80 {
        at += 1;
    }
    code_at(head, at + 1 + 4)
}

/// The error of a produce reply, if any.
pub fn check_produced(reply: &[u8]) -> io::Result<()> {
    check_produce_response(&parse(ApiKey::Produce, PRODUCE_VERSION, reply)?)
}

/// The first error of any partition.
pub fn check_produce_response(reply: &ProduceResponse) -> io::Result<()> {
    let codes = reply.responses.iter().flat_map(|topic| &topic.partition_responses).map(|p| p.error_code);
    match codes.into_iter().find(|&code| code != 0) {
        Some(code) => Err(io::Error::other(format!("produce failed with error {code}"))),
        None => Ok(()),
    }
}

/// A fetch of up to `bytes` of one partition from `offset`, without a session.
pub fn fetch(topic: &str, partition: i32, offset: i64, bytes: i32) -> io::Result<Vec<u8>> {
    frame(ApiKey::Fetch, FETCH_VERSION, &fetch_request(topic, [(partition, offset)], bytes))
}

/// A fetch without a session of up to `bytes` from each partition and offset, otherwise with a consumer's defaults.
pub fn fetch_request(topic: &str, offsets: impl IntoIterator<Item = (i32, i64)>, bytes: i32) -> FetchRequest {
    let partition = |(partition, offset)| fetch_request::FetchPartition {
        partition,
        current_leader_epoch: -1,
        fetch_offset: offset,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: bytes,
        ..Default::default()
    };
    let partitions = offsets.into_iter().map(partition).collect();
    let topic = fetch_request::FetchTopic { topic: topic.into(), partitions, ..Default::default() };
    FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 50 << 20,
        session_id: 0,
        session_epoch: -1,
        topics: Some(topic).into_iter().filter(|topic| !topic.partitions.is_empty()).collect(),
        ..Default::default()
    }
}

/// Bytes of records one such fetch brings.
pub fn fetched_bytes(address: SocketAddr, request: &[u8]) -> io::Result<usize> {
    let reply: FetchResponse = parse(ApiKey::Fetch, FETCH_VERSION, &call(address, request)?)?;
    let partitions = reply.responses.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|p| p.records.as_ref().map_or(0, |records| records.len())).sum())
}

/// The offset after the last whole batch of a fetch reply; `None` when it brings none.
pub fn end_of_fetched(reply: &[u8]) -> io::Result<Option<i64>> {
    let reply: FetchResponse = parse(ApiKey::Fetch, FETCH_VERSION, reply)?;
    let partitions = reply.responses.iter().flat_map(|topic| &topic.partitions);
    let ends = partitions.filter_map(|p| match &p.records {
        Some(Records::Bytes(bytes)) => {
            batches(bytes).map_while(Result::ok).map(|batch| batch.header().next_offset().0).last()
        }
        _ => None,
    });
    Ok(ends.max())
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog::protocol::messages::RequestHeader;
    use corelog::protocol::{Decoder, Message, decode_all, encode_to_bytes};
    use corelog::record::BatchView;

    #[test]
    fn packed_batches_are_sound_and_smaller() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let (batch, records) = packed_text(100_000, 1000, codec).unwrap();
            assert_eq!(records, 101, "{codec:?}");
            let view = BatchView::parse_checked(&batch).unwrap();
            assert_eq!((view.header().count(), view.size()), (101, batch.len()), "{codec:?}");
            assert!(batch.len() < 90_000, "{codec:?}: {}", batch.len());
        }
    }

    #[test]
    fn a_produce_frame_says_its_size_and_holds_one_sound_batch() {
        let sent = batch(3, 100);
        let frame = produce("load", 7, 1, sent.clone()).unwrap();
        let (size, rest) = frame.split_at(4);
        assert_eq!(u32::from_be_bytes(size.try_into().unwrap()) as usize, rest.len());
        let mut decoder = Decoder::new(Bytes::copy_from_slice(rest));
        let header_version = ApiKey::Produce.request_header_version(PRODUCE_VERSION);
        let header = RequestHeader::decode(&mut decoder, header_version).unwrap();
        assert_eq!((header.request_api_key, header.request_api_version), (0, PRODUCE_VERSION));
        let request: ProduceRequest = decode_all(decoder.rest(), PRODUCE_VERSION).unwrap();
        assert_eq!(request.acks, 1);
        let topic = request.topic_data.iter().next().unwrap();
        assert_eq!(&*topic.name, "load");
        assert_eq!(topic.partition_data.iter().next().unwrap().index, 7);
        let view = BatchView::parse_checked(&sent).unwrap();
        assert_eq!(view.records().count(), 3);
    }

    /// A reply without its size, as the wire has it.
    fn reply<M: Message>(version: i16, body: &M) -> Vec<u8> {
        [&[0, 0, 0, 1, 0][..], &encode_to_bytes(body, version).unwrap()].concat()
    }

    #[test]
    fn error_codes_are_found_without_decoding() {
        use corelog::protocol::messages::{fetch_response, produce_response};
        for (code, name) in [
            (0, "t"),
            (6, "t"),
            (
                3,
                "a-name-of-a-topic-that-is-longer-than-sixty-three-bytes-and-more-so-that-it-takes-more-than-one-byte-for-its-length-as-it-does",
            ),
        ] {
            let partition = produce_response::PartitionProduceResponse { error_code: code, ..Default::default() };
            let topic = produce_response::TopicProduceResponse {
                name: name.into(),
                partition_responses: vec![partition].into(),
                ..Default::default()
            };
            let body = ProduceResponse { responses: vec![topic].into(), ..Default::default() };
            assert_eq!(produced_error(&reply(PRODUCE_VERSION, &body)), code, "{name}");
            let partition = fetch_response::PartitionData { error_code: code, ..Default::default() };
            let topic = fetch_response::FetchableTopicResponse {
                topic: name.into(),
                partitions: vec![partition].into(),
                ..Default::default()
            };
            let body = FetchResponse { responses: vec![topic].into(), ..Default::default() };
            assert_eq!(fetched_error(&reply(FETCH_VERSION, &body)), code, "{name}");
        }
        let body = FetchResponse { error_code: 70, ..Default::default() };
        assert_eq!(fetched_error(&reply(FETCH_VERSION, &body)), 70);
        assert_eq!((produced_error(&[0; 7]), fetched_error(&[0; 3])), (NO_REPLY, NO_REPLY));
    }

    #[test]
    fn a_reply_that_ends_early_is_an_error() {
        assert!(check_produced(&[0, 0, 0, 1]).is_err());
        assert!(check_produced(&[]).is_err());
    }
}
