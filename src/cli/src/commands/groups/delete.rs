//! Deleting groups, and offsets of groups.

use super::arguments::{GroupArguments, partitions_of};
use super::kind::{Failure, Kind};
use super::topology;
use crate::client::groups::Listing;
use crate::client::{ClientError, Cluster};
use crate::commands::Streams;
use crate::commands::print::separated;
use corelog_base::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the groups that were deleted.
pub fn groups(
    kind: Kind,
    arguments: &GroupArguments,
    cluster: &mut Cluster,
    streams: &mut Streams<'_>,
) -> Result<Vec<String>, Failure> {
    let listed = if kind == Kind::Consumer { Vec::new() } else { kind.list(cluster)? };
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for id in arguments.group_ids(kind, cluster)? {
        match check_deletable(kind, &id, &listed)
            .and_then(|()| cluster.delete_group(&id).map_err(|it| it.with_exception()))
        {
            Ok(()) => deleted.push(id),
            Err(why) => failed.push((id, why)),
        }
    }
    let (name, quoted) = (kind.name(), separated(deleted.iter().map(|id| format!("'{id}'")), ", "));
    if failed.is_empty() {
        writeln!(streams.out, "Deletion of requested {name} groups ({quoted}) was successful.")?;
        return Ok(deleted);
    }
    streams.print_failure(format_args!("\nError: Deletion of some {name} groups failed:"))?;
    for (id, why) in failed {
        writeln!(streams.out, "* Group '{id}' could not be deleted due to: {why}")?;
    }
    if !deleted.is_empty() {
        let end = if kind == Kind::Streams { "." } else { "" };
        writeln!(streams.out, "\nThese {name} groups were deleted successfully: {quoted}{end}")?;
    }
    Ok(deleted)
}

/// DeleteGroups deletes a group of any type, so the type is checked here.
fn check_deletable(kind: Kind, id: &str, listed: &[Listing]) -> Result<(), String> {
    let wrong_type =
        |why| Err(format!("java.lang.IllegalArgumentException: Group '{id}' {why} {} group.", kind.name()));
    match (kind, listed.iter().find(|group| group.id == id)) {
        (Kind::Share, None) => wrong_type("is not a"),
        (Kind::Streams, None) => wrong_type("does not exist or is not a"),
        (_, Some(group)) if group.state != "Empty" => {
            let why = format!("{} group '{id}' is not EMPTY.", group.kind);
            Err(ClientError::Broker(ErrorCode::NonEmptyGroup, Some(why)).with_exception())
        }
        _ => Ok(()),
    }
}

pub fn offsets(arguments: &GroupArguments, cluster: &mut Cluster, streams: &mut Streams<'_>) -> Result<(), Failure> {
    let group = arguments.group.first().map(String::as_str).unwrap_or_default();
    let mut results: BTreeMap<TopicPartition, Option<ClientError>> = BTreeMap::new();
    // Only `streams-groups --all-input-topics` names no topic.
    let mut partitions =
        if arguments.topic.is_empty() { topology::committed_inputs(cluster, group)? } else { BTreeSet::new() };
    for topic in &arguments.topic {
        if topic.contains(':') {
            partitions.extend(partitions_of(topic)?);
            continue;
        }
        match cluster.topics_named(&[topic]) {
            Ok(topics) => partitions.extend(topics.values().flat_map(|topic| topic.topic_partitions())),
            Err(error) => drop(results.insert(TopicPartition::new(&**topic, -1), Some(error))),
        }
    }
    let whole = match cluster.delete_offsets(group, &partitions) {
        Ok(done) => {
            let worst = done.values().find_map(|result| result.clone().err());
            results.extend(done.into_iter().map(|(at, result)| (at, result.err())));
            worst
        }
        Err(error) => {
            results.extend(partitions.iter().map(|at| (at.clone(), Some(error.clone()))));
            Some(error)
        }
    };
    use ErrorCode as E;
    match whole.as_ref().map(|error| (error, error.code())) {
        None => writeln!(streams.out, "Request succeeded for deleting offsets from group {group}.")?,
        Some((
            error,
            Some(E::InvalidGroupId | E::GroupIdNotFound | E::GroupAuthorizationFailed | E::NonEmptyGroup),
        )) => {
            streams.print_failure(format_args!("\nError: {error}"))?;
        }
        Some((_, Some(E::GroupSubscribedToTopic | E::TopicAuthorizationFailed | E::UnknownTopicOrPartition))) => {
            streams.print_failure("\nError: Encountered some partition-level error, see the follow-up details.")?;
        }
        Some((_, code)) => {
            let unsupported = matches!(whole, Some(ClientError::Unsupported(_)));
            let unknown = if unsupported { ErrorCode::UnsupportedVersion } else { ErrorCode::UnknownServerError };
            let code = code.unwrap_or(unknown);
            streams.print_failure(format_args!("\nError: Encountered some unknown error: {code}"))?;
        }
    }
    let width = results.keys().map(|at| at.topic.len()).max().unwrap_or(0).max(15);
    write!(streams.out, "\n{:<width$} {:<10} {:<15}", "TOPIC", "PARTITION", "STATUS")?;
    for (at, error) in results {
        let partition = if at.partition < 0 { "-".to_owned() } else { at.partition.to_string() };
        let status = error.map_or("Successful".to_owned(), |error| format!("Error: {}", error.with_exception()));
        write!(streams.out, "\n{:<width$} {partition:<10} {status:<15}", at.topic)?;
    }
    Ok(writeln!(streams.out)?)
}
