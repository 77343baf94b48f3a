//! `corelog e2e-latency` (`org.apache.kafka.tools.EndToEndLatency`).

use super::payloads::Payloads;
use super::statistics::Latencies;
use crate::client::consumer::Consumer;
use crate::client::offsets::LATEST;
use crate::client::producer::{NewRecord, Producer, ProducerConfig};
use crate::client::topics::Topic;
use crate::client::{ClientError, Cluster};
use crate::commands::connect::{Properties, refuse_if, required, set};
use crate::commands::print::{int, json};
use crate::commands::records::console_producer::producer;
use crate::commands::records::settings::Settings;
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches, value_parser};
use corelog_base::ErrorCode;
use corelog_protocol::json::Json;
use corelog_protocol::messages::create_topics_request::CreatableTopic;
use corelog_ring::clock;
use std::time::Duration;

pub const TOOL: Tool = Tool {
    name: "e2e-latency",
    script: "kafka-e2e-latency.sh",
    about: "Measures the time from producing a record to consuming it",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const POLL_TIMEOUT_MS: i64 = 60_000;
const POSITIONAL: [&str; 6] =
    ["--bootstrap-server", "--topic", "--num-records", "--producer-acks", "--record-size", "--command-config"];

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// A topic that nobody else writes to; it is created if missing (required)
    #[arg(long)]
    topic: Option<String>,
    /// How many records to send, one at a time (required)
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    num_records: Option<u64>,
    /// The producer's acks (required)
    #[arg(long, value_name = "ACKS", value_parser = ["1", "all"])]
    producer_acks: Option<String>,
    /// The size of each value (required)
    #[arg(long, value_name = "bytes")]
    record_size: Option<u32>,
    /// The size of each key
    #[arg(long, value_name = "bytes", default_value_t = 0)]
    record_key_size: u32,
    /// Headers per record
    #[arg(long, value_name = "N", default_value_t = 0)]
    num_headers: u16,
    /// The size of each header's key
    #[arg(long, value_name = "bytes", default_value_t = 0)]
    record_header_key_size: u32,
    /// The size of each header's value; -1 for null
    #[arg(long, value_name = "bytes", default_value_t = 0, value_parser = value_parser!(i32).range(-1..))]
    record_header_size: i32,
    /// Deprecated: the required values and --command-config, without their flags
    #[arg(hide = true, conflicts_with_all = ["bootstrap_server", "topic"])]
    positional: Vec<String>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    if !arguments.positional.is_empty() {
        return run(&from_positional(arguments, streams)?, streams);
    }
    let topic = required(arguments.topic.as_deref(), "topic")?;
    let count = required(arguments.num_records, "num-records")?;
    let (key_size, size) =
        (arguments.record_key_size as usize, required(arguments.record_size, "record-size")? as usize);
    let mut properties = arguments.connect.properties()?;
    set(&mut properties, "acks", required(arguments.producer_acks.as_ref(), "producer-acks")?);
    let mut producer =
        producer(arguments.connect.cluster_with("producer-1", &properties)?, ProducerConfig::of(&properties)?);
    let (headers, name_size) = (usize::from(arguments.num_headers), arguments.record_header_key_size as usize);
    let header_size = usize::try_from(arguments.record_header_size).ok();
    producer.check_size(key_size + size + headers * (name_size + header_size.unwrap_or(0)))?;
    let headers = (0..headers).map(|_| ("H".repeat(name_size), header_size.map(|size| vec![b'V'; size])));
    let mut record = NewRecord { headers: headers.collect(), ..NewRecord::default() };
    let cluster = arguments.connect.cluster_with("e2e-latency-consumer", &properties)?;
    let mut consumer = consumer_at_end(cluster, topic, &properties, streams)?;
    let mut latencies = Latencies::new()?;
    for number in 0..count {
        Payloads::Letters(key_size).fill(number, 0, record.key.get_or_insert_default());
        Payloads::Letters(size).fill(number, 0, record.value.get_or_insert_default());
        let latency = round_trip(&mut producer, &mut consumer, topic, &record)?;
        latencies.record(latency);
        if number % 1000 == 0 {
            writeln!(streams.out, "{number}\t{:?}", latency.as_nanos() as f64 / 1e6)?;
            streams.out.flush()?;
        }
    }
    if arguments.connect.json() {
        return Ok(json(streams, &Json::Object(vec![("records", int(count)), ("latencyMs", latencies.json())]))?);
    }
    let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| latencies.quantile_ms(quantile).floor());
    writeln!(streams.out, "Avg latency: {:.4} ms", latencies.mean_ms())?;
    Ok(writeln!(streams.out, "Percentiles: 50th = {p50}, 99th = {p99}, 99.9th = {p999}")?)
}

