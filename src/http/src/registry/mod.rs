//! The schema registry's listener (docs/build/SCHEMA_REGISTRY.md), on the first core.
//!
//! [`login`] finds the user of a request, [`routes`] turns it into a query or a change, and the crate `registry`
//! authorizes and answers that.

mod login;
mod routes;

use crate::admin::{HostCheck, bind};
use crate::http_server::{self, BodyMemory, Connection, Handler, Limits, NoMemory, Request, Response};
use bytes::Bytes;
use corelog_base::services::ServiceKind;
use corelog_base::state_budget::Charge;
use corelog_config::{AdminListener, RegistryConfig};
use corelog_registry::{Caller, Error, LISTENER, Registry, code};
use corelog_ring::net::{self, Stream};
use corelog_ring::runtime;
use corelog_security::transport::Transport;
use corelog_server::local::LocalNode;
use http::header::{ACCEPT, CONTENT_TYPE, HOST, ORIGIN, RETRY_AFTER, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use login::Logins;
use routes::Route;
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

const LIMITS: Limits = Limits {
    // Replaced by the registry's share of the descriptors.
    connections_max: 0,
    // Enough for an OAuth token.
    head_bytes_max: 32 << 10,
    body_bytes_max: 4 << 20,
    idle_timeout: Duration::from_secs(120),
    head_timeout: Duration::from_secs(10),
    body_timeout: Duration::from_secs(30),
    send_timeout: Duration::from_secs(30),
};
/// The memory for bodies is a quarter of the share, but the longest list must fit.
const BODIES_BYTES_MIN: usize = 33 << 20;
/// A larger body is parsed off the core.
const CORE_BODY_BYTES_MAX: usize = 16 << 10;
/// A user who is further beyond a quota is refused instead of delayed.
const THROTTLE_MAX: Duration = Duration::from_secs(5);
const READY_INTERVAL: Duration = Duration::from_millis(5);
const JSON: &str = "application/json";
const REGISTRY_JSON: &str = "application/vnd.schemaregistry.v1+json";
/// A web page can send none of them to another origin without asking first.
const BODY_TYPES: [&str; 4] = [REGISTRY_JSON, "application/vnd.schemaregistry+json", JSON, "application/octet-stream"];

/// Offers the registry to the broker, and serves `corelog.registry.listener` if there is one.
pub fn start(node: &LocalNode) {
    if node.is_controller() {
        return;
    }
    Registry::install(node);
    let config = RegistryConfig::of(&node.shared().config.settings);
    let Some(address) = config.listener.clone() else { return };
    node.shared().tls.configure(config.tls.iter().map(|tls| (LISTENER.to_owned(), tls.clone())).collect());
    let node = node.clone();
    runtime::spawn(async move {
        if let Err(error) = serve(&node, &address, config).await {
            node.fail(format!("cannot listen on corelog.registry.listener={address}: {error}"));
        }
    })
    .detach();
}

async fn serve(node: &LocalNode, address: &AdminListener, config: RegistryConfig) -> std::io::Result<()> {
    let (held, listener) = bind(address, net::reserve).await?;
    let (bound_to, uses_tls) = (held.address(), config.tls.is_some());
    let names = [&config.hosts[..], std::slice::from_ref(&address.host)].concat();
    let names = if config.hosts.is_empty() && !bound_to.ip().is_loopback() { &[] } else { &names[..] };
    let share = node.share(ServiceKind::Registry);
    let api = Api {
        node: node.clone(),
        registry: Registry::of(node),
        hosts: HostCheck::with_names(&node.shared().config, names, bound_to.ip()),
        page_hosts: config.hosts.clone(),
        group: config.takeover_group.clone().unwrap_or_else(|| "schema-registry".to_owned()),
        logins: Logins::new(node, config),
        memory: BodyMemory(share.memory.part("bodies", (share.memory.limit() / 4).max(BODIES_BYTES_MIN))),
        uses_tls,
    };
    api.registry.start();
    api.logins.warn_of_exposure(bound_to);
    tracing::info!("schema registry on {}://{bound_to}", if uses_tls { "https" } else { "http" });
    // Before that, users and ACLs may be missing from the metadata.
    while !node.is_ready() {
        runtime::sleep(READY_INTERVAL).await;
    }
    http_server::serve(listener, Limits { connections_max: share.descriptors, ..LIMITS }, Rc::new(api)).await
}

struct Api {
    node: LocalNode,
    registry: Rc<Registry>,
    hosts: HostCheck,
    /// `corelog.registry.hosts`
    page_hosts: Vec<String>,
    /// Confluent's registry has the name of its group as its id.
    group: String,
    logins: Logins,
    memory: BodyMemory,
    uses_tls: bool,
}

impl Handler for Api {
    async fn secure(&self, stream: Stream, peer: SocketAddr) -> Option<Transport> {
        if !self.uses_tls {
            return Some(Transport::Plain(stream));
        }
        let accepted = self.node.accept_tls(LISTENER, (stream, peer), LIMITS.head_timeout).await;
        accepted.ok().map(|(stream, _)| Transport::Tls(stream))
    }

    async fn respond(&self, connection: &Connection, request: Request) -> Response {
        let wants_plain_json =
            request.headers().get(ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(JSON.as_bytes()));
        let (status, body) = match self.answer(connection, request).await {
            Ok(body) if body.is_empty() => (StatusCode::NO_CONTENT, body),
            Ok(body) => (StatusCode::OK, body),
            Err(error) => {
                let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                (status, serde_json::to_vec(&error).unwrap_or_default().into())
            }
        };
        self.registry.count_response(status.as_u16());
        let mut response = http_server::response(status, if wants_plain_json { JSON } else { REGISTRY_JSON }, body);
        let mut add = |name, value| response.headers_mut().append(name, HeaderValue::from_static(value));
        add(X_CONTENT_TYPE_OPTIONS, "nosniff");
        match status {
            StatusCode::UNAUTHORIZED => _ = ["Basic realm=\"corelog\"", "Bearer"].map(|it| add(WWW_AUTHENTICATE, it)),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => _ = add(RETRY_AFTER, "5"),
            _ => {}
        }
        response
    }
}

impl Api {
    async fn answer(&self, connection: &Connection, request: Request) -> Result<Bytes, Error> {
        if self.node.is_stopping() {
            return Err(Error::new(code::BUSY, "The broker is stopping."));
        }
        let principal = self.logins.principal(connection, request.headers()).await?;
        // A page under a rebound name has neither credentials nor a certificate for that name.
        if !self.uses_tls && principal.is_anonymous() && !self.hosts.admits(&http_server::host_name(request.headers()))
        {
            let message = "The registry is not served under this host name. Add the name to corelog.registry.hosts.";
            return Err(Error::new(code::DENIED, message));
        }
        check_sender(request.method(), request.headers(), &self.page_hosts)?;
        let caller = Caller::new(&self.node, connection.peer, principal);
        match caller.throttle_time() {
            Duration::ZERO => {}
            time if time <= THROTTLE_MAX => runtime::sleep(time).await,
            time => return Err(Error::new(code::THROTTLED, format!("A quota is exceeded for {} s.", time.as_secs()))),
        }
        let (route, _body) = self.read(&caller, request).await?;
        let body = match route {
            Route::Fixed(body) => body.into(),
            Route::ClusterIds => {
                let clusters = json!({ "kafka-cluster": *self.node.shared().identity.cluster_id, "schema-registry-cluster": self.group });
                json!({ "scope": { "path": [], "clusters": clusters } }).to_string().into()
            }
            Route::Query(query, options) => self.registry.query(caller.clone(), query, options).await?,
            // The answer to a committed change is never refused for lack of memory.
            Route::Change(change) => return Ok(self.registry.change(caller, change).await?.into()),
        };
        caller.charge_bytes(0, body.len());
        self.memory.hold(body).map_err(busy)
    }

    async fn read(&self, caller: &Caller, request: Request) -> Result<(Route, Charge), Error> {
        let (head, body) = request.into_parts();
        let too_large = || Error::new(code::TOO_LARGE, format!("A request may have {} bytes.", LIMITS.body_bytes_max));
        let announced = body.announced_bytes().map_or(LIMITS.body_bytes_max, |bytes| bytes as usize);
        let receiving = self.memory.charge(announced.min(LIMITS.body_bytes_max)).map_err(busy)?;
        let body = body.read().await.map_err(|status| match status {
            StatusCode::PAYLOAD_TOO_LARGE => too_large(),
            _ => Error::new(400, "The request's body is malformed or cut short."),
        })?;
        drop(receiving);
        let (charge, is_small) = (self.memory.charge(body.len()).map_err(busy)?, body.len() <= CORE_BODY_BYTES_MAX);
        caller.charge_bytes(body.len(), 0);
        let parse = move || routes::parse(&head.method, head.uri.path(), head.uri.query().unwrap_or_default(), &body);
        Ok((if is_small { parse() } else { runtime::blocking_for_requests(parse).await }?, charge))
    }
}

fn busy(error: NoMemory) -> Error {
    Error::new(code::BUSY, error.to_string())
}

/// Whether `Origin` has a listed name, or is the registry's own address. Any other name may be rebound to that address.
fn is_own_page(headers: &HeaderMap, hosts: &[String]) -> bool {
    let origin = headers.get(ORIGIN).and_then(|origin| Uri::try_from(origin.as_bytes()).ok());
    let Some(authority) = origin.as_ref().and_then(Uri::authority) else { return false };
    let name = authority.host().trim_matches(['[', ']']);
    let is_address = name == "localhost" || name.parse::<IpAddr>().is_ok();
    hosts.iter().any(|host| host.eq_ignore_ascii_case(name))
        || (is_address && headers.get(HOST).is_some_and(|host| host == authority.as_str()))
}

/// Keeps foreign web pages from changing anything in the name of a browser's user.
fn check_sender(method: &Method, headers: &HeaderMap, hosts: &[String]) -> Result<(), Error> {
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    // A page on another port of a listed host can send a POST without a type, and without asking first.
    let needs_preflight = *method != Method::POST || headers.contains_key(CONTENT_TYPE);
    if headers.contains_key(ORIGIN) && !(needs_preflight && is_own_page(headers, hosts)) {
        let message = "A request of a web page needs a Content-Type, and the page's host in corelog.registry.hosts.";
        return Err(Error::new(code::DENIED, message));
    }
    let Some(given) = headers.get(CONTENT_TYPE).filter(|_| *method != Method::DELETE) else { return Ok(()) };
    let given = given.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if BODY_TYPES.iter().any(|known| known.eq_ignore_ascii_case(given)) {
        return Ok(());
    }
    Err(Error::new(415, format!("Content-Type must be {REGISTRY_JSON} or {JSON}.")))
}
