//! `corelog console-consumer` (`org.apache.kafka.tools.consumer.ConsoleConsumer`).

use super::consumer_arguments::ConsumerArguments;
use super::formatter::{Formatter, SCHEMA_FORMATTERS};
use super::reading::{Reading, Wanted};
use crate::commands::connect::{Properties, refuse_if};
use crate::commands::pattern::Pattern;
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{ArgMatches, Args, FromArgMatches};
use corelog_base::TopicPartition;

pub const TOOL: Tool = Tool {
    name: "console-consumer",
    script: "kafka-console-consumer.sh",
    about: "Prints the records of topics",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    common: ConsumerArguments,
    /// All topics whose names match this regular expression
    #[arg(long, alias = "whitelist", value_name = "REGEX")]
    include: Option<String>,
    /// The partition; from its end unless --offset says otherwise
    #[arg(long)]
    partition: Option<i32>,
    /// Where to begin in the partition: a number, earliest, or latest
    #[arg(long)]
    offset: Option<String>,
    /// Start at the earliest offset where the group has no committed offset
    #[arg(long)]
    from_beginning: bool,
    /// Skip a record that cannot be formatted, and continue
    #[arg(long)]
    skip_message_on_error: bool,
    /// read_committed or read_uncommitted
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// Meant something before Kafka 2
    #[arg(long, hide = true)]
    new_consumer: bool,
}

impl Arguments {
    fn check(&self, streams: &mut Streams<'_>) -> Result<(), ToolError> {
        let usage = |why: &str| Err(ToolError::Usage(why.into()));
        if self.common.topic.is_some() == self.include.is_some() {
            return usage("Exactly one of the following arguments is required: [topic], [include]");
        }
        if self.partition.is_some() && self.common.topic.is_none() {
            return usage("The topic is required when partition is specified.");
        }
        if self.partition.is_some() && self.from_beginning && self.offset.is_some() {
            return usage("Options from-beginning and offset cannot be specified together.");
        }
        if self.partition.is_none() && self.offset.is_some() {
            return usage("The partition is required when offset is specified.");
        }
        self.common.check("--consumer.config", streams)
    }

    fn properties(&self) -> Result<Properties, ToolError> {
        let mut properties = self.common.properties()?;
        if let Some(level) = &self.isolation_level {
            properties.insert("isolation.level".into(), level.clone());
        }
        match properties.get("auto.offset.reset") {
            Some(reset) if self.from_beginning && reset != "earliest" => {
                return Err(ToolError::Failed(format!(
                    "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one \
                     option"
                )));
            }
            Some(_) => {}
            None => {
                let reset = if self.from_beginning { "earliest" } else { "latest" };
                properties.insert("auto.offset.reset".into(), reset.into());
            }
        }
        let has_both = self.partition.is_some() && properties.contains_key("group.id");
        refuse_if(has_both, "Options group and partition cannot be specified together.")?;
        Ok(properties)
    }
}

fn begin(arguments: &Arguments) -> Result<Reading, ToolError> {
    let (common, properties) = (&arguments.common, arguments.properties()?);
    let cluster = common.connect.cluster_with("console-consumer", &properties)?;
    let wanted = match (&common.topic, &arguments.include, arguments.partition) {
        (Some(_), _, Some(_)) => Wanted::Partition,
        (Some(topic), ..) => Wanted::Topic(topic.clone()),
        (None, pattern, _) => Wanted::Pattern(Pattern::whole(pattern.as_deref().unwrap_or_default())?),
    };
    let mut reading = Reading::new(cluster, &properties, wanted, common.timeout())?;
    if let (Some(topic), Some(partition)) = (&common.topic, arguments.partition) {
        let default = if arguments.from_beginning { "earliest" } else { "latest" };
        reading.seek(TopicPartition::new(topic.as_str(), partition), arguments.offset.as_deref().unwrap_or(default))?;
    }
    Ok(reading)
}

/// As Confluent's scripts, which name their formatter.
pub(super) fn run_with_schemas(matches: &ArgMatches, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let mut arguments = Arguments::from_arg_matches(matches)?;
    let common = &mut arguments.common;
    common.formatter.get_or_insert_with(|| SCHEMA_FORMATTERS[0].to_owned());
    // Confluent's manuals use --property, and a notice about it would spoil the JSON.
    common.formatter_property.append(&mut common.property);
    run(&arguments, streams)
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    arguments.check(streams)?;
    let formatter = Formatter::of(&arguments.common)?;
    let mut reading = begin(arguments)?;
    let mut count = 0;
    let read = match print_all(arguments, &formatter, &mut reading, &mut count, streams) {
        Err(ToolError::Output(error)) => Err(ToolError::Output(error)),
        read => reading.write_out(streams).and(read),
    };
    reading.end();
    arguments.common.finish(read, count, streams)
}

fn print_all(
    arguments: &Arguments,
    formatter: &Formatter,
    reading: &mut Reading,
    count: &mut u64,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    while arguments.common.wants_more(*count) {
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
