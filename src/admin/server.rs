//! The admin listener's HTTP server, with limits on connections, request size and time.

use super::access::LISTENER;
use super::console::{Client, Console};
use super::http::{self, Parsed, Request, Status};
use super::{Admin, health, render};
use crate::config::AdminListener;
use crate::ring::net::{self, Listener, ListenerOptions, Stream};
use crate::ring::runtime;
use crate::transport::{TlsStream, Transport};
use bytes::{Bytes, BytesMut};
use futures_lite::future::or;
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use zeroize::{Zeroize, Zeroizing};

/// Connections served at once; one more is told to come later.
const CONNECTIONS_MAX: usize = 16;
/// Connections to the console count separately: a browser keeps six open, and must not lock out scrapes and probes.
const CONSOLE_CONNECTIONS_MAX: usize = 128;
/// The rest of a request's head must come within this time.
const HEAD_TIME: Duration = Duration::from_secs(10);
/// A connection on which nothing is asked is kept this long: more than the usual time between two scrapes.
const IDLE_TIME: Duration = Duration::from_secs(120);
/// An answer must be taken within this time.
const SEND_TIME: Duration = Duration::from_secs(30);
/// A wrong credential is answered after this time, which slows guessing.
pub(super) const REFUSAL_DELAY: Duration = Duration::from_millis(100);
/// What Prometheus expects.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Serves the listener for as long as the process runs.
pub(super) async fn run(admin: Rc<Admin>, wanted: AdminListener) {
    if let Err(e) = serve(admin, &wanted).await {
        tracing::warn!(
            error = %e,
            "cannot open corelog.admin.listener={wanted}; the broker runs without /metrics and /health"
        );
    }
}

async fn serve(admin: Rc<Admin>, wanted: &AdminListener) -> io::Result<()> {
    let (host, port) = (wanted.host.clone(), wanted.port);
    // Held as long as we listen: another broker must not share the port with us.
    let held = runtime::blocking(move || net::reserve(net::resolve(&host, port)?)).await?;
    let options = ListenerOptions { backlog: CONNECTIONS_MAX as i32, ..ListenerOptions::default() };
    let listener = Listener::bind(held.address(), options)?;
    if let Some(exposure) = admin.access.exposure().filter(|_| !held.address().ip().to_canonical().is_loopback()) {
        tracing::warn!("corelog.admin.listener={wanted} can be reached from other machines {exposure}");
    }
    let scheme = if admin.access.uses_tls { "https" } else { "http" };
    tracing::info!("metrics on {scheme}://{0}/metrics, health on {scheme}://{0}/health", held.address());
    let console = Console::start(&admin, held.address());
    let (open, browsers) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    loop {
        let (stream, peer) = listener.accept().await?;
        if open.get() >= CONNECTIONS_MAX {
            if !admin.access.uses_tls {
                let _ = within(SEND_TIME, stream.send(http::plain(Status::Unavailable, None))).await;
            }
            stream.shutdown();
            continue;
        }
        let (admin, console, browsers) = (admin.clone(), console.clone(), browsers.clone());
        let mut place = Place::take(&open);
        runtime::spawn(async move {
            if let Some(stream) = secure(&admin, stream, peer).await {
                converse(&admin, &console, &stream, peer, || place.move_to(&browsers, CONSOLE_CONNECTIONS_MAX)).await;
                stream.shutdown();
            }
            drop(place);
        })
        .detach();
    }
}

/// Does the handshake if the listener uses TLS. Until its certificate is loaded, connections are closed.
async fn secure(admin: &Admin, stream: Stream, peer: SocketAddr) -> Option<Transport> {
    if !admin.access.uses_tls {
        return Some(Transport::Plain(stream));
    }
    let tls = admin.shard.shared.tls.get(LISTENER)?;
    let accepted = TlsStream::accept(stream, &tls, HEAD_TIME).await;
    if let Some(e) = accepted.as_ref().err().filter(|e| e.kind() == io::ErrorKind::InvalidData) {
        refused(admin, peer, "SSL", &e.to_string());
    }
    accepted.ok().map(Transport::Tls)
}

pub(super) fn refused(admin: &Admin, peer: SocketAddr, mechanism: &str, reason: &str) {
    let shared = &admin.shard.shared;
    tracing::warn!(%peer, "admin listener: refused a request: {reason}");
    if let Some(audit) = &shared.audit {
        audit.login_failed(LISTENER, peer, mechanism, None, reason);
    }
}

/// A place among the connections, given back when dropped.
struct Place(Rc<Cell<usize>>);

impl Place {
    fn take(open: &Rc<Cell<usize>>) -> Self {
        open.set(open.get() + 1);
        Self(open.clone())
    }

