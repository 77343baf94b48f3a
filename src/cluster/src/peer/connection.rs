//! A connection to one node that opens itself when it is needed.

use super::link::Link;
use super::refusals::Refusals;
use super::{Cause, Node, PeerError, Traffic, before, sasl};
use corelog_base::Instant;
use corelog_protocol::{ApiKey, Request, Str};
use corelog_ring::{clock, net};
use corelog_security::outbound::Credentials;
use corelog_security::transport::{TlsStream, Transport};
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How to connect.
#[derive(Clone)]
pub struct ConnectionOptions {
    /// Shown in the node's logs and metrics.
    pub client_id: Str,
    /// `socket.connection.setup.timeout.ms`.
    pub setup_timeout: Duration,
    /// TLS and SASL.
    pub credentials: Arc<Credentials>,
}

/// Owned by one task, with one request in flight. After an error or a dropped future the next call connects again; the
/// caller backs off.
pub struct Connection {
    node: Node,
    options: ConnectionOptions,
    /// Taken out while in use, so that an interrupted exchange closes the socket.
    link: Option<Box<Link>>,
    reauthenticate_at: Option<Instant>,
    refusals: Refusals,
    traffic: Rc<Cell<Traffic>>,
}

impl Connection {
    /// Not connected yet.
    pub fn new(node: Node, options: ConnectionOptions) -> Self {
        Self {
            node,
            options,
            link: None,
            reauthenticate_at: None,
            refusals: Refusals::default(),
            traffic: Rc::default(),
        }
    }

    /// The other end.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// What was exchanged since the last call.
    pub fn take_traffic(&self) -> Traffic {
        self.traffic.take()
    }

    /// Sends `request` in the highest common version. `timeout` includes connecting. Records in the response are
    /// slices of one buffer.
    pub async fn send<R: Request>(&mut self, request: &R, timeout: Duration) -> Result<R::Response, PeerError> {
        let response =
            self.with_link(timeout, async |link| link.exchange(request, link.version(R::API)?).await).await?;
        if self.refusals.note(&response, clock::mono()) {
            self.link = None;
        }
        Ok(response)
    }

    /// The version that [`Self::send`] uses for `api`.
    pub async fn version(&mut self, api: ApiKey, timeout: Duration) -> Result<i16, PeerError> {
        if let Some(link) = &self.link
            && !link.is_broken().await
            && let Ok(version) = link.version(api)
        {
            return Ok(version);
        }
        self.link = None;
        Box::pin(self.with_link(timeout, async |link| link.version(api))).await
    }

    async fn with_link<T>(
        &mut self,
        timeout: Duration,
        work: impl AsyncFnOnce(&mut Link) -> Result<T, Cause>,
    ) -> Result<T, PeerError> {
        let attempt = async {
            let mut link = self.boxed_take_link().await?;
            let outcome =
                work(&mut link).await.map_err(|cause| if link.is_new() { with_hint(cause) } else { cause })?;
            self.link = Some(link);
            Ok(outcome)
        };
        let outcome = before(clock::mono().plus(timeout), attempt).await;
        outcome.unwrap_or(Err(Cause::TimedOut(timeout))).map_err(|cause| PeerError::new(&self.node, cause))
    }

    /// Boxed, so that connecting and logging in are compiled once and not in each crate that sends requests.
    fn boxed_take_link(&mut self) -> Pin<Box<dyn Future<Output = Result<Box<Link>, Cause>> + '_>> {
        Box::pin(self.take_link())
    }

    async fn take_link(&mut self) -> Result<Box<Link>, Cause> {
        if let Some(mut link) = self.link.take()
            && !link.is_broken().await
            && (self.reauthenticate_at.is_none_or(|at| clock::mono() < at) || self.log_in(&mut link).await.is_ok())
        {
            return Ok(link);
        }
        // Boxed: it is rare, and would make the future of every request large.
        let mut link = Box::new(Box::pin(self.open()).await.map_err(with_hint)?);
        self.log_in(&mut link).await?;
        Ok(link)
    }

    async fn log_in(&mut self, link: &mut Link) -> Result<(), Cause> {
        let login = sasl::authenticate(link, &self.options.credentials, self.node.host.clone());
        self.reauthenticate_at = Box::pin(login).await?;
        Ok(())
    }

    async fn open(&self) -> Result<Link, Cause> {
        let deadline = clock::mono().plus(self.options.setup_timeout);
        let stream = match before(deadline, net::connect(&self.node.host, self.node.port)).await {
            Some(connected) => connected.map_err(|e| Cause::Connect(e.to_string()))?,
            None => return Err(Cause::Connect("no response within socket.connection.setup.timeout.ms".into())),
        };
        let transport = match self.options.credentials.tls() {
            Some(config) => Transport::Tls(TlsStream::connect(stream, config, &self.node.host).await?),
            None => Transport::Plain(stream),
        };
        Link::negotiate(transport, self.options.client_id.clone(), self.traffic.clone()).await
    }
}

/// A node that expects another security protocol just closes a new connection.
fn with_hint(cause: Cause) -> Cause {
    match cause {
        Cause::Disconnected(why) => Cause::Disconnected(format!(
            "{why}; if this repeats, compare listener.security.protocol.map with the node's"
        )),
        other => other,
    }
}
