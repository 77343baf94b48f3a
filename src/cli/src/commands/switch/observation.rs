//! What the cluster holds before a node stops, and whether it holds that again afterwards.

use crate::client::offsets::LATEST;
use crate::client::topics::Partition;
use crate::client::{ClientError, Cluster};
use crate::commands::balancing::may_stop::objections_to_stop;
use crate::commands::balancing::voters::Quorum;
use crate::switch::state::{NodeFacts, Observation, Offsets};
use corelog_base::{ErrorCode, TopicPartition};
use corelog_ring::clock;
use corelog_ring::plain::pause;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub fn explain(error: &ClientError) -> String {
    format!(
        "Cannot examine the cluster: {error}\nTo use an administrator's login, give --bootstrap-server and --command-config."
    )
}

pub fn observe(cluster: &mut Cluster, node: &NodeFacts) -> Result<Observation, ClientError> {
    let id = cluster.call(|cluster| cluster.metadata(Some(&[])))?.cluster_id.unwrap_or_default();
    if *id != *node.cluster_id {
        return Err(ClientError::Config(format!(
            "the brokers are of cluster {id:?}, and the node of {}",
            node.cluster_id
        )));
    }
    let mut in_sync = BTreeSet::new();
    for topic in cluster.topics()?.into_values() {
        let served = topic.partitions.iter().filter(|it| it.isr.contains(&node.id) && it.leader.is_some());
        in_sync.extend(served.map(|it| TopicPartition::new(&*topic.name, it.index)));
    }
    let log_ends = log_ends(cluster, &in_sync)?;
    let mut group_offsets = BTreeMap::new();
    for group in cluster.list_groups()?.into_iter().filter(|group| node.is_broker && group.kind != "Share") {
        let offsets = committed(cluster, &group.id)?;
        group_offsets.insert(group.id, offsets);
    }
    // Last, because the groups can take long.
    let objections = objections_to_stop(cluster, node.id)?;
    Ok(Observation { is_taken: true, objections, log_ends, group_offsets })
}

/// Waits until the node is in sync, or `on_wait` fails. That gets what is awaited. Returns the offsets that are lower than `before`.
pub fn await_return(
    cluster: &mut Cluster,
    node: &NodeFacts,
    before: &Observation,
    on_wait: &mut dyn FnMut(&str) -> Result<(), String>,
) -> Result<Vec<String>, String> {
    loop {
        let outcome = match pending(cluster, node, before) {
            Ok(Ok(partitions)) => regressions(cluster, before, &partitions).map(Ok),
            waiting => waiting.map(|pending| pending.map(|_| Vec::new())),
        };
        let waiting_for = match outcome {
            Ok(Ok(lower)) => return Ok(lower),
            Ok(Err(what)) => what,
            Err(error) if error.is_retriable() || matches!(error, ClientError::Timeout(_)) => {
                format!("the cluster: {error}")
            }
            Err(error) => return Err(explain(&error)),
        };
        on_wait(&waiting_for)?;
        pause(POLL_INTERVAL);
    }
}

/// The node's replicas that are not in sync.
pub fn count_behind(cluster: &mut Cluster, node: &NodeFacts) -> Result<usize, ClientError> {
    let partitions = cluster.topics()?.into_values().flat_map(|topic| topic.partitions);
    Ok(partitions.filter(|it| is_behind(it, node.id)).count())
}

fn is_behind(partition: &Partition, node: i32) -> bool {
    partition.replicas.contains(&node) && !(partition.leader.is_some() && partition.isr.contains(&node))
}

/// The observed partitions that still exist, or else what the node has yet to do.
fn pending(
    cluster: &mut Cluster,
    node: &NodeFacts,
    before: &Observation,
) -> Result<Result<BTreeSet<TopicPartition>, String>, ClientError> {
    let brokers = cluster.call(|cluster| cluster.metadata(Some(&[])))?.brokers;
    if node.is_broker && brokers.iter().all(|broker| broker.node_id != node.id) {
        return Ok(Err(format!("broker {} to register", node.id)));
    }
    // The registration and the ISR entries of a killed process last until its session ends.
    if node.is_broker && cluster.connect(node.id, clock::mono().plus(CONNECT_TIMEOUT)).is_err() {
        return Ok(Err(format!("broker {} to answer", node.id)));
    }
    let (mut existing, mut behind) = (BTreeSet::new(), 0);
    for topic in cluster.topics()?.into_values() {
        let was_in_sync = |index| before.log_ends.get(&topic.name).is_some_and(|ends| ends.contains_key(index));
        // Without an observation all of the node's replicas count.
        for partition in topic.partitions.iter().filter(|it| !before.is_taken || was_in_sync(&it.index)) {
            behind += usize::from(is_behind(partition, node.id));
            existing.extend(was_in_sync(&partition.index).then(|| TopicPartition::new(&*topic.name, partition.index)));
        }
    }
    if behind > 0 {
        return Ok(Err(format!("{behind} replica(s) to catch up")));
    }
    let quorum = Quorum::watch(cluster, node.id)?;
    let is_voter_behind = quorum.voters.contains_key(&node.id) && !quorum.caught_up.contains(&node.id);
    Ok(if is_voter_behind { Err(format!("voter {} to catch up", node.id)) } else { Ok(existing) })
}

fn regressions(
    cluster: &mut Cluster,
    before: &Observation,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<Vec<String>, ClientError> {
    let ends = log_ends(cluster, partitions)?;
    let lower = |what: &str, before: &Offsets, after: &Offsets| {
        let rows =
            before.iter().flat_map(|(topic, offsets)| offsets.iter().map(move |(index, old)| (topic, index, old)));
        Vec::from_iter(rows.filter_map(|(topic, index, old)| match after.get(topic).and_then(|it| it.get(index)) {
            Some(new) if new >= old => None,
            Some(new) => Some(format!("{what} {topic}-{index} was {old}, and is {new}.")),
            None => Some(format!("{what} {topic}-{index} was {old}, and is gone.")),
        }))
    };
    let mut found = lower("The end of", &before.log_ends, &ends);
    for (group, offsets) in &before.group_offsets {
        found.extend(lower(&format!("The offset of group {group:?} in"), offsets, &committed(cluster, group)?));
    }
    Ok(found)
}

/// Leaves out the topics that have just been deleted.
fn log_ends(cluster: &mut Cluster, partitions: &BTreeSet<TopicPartition>) -> Result<Offsets, ClientError> {
    let listed = cluster.list_offsets(&partitions.iter().map(|at| (at.clone(), LATEST)).collect(), false)?;
    let ends = listed.into_iter().filter_map(|(at, found)| match found {
        Err(ClientError::Broker(ErrorCode::UnknownTopicOrPartition, _)) => None,
        found => Some(found.map(|found| (at, found.offset))),
    });
    Ok(by_topic(ends.collect::<Result<Vec<_>, _>>()?))
}

fn committed(cluster: &mut Cluster, group: &str) -> Result<Offsets, ClientError> {
    Ok(by_topic(cluster.committed(group)?.into_iter().map(|(at, committed)| (at, committed.offset))))
}

fn by_topic(offsets: impl IntoIterator<Item = (TopicPartition, i64)>) -> Offsets {
    let mut topics = Offsets::new();
    for (at, offset) in offsets {
        topics.entry(at.topic.to_string()).or_default().insert(at.partition, offset);
    }
    topics
}
