//! `corelog streams-application-reset` (`org.apache.kafka.tools.StreamsResetter`).

use super::kind::{Failure, Kind};
use super::planner::{Plan, Planner, Target};
use super::topology::has_internal_name;
use crate::client::offsets::LATEST;
use crate::client::topics::Topic;
use crate::client::{ClientError, Cluster};
use crate::commands::connect::{refuse_if, required};
use crate::commands::print::{array, bracketed, int, json, of_partition, string};
use crate::commands::scripts::is_called_as_script;
use crate::commands::{Connect, Streams, Style, Tool, ToolError, lists};
use clap::{Args, FromArgMatches};
use corelog_base::{ErrorCode, TopicPartition};
use corelog_protocol::json::Json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub const TOOL: Tool = Tool {
    name: "streams-application-reset",
    script: "kafka-streams-application-reset.sh",
    about: "Rewinds a stopped Kafka Streams application and deletes its internal topics",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command).after_help(ADVICE),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?.without_empty_items(), streams),
};

const ADVICE: &str = "This cannot be undone: run it with --dry-run first. Afterwards delete the local state of every \
    instance (state.dir, or KafkaStreams#cleanUp), or the application computes wrong results.";

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// The application.id (required)
    #[arg(long, value_name = "ID")]
    application_id: Option<String>,
    /// Topics whose offsets are reset, by default to the earliest offset
    #[arg(long, value_name = "topic,...", value_delimiter = ',')]
    input_topics: Vec<String>,
    /// Deprecated: topics that are both input and output; their offsets move to the end
    #[arg(long, value_name = "topic,...", value_delimiter = ',')]
    intermediate_topics: Vec<String>,
    /// Delete only these of the internal topics that --dry-run lists
    #[arg(long, value_name = "topic,...", value_delimiter = ',')]
    internal_topics: Vec<String>,
    #[command(flatten)]
    target: Target,
    /// Remove members of stopped instances whose sessions have not expired yet
    #[arg(long)]
    force: bool,
    /// Print what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Deprecated: use --command-config
    #[arg(long, hide = true, conflicts_with = "command_config")]
    config_file: Option<PathBuf>,
}

impl Arguments {
    fn without_empty_items(mut self) -> Self {
        for topics in [&mut self.input_topics, &mut self.intermediate_topics, &mut self.internal_topics] {
            lists::drop_empty(topics);
        }
        self
    }
}

struct Reset<'a, 'b> {
    arguments: &'a Arguments,
    id: &'a str,
    topics: BTreeMap<String, Topic>,
    cluster: Cluster,
    streams: &'a mut Streams<'b>,
}

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let id = required(arguments.application_id.as_deref(), "application-id")?;
    refuse_if(arguments.target.count() > 1, "Give only one reset target, such as --to-offset or --shift-by.")?;
    let properties = arguments.connect.properties_or("--config-file", arguments.config_file.as_deref(), streams)?;
    // Kafka's script takes its default address even if the file has another one.
    let has_address = properties.contains_key("bootstrap.servers") && !is_called_as_script()
        || arguments.connect.with_profile(&Default::default())?.is_some();
    let connect = arguments.connect.or_servers((!has_address).then_some("localhost:9092"));
    let mut cluster = connect.cluster_with("adminclient-1", &properties)?;
    let mut reset = Reset { arguments, id, topics: cluster.topics()?, cluster, streams };
    reset.run().map_err(|failure| match failure {
        Failure::Output(error) => error.into(),
        Failure::Usage(why) | Failure::Said(why) => ToolError::Failed(format!("ERROR: {why}")),
        Failure::Cluster(error) => ToolError::Failed(format!("ERROR: {}", error.with_exception())),
    })?;
    let mut named = arguments.input_topics.iter().chain(&arguments.intermediate_topics);
    if named.all(|name| reset.topics.contains_key(name)) { Ok(()) } else { Err(ToolError::Told) }
}

impl Reset<'_, '_> {
    fn run(&mut self) -> Result<(), Failure> {
        let dry_run = self.arguments.dry_run;
        let (origin, internal) = self.internal_topics()?;
        self.ensure_inactive()?;
        if dry_run {
            writeln!(
                self.streams.out,
                "----Dry run displays the actions which will be performed when running Streams Reset Tool----"
            )?;
        }
        self.print_topics()?;
        let mut plan = self.plan_inputs()?;
        plan.extend(self.plan_intermediates(&plan)?);
        if !plan.is_empty() {
            if !dry_run {
                let current = Kind::Consumer.offsets(&mut self.cluster, self.id)?;
                super::undo::print_previous(self.streams, self.id, &current, &plan)?;
                self.cluster.commit_for_group(self.id, &plan)?;
            }
            writeln!(self.streams.out, "Done.")?;
        }
        writeln!(self.streams.out, "Deleting {origin} internal topics {}", bracketed(&internal))?;
        if !dry_run {
            self.cluster.delete_topics(&internal)?;
        }
        writeln!(self.streams.out, "Done.")?;
        if self.arguments.connect.json() {
            let offsets = array(&plan, |(at, offset)| of_partition(at, [("offset", int(*offset))]));
            json(self.streams, &Json::Object(vec![("offsets", offsets), ("internalTopics", array(internal, string))]))?;
        }
        Ok(())
    }

