//! `--reset-offsets` of groups without members.

use super::arguments::{GroupArguments, partitions_of};
use super::kind::{Failure, Kind};
use super::offsets_csv;
use super::planner::{Plan, Planner};
use super::{topology, undo};
use crate::client::Cluster;
use crate::commands::Streams;
use crate::commands::print::json;
use corelog_base::TopicPartition;
use corelog_protocol::json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the groups whose offsets were set.
pub fn reset(
    kind: Kind,
    arguments: &GroupArguments,
    cluster: &mut Cluster,
    streams: &mut Streams<'_>,
) -> Result<Vec<String>, Failure> {
    let (mut plans, mut changed) = (BTreeMap::new(), Vec::new());
    for id in arguments.group_ids(kind, cluster)? {
        let state = kind.state(cluster, &id)?;
        if !matches!(&*state, "Empty" | "Dead") {
            if kind == Kind::Share {
                return Err(Failure::Usage(format!("Share group '{id}' is not empty.")));
            }
            writeln!(
                streams.out,
                "\nError: Assignments can only be reset if the group '{id}' is inactive, but the current state is \
                 {state}."
            )?;
            plans.insert(id, Plan::new());
            continue;
        }
        let plan = plan(kind, &id, arguments, cluster, streams).map_err(without_exception)?;
        if arguments.execute && !plan.is_empty() {
            undo::print_previous(streams, &id, &kind.offsets(cluster, &id)?, &plan)?;
            let set = match kind {
                Kind::Share => cluster.alter_share_offsets(&id, &plan),
                Kind::Consumer | Kind::Streams => cluster.commit_for_group(&id, &plan),
            };
            set.map_err(|error| Failure::Said(error.to_string()))?;
            changed.push(id.clone());
        }
        plans.insert(id, plan);
    }
    print(kind, arguments, &plans, streams).map(|()| changed)
}

fn plan(
    kind: Kind,
    id: &str,
    arguments: &GroupArguments,
    cluster: &mut Cluster,
    streams: &mut Streams<'_>,
) -> Result<Plan, Failure> {
    let mut current = kind.offsets(cluster, id)?;
    let mut partitions = match (arguments.all_topics, kind) {
        (true, Kind::Streams) => topology::committed_inputs(cluster, id)?,
        (true, _) => current.keys().cloned().collect(),
        (false, _) => named_partitions(arguments, cluster)?,
    };
    if kind == Kind::Streams && !partitions.iter().all(|at| current.contains_key(at)) {
        streams.print_failure(format_args!("\nError: One or more topics are not part of the group '{id}'."))?;
        partitions.clear();
    }
    current.retain(|_, offset| *offset >= 0);
    let only_group = (arguments.group.len() == 1).then_some(id);
    Planner { target: &arguments.target, only_group, is_application_reset: false, cluster, streams }
        .plan(id, partitions, &current)
}

fn named_partitions(arguments: &GroupArguments, cluster: &mut Cluster) -> Result<BTreeSet<TopicPartition>, Failure> {
    if arguments.topic.is_empty() && arguments.target.from_file.is_none() {
        return Err(Failure::Usage("One of the reset scopes should be defined: --all-topics, --topic.".into()));
    }
    let mut found = BTreeSet::new();
    for topic in &arguments.topic {
        match topic.contains(':') {
            true => found.extend(partitions_of(topic)?),
            false => found.extend(cluster.topics_named(&[topic])?.values().flat_map(|it| it.topic_partitions())),
        }
    }
    Ok(found)
}

/// Here Kafka's tool prints the message alone.
fn without_exception(failure: Failure) -> Failure {
    match failure {
        Failure::Cluster(error) => Failure::Said(error.to_string()),
        other => other,
    }
}

fn print(
    kind: Kind,
    arguments: &GroupArguments,
    plans: &BTreeMap<String, Plan>,
    streams: &mut Streams<'_>,
) -> Result<(), Failure> {
    if arguments.connect.json() {
        let row = |(group, plan): (&String, &Plan)| {
            let row = |(at, offset): (&TopicPartition, &i64)| {
                Json::Object(vec![
                    ("group", Json::Text(group.clone())),
                    ("topic", Json::Text(at.topic.to_string())),
                    ("partition", Json::Int(at.partition.into())),
                    ("offset", Json::Int(*offset)),
                ])
            };
            plan.iter().map(row).collect::<Vec<_>>()
        };
        return Ok(json(streams, &Json::Array(plans.iter().flat_map(row).collect()))?);
    }
    if arguments.export {
        let alone = arguments.group.len() == 1;
        for (group, plan) in plans {
            for (at, offset) in plan {
                writeln!(streams.out, "{}", offsets_csv::line((!alone).then_some(group), at, *offset))?;
            }
        }
        return Ok(writeln!(streams.out)?);
    }
    let group_width = plans.keys().map(|id| id.chars().count()).max().unwrap_or(0).max(15);
    let topic_width = plans.values().flat_map(BTreeMap::keys).map(|at| at.topic.len()).max().unwrap_or(0).max(15);
    let (group_width, topic_width, last) =
        if kind == Kind::Streams { (30, 30, 15) } else { (group_width, topic_width, 0) };
    if !plans.is_empty() {
        let (group, topic) = ("GROUP", "TOPIC");
        write!(
            streams.out,
            "\n{group:<group_width$} {topic:<topic_width$} {:<10} {:<last$}",
            "PARTITION", "NEW-OFFSET"
        )?;
    }
    for (group, plan) in plans {
        for (at, offset) in plan {
            write!(
                streams.out,
                "\n{group:<group_width$} {:<topic_width$} {:<10} {offset:<last$}",
                at.topic, at.partition
            )?;
        }
    }
    Ok(writeln!(streams.out)?)
}