fn from_positional(given: &Arguments, streams: &mut Streams<'_>) -> Result<Arguments, ToolError> {
    let flags = POSITIONAL.join(", ");
    refuse_if(
        !matches!(given.positional.len(), 5 | 6),
        &format!("Expected 5 or 6 positional arguments, the values of {flags}."),
    )?;
    writeln!(
        streams.out,
        "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. Please use named \
         arguments instead: {flags}"
    )?;
    let words = POSITIONAL.iter().zip(&given.positional).map(|(flag, value)| format!("{flag}={value}"));
    let mut named = Arguments::from_arg_matches(&TOOL.command().no_binary_name(true).try_get_matches_from(words)?)?;
    named.connect.output = given.connect.output.clone();
    Ok(named)
}

fn consumer_at_end(
    mut cluster: Cluster,
    topic: &str,
    properties: &Properties,
    streams: &mut Streams<'_>,
) -> Result<Consumer, ToolError> {
    if !cluster.topics()?.contains_key(topic) {
        writeln!(
            streams.out,
            "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1"
        )?;
        cluster.create_topic(CreatableTopic {
            name: topic.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        })?;
    }
    // Brokers learn of a new topic shortly after the controller.
    let pending = ClientError::Broker(ErrorCode::LeaderNotAvailable, None);
    let described: Topic = cluster.call(|cluster| cluster.topics()?.remove(topic).ok_or_else(|| pending.clone()))?;
    let ends = cluster.offsets_at(&described.topic_partitions().collect(), LATEST)?;
    let mut consumer = Consumer::new(cluster, Settings { properties }.consumer()?);
    consumer.assign(ends.into_iter().map(|(at, end)| (at, Some(end))).collect());
    consumer.poll(clock::mono())?;
    Ok(consumer)
}

fn round_trip(
    producer: &mut Producer,
    consumer: &mut Consumer,
    topic: &str,
    sent: &NewRecord,
) -> Result<Duration, ToolError> {
    let start = clock::now();
    producer.send(topic, sent, start.wall)?;
    producer.flush()?;
    producer.written();
    if let Some(failure) = producer.failures().pop() {
        return Err(ToolError::Failed(failure.error.with_exception()));
    }
    consumer.poll(start.mono.plus_ms(POLL_TIMEOUT_MS))?;
    let timed_out = || format!("poll() timed out before finding a result (timeout:[{POLL_TIMEOUT_MS}ms])");
    let read = consumer.next()?.ok_or_else(|| ToolError::Failed(timed_out()))?;
    let latency = clock::mono().since(start.mono);
    let headers = read.headers.into_iter().map(|(name, value)| (name, value.map(Vec::from))).collect();
    let copy = NewRecord { key: read.key.map(Vec::from), value: read.value.map(Vec::from), headers };
    if copy != *sent || consumer.next()?.is_some() {
        return Err(ToolError::Failed(format!(
            "The records read from {topic}-{} at offset {} do not match the one sent. Is another producer writing?",
            read.partition, read.offset
        )));
    }
    Ok(latency)
}
