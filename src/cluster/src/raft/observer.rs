//! The observer's decisions: finding the leader, and what its responses mean. Pure.

use super::replica::{self, Fetch, LastBatch, LogPosition, ReplicaKey};
use crate::peer::Node;
use bytes::Bytes;
use corelog_base::topic::CLUSTER_METADATA_TOPIC;
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, Uuid};
use corelog_config::MemberConfig;
use corelog_metadata::store::{LogEnd, SnapshotId};
use corelog_protocol::Records;
use corelog_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, fetch_request, fetch_snapshot_request,
};
use corelog_security::outbound::denial_advice;
use std::sync::Arc;
use std::time::Duration;

/// How long the leader may hold a fetch (`KafkaRaftClient.MAX_FETCH_WAIT_MS`).
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The wait while the high watermark is needed. Before Fetch v18 a leader does not answer just because it moved.
const COMMIT_WAIT: Duration = Duration::from_millis(10);
/// The first Fetch version with ReplicaState instead of ReplicaId.
const REPLICA_STATE_VERSION: i16 = 15;
const SNAPSHOT_BYTES_MAX: i64 = replica::SNAPSHOT_BYTES_MAX as i64;

/// Who observes, and with which settings.
#[derive(Clone, Debug)]
pub struct ObserverConfig {
    /// This broker.
    pub node_id: BrokerId,
    /// From `meta.properties`.
    pub cluster_id: Arc<str>,
    /// The directory that holds the metadata log.
    pub directory_id: Uuid,
    /// Addresses, timeouts and sizes.
    pub member: MemberConfig,
}

/// What a response asks of the local log.
#[derive(Debug, PartialEq)]
pub enum Action {
    /// Nothing: send the next request.
    Continue,
    /// Append these batches and commit up to the high watermark.
    Append { records: Bytes, high_watermark: Offset },
    /// These batches begin with the leader's copy of this one.
    Compare(LastBatch, Bytes),
    /// The logs diverge; the leader's ends here in the last common epoch.
    Truncate(LogEnd),
    /// A snapshot is complete.
    Install(SnapshotId, Vec<u8>),
    /// Back off and try the next controller, for this reason.
    Retry(String),
    /// The controller belongs to another cluster.
    WrongCluster,
}

/// See the module.
#[derive(Debug)]
pub struct Observer {
    config: ObserverConfig,
    /// Whom the next request goes to.
    target: Node,
    /// The target has answered as the leader of `epoch`.
    target_leads: bool,
    /// The target was named by another controller and has not answered as leader yet.
    redirected: bool,
    /// The leader has answered a fetch since its connection last broke.
    may_reconnect: bool,
    /// Counts through the known controllers.
    attempts: usize,
    epoch: LeaderEpoch,
    high_watermark: Offset,
    download: Option<(SnapshotId, Vec<u8>)>,
}

impl Observer {
    /// Begins with the first configured controller; `epoch` is the last one of the local log.
    pub fn new(config: ObserverConfig, epoch: LeaderEpoch) -> Self {
        let mut observer = Self {
            config,
            target: Node { id: BrokerId::NONE, host: "".into(), port: 0 },
            target_leads: false,
            redirected: false,
            may_reconnect: false,
            attempts: 0,
            epoch,
            high_watermark: Offset(-1),
            download: None,
        };
        observer.try_next([]);
        observer
    }

    pub fn config(&self) -> &ObserverConfig {
        &self.config
    }

    pub fn target(&self) -> &Node {
        &self.target
    }

