//! `corelog console-consumer` (`org.apache.kafka.tools.consumer.ConsoleConsumer`).

mod arguments;
mod deserializer;
mod formatter;
mod reading;
mod settings;

use crate::commands::{Streams, Tool, ToolError};
use arguments::Arguments;
use clap::{Args, FromArgMatches};
use formatter::Formatter;
use reading::Reading;
use std::io;

pub const TOOL: Tool = Tool {
    name: "console-consumer",
    script: "kafka-console-consumer.sh",
    about: "Prints the records of topics",
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    arguments.check(streams)?;
    let formatter = Formatter::of(arguments)?;
    let mut reading = Reading::begin(arguments)?;
    let mut count = 0;
    let read = match print_all(arguments, &formatter, &mut reading, &mut count, streams) {
        Err(ToolError::Output(error)) => Err(ToolError::Output(error)),
        read => reading.write_out(streams).and(read),
    };
    reading.end();
    let read = match read {
        Err(ToolError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            writeln!(streams.err, "Unable to write to standard out, closing consumer.")?;
            Err(ToolError::Output(error))
        }
        read => read,
    };
    writeln!(streams.err, "Processed a total of {count} messages")?;
    if arguments.enable_systest_events {
        writeln!(streams.out, "shutdown_complete")?;
    }
    read
}

fn print_all(
    arguments: &Arguments,
    formatter: &Formatter,
    reading: &mut Reading,
    count: &mut u64,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    while arguments.max_messages.is_none_or(|most| most < 0 || *count < most.unsigned_abs()) {
        let record = match reading.next(streams) {
            Ok(Some(record)) => record,
            Ok(None) => return Ok(()),
            // Kafka's tool ends so, with 0.
            Err(ToolError::Failed(why)) => {
                writeln!(streams.err, "ERROR Error processing message, terminating consumer process: {why}")?;
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        *count += 1;
        if let Err(why) = reading.print(streams, |out| formatter.print(&record, out))? {
            if !arguments.skip_message_on_error {
                return Err(ToolError::Failed(why));
            }
            writeln!(streams.err, "ERROR Error processing message, skipping this message: {why}")?;
        }
    }
    Ok(())
}
