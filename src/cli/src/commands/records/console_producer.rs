//! `corelog console-producer` (`org.apache.kafka.tools.ConsoleProducer`).

mod lines;
mod schema_encoder;

use crate::client::producer::{Failure, NewRecord, Producer, ProducerConfig};
use crate::client::{ClientError, Cluster};
use crate::commands::connect::{key_values, load};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use crate::registry_client::URL_KEY;
use clap::{ArgMatches, Args, FromArgMatches};
use corelog_ring::clock;
use corelog_ring::plain::{Input, stop_signal};
use corelog_ring::process::{Signals, random_array};
use corelog_schema::Format;
use lines::{Line, LineReader, Lines};
use schema_encoder::{READERS, SchemaEncoder};
use std::collections::BTreeMap;
use std::path::PathBuf;

pub const TOOL: Tool = Tool {
    name: "console-producer",
    script: "kafka-console-producer.sh",
    about: "Writes lines of standard input to a topic",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

/// The class whose lines these are; there is no JVM to load another.
const LINE_READER: &str = "org.apache.kafka.tools.LineMessageReader";

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// The topic
    #[arg(long)]
    topic: Option<String>,
    /// Wait for each record before the next one is read
    #[arg(long)]
    sync: bool,
    /// none, gzip, snappy, lz4 or zstd; gzip if no value is given
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip", value_name = "CODEC")]
    compression_codec: Option<String>,
    /// batch.size: the size of a batch, in bytes
    #[arg(long, value_name = "bytes")]
    batch_size: Option<String>,
    /// Deprecated: use --batch-size
    #[arg(long, hide = true)]
    max_partition_memory_bytes: Option<String>,
    /// retries: how often a failed batch is sent again (default: 3)
    #[arg(long, value_name = "#")]
    message_send_max_retries: Option<String>,
    /// retry.backoff.ms: the pause before a retry (default: 100)
    #[arg(long, value_name = "ms")]
    retry_backoff_ms: Option<String>,
    /// linger.ms: how long a batch waits for more records (default: 1000)
    #[arg(long, value_name = "ms")]
    timeout: Option<String>,
    /// acks: all or -1 (the default), 1 or 0
    #[arg(long, value_name = "acks")]
    request_required_acks: Option<String>,
    /// request.timeout.ms: how long to wait for a response (default: 1500)
    #[arg(long, value_name = "ms")]
    request_timeout_ms: Option<String>,
    /// metadata.max.age.ms: how often metadata is refreshed (default: 300000)
    #[arg(long, value_name = "ms")]
    metadata_expiry_ms: Option<String>,
    /// max.block.ms: how long to wait for metadata (default: 60000)
    #[arg(long, value_name = "ms")]
    max_block_ms: Option<String>,
    /// buffer.memory: the most to buffer, in bytes (default: 33554432)
    #[arg(long, value_name = "bytes")]
    max_memory_bytes: Option<String>,
    /// Has no effect: the kernel tunes the send buffer
    #[arg(long, value_name = "bytes", hide = true)]
    socket_buffer_size: Option<String>,
    /// org.apache.kafka.tools.LineMessageReader, or one of Confluent's readers for Avro, Protobuf and JSON Schema
    #[arg(long, value_name = "class")]
    line_reader: Option<String>,
    /// Read values as JSON, and write them with a schema of this registry: by default the latest of TOPIC-value
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    /// How lines are read: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, ignore.error, null.marker; with schemas also schema.registry.url, value.schema,
    /// value.schema.file, value.schema.id, value.refs, the same for key, and key.serializer
    #[arg(long, value_name = "key=value")]
    reader_property: Vec<String>,
    /// Deprecated: use --reader-property
    #[arg(long, value_name = "key=value", hide = true)]
    property: Vec<String>,
    /// A properties file for the reader
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// A property of the producer
    #[arg(long, value_name = "key=value")]
    command_property: Vec<String>,
    /// Deprecated: use --command-property
    #[arg(long, value_name = "key=value", hide = true)]
    producer_property: Vec<String>,
    /// Deprecated: use --command-config
    #[arg(long = "producer.config", id = "producer_config", value_name = "FILE", hide = true)]
    producer_config: Option<PathBuf>,
}

