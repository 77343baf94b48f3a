//! The admin listener's socket, limits and routes.

use super::access::{Credential, LISTENER};
use super::console::{Client, Console, Head};
use super::hosts::HostCheck;
use super::names::Names;
use super::{Admin, Phase, health, ready, render};
use crate::http_server::{self, Connection, Handler, Limits, Pool, Request, Response, closing, status_response};
use crate::readiness;
use corelog_base::services::ServiceKind;
use corelog_config::{AdminListener, LOCAL_TOKEN_HEADER};
use corelog_ring::net::{self, Listener, ListenerOptions, Reservation, Stream};
use corelog_ring::{fs, runtime};
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use corelog_security::transport::{TlsStream, Transport};
use corelog_server::local::Permissions;
use http::header::{ALLOW, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, StatusCode};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

const LIMITS: Limits = Limits {
    connections_max: 32,
    head_bytes_max: 8 << 10,
    // Enough for an OAuth token or a configuration value.
    body_bytes_max: 64 << 10,
    // More than the usual time between two scrapes.
    idle_timeout: Duration::from_secs(120),
    head_timeout: Duration::from_secs(10),
    body_timeout: Duration::from_secs(10),
    send_timeout: Duration::from_secs(30),
};
const BACKLOG: i32 = 128;
const PORT_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// For a name that does not resolve yet, or an address that no interface has yet.
const HOST_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Console requests in progress on further connections. They can queue for long, so they must leave room for probes.
const CONSOLE_OVERFLOW_MAX: usize = LIMITS.connections_max / 2;
/// A wrong credential is answered after this time, which slows guessing.
pub(super) const REFUSAL_DELAY: Duration = Duration::from_millis(100);
/// What Prometheus expects.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const UNKNOWN_HOST: &str =
    "The admin listener is not served under this host name. Add the name to corelog.admin.hosts.\n";

struct Routes {
    admin: Rc<Admin>,
    hosts: HostCheck,
    console: Rc<Console>,
    /// They count separately: a browser keeps six open, and must not evict those of scrapers.
    console_connections: Rc<Pool>,
    /// Each clone is a console request whose connection found no room in `console_connections`.
    console_overflow: Rc<()>,
}

/// Serves the listener for as long as the process runs.
pub(super) async fn run(admin: Rc<Admin>, console: Rc<Console>, wanted: AdminListener) {
    let (held, listener) = bind_when_free(&wanted).await;
    if let Err(e) = serve(admin, console, &wanted, &held, listener).await {
        tracing::warn!(
            error = %e,
            "corelog.admin.listener={wanted} has failed; the broker runs without /metrics and /health"
        );
    }
}

/// Warns once, and tries until the address can be bound.
async fn bind_when_free(wanted: &AdminListener) -> (Reservation, Listener) {
    let mut attempt = bind(wanted, net::reserve).await;
    if let Err(e) = &attempt {
        tracing::warn!(
            error = %e,
            "cannot open corelog.admin.listener={wanted}; the broker runs without /metrics and /health, and keeps trying"
        );
    }
    loop {
        match attempt {
            Ok(bound) => return bound,
            Err(e) if e.kind() == io::ErrorKind::AddrInUse => runtime::sleep(PORT_RETRY_INTERVAL).await,
            Err(_) => runtime::sleep(HOST_RETRY_INTERVAL).await,
        }
        attempt = bind(wanted, net::try_reserve).await;
    }
}

/// The reservation must be held as long as we listen: another broker must not share the port with us.
pub(crate) async fn bind(
    wanted: &AdminListener,
    reserve: fn(SocketAddr) -> io::Result<Reservation>,
) -> io::Result<(Reservation, Listener)> {
    let (host, port) = (wanted.host.clone(), wanted.port);
    let held = runtime::blocking(move || reserve(net::resolve(&host, port)?)).await?;
    let listener = Listener::bind(held.address(), ListenerOptions { backlog: BACKLOG, ..ListenerOptions::default() })?;
    Ok((held, listener))
}

async fn serve(
    admin: Rc<Admin>,
    console: Rc<Console>,
    wanted: &AdminListener,
    held: &Reservation,
    listener: Listener,
) -> io::Result<()> {
    if let Some(exposure) = admin
        .access
        .exposure(admin.names.shows("/metrics", None))
        .filter(|_| !held.address().ip().to_canonical().is_loopback())
    {
        tracing::warn!("corelog.admin.listener={wanted} can be reached from other machines {exposure}");
    }
    let scheme = if admin.access.uses_tls { "https" } else { "http" };
    tracing::info!("metrics on {scheme}://{0}/metrics, health on {scheme}://{0}/health", held.address());
    if !admin.names.shows("/metrics", None) && !admin.access.has_credentials() {
        tracing::info!(
            "the node has ACLs, so /metrics names topics, groups and users only with corelog.admin.names.token"
        );
    }
    admin.address.set(Some(held.address()));
    console.open(held.address());
    let routes = Routes {
        hosts: HostCheck::new(&admin.node.shared().config, held.address().ip()),
        console,
        console_connections: Pool::new(admin.node.share(ServiceKind::Console).descriptors),
        console_overflow: Rc::default(),
        admin,
    };
    http_server::serve(listener, LIMITS, Rc::new(routes)).await
}

impl Handler for Routes {
    /// Until the listener's certificate is loaded, connections are closed.
    async fn secure(&self, stream: Stream, peer: SocketAddr) -> Option<Transport> {
        if !self.admin.access.uses_tls {
            return Some(Transport::Plain(stream));
        }
        let tls = self.admin.node.shared().tls.get(LISTENER)?;
        let accepted = TlsStream::accept(stream, &tls, LIMITS.head_timeout).await;
        if let Some(e) = accepted.as_ref().err().filter(|e| e.kind() == io::ErrorKind::InvalidData) {
            refused(&self.admin, peer, "SSL", &e.to_string());
        }
        accepted.ok().map(Transport::Tls)
    }

