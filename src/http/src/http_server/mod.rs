//! An HTTP/1.1 server on one core, without routes of its own. hyper parses and writes the messages. This module adds the
//! ring's streams, the rules for `Host`, and [`Limits`] in bytes, time and connections.

mod body;
mod connection;
mod io;
mod memory;
mod message;
mod pool;
#[cfg(test)]
mod tests;

pub use body::RequestBody;
pub use connection::Connection;
pub use memory::{BodyMemory, NoMemory};
pub use message::{accepts_gzip, closing, host_name, query_parameter, response, status_response};
pub use pool::Pool;

use bytes::Bytes;
use corelog_ring::net::{Listener, Stream};
use corelog_ring::runtime;
use corelog_security::transport::Transport;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// A request with a valid head. Its `Host` is the target's authority if the target has one; only HTTP/1.0 may lack it.
pub type Request = http::Request<RequestBody>;
/// A whole response. The server adds `Content-Length` and `Date`, and leaves the body out for HEAD.
pub type Response = http::Response<Bytes>;

/// What clients can make a server hold. Each timeout is one deadline: progress does not extend it.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// When this many are open, the one that has waited longest for its client is closed for a new one.
    pub connections_max: usize,
    /// The request line and the headers; beyond it, 431.
    pub head_bytes_max: usize,
    /// A request's body; beyond it, 413.
    pub body_bytes_max: usize,
    /// Until the first byte of a request.
    pub idle_timeout: Duration,
    /// From the first byte to the end of the head; then 408.
    pub head_timeout: Duration,
    /// For a body, from when the handler asks for it; then 408.
    pub body_timeout: Duration,
    /// For the client to take a response.
    pub send_timeout: Duration,
}

/// The application behind a server.
pub trait Handler: 'static {
    /// Does the TLS handshake, if there is one. `None` closes the connection.
    fn secure(&self, stream: Stream, _peer: SocketAddr) -> impl Future<Output = Option<Transport>> {
        async { Some(Transport::Plain(stream)) }
    }

    /// Answers a request, in bounded time. The future is dropped only while it waits in [`RequestBody::read`]: a client
    /// cannot release a lock or skip a delay by disconnecting.
    fn respond(&self, connection: &Connection, request: Request) -> impl Future<Output = Response>;
}

/// Serves each connection of `listener` in a task of the calling core.
///
/// # Errors
/// The listener has failed.
pub async fn serve(listener: Listener, limits: Limits, handler: Rc<impl Handler>) -> std::io::Result<()> {
    let pool = Pool::new(limits.connections_max);
    loop {
        let (stream, peer) = listener.accept().await?;
        if pool.is_full() {
            listener.pause();
            pool.make_room().await;
        }
        runtime::spawn(connection::serve(stream, peer, pool.admit(), limits, handler.clone())).detach();
    }
}
