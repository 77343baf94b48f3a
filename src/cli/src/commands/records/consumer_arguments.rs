//! The flags that the console consumer and the console share consumer have in common (`ConsoleConsumerOptions`).

use crate::commands::connect::{key_values, load, refuse_if};
use crate::commands::{Connect, Streams, ToolError};
use crate::registry_client::URL_KEY;
use clap::Args;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct ConsumerArguments {
    #[command(flatten)]
    pub connect: Connect,
    /// The topic
    #[arg(long)]
    pub topic: Option<String>,
    /// The consumer group; without it, no group is joined and no offsets are committed
    #[arg(long)]
    pub group: Option<String>,
    /// Exit after this many records
    #[arg(long, value_name = "#")]
    pub max_messages: Option<i64>,
    /// Exit when no record arrives for this long
    #[arg(long, value_name = "ms")]
    pub timeout_ms: Option<i64>,
    /// The message formatter: one of Kafka's or Confluent's classes
    #[arg(long, value_name = "class")]
    pub formatter: Option<String>,
    /// Print Avro, Protobuf and JSON Schema records as JSON, with the schemas of this registry
    #[arg(long, value_name = "URL")]
    pub schema_registry: Option<String>,
    /// print.timestamp, print.key, print.offset, print.partition, print.delivery, print.headers, print.value,
    /// key.separator, line.separator, headers.separator, null.literal, key.deserializer, value.deserializer,
    /// headers.deserializer; with schemas also schema.registry.url, print.schema.ids, json.style
    #[arg(long, value_name = "key=value")]
    pub formatter_property: Vec<String>,
    /// Deprecated: use --formatter-property
    #[arg(long, value_name = "key=value", hide = true)]
    pub property: Vec<String>,
    /// A properties file for the formatter
    #[arg(long, value_name = "FILE")]
    pub formatter_config: Option<PathBuf>,
    /// The deserializer for keys: one of Kafka's classes
    #[arg(long, value_name = "class")]
    pub key_deserializer: Option<String>,
    /// The deserializer for values: one of Kafka's classes
    #[arg(long, value_name = "class")]
    pub value_deserializer: Option<String>,
    /// A property of the consumer
    #[arg(long, value_name = "key=value")]
    pub command_property: Vec<String>,
    /// Deprecated: use --command-property
    #[arg(long, value_name = "key=value", hide = true)]
    pub consumer_property: Vec<String>,
    /// Deprecated: use --command-config
    #[arg(long = "consumer.config", id = "consumer_config", value_name = "FILE", hide = true)]
    pub consumer_config: Option<PathBuf>,
    /// Print when it has ended
    #[arg(long, hide = true)]
    pub enable_systest_events: bool,
}

impl ConsumerArguments {
    /// `old_config_flag` is the tool's deprecated name of `--command-config`.
    pub fn check(&self, old_config_flag: &str, streams: &mut Streams<'_>) -> Result<(), ToolError> {
        let deprecated = [
            (
                !self.consumer_property.is_empty(),
                "--consumer-property",
                !self.command_property.is_empty(),
                "--command-property",
            ),
            (
                self.consumer_config.is_some(),
                old_config_flag,
                self.connect.command_config.is_some(),
                "--command-config",
            ),
            (!self.property.is_empty(), "--property", !self.formatter_property.is_empty(), "--formatter-property"),
        ];
        for (given, name, has_successor, successor) in deprecated {
            refuse_if(
                given && has_successor,
                &format!("Options {name} and {successor} cannot be specified together."),
            )?;
        }
        for (given, name, _, successor) in deprecated {
            if given {
                writeln!(
                    streams.out,
                    "Option {name} is deprecated and will be removed in a future version. Use {successor} instead."
                )?;
            }
        }
        Ok(())
    }

    /// The consumer's properties.
    pub fn properties(&self) -> Result<BTreeMap<String, String>, ToolError> {
        let file = self.connect.command_config.as_deref().or(self.consumer_config.as_deref());
        let mut properties = self.connect.client_properties(file)?;
        let in_file = properties.get("group.id").cloned();
        properties.extend(key_values(&self.command_property));
        properties.extend(key_values(&self.consumer_property));
        let given = [in_file, properties.get("group.id").cloned(), self.group.clone()];
        let groups: BTreeSet<String> = given.into_iter().flatten().collect();
        if groups.len() > 1 {
            let groups: Vec<String> = groups.iter().map(|group| format!("'{group}'")).collect();
            return Err(ToolError::Usage(format!(
                "The group ids provided in different places (directly using '--group', via '--consumer-property', or \
                 via '--consumer.config') do not match. Detected group ids: {}",
                groups.join(", ")
            )));
        }
        if let Some(group) = groups.into_iter().next() {
            properties.insert("group.id".into(), group);
        }
        Ok(properties)
    }

    /// Whether `--max-messages` allows another record after `count`.
    pub fn wants_more(&self, count: u64) -> bool {
        self.max_messages.is_none_or(|most| most < 0 || count < most.unsigned_abs())
    }

    /// How long to wait for a record.
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis)
    }

    /// Prints a consumer's last lines and passes its result on.
    pub fn finish(
        &self,
        result: Result<(), ToolError>,
        count: u64,
        streams: &mut Streams<'_>,
    ) -> Result<(), ToolError> {
        if matches!(&result, Err(ToolError::Output(error)) if error.kind() == std::io::ErrorKind::BrokenPipe) {
            writeln!(streams.err, "Unable to write to standard out, closing consumer.")?;
        }
        writeln!(streams.err, "Processed a total of {count} messages")?;
        if self.enable_systest_events {
            writeln!(streams.out, "shutdown_complete")?;
        }
        result
    }

    /// The formatter's properties.
    pub fn formatting(&self) -> Result<BTreeMap<String, String>, ToolError> {
        let mut properties = self.formatter_config.as_deref().map_or(Ok(BTreeMap::new()), load)?;
        for (key, class) in
            [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)]
        {
            if let Some(class) = class.as_ref().filter(|class| !class.is_empty()) {
                properties.insert(key.into(), class.clone());
            }
        }
        properties.extend(key_values(&self.property));
        properties.extend(key_values(&self.formatter_property));
        properties.extend(self.schema_registry.clone().map(|url| (URL_KEY.to_owned(), url)));
        Ok(properties)
    }
}
