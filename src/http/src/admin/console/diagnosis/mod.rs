//! What is wrong in the whole cluster: the one source of the overview, `corelog doctor` and `corelog top`.

pub(super) mod findings;
pub(super) mod groups;
mod rules;

use super::Caller;
use super::views::group_lags::{GroupLag, GroupLags};
use super::views::groups::{Group, read_offsets, topics_of};
use super::views::nodes::{self, NodeView, State};
use crate::admin::console::partitions::{Detail, Survey};
use crate::admin::health;
use corelog_base::BrokerId;
use corelog_base::local::join_all;
use corelog_cluster::balancer::markers::Markers;
use corelog_cluster::peer::before;
use corelog_metadata::PartitionRegistration;
use corelog_ring::clock;
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use corelog_server::local::Permissions;
use findings::{Finding, Severity};
use futures_lite::future::zip;
use groups::STANDING_MS;
use serde::Serialize;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::time::Duration;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(4);
/// So many groups with members are examined, and so many without.
const GROUPS_EXAMINED_MAX: usize = 6;
const FINDINGS_MAX: usize = 100;

#[derive(Serialize)]
pub(super) struct Diagnosis {
    /// Empty for a user who may not describe the cluster.
    nodes: Vec<NodeView>,
    /// The most urgent first.
    findings: Vec<Finding>,
    /// If a group is behind: after so long, another diagnosis can tell whether it stands still.
    ask_again_ms: Option<i64>,
}

pub(super) async fn diagnose_for_command(caller: &Caller<'_>) -> Value {
    json!(diagnose(caller, COMMAND_TIMEOUT).await)
}

/// What has not answered within `timeout` is reported as unknown.
pub(super) async fn diagnose(caller: &Caller<'_>, timeout: Duration) -> Diagnosis {
    let deadline = clock::mono().plus(timeout);
    let of_nodes = async {
        if !caller.permissions.allow(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME) {
            return (Vec::new(), Vec::new());
        }
        let (mut nodes, (_, health)) =
            zip(nodes::examine_all(caller, deadline), health::report(&caller.console.admin)).await;
        let mut found = Vec::from_iter(of_quorum(caller, &health).into_iter().chain(findings::of_cluster(&health)));
        found.extend(of_drains(caller));
        found.extend(of_rules(caller).await);
        if nodes.iter().any(|it| it.state == State::Unknown && it.findings.is_empty()) {
            let message = "A controller cannot ask the brokers for their state, disks and groups.";
            found.push(Finding::new(Severity::Note, "not_checked", message, "Ask a broker."));
        }
        found.extend(nodes.iter_mut().flat_map(|node| std::mem::take(&mut node.findings)));
        (nodes, found)
    };
    let of_data = async {
        let (permissions, server) = (caller.permissions.clone(), caller.bootstrap_server());
        let found = caller.compute(move || of_partitions(&permissions, &server)).await;
        (found, before(deadline, of_groups(caller, timeout / 2)).await.flatten())
    };
    let ((nodes, mut findings), (of_partitions, of_groups)) = zip(of_nodes, of_data).await;
    let (of_groups, is_undecided) =
        of_groups.unwrap_or_else(|| (vec![groups_unchecked("The groups were not read in time.")], false));
    findings.extend(of_partitions.into_iter().chain(of_groups));
    findings.sort_by_key(|it| it.severity);
    findings.truncate(FINDINGS_MAX);
    Diagnosis { nodes, findings, ask_again_ms: is_undecided.then_some(STANDING_MS) }
}

fn groups_unchecked(message: &str) -> Finding {
    Finding::new(Severity::Note, "not_checked", message, "A group's own page in the console says why it stands still.")
}

fn of_quorum(caller: &Caller<'_>, health: &Value) -> Option<Finding> {
    let is_in_cluster = caller.node.is_member() || caller.node.is_controller();
    (is_in_cluster && health["active_controller"].is_null()).then(|| {
        let message = format!("Node {} knows no active controller, so no leader can be elected.", caller.node_id());
        Finding::new(Severity::Critical, "no_controller", message, "Start a majority of the controllers.")
    })
}

async fn of_rules(caller: &Caller<'_>) -> Vec<Finding> {
    let (shared, permissions) = (caller.node.shared().clone(), caller.permissions.clone());
    let voters = Vec::from_iter(caller.console.admin.cluster.latest().voters.iter().flatten().map(|it| it.id));
    let examine = move || {
        let mut found = rules::of_rules(&permissions, &shared.topic_defaults(permissions.image()), &voters);
        let has_rights = shared.config.authorizer.is_some();
        found.extend(rules::of_token_names(&shared.sasl, &shared.config.listeners).filter(|_| has_rights));
        found
    };
    caller.compute(examine).await
}

/// A drain outlasts the command that began it, so an abandoned one would leave a broker empty for good.
fn of_drains(caller: &Caller<'_>) -> impl Iterator<Item = Finding> {
    let server = caller.bootstrap_server();
    Markers::of_image(&caller.node.image()).drains().into_keys().map(move |id| {
        let message = format!("Broker {id} is drained or draining, so it takes no replicas.");
        let advice = format!(
            "To keep it, run `corelog node drain {id} --cancel --bootstrap-server {server}`. Otherwise finish with \
             `corelog node remove {id} --bootstrap-server {server}`."
        );
        Finding::new(Severity::Note, "drained", message, &advice)
    })
}

