//! `corelog node may-stop`: whether the quorum and all partitions go on without a node.

use super::session::Session;
use super::voters::{Quorum, REDUNDANT_VOTERS};
use super::{observe, report};
use crate::client::configs::ResourceType;
use crate::client::{ClientError, Cluster};
use crate::commands::ToolError;
use crate::commands::partitions::reassign_partitions::brokers::hidden_partitions;
use crate::commands::print::{array, json, string};
use corelog_cluster::balancer::View;
use corelog_protocol::json::Json;
use std::collections::{BTreeMap, BTreeSet};

const TOPICS_PER_REQUEST_MAX: usize = 200;

struct Objection {
    text: String,
    /// No waiting helps: there are too few replicas or voters even though all are well.
    is_unavoidable: bool,
}

pub(super) fn run(session: &mut Session<'_, '_>, id: i32, allows_unavoidable: bool) -> Result<(), ToolError> {
    loop {
        let (quorum, view) = (Quorum::watch(&mut session.cluster, id)?, observe::view(&mut session.cluster)?);
        if !view.knows(id) && !quorum.voters.contains_key(&id) && !quorum.running.contains_key(&id) {
            return Err(ToolError::Failed(format!("The cluster has no node {id}.")));
        }
        let mut objections = find_objections(&mut session.cluster, &quorum, &view, id)?;
        objections.retain(|it| !(it.is_unavoidable && allows_unavoidable));
        let is_final = objections.is_empty() || objections.iter().any(|it| it.is_unavoidable);
        if is_final || session.target.timeout.is_none() || session.has_timed_out() {
            let hidden = hidden_partitions(&mut session.cluster)?;
            objections.extend(hidden.map(|text| Objection { text, is_unavoidable: false }));
            return answer(session, id, &objections);
        }
        session.pause()?;
    }
}

/// Why the cluster cannot spare the node now.
pub fn objections_to_stop(cluster: &mut Cluster, id: i32) -> Result<Vec<String>, ClientError> {
    let (quorum, view) = (Quorum::watch(cluster, id)?, observe::view(cluster)?);
    let found = find_objections(cluster, &quorum, &view, id)?;
    Ok(found.into_iter().map(|it| it.text).chain(hidden_partitions(cluster)?).collect())
}

fn find_objections(
    cluster: &mut Cluster,
    quorum: &Quorum,
    view: &View,
    id: i32,
) -> Result<Vec<Objection>, ClientError> {
    let is_unavoidable = quorum.voters.len() < REDUNDANT_VOTERS;
    let of_quorum = quorum.objection_to_stop(id).map(|text| Objection { text, is_unavoidable });
    Ok(of_quorum.into_iter().chain(of_partitions(cluster, view, id)?).collect())
}

fn answer(session: &mut Session<'_, '_>, id: i32, objections: &[Objection]) -> Result<(), ToolError> {
    let texts = Vec::from_iter(objections.iter().map(|it| &it.text));
    if session.target.connect.json() {
        json(
            session.streams,
            &Json::Object(vec![("mayStop", Json::Bool(texts.is_empty())), ("reasons", array(&texts, string))]),
        )?;
    }
    if objections.is_empty() {
        return session.say(format!("Node {id} may stop."));
    }
    session.say(format!("Node {id} must not stop now:{}", report::reasons(&texts, texts.len())))?;
    if objections.iter().any(|it| it.is_unavoidable) {
        session.say("Waiting will not help. Add replicas or voters, or accept the outage with --allow-unavoidable.")?;
    }
    Err(ToolError::Exit(1))
}

fn of_partitions(cluster: &mut Cluster, view: &View, id: i32) -> Result<Vec<Objection>, ClientError> {
    let affected = Vec::from_iter(view.partitions.iter().filter(|(_, partition)| partition.isr.contains(&id)));
    let topics = Vec::from_iter(BTreeSet::from_iter(affected.iter().map(|(at, _)| &*at.topic)));
    let mut minimums = BTreeMap::new();
    for names in topics.chunks(TOPICS_PER_REQUEST_MAX) {
        for (topic, entries) in cluster.describe_configs(ResourceType::Topic, names)? {
            let entry = entries.iter().find(|entry| &*entry.name == "min.insync.replicas");
            minimums.extend(entry.and_then(|entry| Some((topic, entry.value.as_deref()?.parse::<usize>().ok()?))));
        }
    }
    // A broker that has just died is still in the ISR, but has not described its disks.
    let answers = |other: &&i32| **other != id && view.brokers.get(other).is_some_and(|it| !it.disks.is_empty());
    let objections = affected.into_iter().filter_map(|(at, partition)| {
        // Once an old replica is out of sync, a leader counts all replicas of a reassignment.
        let ignored = if partition.adding.contains(&id) { partition.adding.len() } else { 0 };
        let factor = (partition.replicas.len() + partition.removing.len()).saturating_sub(ignored);
        let left = partition.isr.iter().filter(answers).count();
        let needed = minimums.get(&*at.topic).copied().unwrap_or(1).min(factor);
        (left < needed).then(|| Objection {
            text: format!("{at} would have {left} of {factor} replicas in sync, and needs {needed}."),
            is_unavoidable: left + 1 >= factor && !partition.is_reassigning(),
        })
    });
    Ok(objections.collect())
}