    pub fn leader(&self) -> Option<&Node> {
        self.target_leads.then_some(&self.target)
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    fn configured(&self) -> impl Iterator<Item = Node> {
        self.config.member.controllers.iter().map(|address| Node {
            id: address.id.map_or(BrokerId::NONE, BrokerId),
            host: address.host.as_str().into(),
            port: address.port,
        })
    }

    /// Turns to the next of the configured controllers and the log's `voters`, which outlive a stale properties file.
    pub fn try_next(&mut self, voters: impl IntoIterator<Item = Node>) {
        let mut known: Vec<Node> = self.configured().chain(voters).collect();
        if !known.is_empty() {
            // Asking a silent controller twice in a row would cost another request timeout.
            let is_other = |node: &Node| (&node.host, node.port) != (&self.target.host, self.target.port);
            let round = known.iter().cycle().skip(self.attempts % known.len());
            self.attempts = self.attempts.wrapping_add(round.take(known.len()).position(is_other).unwrap_or(0));
            self.target = known.swap_remove(self.attempts % known.len());
        }
        self.attempts = self.attempts.wrapping_add(1);
        (self.target_leads, self.redirected, self.download) = (false, false, None);
    }

    /// After a broken connection: whether to try the same controller again at once. A search among all voters can take
    /// so long that this broker is taken for crashed.
    pub fn reconnect(&mut self) -> bool {
        self.download = None;
        std::mem::take(&mut self.target_leads) && std::mem::take(&mut self.may_reconnect)
    }

    /// The fetch that continues a log at `end`.
    pub fn fetch(&self, version: i16, end: LogEnd, awaits_commit: bool) -> FetchRequest {
        let ObserverConfig { cluster_id, member, .. } = &self.config;
        let wait = if awaits_commit || !self.target_leads { COMMIT_WAIT } else { FETCH_WAIT };
        let fetch = Fetch {
            epoch: self.epoch,
            replica: self.key(),
            log_end: LogPosition { epoch: end.epoch, offset: end.offset },
            high_watermark: Some(self.high_watermark),
            // The rest of the timeout is for retransmissions and a busy leader.
            max_wait: wait.min(member.quorum_request_timeout / 4),
        };
        fetch_request_for(&fetch, version, cluster_id, member.quorum_fetch_bytes_max)
    }

    /// The first fetch from a controller, which asks for the log's last batch again.
    pub fn fetch_again(&self, version: i16, batch: LastBatch) -> FetchRequest {
        let (replica, log_end) = (ReplicaKey::ANONYMOUS, batch.fetch_position());
        let fetch = Fetch { epoch: self.epoch, replica, log_end, high_watermark: None, max_wait: Duration::ZERO };
        fetch_request_for(&fetch, version, &self.config.cluster_id, self.config.member.quorum_fetch_bytes_max)
    }

    /// Handles the response to [`Self::fetch_again`]. A divergence or a snapshot is left to the next fetch.
    pub fn fetched_again(&mut self, batch: LastBatch, response: &FetchResponse) -> Action {
        let action = self.fetched(response);
        (self.download, self.high_watermark, self.may_reconnect) = (None, Offset(-1), false);
        match action {
            Action::Append { records, .. } => Action::Compare(batch, records),
            Action::Truncate(_) => Action::Continue,
            other => other,
        }
    }

    /// Forgets what a refused leader has said. `epoch` is the last one of the local log.
    pub fn forget_leader(&mut self, epoch: LeaderEpoch) {
        (self.epoch, self.high_watermark) = (epoch, Offset(-1));
    }

    /// Whether the properties name the target. Other addresses may have been given to another cluster since.
    pub fn is_target_configured(&self) -> bool {
        self.configured().any(|node| (&node.host, node.port) == (&self.target.host, self.target.port))
    }

    fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.config.node_id, directory: self.config.directory_id }
    }

    /// Handles the target's response to [`Self::fetch`].
    pub fn fetched(&mut self, response: &FetchResponse) -> Action {
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        let Some(partition) = partition.filter(|_| response.error_code == 0) else {
            return self.refused(response.error_code);
        };
        let leader = BrokerId(partition.current_leader.leader_id);
        let epoch = LeaderEpoch(partition.current_leader.leader_epoch);
        let is_news = epoch > self.epoch;
        self.epoch = self.epoch.max(epoch);
        if partition.error_code != 0 {
            // Controllers that name each other in one epoch are not followed in a circle.
            let follow = epoch == self.epoch && (is_news || !self.redirected);
            let Some(node) = self.address_of(leader, response).filter(|_| follow) else {
                return self.refused(partition.error_code);
            };
            (self.target, self.target_leads, self.redirected) = (node, false, true);
            return Action::Continue;
        }
        (self.target_leads, self.redirected) = (true, false);
        if leader.0 >= 0 {
            self.target.id = leader;
        }
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        if diverging.epoch >= 0 && diverging.end_offset >= 0 {
            return Action::Truncate(LogEnd {
                offset: Offset(diverging.end_offset),
                epoch: LeaderEpoch(diverging.epoch),
            });
        }
        if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
            let id = SnapshotId { end_offset: Offset(snapshot.end_offset), epoch: LeaderEpoch(snapshot.epoch) };
            self.download = Some((id, Vec::new()));
            return Action::Continue;
        }
        let high_watermark = Offset(partition.high_watermark);
        (self.high_watermark, self.may_reconnect) = (self.high_watermark.max(high_watermark), true);
        Action::Append { records: partition.records.as_ref().map(bytes_of).unwrap_or_default(), high_watermark }
    }

    fn address_of(&self, leader: BrokerId, response: &FetchResponse) -> Option<Node> {
        let advertised = || {
            let endpoint = response.node_endpoints.iter().find(|endpoint| endpoint.node_id == leader.0)?;
            Some(Node { id: leader, host: endpoint.host.as_str().into(), port: u16::try_from(endpoint.port).ok()? })
        };
        self.configured().find(|node| leader.0 >= 0 && node.id == leader).or_else(advertised)
    }

    /// The request for the next piece of a snapshot, while one is being fetched.
    pub fn fetch_snapshot(&self) -> Option<FetchSnapshotRequest> {
        let (id, received) = self.download.as_ref()?;
        let (position, bytes_max) = (received.len() as u64, self.config.member.quorum_snapshot_bytes_max);
        Some(fetch_snapshot_request_for(self.epoch, self.key(), *id, position, &self.config.cluster_id, bytes_max))
    }

    /// Handles the response to [`Self::fetch_snapshot`]. After any error a Fetch finds out how to go on.
    pub fn snapshot_fetched(&mut self, response: &FetchSnapshotResponse) -> Action {
        let Some((id, mut received)) = self.download.take() else { return Action::Continue };
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let Some(partition) = partition.filter(|_| response.error_code == 0) else {
            return self.refused(response.error_code);
        };
        if partition.error_code != 0 {
            return self.refused(partition.error_code);
        }
        let (piece, size) = (bytes_of(&partition.unaligned_records), partition.size);
        if size > SNAPSHOT_BYTES_MAX {
            return self.retry(&format!("has a snapshot of {size} bytes, over the limit of {SNAPSHOT_BYTES_MAX}"));
        }
        let end = (received.len() + piece.len()) as i64;
        if piece.is_empty() || partition.position != received.len() as i64 || end > size {
            return self.retry("sent a piece of a snapshot that was not requested");
        }
        received.extend_from_slice(&piece);
        if end == size {
            return Action::Install(id, received);
        }
        self.download = Some((id, received));
        Action::Continue
    }

    fn refused(&self, code: i16) -> Action {
        match ErrorCode::from_wire(code) {
            ErrorCode::InconsistentClusterId => Action::WrongCluster,
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch => self.retry("knows no active controller"),
            ErrorCode::UnknownLeaderEpoch => self.retry(&format!(
                "is behind quorum epoch {}, which this broker has seen: it is cut off or was formatted again",
                self.epoch
            )),
            ErrorCode::ClusterAuthorizationFailed => self.retry(denial_advice(self.config.member.controller_protocol)),
            ErrorCode::UnknownTopicId => self.retry("has no metadata log: this is a broker's listener"),
            other => self.retry(&format!("answered {}", other.name())),
        }
    }

    fn retry(&self, what: &str) -> Action {
        Action::Retry(format!("the node at {}:{} {what}", self.target.host.escape_debug(), self.target.port))
    }
}

