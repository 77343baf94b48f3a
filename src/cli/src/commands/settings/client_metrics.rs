//! `corelog client-metrics` (`org.apache.kafka.tools.ClientMetricsCommand`).

use super::configs::resource_json;
use crate::client::Cluster;
use crate::client::configs::Change;
use crate::client::configs::ResourceType::ClientMetrics;
use crate::commands::connect::{count_given, refuse_if};
use crate::commands::print::{array, json, string};
use crate::commands::{Connect, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_log_dirs::random_uuid;
use corelog_protocol::json::Json;

pub const TOOL: Tool = Tool {
    name: "client-metrics",
    script: "kafka-client-metrics.sh",
    about: "Lists, describes, alters and deletes subscriptions to client metrics",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

/// The keys of a subscription, in the order in which Kafka's tool prints them.
const KEYS: [&str; 3] = ["interval.ms", "match", "metrics"];

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// Create or change a subscription
    #[arg(long)]
    alter: bool,
    /// Delete a subscription
    #[arg(long)]
    delete: bool,
    /// Describe one subscription, or all
    #[arg(long)]
    describe: bool,
    /// List the subscriptions
    #[arg(long, conflicts_with = "name")]
    list: bool,
    /// The subscription's name
    #[arg(long)]
    name: Option<String>,
    /// Use a random UUID as the name
    #[arg(long)]
    generate_name: bool,
    /// How often clients push their metrics; empty restores the default
    #[arg(long, value_name = "ms")]
    interval: Option<String>,
    /// Selects clients by client_id, client_instance_id, client_software_name, client_software_version,
    /// client_source_address or client_source_port
    #[arg(long = "match", value_name = "selector=regex,...")]
    selectors: Vec<String>,
    /// Prefixes of metric names; * for all
    #[arg(long, value_name = "prefix,...")]
    metrics: Vec<String>,
}

impl Arguments {
    fn check(&self) -> Result<(), ToolError> {
        refuse_if(
            count_given(&[self.alter, self.delete, self.describe, self.list]) != 1,
            "Command must include exactly one action: --alter, --delete, --describe or --list.",
        )?;
        refuse_if(
            !self.alter && (self.generate_name || !self.changes().is_empty()),
            "--generate-name, --interval, --match and --metrics can only be used with --alter.",
        )?;
        refuse_if(
            self.alter && self.name.is_some() == self.generate_name,
            "One of --name or --generate-name must be specified with --alter.",
        )?;
        refuse_if(
            self.interval.as_ref().is_some_and(|ms| !ms.is_empty() && ms.parse::<i32>().is_err()),
            "Invalid interval value. Enter an integer, or leave empty to reset.",
        )?;
        refuse_if(self.delete && self.name.is_none(), "A client metrics resource name must be specified with --delete.")
    }

    /// An empty value deletes its key.
    fn changes(&self) -> Vec<Change> {
        let values = [self.interval.as_slice(), &self.selectors, &self.metrics];
        let given = KEYS.into_iter().zip(values).filter(|(_, values)| !values.is_empty());
        let value = |values: &[String]| {
            let items = values.iter().flat_map(|list| list.split(',')).filter(|item| !item.is_empty());
            Some(items.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty())
        };
        given.map(|(key, values)| (key.to_owned(), value(values))).collect()
    }
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    arguments.check()?;
    match act(arguments, &mut arguments.connect.cluster("adminclient-1")?, streams) {
        Err(ToolError::Failed(why)) => {
            streams.print_failure(format_args!("Error while executing client metrics command : {why}"))?;
            Err(ToolError::Told)
        }
        done => done,
    }
}

fn act(arguments: &Arguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    if arguments.alter || arguments.delete {
        let name = arguments.name.clone().unwrap_or_else(|| random_uuid().to_string());
        let (verb, changes) = match arguments.alter {
            true => ("Altered", arguments.changes()),
            false => ("Deleted", KEYS.map(|key| (key.to_owned(), None)).into()),
        };
        cluster.alter_configs(ClientMetrics, &name, &changes)?;
        return Ok(writeln!(streams.out, "{verb} client metrics config for {name}.")?);
    }
    let mut names = cluster.list_config_resources(ClientMetrics)?;
    names.sort();
    match (arguments.list, arguments.connect.json()) {
        (true, true) => Ok(json(streams, &array(names, string))?),
        (true, false) => Ok(writeln!(streams.out, "{}", names.join("\n"))?),
        (false, _) => describe(arguments, names.iter().map(String::as_str).collect(), cluster, streams),
    }
}

fn describe(
    arguments: &Arguments,
    mut names: Vec<&str>,
    cluster: &mut Cluster,
    streams: &mut Streams<'_>,
) -> Result<(), ToolError> {
    if let Some(name) = &arguments.name {
        names.retain(|known| known == name);
        if names.is_empty() {
            writeln!(streams.out, "The client metric resource {name} doesn't exist and doesn't have dynamic config.")?;
        }
    }
    let described = cluster.describe_configs(ClientMetrics, &names)?;
    if arguments.connect.json() {
        let items = described.iter().map(|(name, entries)| resource_json("client-metrics", name, entries));
        return Ok(json(streams, &Json::Array(items.collect()))?);
    }
    for (name, mut entries) in described {
        writeln!(streams.out, "Client metrics configs for {name} are:")?;
        entries.sort_by_key(|entry| KEYS.iter().position(|key| entry.name == *key));
        for entry in entries {
            writeln!(streams.out, "  {}={}", entry.name, entry.value.as_deref().unwrap_or("null"))?;
        }
    }
    Ok(())
}