    /// Gives this place up for one among `others`. False if there is no room.
    fn move_to(&mut self, others: &Rc<Cell<usize>>, max: usize) -> bool {
        if others.get() < max {
            *self = Self::take(others);
        }
        Rc::ptr_eq(&self.0, others)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// Answers the requests of one connection until either side has had enough.
async fn converse(
    admin: &Rc<Admin>,
    console: &Console,
    stream: &Transport,
    peer: SocketAddr,
    mut count_as_browser: impl FnMut() -> bool,
) {
    let mut received = BytesMut::new();
    loop {
        let mut request = match next_request(stream, &mut received).await {
            Ok(Some(request)) => request,
            Ok(None) => return,
            Err(status) => {
                tracing::debug!(%peer, ?status, "admin listener rejected a request");
                let _ = within(SEND_TIME, stream.send(http::plain(status, None))).await;
                return;
            }
        };
        // The console has a login of its own.
        let answer = if let Some(head) = request.console.take().filter(|_| request.path != "/" || console.is_enabled())
        {
            let Some(Some(body)) = within(HEAD_TIME, read_body(stream, &mut received, head.body_bytes)).await else {
                return;
            };
            request.close |= !count_as_browser();
            console.respond(&client(admin, stream, peer), &request, &head, &body).await
        } else if admin.access.admits(&request) {
            respond(admin, &request).await
        } else {
            let reason = if request.credential.is_some() { "wrong credentials" } else { "no credentials" };
            refused(admin, peer, "HTTP", reason);
            runtime::sleep(REFUSAL_DELAY).await;
            let refusal = http::plain(Status::Unauthorized, Some(&Request { close: true, ..request }));
            let _ = within(SEND_TIME, stream.send(refusal)).await;
            return;
        };
        if !matches!(within(SEND_TIME, stream.send(answer)).await, Some(Ok(()))) || request.close {
            return;
        }
    }
}

fn client(admin: &Admin, stream: &Transport, address: SocketAddr) -> Client {
    let certificate = match (stream, admin.shard.shared.tls.get(LISTENER)) {
        (Transport::Tls(stream), Some(tls)) => stream.principal(&tls).ok().filter(|it| !it.is_anonymous()),
        _ => None,
    };
    Client { address, certificate }
}

/// A request's body, which may hold a password. `None` if the connection ends first.
async fn read_body(stream: &Transport, received: &mut BytesMut, len: usize) -> Option<Zeroizing<Vec<u8>>> {
    while received.len() < len {
        received.extend_from_slice(&stream.recv().await.ok().filter(|chunk| !chunk.is_empty())?);
    }
    let mut original = received.split_to(len);
    let body = Zeroizing::new(original.to_vec());
    original[..].zeroize();
    Some(body)
}

/// The next request; `None` where there is none, a status where it is none.
async fn next_request(stream: &Transport, received: &mut BytesMut) -> Result<Option<Request>, Status> {
    loop {
        match http::parse(received) {
            Parsed::Request(request, len) => {
                let _ = received.split_to(len);
                return Ok(Some(request));
            }
            Parsed::Bad(status) => return Err(status),
            Parsed::NeedMore => {}
        }
        let (begun, time) = if received.is_empty() { (false, IDLE_TIME) } else { (true, HEAD_TIME) };
        match within(time, stream.recv()).await {
            Some(Ok(chunk)) if !chunk.is_empty() => received.extend_from_slice(&chunk),
            None if begun => return Err(Status::RequestTimeout),
            // The client went away, or asked nothing for a long time.
            _ => return Ok(None),
        }
    }
}

async fn respond(admin: &Rc<Admin>, request: &Request) -> Vec<Bytes> {
    match request.path.as_str() {
        "/metrics" => {
            let _turn = admin.scraping.lock().await;
            http::answer(Status::Ok, METRICS_TYPE, render::scrape(admin, request.gzip).await, Some(request))
        }
        "/health" => {
            let (healthy, body) = health::report(admin).await;
            let status = if healthy { Status::Ok } else { Status::Unavailable };
            http::answer(status, "application/json", body.into(), Some(request))
        }
        "/" => {
            let page = "corelog\n/metrics\n/health\n".to_owned();
            http::answer(Status::Ok, "text/plain; charset=utf-8", page.into(), Some(request))
        }
        _ => http::plain(Status::NotFound, Some(request)),
    }
}

/// The outcome, unless it takes too long.
pub(super) async fn within<T>(time: Duration, work: impl Future<Output = T>) -> Option<T> {
    let too_long = async {
        runtime::sleep(time).await;
        None
    };
    or(async { Some(work.await) }, too_long).await
}
