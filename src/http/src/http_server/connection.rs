//! One connection: hyper's state machine, raced against the deadline of the current phase and against eviction.

use super::io::Io;
use super::message::{check_target, closing, status_response};
use super::pool::{Phase, Pool, Slot};
use super::{Handler, Limits, RequestBody};
use bytes::Bytes;
use corelog_base::Instant;
use corelog_ring::net::Stream;
use corelog_ring::runtime;
use corelog_security::transport::Transport;
use futures_lite::future::{or, poll_fn};
use http::header::CONTENT_LENGTH;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use std::cell::Cell;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// hyper accepts no smaller buffer.
const BUFFER_BYTES_MIN: usize = 8 << 10;
/// How long the rest of a refused body is discarded. Closing at once would reset a client that is still sending, and it
/// would not read the response.
const LINGER: Duration = Duration::from_millis(500);
/// hyper has no way to answer a request that has not arrived.
const REQUEST_TIMEOUT: &[u8] = b"HTTP/1.1 408 Request Timeout\r\nContent-Type: text/plain; charset=utf-8\r\n\
    Content-Length: 20\r\nConnection: close\r\n\r\n408 Request Timeout\n";

/// The connection on which a request came.
pub struct Connection {
    /// The client's address.
    pub peer: SocketAddr,
    /// For the TLS session. Only the server sends and receives.
    pub transport: Transport,
    pub(super) slot: Rc<Slot>,
    pub(super) limits: Limits,
    pub(super) has_unread_body: Cell<bool>,
}

impl Connection {
    /// Counts this connection in `pool` from now on, and no longer against [`Limits::connections_max`]. False if `pool` is full.
    pub fn move_to(&self, pool: &Rc<Pool>) -> bool {
        self.slot.move_to(pool)
    }
}

pub(super) async fn serve(stream: Stream, peer: SocketAddr, slot: Rc<Slot>, limits: Limits, handler: Rc<impl Handler>) {
    let socket = stream.clone();
    let served = async {
        let secured = or(handler.secure(stream, peer), async {
            runtime::sleep(limits.idle_timeout).await;
            None
        });
        let Some(transport) = secured.await else { return };
        let connection = Connection { peer, transport, slot: slot.clone(), limits, has_unread_body: Cell::new(false) };
        let connection = Rc::new(connection);
        exchange_messages(&connection, &*handler).await;
        connection.transport.shutdown();
    };
    // Eviction is polled first, so an evicted connection starts no handler.
    or(slot.until_evicted(), served).await;
    socket.shutdown();
}

async fn exchange_messages(connection: &Rc<Connection>, handler: &impl Handler) {
    let Connection { peer, transport, slot, limits, .. } = &**connection;
    let messages = http1::Builder::new()
        // Without it, hyper drops a running handler at the end of the stream.
        .half_close(true)
        .title_case_headers(true)
        .header_read_timeout(None)
        .max_header_size(limits.head_bytes_max)
        .max_buf_size(limits.head_bytes_max.max(BUFFER_BYTES_MIN))
        .serve_connection(Io::new(connection.clone()), service_fn(|request| respond(connection, handler, request)));
    let expired = async {
        until_deadline(connection).await;
        None
    };
    match or(async { Some(messages.await) }, expired).await {
        Some(Err(error)) => tracing::debug!(%peer, %error, "HTTP connection failed"),
        Some(Ok(())) if connection.has_unread_body.get() => {
            let discard = async { while transport.recv().await.is_ok_and(|chunk| !chunk.is_empty()) {} };
            or(runtime::sleep(LINGER), discard).await;
        }
        None if matches!(slot.phase(), Phase::Head | Phase::Body) => {
            let send = async { drop(transport.send(vec![Bytes::from_static(REQUEST_TIMEOUT)]).await) };
            or(send, runtime::sleep(LINGER)).await;
        }
        Some(Ok(())) | None => {}
    }
}

/// Must be polled after hyper in the same task, which is where the phase changes.
async fn until_deadline(connection: &Connection) {
    let Connection { slot, limits, .. } = connection;
    let mut timer: Option<(Instant, _)> = None;
    poll_fn(|cx| {
        let deadline = slot.phase_began().plus(match slot.phase() {
            Phase::Idle => limits.idle_timeout,
            Phase::Head => limits.head_timeout,
            Phase::Body => limits.body_timeout,
            Phase::Sending => limits.send_timeout,
            Phase::Handler => return Poll::Pending,
        });
        timer.take_if(|(set_for, _)| *set_for != deadline);
        let (_, sleep) = timer.get_or_insert_with(|| (deadline, runtime::sleep_until(deadline)));
        Pin::new(sleep).poll(cx)
    })
    .await;
}

async fn respond(
    connection: &Rc<Connection>,
    handler: &impl Handler,
    request: http::Request<Incoming>,
) -> Result<http::Response<Full<Bytes>>, Infallible> {
    connection.slot.enter(Phase::Handler);
    let mut request = request.map(|incoming| RequestBody::new(incoming, connection.clone()));
    let mut response = match check_target(&mut request) {
        Ok(()) => handler.respond(connection, request).await,
        Err(status) => closing(status_response(status)),
    };
    if connection.has_unread_body.get() || connection.slot.is_contended() {
        response = closing(response);
    }
    let len = response.body().len();
    response.headers_mut().insert(CONTENT_LENGTH, len.into());
    connection.slot.enter(Phase::Sending);
    Ok(response.map(Full::new))
}
