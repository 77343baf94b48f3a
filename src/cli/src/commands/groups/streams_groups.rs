//! `corelog streams-groups` (`org.apache.kafka.tools.streams.StreamsGroupCommand`).

use super::arguments::GroupArguments;
use super::columns::{self, Column, fitted, fixed, verbose};
use super::kind::{Failure, Kind};
use super::{delete, reset, topology};
use crate::client::Cluster;
use crate::client::offsets::{EARLIEST, LATEST};
use crate::commands::connect::refuse_if;
use crate::commands::print::{array, int, joined, json, number, numbers, of_partition, separated, string};
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_protocol::json::Json;
use corelog_protocol::messages::streams_group_describe_response::{Assignment, DescribedGroup, Member, TaskIds};
use std::collections::BTreeMap;

pub const TOOL: Tool = Tool {
    name: "streams-groups",
    script: "kafka-streams-groups.sh",
    about: "Lists, describes and deletes streams groups, and resets their offsets",
    style: Style::Kafka,
    arguments: |command| {
        Arguments::augment_args(command)
            .mut_arg("topic", |flag| flag.long("input-topic"))
            .mut_arg("all_topics", |flag| flag.long("all-input-topics").help("Apply to all input topics"))
    },
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const STATES: [&str; 6] = ["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"];
const STATE: &[Column] = &[
    fitted("GROUP", "group", 15),
    fitted("COORDINATOR (ID)", "coordinator", 25),
    fixed("STATE", "state", 25),
    verbose("GROUP-EPOCH", "epoch", 15),
    verbose("TARGET-ASSIGNMENT-EPOCH", "assignmentEpoch", 25),
    fixed("#MEMBERS", "members", 0),
];
const MEMBERS: &[Column] = &[
    fitted("GROUP", "group", 15),
    verbose("TARGET-ASSIGNMENT-EPOCH", "assignmentEpoch", 25),
    verbose("TOPOLOGY-EPOCH", "topologyEpoch", 14),
    fitted("MEMBER", "memberId", 15),
    verbose("MEMBER-PROTOCOL", "protocol", 15),
    verbose("MEMBER-EPOCH", "epoch", 15),
    fitted("PROCESS", "processId", 15),
    fitted("CLIENT-ID", "clientId", 15),
    fixed("ASSIGNMENTS", "assignment", 0),
];

fn offset_columns(is_verbose: bool) -> [Column; 7] {
    [
        fitted("GROUP", "group", 15),
        fitted("TOPIC", "topic", 15),
        fixed("PARTITION", "partition", 10),
        verbose("CURRENT-OFFSET", "offset", 15),
        verbose("LEADER-EPOCH", "leaderEpoch", 15),
        verbose("LOG-END-OFFSET", "logEndOffset", 15),
        fixed("OFFSET-LAG", "lag", if is_verbose { 15 } else { 0 }),
    ]
}

#[derive(Debug, Args)]
struct Arguments {
    #[command(flatten)]
    common: GroupArguments,
    /// With --reset-offsets --execute: also delete this internal topic; may be repeated
    #[arg(long, value_name = "TOPIC")]
    delete_internal_topic: Vec<String>,
    /// With --delete or --reset-offsets --execute: also delete the repartition and changelog topics
    #[arg(long)]
    delete_all_internal_topics: bool,
}

fn run(all: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let arguments = &all.common;
    arguments.check(Kind::Streams)?;
    refuse_if(arguments.execute && !arguments.reset_offsets, "Only Option [reset-offsets] accepts [execute]")?;
    refuse_if(
        all.delete_all_internal_topics && !arguments.execute && !arguments.delete,
        "Option [delete-all-internal-topics] takes [delete], or [reset-offsets] with [execute].",
    )?;
    refuse_if(
        !all.delete_internal_topic.is_empty() && !arguments.execute,
        "Option [delete-internal-topic] takes [reset-offsets] with [execute].",
    )?;
    let cluster = &mut arguments.cluster()?;
    let done = match arguments {
        GroupArguments { list: true, .. } => Kind::Streams.print_list(&STATES, arguments, cluster, streams),
        GroupArguments { describe: true, .. } => describe(arguments, cluster, streams),
        GroupArguments { delete: true, .. } => delete_groups(all, cluster, streams),
        GroupArguments { delete_offsets: true, .. } => delete::offsets(arguments, cluster, streams),
        _ => reset_offsets(all, cluster, streams),
    };
    Kind::Streams.finish(done, streams)
}

fn describe(arguments: &GroupArguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    let (is_verbose, mut items) = (arguments.verbose, Vec::new());
    for id in arguments.group_ids(Kind::Streams, cluster)? {
        let group = cluster.describe_streams_group(&id)?;
        let (node, endpoint) = cluster.group_coordinator(&id)?;
        let summary = Json::Object(vec![
            ("group", string(&id)),
            ("state", string(&group.group_state)),
            ("coordinator", int(node)),
            ("epoch", int(group.group_epoch)),
            ("assignmentEpoch", int(group.assignment_epoch)),
            ("topologyEpoch", number(group.topology.as_ref().map(|it| it.epoch))),
        ]);
        let members: Vec<Json> = group.members.iter().map(|it| member(it, arguments)).collect();
        if arguments.connect.json() {
            items.push(columns::nested(summary, members, offsets(cluster, &group)?));
        } else if arguments.state.is_some() {
            if members.is_empty() {
                streams.print_failure(format_args!("\nError: Streams group '{id}' has no active members."))?;
            }
            let row = vec![("coordinator", string(format!("{endpoint} ({node})"))), ("members", int(members.len()))];
            columns::print(STATE, &summary, &[Json::Object(row)], is_verbose, streams)?;
        } else if members.is_empty() {
            writeln!(streams.err, "Streams group '{id}' has no active members; --output json shows its offsets.")?;
        } else if arguments.members {
            columns::print(MEMBERS, &summary, &members, is_verbose, streams)?;
        } else {
            columns::print(&offset_columns(is_verbose), &summary, &offsets(cluster, &group)?, is_verbose, streams)?;
        }
    }
    if arguments.connect.json() {
        json(streams, &Json::Array(items))?;
    }
    Ok(())
}

fn member(member: &Member, arguments: &GroupArguments) -> Json {
    let assignment = match (arguments.connect.json(), arguments.verbose) {
        (true, _) => tasks_json(&member.assignment),
        (false, true) => string(tasks_text("", &member.assignment) + &tasks_text("TARGET-", &member.target_assignment)),
        (false, false) => string(tasks_text("", &member.assignment)),
    };
    Json::Object(vec![
        ("memberId", string(&member.member_id)),
        ("processId", string(&member.process_id)),
        ("clientId", string(&member.client_id)),
        ("host", string(&member.client_host)),
        ("protocol", string(if member.is_classic { "classic" } else { "streams" })),
        ("epoch", int(member.member_epoch)),
        ("assignment", assignment),
        ("targetAssignment", tasks_json(&member.target_assignment)),
    ])
}

fn by_role(assignment: &Assignment) -> [(&'static str, &[TaskIds]); 3] {
    [("active", &assignment.active_tasks), ("standby", &assignment.standby_tasks), ("warmup", &assignment.warmup_tasks)]
}

fn tasks_json(assignment: &Assignment) -> Json {
    let item = |it: &TaskIds| {
        Json::Object(vec![("subtopology", string(&it.subtopology_id)), ("partitions", numbers(&it.partitions))])
    };
    Json::Object(by_role(assignment).map(|(role, tasks)| (role, array(tasks, item))).into())
}

fn tasks_text(prefix: &str, assignment: &Assignment) -> String {
    let mut text = String::new();
    for (role, tasks) in by_role(assignment).into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
        text += &format!("{prefix}{}: ", role.to_ascii_uppercase());
        text.extend(tasks.iter().map(|it| format!("{}:[{}]; ", it.subtopology_id, joined(&it.partitions))));
    }
    text
}

/// Of the active tasks' partitions; for a group without members, of those with a committed offset.
fn offsets(cluster: &mut Cluster, group: &DescribedGroup) -> Result<Vec<Json>, Failure> {
    let committed = cluster.committed(&group.group_id)?;
    let partitions =
        if group.members.is_empty() { committed.keys().cloned().collect() } else { topology::active_partitions(group) };
    let (starts, ends) = (cluster.offsets_at(&partitions, EARLIEST)?, cluster.offsets_at(&partitions, LATEST)?);
    let rows = ends.iter().map(|(at, end)| {
        let offset = committed.get(at).map(|it| it.offset);
        let lag = offset.or(starts.get(at).copied()).map(|position| end - position);
        let epoch = committed.get(at).and_then(|it| it.leader_epoch);
        of_partition(
            at,
            [
                ("offset", number(offset)),
                ("leaderEpoch", number(epoch)),
                ("logEndOffset", int(*end)),
                ("lag", number(lag)),
            ],
        )
    });
    Ok(rows.collect())
}

fn internal_topics(cluster: &mut Cluster, id: &str, streams: &mut Streams<'_>) -> Result<Vec<String>, Failure> {
    let all = topology::internal_topics(&cluster.describe_streams_group(id)?);
    let (own, foreign): (Vec<_>, Vec<_>) = all.into_iter().partition(|topic| topology::has_internal_name(topic, id));
    for topic in foreign {
        writeln!(
            streams.out,
            "\nError: The internal topic '{topic}' is not inferred as internal and thus will not be deleted with the \
             group '{id}'."
        )?;
    }
    Ok(own)
}

fn reset_offsets(all: &Arguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    for id in reset::reset(Kind::Streams, &all.common, cluster, streams)? {
        let topics = match all.delete_all_internal_topics {
            true => internal_topics(cluster, &id, streams)?,
            false => all.delete_internal_topic.clone(),
        };
        if let Err(error) = cluster.delete_topics(&topics) {
            streams.print_failure(format_args!(
                "\nError: Deleting internal topics for group '{id}' failed due to {error}"
            ))?;
        }
    }
    Ok(())
}

fn delete_groups(all: &Arguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    // The topology is deleted with its group, so it is read first.
    let mut topics = BTreeMap::new();
    for id in all.common.group_ids(Kind::Streams, cluster)? {
        if all.delete_all_internal_topics && Kind::Streams.state(cluster, &id)? == "Empty" {
            topics.insert(id.clone(), internal_topics(cluster, &id, streams)?);
        }
    }
    let deleted = delete::groups(Kind::Streams, &all.common, cluster, streams)?;
    topics.retain(|id, names| deleted.contains(id) && !names.is_empty());
    let failed: Vec<_> =
        topics.iter().filter_map(|(id, names)| Some((id, cluster.delete_topics(names).err()?))).collect();
    if !failed.is_empty() {
        writeln!(streams.out, "Deletion of some associated internal topics failed:")?;
    } else if !topics.is_empty() {
        let ids = separated(topics.keys(), "', '");
        writeln!(
            streams.out,
            "Deletion of associated internal topics of the streams groups ('{ids}') was successful."
        )?;
    }
    for (id, error) in failed {
        let why = error.with_exception();
        writeln!(streams.out, "* Internal topics of the streams group '{id}' could not be deleted due to: {why}")?;
    }
    Ok(())
}
