//! A connection to one node that opens itself when it is needed.

use super::link::Link;
use super::{Cause, Node, PeerError, before};
use crate::protocol::messages::ApiVersionsResponse;
use crate::protocol::{ApiKey, Request, Str};
use crate::ring::{clock, net};
use crate::transport::Transport;
use std::time::Duration;

/// How to connect.
#[derive(Clone)]
pub struct ConnectionOptions {
    /// Shown in the node's logs and metrics.
    pub client_id: Str,
    /// `socket.connection.setup.timeout.ms`.
    pub setup_timeout: Duration,
}

/// Owned by one task, with one request in flight. After an error or a dropped future the next call connects again; the
/// caller backs off.
pub struct Connection {
    node: Node,
    options: ConnectionOptions,
    /// Taken out while in use, so that an interrupted exchange closes the socket.
    link: Option<Box<Link>>,
}

impl Connection {
    /// Not connected yet.
    pub fn new(node: Node, options: ConnectionOptions) -> Self {
        Self { node, options, link: None }
    }

    /// The other end.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Sends `request` in the highest common version. `timeout` includes connecting. Records in the response are
    /// slices of one buffer.
    pub async fn send<R: Request>(&mut self, request: &R, timeout: Duration) -> Result<R::Response, PeerError> {
        self.with_link(timeout, async |link| link.exchange(request, link.version(R::API)?).await).await
    }

    /// The version that [`Self::send`] uses for `api`.
    pub async fn version(&mut self, api: ApiKey, timeout: Duration) -> Result<i16, PeerError> {
        self.with_link(timeout, async |link| link.version(api)).await
    }

    /// The node's APIs and features, as of the time when the connection was opened.
    pub async fn api_versions(&mut self, timeout: Duration) -> Result<ApiVersionsResponse, PeerError> {
        self.with_link(timeout, async |link| Ok(link.supported().clone())).await
    }

    async fn with_link<T>(
        &mut self,
        timeout: Duration,
        work: impl AsyncFnOnce(&mut Link) -> Result<T, Cause>,
    ) -> Result<T, PeerError> {
        let attempt = async {
            let mut link = self.take_link().await?;
            let outcome = work(&mut link).await?;
            self.link = Some(link);
            Ok(outcome)
        };
        let outcome = before(clock::mono().plus(timeout), attempt).await;
        outcome.unwrap_or(Err(Cause::TimedOut(timeout))).map_err(|cause| PeerError::new(&self.node, cause))
    }

    async fn take_link(&mut self) -> Result<Box<Link>, Cause> {
        if let Some(link) = self.link.take()
            && !link.is_broken().await
        {
            return Ok(link);
        }
        // Boxed: it is rare, and would make the future of every request large.
        Box::pin(self.open()).await.map(Box::new)
    }

    async fn open(&self) -> Result<Link, Cause> {
        let deadline = clock::mono().plus(self.options.setup_timeout);
        let stream = match before(deadline, net::connect(&self.node.host, self.node.port)).await {
            Some(connected) => connected.map_err(|e| Cause::Connect(e.to_string()))?,
            None => return Err(Cause::Connect("no answer within socket.connection.setup.timeout.ms".into())),
        };
        Link::negotiate(Transport::Plain(stream), self.options.client_id.clone()).await
    }
}
