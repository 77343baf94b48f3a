//! `corelog reassign-partitions` (`org.apache.kafka.tools.reassign.ReassignPartitionsCommand`).

pub(in crate::commands) mod brokers;
pub(in crate::commands) mod execute;
mod generate;
mod plan;
mod summary;
mod throttles;
mod verify;

use crate::client::{ClientError, Cluster};
use crate::commands::connect::without_broker_list_alias;
use crate::commands::print::{joined, json, numbers};
use crate::commands::{ConnectAnyNode, Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_base::TopicPartition;
use corelog_protocol::json::Json;
use plan::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub const TOOL: Tool = Tool {
    name: "reassign-partitions",
    script: "kafka-reassign-partitions.sh",
    about: "Moves replicas of partitions to other brokers and log directories",
    style: Style::Kafka,
    arguments: |command| without_broker_list_alias(Arguments::augment_args(command)),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: ConnectAnyNode,
    /// Print the status of the reassignment in --reassignment-json-file, and clear throttles once it is complete
    #[arg(long)]
    verify: bool,
    /// Propose a reassignment of --topics-to-move-json-file to the brokers of --broker-list; or the fewest moves for
    /// --remove-broker, --add-broker, --replication-factor, --fix-racks and --balance, by default of all topics
    #[arg(long)]
    generate: bool,
    /// Start the reassignment of --reassignment-json-file
    #[arg(long)]
    execute: bool,
    /// Cancel the reassignment of --reassignment-json-file
    #[arg(long)]
    cancel: bool,
    /// List the reassignments in progress
    #[arg(long)]
    list: bool,
    /// {"partitions":[{"topic":"foo","partition":1,"replicas":[1,2],"log_dirs":["any","/disk2"]}],"version":1};
    /// log_dirs may be left out
    #[arg(long, value_name = "FILE")]
    reassignment_json_file: Option<PathBuf>,
    /// {"topics":[{"topic":"foo"}],"version":1}
    #[arg(long, value_name = "FILE")]
    topics_to_move_json_file: Option<PathBuf>,
    /// With --generate: the ids of the target brokers
    #[arg(long, value_name = "id,...")]
    broker_list: Option<String>,
    /// With --generate: empty these brokers. With --verify: unregister them once they are empty and stopped
    #[arg(long, value_name = "id,...", value_delimiter = ',')]
    remove_broker: Vec<i32>,
    /// With --generate: give these brokers their share of the replicas
    #[arg(long, value_name = "id,...", value_delimiter = ',')]
    add_broker: Vec<i32>,
    /// With --generate: add replicas to the partitions that have fewer
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// With --generate: list the partitions whose replicas share a rack, and spread them
    #[arg(long)]
    fix_racks: bool,
    /// With --generate: even out the brokers' bytes, replicas and preferred leaders
    #[arg(long)]
    balance: bool,
    /// With --generate: ignore racks
    #[arg(long)]
    disable_rack_aware: bool,
    /// With --execute: bytes/s between brokers, -1 for no limit; by default the plan's "throttle", if it has one
    #[arg(long, value_name = "bytes/s", allow_negative_numbers = true)]
    throttle: Option<i64>,
    /// With --execute: bytes/s between log directories
    #[arg(long, value_name = "bytes/s")]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// How long to wait for moves between log directories to begin, ms
    #[arg(long, value_name = "ms", default_value_t = 10_000)]
    timeout: u64,
    /// With --execute: in addition to the reassignments in progress
    #[arg(long)]
    additional: bool,
    /// Leave throttles as they are
    #[arg(long)]
    preserve_throttles: bool,
    /// With --execute: refuse to change how many replicas there are
    #[arg(long)]
    disallow_replication_factor_change: bool,
}

impl Arguments {
    /// Whether one of the goals that Kafka's tool lacks is given.
    fn has_goal(&self) -> bool {
        !self.remove_broker.is_empty()
            || !self.add_broker.is_empty()
            || self.replication_factor.is_some()
            || self.fix_racks
            || self.balance
    }
}

/// Kafka's tool tells on standard output why it failed.
fn told(streams: &mut Streams<'_>, why: &str) -> ToolError {
    match streams.print_failure(why) {
        Ok(()) => ToolError::Told,
        Err(e) => ToolError::Output(e),
    }
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    check(arguments)?;
    let mut cluster = arguments.connect.cluster("reassign-partitions-tool")?;
    let done = act(&mut cluster, arguments, streams);
    done.map_err(|error| match error {
        ToolError::Failed(why) => told(streams, &format!("Error: {why}")),
        other => other,
    })
}

fn act(cluster: &mut Cluster, arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let file = arguments.reassignment_json_file.as_deref().unwrap_or(Path::new(""));
    if arguments.list {
        list(cluster, arguments.connect.json(), streams)
    } else if arguments.generate {
        generate::run(cluster, arguments, streams)
    } else if arguments.verify {
        if arguments.reassignment_json_file.is_some() {
            verify::run(cluster, file, arguments, streams)?;
        }
        match arguments.remove_broker.as_slice() {
            [] => Ok(()),
            removed => brokers::finish_removal(cluster, removed, streams),
        }
    } else if arguments.execute {
        execute::run(cluster, file, arguments, streams)
    } else {
        execute::cancel(cluster, file, arguments, streams)
    }
}

/// Which flags belong to which action.
fn check(arguments: &Arguments) -> Result<(), ToolError> {
    let usage = |why: String| Err(ToolError::Usage(why));
    let a = arguments;
    let actions = [
        ("generate", a.generate),
        ("execute", a.execute),
        ("verify", a.verify),
        ("cancel", a.cancel),
        ("list", a.list),
    ];
    let mut given = actions.iter().filter(|(_, given)| *given).map(|(name, _)| *name);
    let (Some(action), None) = (given.next(), given.next()) else {
        return usage(
            "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list".into(),
        );
    };
    let of_file: &[&str] = &["execute", "verify", "cancel"];
    let need_file: &[&str] = if a.remove_broker.is_empty() { of_file } else { &["execute", "cancel"] };
    let need_lists: &[&str] = if a.has_goal() { &[] } else { &["generate"] };
    let throttled: &[&str] = if a.has_goal() { &["generate", "execute"] } else { &["execute"] };
    // Flag, whether it is there, the actions that need it, those that may have it.
    let flags: [(&str, bool, &[&str], &[&str]); 15] = [
        ("bootstrap-controller", a.connect.bootstrap_controller.is_some(), &[], &["list", "cancel"]),
        ("remove-broker", !a.remove_broker.is_empty(), &[], &["generate", "verify"]),
        ("add-broker", !a.add_broker.is_empty(), &[], &["generate"]),
        ("replication-factor", a.replication_factor.is_some(), &[], &["generate"]),
        ("fix-racks", a.fix_racks, &[], &["generate"]),
        ("balance", a.balance, &[], &["generate"]),
        ("reassignment-json-file", a.reassignment_json_file.is_some(), need_file, of_file),
        ("topics-to-move-json-file", a.topics_to_move_json_file.is_some(), need_lists, &["generate"]),
        ("broker-list", a.broker_list.is_some(), need_lists, &["generate"]),
        ("disable-rack-aware", a.disable_rack_aware, &[], &["generate"]),
        ("throttle", a.throttle.is_some(), &[], throttled),
        ("replica-alter-log-dirs-throttle", a.replica_alter_log_dirs_throttle.is_some(), &[], &["execute"]),
        ("additional", a.additional, &[], &["execute"]),
        ("disallow-replication-factor-change", a.disallow_replication_factor_change, &[], &["execute"]),
        ("preserve-throttles", a.preserve_throttles, &[], &["verify", "cancel"]),
    ];
    for (flag, there, needed, may) in flags {
        if needed.contains(&action) && !there {
            return usage(format!("Missing required argument \"[{flag}]\""));
        }
        if there && !may.contains(&action) {
            return usage(format!("Option \"[{flag}]\" can't be used with action \"[{action}]\""));
        }
    }
    Ok(())
}

fn list(cluster: &mut Cluster, as_json: bool, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let under_way = cluster.reassignments()?;
    if as_json {
        let items = under_way.iter().map(|((topic, partition), it)| {
            Json::Object(vec![
                ("topic", Json::Text(topic.clone())),
                ("partition", Json::Int((*partition).into())),
                ("replicas", numbers(&it.replicas)),
                ("adding", numbers(&it.adding)),
                ("removing", numbers(&it.removing)),
            ])
        });
        return Ok(json(streams, &Json::Array(items.collect()))?);
    }
    if under_way.is_empty() {
        return Ok(writeln!(streams.out, "No partition reassignments found.")?);
    }
    writeln!(streams.out, "Current partition reassignments:")?;
    for ((topic, partition), it) in &under_way {
        let changing = |what: &str, brokers: &[i32]| match brokers {
            [] => String::new(),
            brokers => format!(" {what}: {}.", joined(brokers)),
        };
        let (adding, removing) = (changing("adding", &it.adding), changing("removing", &it.removing));
        writeln!(streams.out, "{topic}-{partition}: replicas: {}.{adding}{removing}", joined(&it.replicas))?;
    }
    Ok(())
}

/// The replicas of these partitions now.
fn replicas(
    cluster: &mut Cluster,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Vec<i32>>, ToolError> {
    let names: BTreeSet<&str> = partitions.iter().map(|at| &*at.topic).collect();
    let found = of_topics(cluster, &names.into_iter().collect::<Vec<_>>())?;
    let found: BTreeMap<_, _> = found.into_iter().filter(|(at, _)| partitions.contains(at)).collect();
    let absent: Vec<&TopicPartition> = partitions.iter().filter(|at| !found.contains_key(at)).collect();
    match absent.is_empty() {
        true => Ok(found),
        false => {
            let absent = crate::commands::print::separated(absent, ", ");
            Err(ToolError::Failed(format!("Unable to find partition: {absent}")))
        }
    }
}

/// The replicas of all partitions of these topics.
fn of_topics(cluster: &mut Cluster, names: &[&str]) -> Result<BTreeMap<TopicPartition, Vec<i32>>, ToolError> {
    let metadata = cluster.call(|cluster| cluster.metadata(Some(names)))?;
    let mut found = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let unknown = |_| ToolError::Failed(format!("Topic {name} not found."));
        ClientError::check(topic.error_code, None).map_err(unknown)?;
        for partition in &topic.partitions {
            found.insert(TopicPartition::new(name, partition.partition_index), partition.replica_nodes.clone());
        }
    }
    Ok(found)
}

/// Where these replicas lie.
fn current_dirs(
    cluster: &mut Cluster,
    partitions: &BTreeMap<TopicPartition, Vec<i32>>,
) -> Result<BTreeMap<Replica, String>, ToolError> {
    let replicas = partitions
        .iter()
        .flat_map(|(at, brokers)| brokers.iter().map(|broker| Replica { broker: *broker, at: at.clone() }));
    let places = verify::places(cluster, &replicas.collect())?;
    Ok(places.into_iter().filter_map(|(replica, place)| Some((replica, place.current?))).collect())
}
