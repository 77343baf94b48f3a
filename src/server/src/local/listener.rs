//! A service's own listener, under the node's connection limits, certificates and reports of failed logins.

use super::LocalNode;
use crate::network::Admitter;
use crate::shard::security::authentication::FailedAuthentication;
use crate::shard::security::connection_limits::Permit;
use corelog_base::services::ServiceKind;
use corelog_ring::net::{Listener, Stream};
use corelog_security::Principal;
use corelog_security::sasl::Failure;
use corelog_security::transport::TlsStream;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// One core's end of a listener.
pub struct ServiceListener {
    node: LocalNode,
    listener: Listener,
    admitter: Admitter,
}

/// A connection's place under `max.connections`, which is given back on drop.
pub struct ConnectionPermit {
    _permit: Permit,
}

impl ServiceListener {
    /// The limits count its connections under `name`. On all cores together they stay within the descriptors of `service`.
    pub fn new(node: &LocalNode, service: ServiceKind, listener: Listener, name: &str) -> Self {
        node.shared().connection_limits.cap_listener(name, node.share(service).descriptors);
        Self { node: node.clone(), listener, admitter: Admitter::new(&node.shard, name.into()) }
    }

    /// The next connection that the limits and the quota of its address admit.
    pub async fn accept(&mut self) -> (Stream, SocketAddr, ConnectionPermit) {
        let (stream, peer, permit) = self.admitter.accept(&self.node.shard, &self.listener).await;
        (stream, peer, ConnectionPermit { _permit: permit })
    }
}

impl LocalNode {
    /// The TLS handshake with the certificates of `listener`, and the principal of the client's. A failure is reported.
    pub async fn accept_tls(
        &self,
        listener: &str,
        (stream, peer): (Stream, SocketAddr),
        timeout: Duration,
    ) -> io::Result<(TlsStream, Principal)> {
        let tls = self.shared().tls.get(listener).ok_or(ErrorKind::NotConnected)?;
        let accepted = TlsStream::accept(stream, &tls, timeout).await;
        let accepted = accepted.and_then(|stream| stream.principal(&tls).map(|principal| (stream, principal)));
        // Health checks of load balancers connect and leave.
        if let Some(e) =
            accepted.as_ref().err().filter(|e| matches!(e.kind(), ErrorKind::InvalidData | ErrorKind::TimedOut))
        {
            self.report_failed_login(listener, peer, "SSL", format!("TLS handshake failed: {e}"));
        }
        accepted
    }

    /// Counts, audits and logs a refused login.
    pub fn report_failed_login(&self, listener: &str, peer: SocketAddr, mechanism: &str, reason: String) {
        let (listener, failure) = (&Arc::from(listener), &Failure::invalid_credentials(reason));
        let failed = FailedAuthentication { listener, peer, mechanism, is_reauthentication: false, failure };
        self.shard.authentication.report_failure(self.shared(), &failed);
    }
}
