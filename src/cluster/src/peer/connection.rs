//! A connection to one node that opens itself when it is needed.

use super::link::Link;
use super::refusals::Refusals;
use super::{Cause, Node, PeerError, Traffic, before, sasl};
use corelog_base::{Instant, Uuid};
use corelog_protocol::{ApiKey, Message, Request, Str};
use corelog_ring::{clock, net};
use corelog_security::outbound::Credentials;
use corelog_security::transport::{TlsStream, Transport};
use std::cell::Cell;
use std::io::ErrorKind;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A busy node answers late, so a long round trip is measured again: so often, or for so long.
const PROBES_MAX: usize = 8;
const PROBING_TIME_MAX: Duration = Duration::from_millis(30);

/// How to connect.
#[derive(Clone)]
pub struct ConnectionOptions {
    /// Shown in the node's logs and metrics.
    pub client_id: Str,
    /// `socket.connection.setup.timeout.ms`.
    pub setup_timeout: Duration,
    /// Proves to a broker that the connection is from one, since no response to a client contains it. Otherwise zero.
    pub incarnation_id: Uuid,
    /// TLS and SASL.
    pub credentials: Arc<Credentials>,
}

/// Owned by one task, with one request in flight unless it [pipelines](Self::send_pipelined). After an error or a dropped future the next call connects again; the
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

    /// Checks that the node still responds.
    pub async fn probe(&mut self, timeout: Duration) -> Result<(), PeerError> {
        self.with_link(timeout, async |link| link.probe().await.map(drop)).await
    }

    /// The round-trip time to the node, if it is at least `threshold`.
    pub async fn round_trip_time(
        &mut self,
        threshold: Duration,
        timeout: Duration,
    ) -> Result<Option<Duration>, PeerError> {
        let measure = async |link: &mut Link| {
            let deadline = clock::mono().plus(PROBING_TIME_MAX);
            for _ in 0..PROBES_MAX {
                if link.round_trip_time() < threshold || clock::mono() >= deadline {
                    break;
                }
                link.probe().await?;
            }
            Ok(Some(link.round_trip_time()).filter(|time| *time >= threshold))
        };
        self.with_link(timeout, measure).await
    }

    /// Sends `request` on the open socket, and leaves the response to [`Self::receive`].
    pub async fn send_pipelined<R: Request>(&mut self, request: &R, timeout: Duration) -> Result<(), PeerError> {
        let send = async |link: &mut Link| {
            let frame = link.frame(request, link.version(R::API)?)?;
            link.send(frame, R::API).await
        };
        self.with_open_link(timeout, send).await
    }

    /// The response to the oldest pipelined request.
    pub async fn receive<R: Request>(&mut self, timeout: Duration) -> Result<R::Response, PeerError> {
        let receive = async |link: &mut Link| {
            let version = link.version(R::API)?;
            Ok(R::Response::decode(&mut link.next_response(R::API, version).await?, version)?)
        };
        let response = self.with_open_link(timeout, receive).await?;
        if self.refusals.note(&response, clock::mono()) {
            self.link = None;
        }
        Ok(response)
    }

    /// Pipelined requests that have no response yet.
    pub fn in_flight(&self) -> usize {
        self.link.as_ref().map_or(0, |link| link.in_flight())
    }

    /// False once it has to connect or log in again.
    pub fn can_pipeline(&self) -> bool {
        self.link.is_some() && self.reauthenticate_at.is_none_or(|at| clock::mono() < at)
    }

    /// Waits until a response begins to arrive, or the socket is closed. Dropping the future keeps the socket open.
    pub async fn readable(&mut self) {
        if let Some(link) = &mut self.link
            && link.readable().await.is_err()
        {
            self.link = None;
        }
    }

    async fn with_open_link<T>(
        &mut self,
        timeout: Duration,
        work: impl AsyncFnOnce(&mut Link) -> Result<T, Cause>,
    ) -> Result<T, PeerError> {
        let failed = |cause| PeerError::new(&self.node, cause);
        let mut link = self.link.take().ok_or_else(|| failed(Cause::Disconnected("closed by the node".into())))?;
        let outcome = before(clock::mono().plus(timeout), work(&mut link)).await;
        let outcome = outcome.unwrap_or(Err(Cause::TimedOut(timeout))).map_err(failed)?;
        self.link = Some(link);
        Ok(outcome)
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
            Some(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return Err(Cause::Refused),
            Some(connected) => connected.map_err(|e| Cause::Connect(e.to_string()))?,
            None => return Err(Cause::Connect("no response within socket.connection.setup.timeout.ms".into())),
        };
        let transport = match self.options.credentials.tls() {
            Some(config) => Transport::Tls(TlsStream::connect(stream, config, &self.node.host).await?),
            None => Transport::Plain(stream),
        };
        Link::negotiate(transport, &self.options, self.traffic.clone()).await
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