    fn internal_topics(&self) -> Result<(&'static str, Vec<String>), Failure> {
        let Arguments { input_topics, intermediate_topics, internal_topics, .. } = self.arguments;
        let mut inferred: Vec<String> =
            self.topics.keys().filter(|it| has_internal_name(it, self.id)).cloned().collect();
        inferred.retain(|name| !input_topics.contains(name) && !intermediate_topics.contains(name));
        match internal_topics.iter().find(|name| !inferred.contains(name)) {
            Some(name) => Err(Failure::Said(format!(
                "Invalid topic specified in the --internal-topics option: {name}. A --dry-run without this option \
                 lists the internal topics. Nothing was changed."
            ))),
            None if internal_topics.is_empty() => Ok(("inferred", inferred)),
            None => Ok(("specified", internal_topics.clone())),
        }
    }

    fn ensure_inactive(&mut self) -> Result<(), Failure> {
        let id = self.id;
        let members = match self.cluster.describe_consumer_group(id) {
            Err(ClientError::Broker(ErrorCode::GroupIdNotFound, _)) => return self.ensure_no_streams_members(),
            group => group?.members,
        };
        if members.is_empty() {
            return Ok(());
        }
        if !self.arguments.force {
            return Err(Failure::Said(format!(
                "Consumer group '{id}' is still active and has following members: {}. Stop all instances first; \
                 --force removes the members that stopped instances left behind.",
                bracketed(members.iter().map(|member| &member.id))
            )));
        }
        writeln!(self.streams.out, "Force deleting all active members in the group: {id}")?;
        if !self.arguments.dry_run {
            self.cluster.remove_members(id, &members)?;
        }
        Ok(())
    }

    fn ensure_no_streams_members(&mut self) -> Result<(), Failure> {
        let id = self.id;
        match Kind::Streams.list(&mut self.cluster)?.iter().any(|group| group.id == id && group.state != "Empty") {
            true => Err(Failure::Said(format!("Streams group '{id}' is still active. Stop all instances first."))),
            false => Ok(()),
        }
    }

    fn print_topics(&mut self) -> std::io::Result<()> {
        let (inputs, intermediates) = (&self.arguments.input_topics, &self.arguments.intermediate_topics);
        let out = &mut *self.streams.out;
        if !intermediates.is_empty() {
            writeln!(out, "WARN: `--intermediate-topics` is deprecated and will be removed in a future release")?;
        } else if inputs.is_empty() {
            writeln!(out, "No input or intermediate topics specified. Skipping seek.")?;
        }
        for (action, names) in [("Reset-offsets for input", inputs), ("Seek-to-end for intermediate", intermediates)] {
            if !names.is_empty() {
                writeln!(out, "{action} topics {}", bracketed(names))?;
            }
        }
        for (role, label, names) in [("input", "Topic: ", inputs), ("intermediate", "Topic:", intermediates)] {
            let mut missing = names.iter().filter(|name| !self.topics.contains_key(*name)).peekable();
            if missing.peek().is_some() {
                writeln!(out, "Following {role} topics are not found, skipping them")?;
            }
            missing.try_for_each(|name| writeln!(out, "{label}{name}"))?;
        }
        Ok(())
    }

    fn partitions(&self, names: &[String]) -> BTreeSet<TopicPartition> {
        names.iter().filter_map(|name| self.topics.get(name)).flat_map(Topic::topic_partitions).collect()
    }

    fn plan_inputs(&mut self) -> Result<Plan, Failure> {
        let (id, partitions) = (self.id, self.partitions(&self.arguments.input_topics));
        if partitions.is_empty() {
            return Ok(Plan::new());
        }
        writeln!(self.streams.out, "Following input topics offsets will be reset to (for consumer group {id})")?;
        let mut current = self.cluster.offsets_at(&partitions, LATEST)?;
        current.extend(Kind::Consumer.offsets(&mut self.cluster, id)?);
        let mut target = self.arguments.target.clone();
        target.to_earliest |= target.count() == 0;
        let (cluster, streams) = (&mut self.cluster, &mut *self.streams);
        let mut planner =
            Planner { target: &target, only_group: Some(id), is_application_reset: true, cluster, streams };
        let mut plan = planner.plan(id, partitions.clone(), &current)?;
        plan.retain(|at, _| partitions.contains(at));
        for at in &partitions {
            let offset =
                plan.get(at).ok_or_else(|| Failure::Said(format!("The reset plan has no offset for {at}.")))?;
            writeln!(self.streams.out, "Topic: {} Partition: {} Offset: {offset}", at.topic, at.partition)?;
        }
        Ok(plan)
    }

    fn plan_intermediates(&mut self, inputs: &Plan) -> Result<Plan, Failure> {
        let (id, mut partitions) = (self.id, self.partitions(&self.arguments.intermediate_topics));
        partitions.retain(|at| !inputs.contains_key(at));
        if !partitions.is_empty() {
            writeln!(
                self.streams.out,
                "Following intermediate topics offsets will be reset to end (for consumer group {id})"
            )?;
        }
        partitions.iter().try_for_each(|at| writeln!(self.streams.out, "Topic: {}", at.topic))?;
        Ok(self.cluster.offsets_at(&partitions, LATEST)?)
    }
}
