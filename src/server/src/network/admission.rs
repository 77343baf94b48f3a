//! Accepts connections within the connection limits and the quota of their address.

use super::connection_rate::ConnectionRate;
use crate::shard::Shard;
use crate::shard::security::connection_limits::{Acceptor, Admission, Permit};
use corelog_ring::mailbox::{self, Receiver};
use corelog_ring::net::{Listener, Stream};
use corelog_ring::runtime;
use futures_lite::future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A connection that waits for a place asks again at the latest after this time.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// Admits the connections of one listener on one core.
pub struct Admitter {
    name: Arc<str>,
    acceptor: Acceptor,
    rung: Receiver<()>,
    rate: ConnectionRate,
}

impl Admitter {
    /// For the listener `name`.
    pub fn new(shard: &Shard, name: Arc<str>) -> Self {
        let (bell, rung) = mailbox::channel();
        // Who rings finds the listener gone where the broker stops.
        let acceptor = shard.shared.connection_limits.add_acceptor(Box::new(move || _ = bell.send(())));
        Self { name, acceptor, rung, rate: ConnectionRate::default() }
    }

    /// The next connection that is admitted.
    pub async fn accept(&mut self, shard: &Shard, listener: &Listener) -> (Stream, SocketAddr, Permit) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let Some(stream) = self.rate.admit(shard, stream, peer) else { continue };
                    if let Some(permit) = self.permit(shard, listener, peer).await {
                        return (stream, peer, permit);
                    }
                }
                Err(e) => tracing::warn!(listener = %self.name, error = %e, "cannot accept connections"),
            }
        }
    }

    /// A place for a connection, which waits for it while a limit is reached, as do all that come after it; `None` where
    /// it is to be closed.
    async fn permit(&mut self, shard: &Shard, listener: &Listener, peer: SocketAddr) -> Option<Permit> {
        let Self { name, acceptor, rung, .. } = self;
        let (limits, ip) = (&shard.shared.connection_limits, peer.ip().to_canonical());
        let mut is_first = true;
        loop {
            match limits.admit(*acceptor, name, ip, shard.now().mono) {
                Admission::Admitted(permit) => return Some(permit),
                Admission::Refused(limit) => {
                    tracing::warn!(
                        %peer,
                        "connection closed: its address has reached max.connections.per.ip ({limit})"
                    );
                    let refused = &shard.stats.connections_refused;
                    refused.set(refused.get() + 1);
                    return None;
                }
                Admission::Waits(until) => {
                    if is_first {
                        listener.pause();
                        tracing::warn!(listener = %name, "new connections must wait: a connection limit is reached");
                    }
                    is_first = false;
                    let before = shard.now().mono;
                    let until = until.min(before.plus(ASK_AGAIN_AFTER));
                    future::or(async { _ = rung.recv().await }, runtime::sleep_until(until)).await;
                    let blocked = shard.now().mono.since(before);
                    shard.stats.listeners.update(name, |counts| counts.blocked += blocked);
                }
            }
        }
    }
}
