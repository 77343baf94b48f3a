//! A service in the node's process that acts for its users.

use super::{Client, LocalNode};
use crate::api::{ConnectionInfo, Login};
use crate::shard::usage::{Meter, MeterState, Names};
use corelog_base::local::Lock;
use corelog_config::SecurityProtocol;
use corelog_ring::isolation::{Isolation, IsolationError, Threads};
use corelog_ring::runtime;
use corelog_security::sasl::{Identity, SaslListener, Session};
use corelog_security::{Principal, sasl_client};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

/// What the clients of one service share.
pub struct Service {
    pub(super) node: LocalNode,
    listener: &'static str,
    pub(super) client_id: &'static str,
    computing: Lock,
    is_background: bool,
}

/// A successful SASL login.
pub struct Authenticated {
    /// Who logged in.
    pub identity: Identity,
    /// The time until the user must authenticate again, if the listener limits it (KIP-368).
    pub session_lifetime_ms: Option<i64>,
}

impl Service {
    /// The audit log names the service as `listener`. Quotas and the audit log see `client_id` in its requests.
    pub fn new(node: &LocalNode, listener: &'static str, client_id: &'static str) -> Self {
        Self { node: node.clone(), listener, client_id, computing: Lock::default(), is_background: false }
    }

    /// Makes its jobs, which include reading fetched records, give way to the cores.
    #[must_use]
    pub fn in_background(self) -> Self {
        Self { is_background: true, ..self }
    }

    /// A client for a user at `peer`. The service must have authenticated `principal`.
    pub fn client(&self, peer: SocketAddr, principal: Principal) -> Client<'_> {
        Client::new(self, self.connection(peer, principal))
    }

    /// Counts a connection of `user`. Devices are many, so all count under the service's client id.
    pub fn meter(&self, peer: SocketAddr, user: &Principal, client_id: &str) -> Rc<Meter> {
        let shard = &self.node.shard;
        let meter =
            shard.meters.add(MeterState::new(&shard.shared.ledger, self.listener.into(), peer, shard.now().mono));
        let mut names = Names::new(user.name(), client_id);
        names.client_account = self.client_id.into();
        meter.name(names);
        meter
    }

    /// A client with the node's own rights. The service must filter what it shows of the answers.
    pub fn node_client(&self) -> Client<'_> {
        let connection = self.connection((Ipv4Addr::LOCALHOST, 0).into(), Principal::anonymous());
        Client::new(self, ConnectionInfo { is_node: true, ..connection })
    }

    /// Checks a password, or a token, with a mechanism of `listener`. Failures are delayed, counted and audited as on a
    /// connection.
    pub async fn log_in(
        &self,
        listener: &Arc<SaslListener>,
        mechanism: &str,
        peer: SocketAddr,
        user: &str,
        secret: &str,
    ) -> Option<Authenticated> {
        let mut server = Session::new(listener.clone());
        server.handshake(mechanism, 1, self.node.now().mono).ok()?;
        let mut connection = self.connection(peer, Principal::anonymous());
        connection.sasl = Some(Box::new(server.into()));
        let login = Login::of(&self.node.shard, &connection)?;
        let (mut exchange, mut message) = sasl_client::Exchange::with_secret(mechanism, user, secret);
        let session_lifetime_ms = loop {
            let answer = login.take_message(message).await.ok()?;
            if login.session.borrow().is_authenticated() {
                break Some(answer.session_lifetime_ms).filter(|ms| *ms > 0);
            }
            let challenge = answer.message.unwrap_or_default();
            (message, exchange) = self.compute(move || Some((exchange.step(&challenge).ok()??, exchange))).await?;
        };
        let identity = login.session.borrow().identity()?.clone();
        Some(Authenticated { identity, session_lifetime_ms })
    }

    /// Runs `job` off the core. A service never occupies more than one thread of the pool.
    pub async fn compute<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let _turn = self.computing.lock().await;
        if self.is_background { runtime::blocking_in_background(job).await } else { runtime::blocking(job).await }
    }

    /// As [`Self::compute`], for a job that parses users' input.
    pub async fn isolate<T: Send + 'static>(
        &self,
        isolation: &Isolation,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, IsolationError> {
        let _turn = self.computing.lock().await;
        isolation.run(if self.is_background { Threads::Background } else { Threads::General }, job).await
    }

    fn connection(&self, peer: SocketAddr, principal: Principal) -> ConnectionInfo {
        ConnectionInfo::new(self.listener.into(), peer, SecurityProtocol::Plaintext, principal)
    }
}
