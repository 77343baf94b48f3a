//! Listening: each address is bound once, then every core accepts on it with SO_REUSEPORT.

use super::admission::Admitter;
use super::connection::Connection;
use super::idle::Connections;
use super::moving::{self, Moved, Ways};
use super::probation::{Probation, Probations};
use super::revocation::{close_if_revoked, close_revoked};
use crate::api::ConnectionInfo;
use crate::shard::Shard;
use crate::shard::placement::affinity::CoreAffinity;
use crate::shard::security::authentication::{AuthenticationEvent, FailedAuthentication};
use crate::shard::security::connection_limits::{Admission, Permit};
use crate::shard::usage::MeterState;
use corelog_ring::mailbox::{Receiver, Sender};
use corelog_ring::net::{Listener, ListenerOptions, Stream};
use corelog_ring::runtime;
use corelog_security::Principal;
use corelog_security::sasl::{Failure, Session};
use corelog_security::transport::{TlsStream, Transport};
use futures_lite::future;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A TLS handshake may take this long, or `connections.max.idle.ms` where that is shorter.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// A named listener's address, as bound.
#[derive(Clone, Debug)]
pub struct BoundListener {
    /// `PLAINTEXT`, `INTERNAL` ...
    pub name: Arc<str>,
    /// Where it listens; the port is the real one.
    pub address: SocketAddr,
}

/// Accepts on all `listeners` on this core until the broker stops, and serves what connects.
pub fn serve(shard: &Rc<Shard>, listeners: &[BoundListener], ways: Ways) -> std::io::Result<Rc<Connections>> {
    let served = Served { shard: shard.clone(), connections: Rc::default(), ways: ways.to };
    let connections = served.connections.clone();
    runtime::spawn(served.clone().take_in(ways.arrivals)).detach();
    runtime::spawn(connections.clone().close_excess(shard.clone())).detach();
    runtime::spawn(super::memory::watch_budget(connections.clone(), shard.clone())).detach();
    if listeners.iter().any(|bound| shard.shared.sasl.listener(&bound.name).is_some()) {
        runtime::spawn(close_revoked(connections.clone(), shard.clone())).detach();
    }
    let network = &shard.shared.config.network;
    let options = ListenerOptions {
        backlog: network.socket_listen_backlog_size,
        send_buffer_bytes: usize::try_from(network.socket_send_buffer_bytes).ok(),
        receive_buffer_bytes: usize::try_from(network.socket_receive_buffer_bytes).ok(),
    };
    for bound in listeners {
        let listener = Listener::bind(bound.address, options)?;
        // A listener has its metrics before its first connection.
        shard.stats.listeners.update(&bound.name, |_| {});
        runtime::spawn(served.clone().accept(listener, bound.name.clone())).detach();
    }
    if let Ok(max_idle @ 1..) = u64::try_from(shard.shared.config.network.connections_max_idle_ms) {
        let sweep = connections.clone().sweep_idle(shard.clone(), Duration::from_millis(max_idle));
        runtime::spawn(sweep).detach();
    }
    Ok(connections)
}

/// What one core serves its connections with.
#[derive(Clone)]
struct Served {
    shard: Rc<Shard>,
    connections: Rc<Connections>,
    ways: Arc<[Sender<Moved>]>,
}

impl Served {
    async fn accept(self, listener: Listener, name: Arc<str>) {
        if self.shard.is_member() && *name == *self.shard.shared.config.listeners.inter_broker {
            future::or(self.shard.until_stopping(), self.accept_without_waiting(&listener, &name)).await;
        } else {
            future::or(self.shard.until_stopping(), self.accept_all(&listener, &name)).await;
        }
    }

