//! The redundancy of the metadata quorum, from DescribeQuorum, and controllers that belong to another quorum.

use super::{Observations, Problem, REDUNDANT, Warning, listed};
use crate::peer::Node;
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Uuid};
use corelog_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use corelog_protocol::messages::describe_quorum_response::ReplicaState;
use corelog_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeQuorumRequest, DescribeQuorumResponse,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// A running replica fetches at least twice a second, so two that run are never this far apart.
const FETCH_GAP: Duration = Duration::from_secs(2);
/// Another node chooses its cluster id, and a usual one has 22.
const CLUSTER_ID_CHARS_MAX: usize = 64;
/// DescribeCluster's `EndpointType` of controllers.
const CONTROLLERS: i8 = 2;
const MANUAL: &str = "docs/operate/CONTROLLERS.md";

/// The request whose response [`QuorumView::of`] reads.
pub fn describe_quorum_request() -> DescribeQuorumRequest {
    let partitions = vec![PartitionData { partition_index: 0 }];
    DescribeQuorumRequest { topics: vec![TopicData { topic_name: CLUSTER_METADATA_TOPIC.into(), partitions }] }
}

/// The request whose response [`ControllerAnswer::of`] reads.
pub fn describe_controllers_request() -> DescribeClusterRequest {
    DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() }
}

/// Whether a voter counts towards the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterState {
    Leader,
    Follower,
    /// It has not fetched for longer than a restart takes, or not from this leader.
    Silent,
    /// Its node fetches with another directory id, as an observer.
    Replaced,
}

impl VoterState {
    /// For `/health`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Silent => "silent",
            Self::Replaced => "replaced",
        }
    }

    /// Whether the voter takes part in the quorum.
    pub fn is_present(self) -> bool {
        matches!(self, Self::Leader | Self::Follower)
    }
}

/// One voter, as the leader sees it.
#[derive(Clone, Debug)]
pub struct VoterView {
    pub id: BrokerId,
    /// Zero for a static voter.
    pub directory_id: Uuid,
    /// Without a node id. `None` from controllers before Kafka 3.9.
    pub address: Option<Node>,
    pub state: VoterState,
    /// Records behind the leader; `None` until it has fetched from this leader.
    pub lag: Option<i64>,
    /// By the leader's clock; `None` until it has fetched from this leader.
    pub last_fetch_age: Option<Duration>,
}

/// The quorum as its leader describes it.
#[derive(Clone, Debug)]
pub struct QuorumView {
    pub epoch: LeaderEpoch,
    pub voters: Vec<VoterView>,
    /// The observers that fetch.
    pub observers: BTreeSet<BrokerId>,
    /// The leader was elected so recently that the previous one may still be restarting. The response does not tell.
    pub is_new_epoch: bool,
}

