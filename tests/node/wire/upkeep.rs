//! What the broker does by itself: old segments go, what keeps them is told, and what was accepted is there after a restart.

use crate::support::{Broker, DEADLINE, Wire, now};
use corelog::base::{Offset, TimestampMs};
use corelog::protocol::Array;
use corelog::protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use corelog::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use corelog::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelog::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use corelog::protocol::messages::{
    AlterClientQuotasResponse, CreateTopicsRequest, CreateTopicsResponse, ListOffsetsRequest, ListOffsetsResponse,
    ProduceRequest, ProduceResponse,
};
use corelog::record::BatchBuilder;
use std::time::Instant;

fn create(wire: &mut Wire, name: &str, configs: &[(&str, &str)]) {
    let config =
        |(name, value): &(&str, &str)| CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) };
    let configs = configs.iter().map(config).collect();
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, configs, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let created: CreateTopicsResponse = wire.call(&request, 7);
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    wire.wait_for_leaders(name, 1);
}

fn produce(wire: &mut Wire, topic: &str, at: TimestampMs) {
    let mut batch = BatchBuilder::new(Offset(0));
    batch.append(at, Some(b"key"), Some(b"value"), &[]);
    let data = PartitionProduceData { index: 0, records: Some(batch.build()) };
    let topic = TopicProduceData { name: topic.into(), partition_data: Array::from(vec![data]), ..Default::default() };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: Array::from(vec![topic]), ..Default::default() };
    let answer: ProduceResponse = wire.call(&request, 9);
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

fn begin(wire: &mut Wire, topic: &str) -> i64 {
    let partitions = vec![ListOffsetsPartition { partition_index: 0, timestamp: -2, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let answer: ListOffsetsResponse =
        wire.call(&ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 5);
    answer.topics[0].partitions[0].offset
}

fn until(mut condition: impl FnMut() -> bool, what: &str) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < DEADLINE, "not in time: {what}");
        std::thread::yield_now();
    }
}

#[test]
fn a_topic_that_is_compacted_and_deleted_from_shrinks_at_the_cleaners_pace() {
    // Other logs are looked at every five minutes.
    let broker = Broker::start_with(&[
        "corelog.admin.listener=",
        "corelog.cores=1",
        "log.initial.task.delay.ms=0",
        "log.cleaner.backoff.ms=100",
    ]);
    let mut wire = broker.connect();
    create(&mut wire, "both", &[("cleanup.policy", "compact,delete"), ("retention.ms", "1")]);
    produce(&mut wire, "both", TimestampMs(now().0 - 60_000));
    until(|| begin(&mut wire, "both") == 1, "its only segment goes");
}

#[test]
fn a_record_from_the_future_that_holds_up_retention_is_told_once() {
    let broker = Broker::start_with(&[
        "corelog.admin.listener=",
        "corelog.cores=1",
        "log.initial.task.delay.ms=0",
        "log.retention.check.interval.ms=20",
    ]);
    if !broker.is_corelog() {
        return;
    }
    let mut wire = broker.connect();
    let any_time = ("message.timestamp.after.max.ms", "9223372036854775807");
    create(&mut wire, "ahead", &[("retention.ms", "1"), any_time]);
    create(&mut wire, "old", &[("retention.ms", "1")]);
    produce(&mut wire, "ahead", TimestampMs(now().0 + 30 * 86_400_000));
    let lines = || {
        broker
            .log()
            .lines()
            .filter(|line| line.contains("retention.ms deletes nothing") && line.contains("partition=ahead-0"))
            .count()
    };
    until(|| lines() > 0, "the reason is told");
    for n in 1..4 {
        produce(&mut wire, "old", TimestampMs(now().0 - 60_000));
        until(|| begin(&mut wire, "old") == n, "another check has passed");
    }
    assert_eq!((lines(), begin(&mut wire, "ahead")), (1, 0));
}

#[test]
fn a_client_quota_that_was_accepted_does_not_stop_the_next_start() {
    let mut broker = Broker::start();
    if !broker.is_corelog() {
        return;
    }
    let entity = vec![EntityData { entity_type: "client-id".into(), entity_name: Some("reports".into()) }];
    let ops = vec![OpData { key: "producer_byte_rate".into(), value: 1024.0, remove: false }];
    let request = AlterClientQuotasRequest { entries: vec![EntryData { entity, ops }], validate_only: false };
    let answer: AlterClientQuotasResponse = broker.connect().call(&request, 1);
    assert_eq!(answer.entries[0].error_code, 0, "{answer:?}");
    broker.stop_and_start_with(&["corelog.admin.listener="]);
    let said = broker.log();
    assert!(!said.contains("not enforced"), "{said}");
}
