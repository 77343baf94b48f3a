//! What all model clients share: connections, cached metadata, retries.

use super::TOPIC;
use crate::cluster::Cluster;
use crate::history::PartitionHistory;
use crate::node::PORT;
use crate::random::{pause, pick};
use crate::wire::{Connection, status};
use corelog::base::{BrokerId, ErrorCode, Uuid};
use corelog::peer::before;
use corelog::protocol::Request;
use corelog::protocol::messages::*;
use corelog::ring::{clock, net};
use std::cell::RefMut;
use std::collections::BTreeMap;
use std::rc::Rc;

/// What a client has to expect from a cluster under these faults. Lost connections count as `NetworkException`.
const RETRIABLE: &[ErrorCode] = &[
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NetworkException,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];

pub struct Client {
    pub cluster: Rc<Cluster>,
    pub timeout_ms: i32,
    /// Without it each producer draws a short one.
    pub transaction_timeout_ms: Option<i32>,
    /// Speaks the transaction protocol from before KIP-890.
    pub uses_old_transactions: bool,
    /// Asks no broker with a disk fault for metadata, which may be out of date there.
    avoids_bad_disks: bool,
    connections: BTreeMap<BrokerId, Connection>,
    /// Kept until an error, so a deposed leader goes on getting requests.
    topic: Option<metadata_response::MetadataResponseTopic>,
    /// By [`Coordinator`].
    coordinators: [Option<BrokerId>; 2],
}

#[derive(Clone, Copy)]
pub struct Route {
    pub topic_id: Uuid,
    pub leader: BrokerId,
    pub leader_epoch: i32,
    pub any_replica: BrokerId,
}

#[derive(Clone, Copy)]
pub enum Coordinator {
    Group = 0,
    Transaction = 1,
}

impl Client {
    pub fn new(cluster: &Rc<Cluster>) -> Self {
        let (cluster, timeout_ms) = (cluster.clone(), pick(&[1000, 2000, 5000]));
        let (avoids_bad_disks, connections, topic, coordinators) = Default::default();
        Self {
            cluster,
            timeout_ms,
            avoids_bad_disks,
            connections,
            topic,
            coordinators,
            transaction_timeout_ms: None,
            uses_old_transactions: false,
        }
    }

    /// For checks with a deadline, in which at most one broker has a disk fault.
    pub fn probe(cluster: &Rc<Cluster>) -> Self {
        Self { timeout_ms: 1000, avoids_bad_disks: true, ..Self::new(cluster) }
    }