    /// A broker could be queued behind a waiting client, so connections beyond a limit go on probation instead.
    async fn accept_without_waiting(&self, listener: &Listener, name: &Arc<str>) {
        let (limits, quotas) = (&self.shard.shared.connection_limits, &self.shard.shared.quotas);
        let acceptor = limits.add_acceptor(Box::new(|| ()));
        let mut probations = Probations::default();
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let (ip, now) = (peer.ip().to_canonical(), self.shard.now().mono);
                    let (permit, probation) =
                        match quotas.admit_connection(ip, now).map(|()| limits.admit(acceptor, name, ip, now)) {
                            Ok(Admission::Admitted(permit)) => (permit, None),
                            _ => (limits.exempt(), Some(probations.begin(&stream))),
                        };
                    self.begin(stream, peer, name, permit, probation);
                }
                Err(e) => tracing::warn!(listener = %name, error = %e, "cannot accept connections"),
            }
        }
    }

    async fn accept_all(&self, listener: &Listener, name: &Arc<str>) {
        let mut admitter = Admitter::new(&self.shard, name.clone());
        loop {
            let (stream, peer, permit) = admitter.accept(&self.shard, listener).await;
            self.begin(stream, peer, name, permit, None);
        }
    }

    fn begin(
        &self,
        stream: Stream,
        peer: SocketAddr,
        name: &Arc<str>,
        permit: Permit,
        probation: Option<Rc<Probation>>,
    ) {
        if self.shard.shared.refuses_connections.load(Ordering::Relaxed) {
            return;
        }
        let shard = &self.shard;
        let Some(security_protocol) = shard.shared.config.listeners.protocol_of(name) else { return };
        let sasl = shard.shared.sasl.listener(name);
        if security_protocol.uses_sasl() && sasl.is_none() {
            return tracing::warn!(%peer, listener = %name, "connection closed: the listener has no SASL mechanisms");
        }
        let info = ConnectionInfo {
            sasl: sasl.map(|sasl| Box::new(Session::new(sasl.clone()).into())),
            meter: Some(shard.meters.add(MeterState::new(&shard.shared.ledger, name.clone(), peer, shard.now().mono))),
            ..ConnectionInfo::new(name.clone(), peer, security_protocol, Principal::anonymous())
        };
        shard.stats.connections_taken.set(shard.stats.connections_taken.get() + 1);
        shard.stats.listeners.update(name, |counts| counts.created += 1);
        let stay = CoreAffinity::connection(shard.index);
        if !security_protocol.uses_tls() {
            return self.go_on(Transport::Plain(stream), info, stay, permit, probation);
        }
        let this = self.clone();
        runtime::spawn(async move {
            match this.handshake(stream, &info).await {
                Ok(stream) if !this.shard.is_stopping() => {
                    return this.go_on(Transport::Tls(stream), info, stay, permit, probation);
                }
                Err(e) if matches!(e.kind(), ErrorKind::InvalidData | ErrorKind::TimedOut) => {
                    this.shard.authentication.report_failure(
                        &this.shard.shared,
                        &FailedAuthentication {
                            listener: &info.listener,
                            peer,
                            mechanism: "SSL",
                            is_reauthentication: false,
                            failure: &Failure::invalid_credentials(format!("TLS handshake failed: {e}")),
                        },
                    );
                }
                // Health checks of load balancers connect and leave.
                _ => {}
            }
            this.shard.stats.listeners.update(&info.listener, |counts| counts.closed += 1);
        })
        .detach();
    }

    /// On an SSL listener the client's certificate names the principal; on a SASL_SSL listener the login does.
    async fn handshake(&self, stream: Stream, info: &ConnectionInfo) -> std::io::Result<TlsStream> {
        let shared = &self.shard.shared;
        let tls = shared.tls.get(&info.listener).ok_or(ErrorKind::NotConnected)?;
        let timeout = match u64::try_from(shared.config.network.connections_max_idle_ms) {
            Ok(max_idle @ 1..) => HANDSHAKE_TIMEOUT.min(Duration::from_millis(max_idle)),
            _ => HANDSHAKE_TIMEOUT,
        };
        let stream = TlsStream::accept_with_kernel(stream, &tls, timeout, shared.tls.kernel()).await?;
        if !info.security_protocol.uses_sasl() {
            info.principal.replace(stream.principal(&tls)?);
            self.shard.authentication.count(&info.listener, AuthenticationEvent::Succeeded);
        }
        Ok(stream)
    }

    /// Takes in connections that other cores send.
    async fn take_in(self, mut arrivals: Receiver<Moved>) {
        while let Some(moved) = arrivals.recv().await {
            if self.shard.is_stopping() {
                continue;
            }
            let (detached, info, stay, permit) = moved.arrive(&self.shard);
            self.shard.stats.connections_moved.set(self.shard.stats.connections_moved.get() + 1);
            self.go_on(Transport::attach(detached), info, stay, permit, None);
        }
    }

    /// Serves a connection until it ends or leaves for another core.
    fn go_on(
        &self,
        stream: Transport,
        info: ConnectionInfo,
        stay: CoreAffinity,
        permit: Permit,
        probation: Option<Rc<Probation>>,
    ) {
        let connection = Connection::new(stream, info, stay, self.shard.now().mono);
        self.connections.add(&connection);
        let Self { shard, connections, ways } = self.clone();
        shard.with_image(|image| close_if_revoked(&connection, image, &shard.shared.config, &shard.shared.outbound));
        runtime::spawn(async move {
            let open = &shard.stats.connections;
            open.set(open.get() + 1);
            let (listeners, info) = (&shard.stats.listeners, &connection.info);
            listeners.update(&info.listener, |counts| counts.open += 1);
            info.count_software(&shard.stats);
            let left = connection.clone().serve(shard.clone(), probation, &connections.start_budget).await;
            open.set(open.get() - 1);
            info.software_count.take();
            listeners.update(&info.listener, |counts| {
                counts.open -= 1;
                counts.closed += u64::from(left.is_none());
            });
            connections.ended(open.get());
            if let Some((to, detached)) = left {
                let moved = Moved::leaving(&shard, &connection.info, detached, stay.at(to, shard.now().mono), permit);
                moving::send(&ways, to, moved);
            }
        })
        .detach();
    }
}
