//! Which voters are running, and what the quorum can spare.

use crate::client::{ClientError, Cluster};
use crate::commands::print::joined;
use corelog_base::Uuid;
use corelog_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use corelog_ring::clock;
use corelog_ring::plain::pause;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A running node fetches from the quorum's leader at least twice a second.
const FETCH_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Two responses can give slightly different times for the same fetch.
const ROUNDING_MS: i64 = 20;
/// Fewer voters survive no failure.
pub const REDUNDANT_VOTERS: usize = 3;

/// The nodes are listed with their directory ids, which are zero in a static quorum.
#[derive(Debug)]
pub struct Quorum {
    pub voters: BTreeMap<i32, Uuid>,
    /// The nodes that have fetched while the command watched, and the leader.
    pub running: BTreeMap<i32, Uuid>,
    /// The running voters that have all committed metadata.
    pub caught_up: BTreeSet<i32>,
}

fn describe(cluster: &mut Cluster) -> Result<PartitionData, ClientError> {
    let mut logs = cluster.describe_quorum()?.topics.into_iter().flat_map(|topic| topic.partitions);
    logs.next().ok_or_else(|| ClientError::Malformed("the DescribeQuorum response is empty".into()))
}

fn nodes(quorum: &PartitionData) -> impl Iterator<Item = &ReplicaState> {
    quorum.current_voters.iter().chain(&quorum.observers)
}

impl Quorum {
    /// Waits for a fetch of each voter and of `node`. By the age of its last fetch, a node that has just stopped would
    /// pass for a running one.
    pub fn watch(cluster: &mut Cluster, node: i32) -> Result<Self, ClientError> {
        let (mut first, mut began) = (describe(cluster)?, clock::mono());
        loop {
            pause(POLL_INTERVAL);
            let last = describe(cluster)?;
            if last.leader_epoch != first.leader_epoch {
                (first, began) = (last, clock::mono());
                continue;
            }
            let key = |it: &ReplicaState| (it.replica_id, it.replica_directory_id);
            // The leader lists the time of its response as its own last fetch.
            let watched_since =
                nodes(&first).map(|it| it.last_fetch_timestamp).max().unwrap_or(0).saturating_add(ROUNDING_MS);
            let is_running =
                |it: &&ReplicaState| it.replica_id == last.leader_id || it.last_fetch_timestamp > watched_since;
            let caught_up =
                last.current_voters.iter().filter(is_running).filter(|it| it.log_end_offset >= first.high_watermark);
            let quorum = Self {
                voters: last.current_voters.iter().map(key).collect(),
                running: nodes(&last).filter(is_running).map(key).collect(),
                caught_up: caught_up.map(|it| it.replica_id).collect(),
            };
            let awaits_node = nodes(&last).any(|it| it.replica_id == node) && !quorum.running.contains_key(&node);
            if (quorum.caught_up.len() == quorum.voters.len() && !awaits_node)
                || clock::mono().since(began) >= FETCH_WAIT
            {
                return Ok(quorum);
            }
        }
    }

    /// Why the quorum would be lost if `node` stopped.
    pub fn objection_to_stop(&self, node: i32) -> Option<String> {
        let (others, majority) = (self.caught_up.iter().filter(|id| **id != node).count(), self.voters.len() / 2 + 1);
        (self.voters.contains_key(&node) && others < majority).then(|| {
            let (voters, caught_up) = (joined(self.voters.keys()), joined(&self.caught_up));
            format!("The quorum would be lost without node {node}: it needs {majority} of the voters {voters}. Running and caught up: {caught_up}.")
        })
    }

    /// The node is stopped before its vote is removed, because a running one may make itself a voter again.
    pub fn objection_to_removal(&self, node: i32, allows_fewer_voters: bool) -> Option<String> {
        if self.voters.get(&node)?.is_zero() {
            return Some(format!(
                "Node {node} is a voter of a static quorum (controller.quorum.voters), whose voters cannot change. See docs/operate/CONTROLLERS.md."
            ));
        }
        let loses_redundancy = self.voters.len() == REDUNDANT_VOTERS && self.running.contains_key(&node);
        self.objection_to_stop(node).or_else(|| {
            (loses_redundancy && !allows_fewer_voters).then(|| {
                "Two voters would remain, and the stop of either would lose the quorum. Add a voter first, or give --allow-fewer-voters.".into()
            })
        })
    }
}