    pub fn history(&self, partition: usize) -> RefMut<'_, PartitionHistory> {
        // Brings the excuses up to date.
        drop(self.cluster.metadata());
        RefMut::map(self.cluster.history.borrow_mut(), |history| &mut history.partitions[partition])
    }

    /// Pauses. False once the cluster has healed.
    pub async fn next_round(&self, pause_ms_max: u64) -> bool {
        let goes_on = !self.cluster.healed.get();
        if goes_on {
            pause(0..pause_ms_max).await;
        }
        goes_on
    }

    pub async fn send<R: Request>(&mut self, broker: BrokerId, request: &R) -> Result<R::Response, ErrorCode> {
        let response = before(clock::mono().plus_ms(self.timeout_ms.into()), self.exchange(broker, request)).await;
        tracing::debug!("broker {broker}: {request:?} -> {response:?}");
        let response = response.flatten().ok_or(ErrorCode::NetworkException)?;
        status(R::error_code(&response)).map(|()| response)
    }

    async fn exchange<R: Request>(&mut self, broker: BrokerId, request: &R) -> Option<R::Response> {
        self.pipeline(broker, std::slice::from_ref(request)).await?.pop()
    }

    /// Sends all requests before it reads a response. The caller sets the time limit.
    pub async fn pipeline<R: Request>(&mut self, broker: BrokerId, requests: &[R]) -> Option<Vec<R::Response>> {
        let (address, mut responses) = (self.cluster.node(broker).machine.address(), Vec::new());
        let mut connection = match self.connections.remove(&broker) {
            Some(connection) => connection,
            None => Connection::new(net::connect(&address.to_string(), PORT).await.ok()?),
        };
        connection.uses_old_transactions = self.uses_old_transactions;
        for request in requests {
            connection.send_request(request).await?;
        }
        for _ in requests {
            responses.push(connection.receive_response::<R>().await?);
        }
        self.connections.insert(broker, connection);
        Some(responses)
    }

    /// The topic's id, and the leader of one partition.
    pub async fn leader_of(&mut self, topic: &str, partition: i32) -> Result<(Uuid, BrokerId), ErrorCode> {
        let topic = self.describe(topic).await?;
        status(topic.error_code)?;
        let state = topic.partitions.iter().find(|it| it.partition_index == partition).expect("all partitions");
        status(state.error_code).map(|()| (topic.topic_id, BrokerId(state.leader_id)))
    }

    pub async fn send_to_any<R: Request>(&mut self, request: &R) -> Result<R::Response, ErrorCode> {
        let brokers =
            self.cluster.brokers().iter().filter(|it| !(self.avoids_bad_disks && it.has_had_disk_fault.get()));
        let ids = Vec::from_iter(brokers.map(|broker| broker.id));
        self.send(if ids.is_empty() { self.cluster.any_broker().id } else { pick(&ids) }, request).await
    }

    /// The internal topics have one partition, so all keys have the same coordinator.
    pub async fn send_to_coordinator<R: Request>(
        &mut self,
        kind: Coordinator,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        if let Some(coordinator) = self.coordinators[kind as usize] {
            return self.send(coordinator, request).await;
        }
        let find =
            FindCoordinatorRequest { key_type: kind as i8, coordinator_keys: vec!["any".into()], ..Default::default() };
        let found = self.send_to_any(&find).await?.coordinators.remove(0);
        status(found.error_code)?;
        self.coordinators[kind as usize] = Some(BrokerId(found.node_id));
        self.send(BrokerId(found.node_id), request).await
    }

    pub async fn describe(&mut self, topic: &str) -> Result<metadata_response::MetadataResponseTopic, ErrorCode> {
        let topic = metadata_request::MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request =
            MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() };
        Ok(self.send_to_any(&request).await?.topics.remove(0))
    }

    pub async fn route(&mut self, partition: usize) -> Result<Route, ErrorCode> {
        self.route_in(TOPIC, partition).await
    }

    pub async fn route_in(&mut self, name: &str, partition: usize) -> Result<Route, ErrorCode> {
        let topic = match self.topic.take().filter(|topic| topic.name.as_deref() == Some(name)) {
            Some(topic) => topic,
            None => self.describe(name).await?,
        };
        status(topic.error_code)?;
        let state = topic.partitions.iter().find(|p| p.partition_index == partition as i32).expect("all partitions");
        status(state.error_code)?;
        let route = Route {
            topic_id: topic.topic_id,
            leader: BrokerId(state.leader_id),
            leader_epoch: state.leader_epoch,
            any_replica: BrokerId(pick(&state.replica_nodes)),
        };
        self.topic = Some(topic);
        Ok(route)
    }

    /// A deposed leader has not seen the producer's latest batches, so its sequence error is no finding.
    pub fn produce_status(&self, code: i16, (topic, partition): (&str, usize), route: Route) -> Result<(), ErrorCode> {
        let is_deposed = || self.cluster.has_newer_leader(topic, partition, route.leader_epoch);
        match status(code) {
            Err(ErrorCode::OutOfOrderSequenceNumber) if is_deposed() => Err(ErrorCode::NotLeaderOrFollower),
            status => status,
        }
    }

    pub fn is_retriable(&self, error: ErrorCode) -> bool {
        let is_of_store = matches!(error, ErrorCode::KafkaStorageError | ErrorCode::ReplicaNotAvailable);
        RETRIABLE.contains(&error)
            || (is_of_store && self.cluster.store.is_some())
            || (error == ErrorCode::KafkaStorageError && self.cluster.has_had_disk_fault())
    }

    /// Repeats `attempt` until it succeeds or its error is not retriable.
    pub async fn retry<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(&mut Self) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        loop {
            match attempt(self).await {
                Err(error) if self.is_retriable(error) => self.back_off().await,
                result => return result,
            }
        }
    }

    pub async fn back_off(&mut self) {
        (self.topic, self.coordinators) = Default::default();
        pause(0..pick(&[20, 400, 800])).await;
    }
}
