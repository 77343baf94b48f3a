//! `corelog console-share-consumer` (`org.apache.kafka.tools.consumer.ConsoleShareConsumer`).

use super::consumer_arguments::ConsumerArguments;
use super::formatter::Formatter;
use super::settings::Settings;
use crate::client::ClientError;
use crate::client::share_consumer::{AcknowledgeType, ShareConsumer};
use crate::commands::connect::required;
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_ring::clock;
use corelog_ring::plain::{Output, stopped};
use corelog_ring::process::Signals;
use std::time::Duration;

pub const TOOL: Tool = Tool {
    name: "console-share-consumer",
    script: "kafka-console-share-consumer.sh",
    about: "Prints the records of a topic as a member of a share group",
    style: Style::Kafka,
    arguments: |command| {
        Arguments::augment_args(command)
            .mut_arg("consumer_config", |flag| flag.long("consumer-config"))
            .mut_arg("group", |flag| flag.help("The share group [default: console-share-consumer]"))
    },
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    common: ConsumerArguments,
    /// Reject the records instead of accepting them
    #[arg(long, conflicts_with = "release")]
    reject: bool,
    /// Release the records, so that they are delivered again
    #[arg(long)]
    release: bool,
    /// Reject a record that cannot be formatted, and continue
    #[arg(long)]
    reject_message_on_error: bool,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let common = &arguments.common;
    let topic = required(common.topic.as_deref(), "topic")?;
    common.check("--consumer-config", streams)?;
    let (formatter, properties) = (Formatter::of(common)?, common.properties()?);
    let group = properties.get("group.id").map_or(TOOL.name, String::as_str);
    let config = Settings { properties: &properties }.share(group, topic)?;
    let mut consumer = ShareConsumer::new(common.connect.cluster_with(TOOL.name, &properties)?, config);
    let _signals = Signals::install()?;
    let mut count = 0;
    let printed = print_all(arguments, &formatter, &mut consumer, &mut count, streams);
    consumer.close();
    common.finish(printed, count, streams)
}

fn print_all(
    arguments: &Arguments,
    formatter: &Formatter,
    consumer: &mut ShareConsumer,
    count: &mut u64,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    let kind = match (arguments.reject, arguments.release) {
        (true, _) => AcknowledgeType::Reject,
        (_, true) => AcknowledgeType::Release,
        _ => AcknowledgeType::Accept,
    };
    let (output, mut text, mut records) = (Output::new(), Vec::new(), Vec::new().into_iter());
    while arguments.common.wants_more(*count) {
        let Some(record) = records.next() else {
            let until = clock::mono().plus(arguments.common.timeout().unwrap_or(Duration::MAX));
            consumer.cluster.limit(Some(until));
            let why = match consumer.poll(until) {
                Ok(polled) if !polled.is_empty() => {
                    records = polled.into_iter();
                    continue;
                }
                Ok(_) => "org.apache.kafka.common.errors.TimeoutException".to_owned(),
                Err(ClientError::Interrupted) => return Err(ToolError::Interrupted),
                Err(error) => error.with_exception(),
            };
            // Kafka's tool exits with 0 here.
            return Ok(writeln!(streams.err, "ERROR Error processing message, terminating consumer process: {why}")?);
        };
        *count += 1;
        text.clear();
        match formatter.print(&record, &mut text)? {
            Ok(()) => {
                // A record is acknowledged only after its text was written.
                write_out(&output, &text, streams)?;
                consumer.acknowledge(&record, kind);
            }
            Err(why) if arguments.reject_message_on_error => {
                writeln!(streams.err, "ERROR Error processing message, rejecting this message: {why}")?;
                consumer.acknowledge(&record, AcknowledgeType::Reject);
            }
            Err(why) => return Err(ToolError::Failed(why)),
        }
    }
    Ok(())
}

/// Writes in pieces that cannot block, so that a signal ends the tool while its reader is stalled.
fn write_out(output: &Output, text: &[u8], streams: &mut Streams<'_>) -> Result<(), ToolError> {
    for piece in text.chunks(output.room) {
        while !output.wait(clock::mono().plus(Duration::MAX))? {
            if stopped() {
                return Err(ToolError::Interrupted);
            }
        }
        streams.document().write_all(piece)?;
        streams.document().flush()?;
    }
    Ok(())
}
