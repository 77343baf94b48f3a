//! Warns of an inter-broker listener that others cannot reach. The controller never connects to a broker, so it cannot tell.
//!
//! Only a warning: behind a load balancer or NAT a broker may be the only one that cannot reach its own address.

use crate::shard::Shard;
use crate::shard::cluster::{broker_connection, broker_node};
use corelog_cluster::peer::{Node, before};
use corelog_config::listeners::is_loopback;
use corelog_protocol::ApiKey;
use corelog_ring::{clock, net, runtime};
use std::rc::Rc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// It delays a load report.
const CLIENT_LISTENERS_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// Runs until this broker has reached itself once.
pub async fn check(shard: Rc<Shard>) {
    let listener = &shard.shared.config.listeners.inter_broker;
    let Some(own) = broker_node(&shard, shard.shared.identity.node_id) else { return };
    let advertised = format!("{listener}://{}:{} of advertised.listeners", own.host.escape_debug(), own.port);
    for broker in shard.image().live_brokers() {
        let id = broker.id;
        match broker.endpoint(listener) {
            None => tracing::warn!(
                broker = %id,
                "broker {id} has no listener {listener}: check inter.broker.listener.name"
            ),
            Some(other) if is_loopback(&own.host) && !is_loopback(&other.host) => {
                tracing::warn!(
                    broker = %id,
                    "{advertised} is a loopback address: broker {id} cannot reach it from another machine"
                );
            }
            Some(other) if id != own.id && (&other.host, other.port) == (&own.host, own.port) => {
                tracing::warn!(
                    broker = %id,
                    "{advertised} is also the address of broker {id}: each broker needs its own address"
                );
            }
            Some(_) => {}
        }
    }
    let mut connection = broker_connection(&shard.shared, own, "self-check");
    while let Err(error) = connection.version(ApiKey::Fetch, TIMEOUT).await {
        tracing::warn!("this broker cannot reach {advertised}, from which other brokers replicate: {error}");
        runtime::sleep(RETRY_INTERVAL).await;
    }
}

/// A broker has no credentials for these, so it only connects. Its peers do not try, as a firewall may keep them out.
pub(super) async fn reaches_own_client_listeners(shard: &Shard) -> bool {
    let (image, deadline) = (shard.image(), clock::mono().plus(CLIENT_LISTENERS_TIMEOUT));
    let Some(own) = image.broker(shard.shared.identity.node_id) else { return false };
    let inter_broker = own.endpoint(&shard.shared.config.listeners.inter_broker);
    for endpoint in own.endpoints.iter().filter(|it| Some(*it) != inter_broker) {
        if !matches!(before(deadline, net::connect(&endpoint.host, endpoint.port)).await, Some(Ok(_))) {
            return false;
        }
    }
    true
}

/// Whether a connection to `peer` could end at another broker, and so would prove nothing.
pub(super) fn is_ambiguous(shard: &Shard, peer: &Node) -> bool {
    let (image, listener) = (shard.image(), &shard.shared.config.listeners.inter_broker);
    image.live_brokers().filter(|other| other.id != peer.id).any(|other| {
        let is_local = other.id == shard.shared.identity.node_id && is_loopback(&peer.host);
        other
            .endpoint(listener)
            .is_some_and(|it| it.port == peer.port && (it.host == peer.host || (is_local && !is_loopback(&it.host))))
    })
}