impl Arguments {
    fn check(&self, streams: &mut Streams<'_>) -> Result<(), ToolError> {
        let usage = |why: &str| Err(ToolError::Usage(why.into()));
        if self.topic.is_none() {
            return usage("Missing required argument \"[topic]\"");
        }
        let twice = [
            (
                self.connect.command_config.is_some() && self.producer_config.is_some(),
                "--command-config and --producer.config",
            ),
            (
                !self.command_property.is_empty() && !self.producer_property.is_empty(),
                "--command-property and --producer-property",
            ),
            (!self.reader_property.is_empty() && !self.property.is_empty(), "--reader-property and --property"),
        ];
        if let Some((_, names)) = twice.iter().find(|(both, _)| *both) {
            return usage(&format!("Options {names} cannot be specified together."));
        }
        if let Some(class) =
            self.line_reader.as_deref().filter(|class| *class != LINE_READER && self.format().is_none())
        {
            return usage(&format!("{class} cannot be loaded without a JVM; there is {LINE_READER}"));
        }
        let deprecated = [
            (!self.producer_property.is_empty(), "--producer-property", "a future version", "--command-property"),
            (self.producer_config.is_some(), "--producer.config", "a future version", "--command-config"),
            (!self.property.is_empty(), "--property", "a future version", "--reader-property"),
            (
                self.max_partition_memory_bytes.is_some(),
                "--max-partition-memory-bytes",
                "Apache Kafka 5.0",
                "--batch-size",
            ),
        ];
        for (given, name, when, successor) in deprecated {
            if given {
                writeln!(
                    streams.out,
                    "Warning: {name} is deprecated and will be removed in {when}. Use {successor} instead."
                )?;
            }
        }
        Ok(())
    }

    /// The format of Confluent's reader, if one is named.
    fn format(&self) -> Option<Format> {
        READERS.iter().find(|(class, _)| self.line_reader.as_deref() == Some(class)).map(|&(_, format)| format)
    }

    /// The producer's properties: a file's, then single ones, then those of the tool's own flags; the flags' defaults
    /// where nothing else is said.
    fn properties(&self) -> Result<BTreeMap<String, String>, ToolError> {
        let file = self.connect.command_config.as_deref().or(self.producer_config.as_deref());
        let mut properties = self.connect.client_properties(file)?;
        properties.extend(key_values(&self.command_property));
        properties.extend(key_values(&self.producer_property));
        let codec = self.compression_codec.as_deref().filter(|codec| !codec.is_empty());
        properties.insert("compression.type".into(), codec.unwrap_or("none").into());
        let batch_size = self.max_partition_memory_bytes.as_ref().or(self.batch_size.as_ref());
        let flags = [
            ("linger.ms", &self.timeout, "1000"),
            ("acks", &self.request_required_acks, "-1"),
            ("request.timeout.ms", &self.request_timeout_ms, "1500"),
            ("retries", &self.message_send_max_retries, "3"),
            ("retry.backoff.ms", &self.retry_backoff_ms, "100"),
            ("buffer.memory", &self.max_memory_bytes, "33554432"),
            ("batch.size", &batch_size.cloned(), "16384"),
            ("max.block.ms", &self.max_block_ms, "60000"),
            ("metadata.max.age.ms", &self.metadata_expiry_ms, "300000"),
        ];
        for (key, given, default) in flags {
            if given.is_some() || !properties.contains_key(key) {
                properties.insert(key.into(), given.as_deref().unwrap_or(default).into());
            }
        }
        // The client's name for the same: how long a call may take with all its tries.
        let block = properties.get("max.block.ms").cloned().unwrap_or_default();
        properties.insert("default.api.timeout.ms".into(), block);
        Ok(properties)
    }
}

/// As Confluent's scripts, which name their reader.
pub(super) fn run_with_format(
    format: Format,
    matches: &ArgMatches,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    let mut arguments = Arguments::from_arg_matches(matches)?;
    let class = READERS.iter().find(|(_, known)| *known == format).map(|(class, _)| (*class).to_owned());
    arguments.line_reader = arguments.line_reader.or(class);
    // Confluent's manuals use --property, so it gets no notice.
    arguments.reader_property.append(&mut arguments.property);
    run(&arguments, streams)
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    arguments.check(streams)?;
    let properties = arguments.properties()?;
    let mut reading = arguments.reader_config.as_deref().map_or(Ok(BTreeMap::new()), load)?;
    reading.extend(key_values(&arguments.reader_property));
    reading.extend(key_values(&arguments.property));
    reading.extend(arguments.schema_registry.clone().map(|url| (URL_KEY.to_owned(), url)));
    let lines = LineReader::of(&reading).map_err(ToolError::Failed)?;
    let config = ProducerConfig::of(&properties)?;
    let cluster = arguments.connect.cluster_with("console-producer", &properties)?;
    let topic = arguments.topic.as_deref().unwrap_or_default();
    let mut encoder = None;
    if arguments.format().is_some() || arguments.schema_registry.is_some() {
        // The registry's URL and credentials may also be among the producer's properties.
        let of_registry = properties.into_iter().filter(|(key, _)| !key.ends_with(".serializer"));
        encoder = Some(SchemaEncoder::new(topic, arguments.format(), &of_registry.chain(reading).collect())?);
    }
    produce(topic, arguments.sync, RecordReader { lines, encoder }, producer(cluster, config), streams)
}

