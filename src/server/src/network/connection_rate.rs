//! `connection_creation_rate` (KIP-612): a connection over its address's quota is held unread for the throttle time, which
//! slows the client down, and then closed.

use crate::shard::Shard;
use corelog_ring::net::Stream;
use corelog_ring::runtime;
use std::net::SocketAddr;
use std::rc::Rc;

/// Connections held at once by one listener of one core; further ones are closed at once.
const HELD_MAX: usize = 128;

/// The connections being held, counted by the clones.
#[derive(Default)]
pub struct ConnectionRate(Rc<()>);

impl ConnectionRate {
    /// Gives `stream` back if its address is within its quota.
    pub fn admit(&self, shard: &Shard, stream: Stream, peer: SocketAddr) -> Option<Stream> {
        let now = shard.now().mono;
        let Err(throttle_time) = shard.shared.quotas.admit_connection(peer.ip(), now) else { return Some(stream) };
        tracing::warn!(%peer, "connection closed: its address exceeds connection_creation_rate");
        if Rc::strong_count(&self.0) <= HELD_MAX {
            let held = (stream, self.0.clone());
            runtime::spawn(async move {
                runtime::sleep(throttle_time).await;
                drop(held);
            })
            .detach();
        }
        None
    }
}
