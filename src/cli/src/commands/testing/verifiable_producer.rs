//! `corelog verifiable-producer` (`org.apache.kafka.tools.VerifiableProducer`).

use super::events::{Fields, emit};
use super::paced::Paced;
use super::statistics::per_second;
use crate::client::ClientError;
use crate::client::producer::{NewRecord, Producer};
use crate::commands::connect::required;
use crate::commands::print::{int, string, text};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_base::TimestampMs;
use corelog_protocol::json::Json;
use corelog_ring::clock;
use corelog_ring::plain::stopped;
use corelog_ring::process::Signals;
use std::io;
use std::path::PathBuf;

pub const TOOL: Tool = Tool {
    name: "verifiable-producer",
    script: "kafka-verifiable-producer.sh",
    about: "Produces increasing numbers and prints a JSON event for each result",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// The topic (required)
    #[arg(long)]
    topic: Option<String>,
    /// Stop after this many records; -1 for no limit
    #[arg(long, value_name = "N", default_value_t = -1)]
    max_messages: i64,
    /// Records per second; -1 for no limit
    #[arg(long, value_name = "N", default_value_t = -1)]
    throughput: i32,
    /// The producer's acks
    #[arg(long, default_value = "-1", value_parser = ["0", "1", "-1"])]
    acks: String,
    /// The first record's timestamp, in ms since 1970; -1 for the current time
    #[arg(long, value_name = "ms", default_value_t = -1)]
    message_create_time: i64,
    /// Start each value with this number and a dot
    #[arg(long, value_name = "N")]
    value_prefix: Option<i32>,
    /// Give the records the keys 0 to N-1 in turn
    #[arg(long, value_name = "N")]
    repeating_keys: Option<u64>,
    /// Deprecated: use --command-config
    #[arg(long = "producer.config", hide = true, conflicts_with = "command_config")]
    producer_config: Option<PathBuf>,
}

impl Arguments {
    fn key(&self, number: u64) -> Option<String> {
        self.repeating_keys.map(|count| number.checked_rem(count).unwrap_or(number).to_string())
    }

    fn value(&self, number: u64) -> String {
        self.value_prefix.map_or_else(|| number.to_string(), |prefix| format!("{prefix}.{number}"))
    }

    fn fields(&self, number: u64, more: [(&'static str, Json); 2]) -> Fields {
        let (key, value) = (text(self.key(number).as_deref()), Json::Text(self.value(number)));
        [("key", key), ("value", value), ("topic", text(self.topic.as_deref()))].into_iter().chain(more).collect()
    }

    fn print_error(&self, number: u64, error: &ClientError, streams: &mut Streams<'_>) -> io::Result<()> {
        let more = [("exception", string(format!("class {}", error.exception()))), ("message", string(error))];
        emit(streams, "producer_send_error", self.fields(number, more))
    }

    /// Returns how many records were acknowledged.
    fn print_results(&self, producer: &mut Producer, streams: &mut Streams<'_>) -> io::Result<usize> {
        let mut count = 0;
        for batch in producer.written() {
            count += batch.records.len();
            for (record, offset) in batch.records.iter().zip(batch.base_offset..) {
                let offset = if batch.base_offset < 0 { -1 } else { offset };
                let more = [("partition", int(batch.at.partition)), ("offset", int(offset))];
                emit(streams, "producer_send_success", self.fields(record.number, more))?;
            }
        }
        for failure in producer.failures() {
            failure.records.iter().try_for_each(|record| self.print_error(record.number, &failure.error, streams))?;
        }
        Ok(count)
    }
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let (connect, topic) = (&arguments.connect, required(arguments.topic.as_deref(), "topic")?);
    let mut properties = connect.properties_or("--producer.config", arguments.producer_config.as_deref(), streams)?;
    for (key, default) in [("acks", arguments.acks.as_str()), ("retries", "0")] {
        properties.entry(key.into()).or_insert_with(|| default.into());
    }
    let mut paced = Paced::new(connect, "producer-1", properties, arguments.throughput.into())?;
    let _signals = Signals::install()?;
    emit(streams, "startup_complete", Vec::new())?;
    let (start, mut acked) = (clock::now(), 0);
    let shift_ms = if arguments.message_create_time < 0 { 0 } else { arguments.message_create_time - start.wall.0 };
    while paced.sent < u64::try_from(arguments.max_messages).unwrap_or(u64::MAX) && !stopped() {
        if paced.is_ready()? {
            let number = paced.sent;
            let (key, value) = (arguments.key(number).map(Vec::from), Some(arguments.value(number).into()));
            let now = if number == 0 { start } else { clock::now() };
            let time = TimestampMs(now.wall.0.saturating_add(shift_ms));
            match paced.send(topic, &NewRecord { key, value, headers: Vec::new() }, time) {
                Ok(()) => {}
                Err(error @ (ClientError::Tls(_) | ClientError::Sasl(_))) => return Err(error.into()),
                Err(error) => arguments.print_error(number, &error, streams)?,
            }
        }
        acked += arguments.print_results(&mut paced.producer, streams)?;
    }
    paced.producer.flush()?;
    acked += arguments.print_results(&mut paced.producer, streams)?;
    emit(streams, "shutdown_complete", Vec::new())?;
    let totals = vec![
        ("sent", int(paced.sent)),
        ("acked", int(acked)),
        ("target_throughput", int(arguments.throughput)),
        ("avg_throughput", Json::Float(per_second(acked as f64, clock::mono().since(start.mono)))),
    ];
    emit(streams, "tool_data", totals)?;
    if stopped() { Err(ToolError::Interrupted) } else { Ok(()) }
}