    async fn respond(&self, connection: &Connection, request: Request) -> Response {
        let is_console_post = request.method() == Method::POST && request.uri().path().starts_with("/console/api/");
        if !is_console_post && !request.body().is_empty() {
            return status_response(StatusCode::BAD_REQUEST);
        }
        if !is_console_post && !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut response = status_response(StatusCode::METHOD_NOT_ALLOWED);
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return closing(response);
        }
        // The console has a login and a check of Host of its own.
        if self.console.serves(&request) {
            return self
                .respond_from_console(connection, request)
                .await
                .unwrap_or_else(|it| closing(status_response(it)));
        }
        let (path, credential) = (request.uri().path(), Credential::of_request(request.headers()));
        if !self.admin.access.admits(path, credential) {
            return self.challenge(connection.peer, credential).await;
        }
        // A page under a rebound name has neither the credentials nor a certificate for that name.
        let is_verified = self.admin.access.uses_tls || self.admin.access.accepts(credential);
        if !is_verified && !self.hosts.admits(&http_server::host_name(request.headers())) {
            return http_server::response(StatusCode::FORBIDDEN, TEXT, UNKNOWN_HOST);
        }
        let names = self.names(connection, path, credential);
        match path {
            "/metrics" => {
                let _turn = self.admin.scraping.lock().await;
                let gzip = http_server::accepts_gzip(request.headers());
                let mut response =
                    render::scrape(&self.admin, names, gzip).await.into_response(StatusCode::OK, METRICS_TYPE);
                if let Some(source) = self.local_token_source().filter(|_| names == Names::Hidden) {
                    response.headers_mut().insert(LOCAL_TOKEN_HEADER, source);
                }
                response
            }
            "/health" => {
                let (healthy, body) = health::report(&self.admin).await;
                let status = if healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
                http_server::response(status, "application/json", format!("{}\n", names.health(body)))
            }
            "/ready" => readiness::response(ready::check(&self.admin).await),
            "/usage" if self.admin.node.is_controller() => status_response(StatusCode::NOT_FOUND),
            "/usage" if names == Names::Hidden => status_response(StatusCode::FORBIDDEN),
            "/diagnosis" | "/usage" if self.admin.phase() != Phase::Serving => {
                status_response(StatusCode::SERVICE_UNAVAILABLE)
            }
            "/diagnosis" => http_server::response(
                StatusCode::OK,
                "application/json",
                format!("{}\n", names.diagnosis(self.console.diagnosis().await)),
            ),
            "/usage" => {
                http_server::response(StatusCode::OK, "application/json", format!("{}\n", self.console.usage().await))
            }
            "/" => http_server::response(StatusCode::OK, TEXT, "corelog\n/metrics\n/health\n"),
            _ => status_response(StatusCode::NOT_FOUND),
        }
    }
}

impl Routes {
    fn names(&self, connection: &Connection, path: &str, given: Option<Credential>) -> Names {
        // Any Kafka client may have a certificate that the listener trusts. With this right it can list all names anyway.
        let may_describe = |principal| {
            let permissions = Permissions::new(&self.admin.node, connection.peer, principal);
            self.admin.phase() == Phase::Serving
                && permissions.allow(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME)
        };
        let is_shown = self.admin.names.shows(path, given)
            || self.admin.access.accepts(given)
            || self.client(connection).certificate.is_some_and(may_describe);
        if is_shown { Names::Shown } else { Names::Hidden }
    }

    /// The value of [`LOCAL_TOKEN_HEADER`].
    fn local_token_source(&self) -> Option<HeaderValue> {
        let dir = fs::absolute(&self.admin.node.shared().config.metadata_log_dir);
        HeaderValue::from_bytes(format!("{} {}", self.admin.names.process_id, dir.display()).as_bytes()).ok()
    }

    async fn respond_from_console(&self, connection: &Connection, request: Request) -> Result<Response, StatusCode> {
        let head = Head::of(&request)?;
        let body = request.into_body().read().await?;
        let client = self.client(connection);
        if connection.move_to(&self.console_connections) {
            return Ok(self.console.respond(&client, &head, &body).await);
        }
        if Rc::strong_count(&self.console_overflow) > CONSOLE_OVERFLOW_MAX {
            return Err(StatusCode::SERVICE_UNAVAILABLE);
        }
        let _in_progress = self.console_overflow.clone();
        Ok(closing(self.console.respond(&client, &head, &body).await))
    }

    fn client(&self, connection: &Connection) -> Client {
        let certificate = match (&connection.transport, self.admin.node.shared().tls.get(LISTENER)) {
            (Transport::Tls(stream), Some(tls)) => stream.principal(&tls).ok().filter(|it| !it.is_anonymous()),
            _ => None,
        };
        Client { address: connection.peer, certificate }
    }

    async fn challenge(&self, peer: SocketAddr, given: Option<Credential>) -> Response {
        refused(&self.admin, peer, "HTTP", if given.is_some() { "wrong credentials" } else { "no credentials" });
        runtime::sleep(REFUSAL_DELAY).await;
        let mut response = status_response(StatusCode::UNAUTHORIZED);
        for scheme in ["Basic realm=\"corelog\"", "Bearer"] {
            response.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static(scheme));
        }
        closing(response)
    }
}

pub(super) fn refused(admin: &Admin, peer: SocketAddr, mechanism: &str, reason: &str) {
    let shared = admin.node.shared();
    tracing::warn!(%peer, "admin listener: refused a request: {reason}");
    if let Some(audit) = &shared.audit {
        audit.login_failed(LISTENER, peer, mechanism, None, reason);
    }
}