impl QuorumView {
    /// Addresses are those of `listener`. `grace` is [`super::restart_grace`].
    ///
    /// # Errors
    /// The response's error, such as NOT_LEADER_OR_FOLLOWER.
    pub fn of(response: &DescribeQuorumResponse, listener: &str, grace: Duration) -> Result<Self, ErrorCode> {
        let check = |code| if code == 0 { Ok(()) } else { Err(ErrorCode::from_wire(code)) };
        check(response.error_code)?;
        let quorum = response.topics.first().and_then(|topic| topic.partitions.first());
        let quorum = quorum.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        check(quorum.error_code)?;
        // A leader that removes itself is listed as an observer.
        let mut replicas = quorum.current_voters.iter().chain(&quorum.observers);
        let leader = replicas.find(|it| it.replica_id == quorum.leader_id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        // The leader's own timestamp is the time of the response, so the clocks of other nodes do not matter.
        let age = |replica: &ReplicaState| {
            let ms = leader.last_fetch_timestamp.saturating_sub(replica.last_fetch_timestamp).max(0);
            (replica.last_fetch_timestamp >= 0).then(|| Duration::from_millis(ms.unsigned_abs()))
        };
        let is_fetching = |replica: &&ReplicaState| age(replica).is_some_and(|age| age <= grace);
        let observers = || quorum.observers.iter().filter(is_fetching);
        let state = |voter: &ReplicaState| {
            let is_successor = |observer: &ReplicaState| {
                observer.replica_id == voter.replica_id
                    && observer.replica_directory_id != voter.replica_directory_id
                    && age(voter).zip(age(observer)).is_none_or(|(old, new)| old > new + FETCH_GAP)
            };
            if voter.replica_id == quorum.leader_id {
                VoterState::Leader
            } else if !voter.replica_directory_id.is_zero() && observers().any(is_successor) {
                VoterState::Replaced
            } else if is_fetching(&voter) {
                VoterState::Follower
            } else {
                VoterState::Silent
            }
        };
        let voters = quorum.current_voters.iter().map(|voter| {
            let nodes = response.nodes.iter().filter(|node| node.node_id == voter.replica_id);
            let endpoint = nodes.flat_map(|node| &node.listeners).find(|it| it.name.eq_ignore_ascii_case(listener));
            VoterView {
                id: BrokerId(voter.replica_id),
                directory_id: voter.replica_directory_id,
                address: endpoint.map(|it| Node { id: BrokerId::NONE, host: (&*it.host).into(), port: it.port }),
                state: state(voter),
                lag: (voter.log_end_offset >= 0)
                    .then(|| leader.log_end_offset.saturating_sub(voter.log_end_offset).max(0)),
                last_fetch_age: age(voter),
            }
        });
        Ok(Self {
            epoch: LeaderEpoch(quorum.leader_epoch),
            voters: voters.collect(),
            observers: observers().map(|it| BrokerId(it.replica_id)).collect(),
            is_new_epoch: false,
        })
    }

    /// Those of the `registered` controllers that fetch without being voters. A registration is never removed, so such a
    /// node may have become a plain broker: the caller tries its controller listener.
    pub fn non_voters(&self, registered: impl Iterator<Item = Node>) -> Vec<Node> {
        registered.filter(|node| self.observers.contains(&node.id) && !self.has_voter(node.id)).collect()
    }

    fn has_voter(&self, id: BrokerId) -> bool {
        self.voters.iter().any(|voter| voter.id == id)
    }

    pub(super) fn warnings(&self, seen: &Observations<'_>) -> Vec<Warning> {
        let tool = format!("corelog metadata-quorum --bootstrap-server {}", seen.bootstrap_server);
        let add = format!("`{tool} --command-config server.properties add-controller`");
        let remove = |voter: &VoterView| {
            let VoterView { id, directory_id, .. } = voter;
            format!("`{tool} remove-controller --controller-id {id} --controller-directory-id {directory_id}`")
        };
        let is_static = self.voters.iter().all(|voter| voter.directory_id.is_zero());
        let upgrade =
            if is_static { format!(" Static voters need kraft.version 1 first: see {MANUAL}.") } else { String::new() };
        let (mut warnings, margin) = (Vec::new(), self.margin());
        let mut warn = |problem, message, advice| warnings.push(Warning { problem, message, advice });
        for voter in self.voters.iter().filter(|voter| voter.state == VoterState::Replaced) {
            warn(
                Problem::VoterDiskReplaced,
                format!("Controller {} has a new disk, and the voter is still its old one. {margin}", voter.id),
                format!("Run {}, then on node {} {add}.", remove(voter), voter.id),
            );
        }
        for voter in self.voters.iter().filter(|voter| voter.state == VoterState::Silent) {
            let since = match voter.last_fetch_age {
                Some(age) => format!("for {} s", age.as_secs()),
                None if self.is_new_epoch => continue,
                None => "since the last election".into(),
            };
            let removal =
                if is_static { String::new() } else { format!(" If it is gone for good, run {}.", remove(voter)) };
            warn(
                Problem::VoterNotFetching,
                format!("Voter {} has not fetched the metadata log {since}. {margin}", voter.id),
                format!("Start it, or see its log.{removal}"),
            );
        }
        for id in seen.non_voters {
            warn(
                Problem::ControllerNotVoter,
                format!("Controller {id} is not a voter, so it cannot take over."),
                format!("On node {id}, run {add}.{upgrade}"),
            );
        }
        let (voters, brokers) = (self.voters.len(), seen.layout.broker_count());
        if voters < REDUNDANT && brokers > 1 {
            let (has, loss) = if voters == 1 { ("one voter", "it") } else { ("two voters", "either") };
            warn(
                Problem::TooFewVoters,
                format!("The quorum has {has} for {brokers} brokers. If {loss} fails, no leader or topic can change."),
                format!("Run three controllers, and on each that is not a voter {add}.{upgrade}"),
            );
        }
        warnings
    }

    fn margin(&self) -> String {
        let (present, all) = (self.voters.iter().filter(|it| it.state.is_present()).count(), self.voters.len());
        format!("{present} of {all} voters are left, and the quorum needs {}.", all / 2 + 1)
    }
}

/// What the controller at an address says of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerAnswer {
    pub address: Node,
    pub cluster_id: String,
    pub active_controller: Option<BrokerId>,
}

impl ControllerAnswer {
    /// `None` if the response is an error.
    pub fn of(address: &Node, response: &DescribeClusterResponse) -> Option<Self> {
        (response.error_code == 0).then(|| Self {
            address: address.clone(),
            cluster_id: response.cluster_id.to_string(),
            active_controller: (response.controller_id >= 0).then_some(BrokerId(response.controller_id)),
        })
    }
}

/// Nodes that were each formatted with `--standalone` may have the same cluster id, but each has a leader of its own.
pub(super) fn other_cluster(seen: &Observations<'_>) -> Option<Warning> {
    let others = seen.answers.iter().filter_map(|ControllerAnswer { address, cluster_id, active_controller }| {
        if cluster_id != seen.cluster_id {
            let id: String = cluster_id.chars().take(CLUSTER_ID_CHARS_MAX).collect();
            return Some(format!("{address} (cluster id {id:?})"));
        }
        let (leader, _) = active_controller.zip(seen.quorum).filter(|(id, quorum)| !quorum.has_voter(*id))?;
        Some(format!("{address} (the same cluster id, but a quorum of its own, led by node {leader})"))
    });
    let others = Some(listed(others)).filter(|text| !text.is_empty())?;
    Some(Warning {
        problem: Problem::OtherCluster,
        message: format!("Another cluster answers where this controller expects its own: {others}."),
        advice: format!(
            "If the address is wrong, correct controller.quorum.bootstrap.servers or controller.quorum.voters. If several \
             nodes were formatted with --standalone, keep one. For each of the others: stop it, move its log directories \
             and their records away, run `corelog storage format --config server.properties --cluster-id ID \
             --no-initial-controllers` with the id of the one that you keep, start it and add it as a voter ({MANUAL})."
        ),
    })
}