fn of_partitions(permissions: &Permissions, server: &str) -> Vec<Finding> {
    let find = |severity, problem, what: &str, flag: &str, is_affected: fn(&PartitionRegistration) -> bool| {
        let all = permissions.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let mut affected = all.filter(|(_, (_, partition))| is_affected(partition));
        let (topic, (index, _)) = affected.next()?;
        let message = format!("{} partition(s) {what}, such as {}-{index}.", affected.count() + 1, topic.name);
        let advice = format!(
            "Start or repair their brokers, which `corelog topics --bootstrap-server {server} --describe {flag}` shows."
        );
        Some(Finding::new(severity, problem, message, &advice))
    };
    let offline = find(Severity::Critical, "partitions_offline", "have no leader", "--unavailable-partitions", |it| {
        it.leader == BrokerId::NONE
    });
    let behind = find(
        Severity::Warning,
        "under_replicated",
        "have a replica out of sync",
        "--under-replicated-partitions",
        |it| it.isr.len() + it.adding_replicas.len() < it.replicas.len(),
    );
    offline.into_iter().chain(behind).collect()
}

/// With whether a group is behind without a cause so far. `None` while the lags are not read.
async fn of_groups(caller: &Caller<'_>, wait: Duration) -> Option<(Vec<Finding>, bool)> {
    if caller.node.is_controller() {
        return Some((Vec::new(), false));
    }
    let (lags, permissions) = (caller.console.group_lags.get(caller, wait).await?, caller.permissions.clone());
    let mut found = Vec::from_iter((!lags.is_complete).then(|| groups_unchecked("Not all groups could be read.")));
    let (mut groups, left_out, mut is_undecided) = caller.compute(move || suspects(&lags, &permissions)).await;
    if left_out > 0 {
        found.push(groups_unchecked(&format!(
            "{left_out} further group(s) have a lag at an offset that does not move."
        )));
    }
    let read = async |group: &mut Group| {
        read_offsets(caller, std::slice::from_mut(group), None).await.ok()?;
        group.read_members(caller).await.ok()
    };
    let members = join_all(groups.iter_mut().map(|group| Box::pin(read(group))).collect()).await;
    let survey = Survey::take(caller, topics_of(&groups), Detail::EndOffsets).await;
    let diagnoses = groups
        .iter()
        .zip(&members)
        .map(|(group, members)| Box::pin(group.diagnose(caller, members.as_deref(), &survey)));
    let diagnoses = join_all(diagnoses.collect()).await;
    for (group, diagnosis) in groups.iter().zip(diagnoses) {
        is_undecided |= diagnosis.is_undecided;
        // Most clusters have groups that nobody uses any more, which must not hide a real warning.
        let severity = if group.listed.group_state == "Empty" { Severity::Note } else { Severity::Warning };
        let id = group.listed.group_id.to_string();
        found.extend(diagnosis.findings.into_iter().map(|it| Finding {
            severity: severity.max(it.severity),
            group: Some(id.clone()),
            ..it
        }));
    }
    Some((found, is_undecided))
}

/// The user's groups that are likeliest to stand still, the number of others that do, and whether further ones with
/// members may.
fn suspects(lags: &GroupLags, permissions: &Permissions) -> (Vec<Group>, usize, bool) {
    let urgency = |group: &GroupLag| {
        permissions.allow(Operation::Describe, ResourceType::Group, &group.listed.group_id).then_some(())?;
        let visible =
            || group.topics.iter().filter(|(name, _)| permissions.describe_topic(name)).map(|(_, total)| total);
        let lag: i128 = visible().map(|total| total.known + total.unknown_partitions as i128).sum();
        // A consumer that fails before its first commit has no offsets.
        let has_never_committed =
            group.topics.is_empty() && group.listed.group_state != "Empty" && group.listed.protocol_type == "consumer";
        // Time first would favour the marker at the end of every idle transactional topic.
        let is_standing = group.standing_ms >= STANDING_MS;
        (lag > 0 || has_never_committed).then_some(Reverse((is_standing, lag)))
    };
    let mut ranked = Vec::from_iter(lags.groups.iter().filter_map(|group| Some((urgency(group)?, group))));
    ranked.sort_by_key(|(urgency, _)| *urgency);
    let (empty, active): (Vec<_>, Vec<_>) =
        ranked.into_iter().map(|(_, group)| group).partition(|it| it.listed.group_state == "Empty");
    let left_out = [&active, &empty].into_iter().flat_map(|it| it.iter().skip(GROUPS_EXAMINED_MAX));
    let examined = [&active, &empty].into_iter().flat_map(|it| it.iter().take(GROUPS_EXAMINED_MAX));
    let examined = examined.map(|it| Group::new(it.listed.clone(), it.coordinator)).collect();
    let is_undecided = active.iter().skip(GROUPS_EXAMINED_MAX).any(|it| it.standing_ms < STANDING_MS);
    (examined, left_out.filter(|it| it.standing_ms >= STANDING_MS).count(), is_undecided)
}
