//! `corelog share-groups` (`org.apache.kafka.tools.consumer.group.ShareGroupCommand`).

use super::arguments::GroupArguments as Arguments;
use super::columns::{self, Column, fitted, fixed, verbose};
use super::kind::{Failure, Kind};
use super::{delete, reset};
use crate::client::Cluster;
use crate::commands::print::{array, int, joined, json, number, numbers, of_partition, separated, string};
use crate::commands::{Streams, Style, Tool, ToolError};
use clap::{Args, FromArgMatches};
use corelog_protocol::json::Json;
use corelog_protocol::messages::share_group_describe_response::Member;
use std::collections::BTreeSet;

pub const TOOL: Tool = Tool {
    name: "share-groups",
    script: "kafka-share-groups.sh",
    about: "Lists, describes and deletes share groups, and resets their start offsets",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];
const OFFSETS: &[Column] = &[
    fitted("GROUP", "group", 15),
    fitted("TOPIC", "topic", 15),
    fixed("PARTITION", "partition", 10),
    verbose("LEADER-EPOCH", "leaderEpoch", 13),
    fixed("START-OFFSET", "startOffset", 13),
    fixed("LAG", "lag", 0),
];
const STATE: &[Column] = &[
    fitted("GROUP", "group", 15),
    fitted("COORDINATOR (ID)", "coordinator", 25),
    fixed("STATE", "state", 15),
    verbose("GROUP-EPOCH", "epoch", 12),
    verbose("ASSIGNMENT-EPOCH", "assignmentEpoch", 17),
    fixed("#MEMBERS", "members", 0),
];
const MEMBERS: &[Column] = &[
    fitted("GROUP", "group", 15),
    fitted("CONSUMER-ID", "memberId", 15),
    fitted("HOST", "host", 15),
    fitted("CLIENT-ID", "clientId", 15),
    fixed("#PARTITIONS", "partitionCount", 12),
    verbose("MEMBER-EPOCH", "epoch", 13),
    fixed("ASSIGNMENT", "assignment", 0),
];

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    arguments.check(Kind::Share)?;
    let cluster = &mut arguments.cluster()?;
    let done = match arguments {
        Arguments { list: true, .. } => Kind::Share.print_list(&STATES, arguments, cluster, streams),
        Arguments { describe: true, .. } => describe(arguments, cluster, streams),
        Arguments { delete: true, .. } => delete::groups(Kind::Share, arguments, cluster, streams).map(drop),
        Arguments { delete_offsets: true, .. } => delete_offsets(arguments, cluster, streams),
        _ => reset::reset(Kind::Share, arguments, cluster, streams).map(drop),
    };
    Kind::Share.finish(done, streams)
}

fn describe(arguments: &Arguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    let (as_json, mut items) = (arguments.connect.json(), Vec::new());
    for id in arguments.group_ids(Kind::Share, cluster)? {
        let mut group = cluster.describe_share_group(&id)?;
        let (node, endpoint) = cluster.group_coordinator(&id)?;
        let summary = Json::Object(vec![
            ("group", string(&id)),
            ("state", string(&group.group_state)),
            ("coordinator", int(node)),
            ("epoch", int(group.group_epoch)),
            ("assignmentEpoch", int(group.assignment_epoch)),
        ]);
        group.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
        let members: Vec<Json> = group.members.iter().map(|it| member(it, as_json)).collect();
        if as_json {
            items.push(columns::nested(summary, members, offsets(cluster, &id)?));
            continue;
        }
        if (arguments.members || arguments.state.is_some()) && members.is_empty() {
            writeln!(streams.err, "\nShare group '{id}' has no active members.")?;
        }
        let (table, rows) = if arguments.members {
            (MEMBERS, members)
        } else if arguments.state.is_some() {
            let coordinator = string(format!("{endpoint}  ({node})"));
            (STATE, vec![Json::Object(vec![("coordinator", coordinator), ("members", int(members.len()))])])
        } else {
            (OFFSETS, offsets(cluster, &id)?)
        };
        if !rows.is_empty() {
            writeln!(streams.out)?;
            columns::print(table, &summary, &rows, arguments.verbose, streams)?;
        } else if !arguments.members {
            writeln!(streams.out, "\nShare group '{id}' has no offset information.")?;
        }
    }
    if as_json {
        json(streams, &Json::Array(items))?;
    }
    Ok(())
}

fn member(member: &Member, as_json: bool) -> Json {
    let mut topics = member.assignment.topic_partitions.clone();
    topics.sort_by(|a, b| a.topic_name.cmp(&b.topic_name));
    topics.iter_mut().for_each(|topic| topic.partitions.sort_unstable());
    let assignment = match as_json {
        true => array(&topics, |it| {
            Json::Object(vec![("topic", string(&it.topic_name)), ("partitions", numbers(&it.partitions))])
        }),
        false => {
            string(separated(topics.iter().map(|it| format!("{}:{}", it.topic_name, joined(&it.partitions))), ";"))
        }
    };
    Json::Object(vec![
        ("memberId", string(&member.member_id)),
        ("clientId", string(&member.client_id)),
        ("host", string(&member.client_host)),
        ("epoch", int(member.member_epoch)),
        ("partitionCount", int(topics.iter().map(|topic| topic.partitions.len()).sum::<usize>())),
        ("assignment", assignment),
    ])
}

fn offsets(cluster: &mut Cluster, id: &str) -> Result<Vec<Json>, Failure> {
    let rows = cluster.share_offsets(id)?.into_iter().map(|(at, it)| {
        let values = [("startOffset", it.start_offset), ("leaderEpoch", it.leader_epoch.into()), ("lag", it.lag)];
        of_partition(
            &at,
            values.map(|(key, value)| (key, number((it.start_offset >= 0 && value >= 0).then_some(value)))),
        )
    });
    Ok(rows.collect())
}

fn delete_offsets(arguments: &Arguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    let id = arguments.group.first().map(String::as_str).unwrap_or_default();
    let topics: BTreeSet<&str> = arguments.topic.iter().map(String::as_str).collect();
    let errors = cluster.delete_share_offsets(id, &topics);
    if let Err(error) = &errors {
        streams.print_failure(format_args!("\nError: {error}"))?;
    }
    let row = |topic: &str| {
        let error = errors.as_ref().map_or_else(Some, |errors| errors.get(topic));
        let status = error.map_or("Successful".to_owned(), |error| format!("Error: {error}"));
        Json::Object(vec![("topic", string(topic)), ("status", string(status))])
    };
    let rows: Vec<Json> = topics.into_iter().map(row).collect();
    writeln!(streams.out)?;
    Ok(columns::print(
        &[fitted("TOPIC", "topic", 15), fixed("STATUS", "status", 0)],
        &Json::Null,
        &rows,
        false,
        streams,
    )?)
}