/// Turns lines into records.
struct RecordReader {
    lines: LineReader,
    encoder: Option<SchemaEncoder>,
}

impl RecordReader {
    /// `None` for a blank line between lines of JSON.
    fn read(&mut self, line: &str) -> Result<Option<NewRecord>, String> {
        let Some(encoder) = &mut self.encoder else { return self.lines.read(line).map(Some) };
        if line.trim().is_empty() {
            self.lines.pass_over();
            return Ok(None);
        }
        let record = self.lines.read(line.trim_start_matches('\u{feff}'))?;
        encoder.encode(record).map(Some).map_err(|why| format!("Line {}: {why}", self.lines.line_number()))
    }
}

/// A producer with a seed of its own.
pub fn producer(cluster: Cluster, config: ProducerConfig) -> Producer {
    Producer::new(cluster, config, u64::from_le_bytes(random_array()))
}

fn produce(
    topic: &str,
    sync: bool,
    mut reader: RecordReader,
    mut producer: Producer,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    let _signals = Signals::install()?;
    let mut input = Input::new();
    let mut lines = Lines::new(producer.buffer_memory());
    let prompt = input.is_terminal();
    let mut ask = prompt;
    let mut result = Ok(());
    'all: loop {
        if ask {
            write!(streams.out, ">")?;
            ask = false;
        }
        streams.out.flush()?;
        // What waits is bounded: standard input is read on when there is room.
        let room = producer.buffered() < producer.buffer_memory();
        let far = clock::mono().plus_ms(60_000);
        let woken = producer.wait(room.then_some(&input), far)?;
        if woken.input {
            lines.fill(&mut input)?;
        }
        let now = clock::now().wall;
        while let Some(line) = lines.next() {
            ask = prompt;
            let sent = match line {
                Line::Text(line) => match reader.read(&line) {
                    Ok(Some(record)) => producer.send(topic, &record, if sync { clock::now().wall } else { now }),
                    Ok(None) => continue,
                    Err(why) => {
                        result = Err(ToolError::Failed(why));
                        break 'all;
                    }
                },
                Line::TooLong(length) => {
                    reader.lines.pass_over();
                    producer.check_size(length)
                }
            };
            match sent {
                Ok(()) => {}
                // This line cannot be written: those behind it are, as by Kafka's tool.
                Err(error @ (ClientError::Broker(..) | ClientError::Timeout(_))) if !sync => {
                    writeln!(
                        streams.err,
                        "ERROR Error when sending message to topic {topic}: {}",
                        error.with_exception()
                    )?;
                }
                Err(ClientError::Interrupted) => break 'all,
                Err(error) => {
                    result = Err(ToolError::Failed(error.with_exception()));
                    break 'all;
                }
            }
            if sync {
                producer.flush()?;
                if let Some(failure) = producer.failures().into_iter().next() {
                    result = Err(ToolError::Failed(failure.error.with_exception()));
                    break 'all;
                }
            }
        }
        producer.turn(false)?;
        tell(&mut producer, streams)?;
        if woken.stop || lines.ended() {
            break;
        }
    }
    producer.flush()?;
    tell(&mut producer, streams)?;
    if prompt {
        writeln!(streams.out)?;
    }
    match stop_signal() {
        Some(_) => result.and(Err(ToolError::Interrupted)),
        None => result,
    }
}

/// Says what could not be written. As in Kafka's tool the rest goes on, and the exit code stays 0.
fn tell(producer: &mut Producer, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    for Failure { at, records, error } in producer.failures() {
        let records = records.len();
        let why = match &error {
            ClientError::Timeout(_)
            | ClientError::Network(_)
            | ClientError::Disconnected(_)
            | ClientError::Broker(..) => error.with_exception(),
            other => other.to_string(),
        };
        writeln!(streams.err, "ERROR Error when sending {records} message(s) to topic {} ({at}): {why}", at.topic)?;
    }
    producer.written();
    Ok(())
}
