//! A core's connections to controllers and other brokers.
//!
//! A pooled request runs in a task of its own: an API handler is not always polled, and must not hold a connection
//! that others wait for.

use super::Cluster;
use crate::shard::slots::DEAD_LETTER_BATCHES_MAX;
use crate::shard::{Shard, SharedServices};
use corelog_base::BrokerId;
use corelog_cluster::peer::{Cause, Connection, ConnectionOptions, Node, PeerError, Pool};
use corelog_protocol::{ApiKey, Request};
use corelog_ring::runtime;
use corelog_security::outbound::Credentials;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Per core, for one API of one broker, and for forwarded requests.
const POOLED_CONNECTIONS_MAX: usize = 4;

/// Each has its own connections, so that a slow admin request never delays a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControllerChannel {
    /// A controller's registration.
    Heartbeat,
    /// Changes of in-sync replicas.
    AlterPartition,
    /// AssignReplicasToDirs.
    DirectoryAssignments,
    /// Clients' admin requests and topic creation.
    Forwarding,
    /// AllocateProducerIds.
    ProducerIds,
}

#[derive(Default)]
pub(super) struct Pools {
    controller: RefCell<BTreeMap<ControllerChannel, Rc<Pool>>>,
    /// By API too: markers that wait for replication must not delay the verification of a produce.
    brokers: RefCell<BTreeMap<(BrokerId, ApiKey), Rc<Pool>>>,
}

impl Cluster {
    /// Sends `request` once, over a pooled connection. Concurrent requests may overtake each other.
    pub async fn send_to_broker<R: Request>(
        &self,
        shard: &Shard,
        id: BrokerId,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, PeerError> {
        let node = broker_node(shard, id).ok_or(PeerError { node: None, cause: Cause::UnknownBroker(id) })?;
        let (pool, request) = (self.broker_pool(shard, id, R::API), request.clone());
        runtime::spawn(async move { pool.send(&node, &request, timeout).await }).await
    }

    /// As [`corelog_cluster::peer::ActiveController::send`].
    pub async fn send_to_controller<R: Request>(
        &self,
        shard: &Shard,
        channel: ControllerChannel,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, PeerError> {
        let (controller, pool) = (self.controller.clone(), self.controller_pool(&shard.shared, channel));
        let (request, random) = (request.clone(), shard.random_u64());
        let sent = runtime::spawn(async move { controller.send(&pool, &request, timeout, random).await }).await;
        if sent.as_ref().is_err_and(|error| error.cause == Cause::NotController) {
            shard.shared.has_controller_refused.store(true, Relaxed);
        }
        sent
    }

    fn broker_pool(&self, shard: &Shard, id: BrokerId, api: ApiKey) -> Rc<Pool> {
        let mut pools = self.pools.brokers.borrow_mut();
        if let Some(pool) = pools.get(&(id, api)) {
            return pool.clone();
        }
        let image = shard.image();
        pools.retain(|(broker, _), _| image.broker(*broker).is_some());
        // Batches for a stalled dead-letter topic must leave connections for other topics.
        let for_dead_letters = if api == ApiKey::Produce { DEAD_LETTER_BATCHES_MAX } else { 0 };
        let pool = Rc::new(Pool::new(
            connection_options(&shard.shared, api.name(), &shard.shared.outbound.brokers),
            POOLED_CONNECTIONS_MAX + for_dead_letters,
        ));
        pools.insert((id, api), pool.clone());
        pool
    }

    fn controller_pool(&self, shared: &SharedServices, channel: ControllerChannel) -> Rc<Pool> {
        let (purpose, connections_max) = match channel {
            ControllerChannel::Heartbeat => ("heartbeat", 1),
            ControllerChannel::AlterPartition => ("alter-partition", 1),
            ControllerChannel::DirectoryAssignments => ("directory-assignments", 1),
            ControllerChannel::ProducerIds => ("producer-ids", 1),
            ControllerChannel::Forwarding => ("forwarding", POOLED_CONNECTIONS_MAX),
        };
        let new =
            || Rc::new(Pool::new(connection_options(shared, purpose, &shared.outbound.controllers), connections_max));
        self.pools.controller.borrow_mut().entry(channel).or_insert_with(new).clone()
    }
}

/// The inter-broker listener of a registered broker, fenced or not.
pub fn broker_node(shard: &Shard, id: BrokerId) -> Option<Node> {
    let image = shard.borrow_image();
    let endpoint = image.broker(id)?.endpoint(&shard.shared.config.listeners.inter_broker)?;
    Some(Node { id, host: endpoint.host.clone(), port: endpoint.port })
}

/// A connection of the caller's own to a broker. `purpose` becomes part of the client id.
pub fn broker_connection(shared: &SharedServices, node: Node, purpose: &str) -> Connection {
    Connection::new(node, connection_options(shared, purpose, &shared.outbound.brokers))
}

/// A connection of the caller's own to a controller.
pub fn controller_connection(shared: &SharedServices, node: Node, purpose: &str) -> Connection {
    Connection::new(node, connection_options(shared, purpose, &shared.outbound.controllers))
}

/// The connection for a broker's registration and heartbeats.
pub fn heartbeat_pool(shared: &SharedServices) -> Pool {
    Pool::new(connection_options(shared, "heartbeat", &shared.outbound.controllers), 1)
}

fn connection_options(shared: &SharedServices, purpose: &str, credentials: &Arc<Credentials>) -> ConnectionOptions {
    let setup_timeout_ms = shared.config.settings.number("socket.connection.setup.timeout.ms");
    ConnectionOptions {
        client_id: format!("broker-{}-{purpose}", shared.identity.node_id.0).into(),
        setup_timeout: Duration::from_millis(setup_timeout_ms),
        incarnation_id: shared.identity.incarnation_id,
        credentials: credentials.clone(),
    }
}