pub(super) fn fetch_request_for(fetch: &Fetch, version: i16, cluster_id: &str, bytes_max: i32) -> FetchRequest {
    let partition = fetch_request::FetchPartition {
        current_leader_epoch: fetch.epoch.0,
        fetch_offset: fetch.log_end.offset.0,
        last_fetched_epoch: fetch.log_end.epoch.0,
        partition_max_bytes: bytes_max,
        replica_directory_id: fetch.replica.directory,
        high_watermark: fetch.high_watermark.map_or(-1, |offset| offset.0),
        ..Default::default()
    };
    let topic = fetch_request::FetchTopic {
        topic: CLUSTER_METADATA_TOPIC.into(),
        topic_id: Uuid::ONE,
        partitions: vec![partition].into(),
    };
    let mut request = FetchRequest {
        cluster_id: Some(cluster_id.into()),
        max_wait_ms: fetch.max_wait.as_millis() as i32,
        max_bytes: bytes_max,
        topics: vec![topic].into(),
        ..Default::default()
    };
    if version >= REPLICA_STATE_VERSION {
        request.replica_state.replica_id = fetch.replica.id.0;
    } else {
        request.replica_id = fetch.replica.id.0;
    }
    request
}

pub(super) fn fetch_snapshot_request_for(
    epoch: LeaderEpoch,
    replica: ReplicaKey,
    id: SnapshotId,
    position: u64,
    cluster_id: &str,
    bytes_max: i32,
) -> FetchSnapshotRequest {
    let partitions = vec![fetch_snapshot_request::PartitionSnapshot {
        partition: 0,
        current_leader_epoch: epoch.0,
        snapshot_id: fetch_snapshot_request::SnapshotId { end_offset: id.end_offset.0, epoch: id.epoch.0 },
        position: position as i64,
        replica_directory_id: replica.directory,
    }];
    FetchSnapshotRequest {
        cluster_id: Some(cluster_id.into()),
        replica_id: replica.id.0,
        max_bytes: bytes_max,
        topics: vec![fetch_snapshot_request::TopicSnapshot { name: CLUSTER_METADATA_TOPIC.into(), partitions }],
    }
}

pub(super) fn bytes_of(records: &Records) -> Bytes {
    match records {
        Records::Bytes(bytes) => bytes.clone(),
        Records::Gap(_) => Bytes::new(),
    }
}

#[cfg(test)]
mod tests;
