//! The web console (docs/operate/CONSOLE.md): static files and a JSON API under `/console/` of the admin listener.
//!
//! A request passes [`gate`] (Host and Origin), then [`login`] (who it is from). A view then acts as that principal
//! through a [`Caller`]. Work that grows with the data runs on the blocking pool, one job at a time.

mod assets;
mod caller;
mod diagnosis;
mod error;
mod gate;
mod group_history;
mod head;
mod history;
mod login;
mod partitions;
mod records;
mod sessions;
mod views;

pub(super) use head::Head;

use super::body::Body;
use super::{Admin, Phase};
use crate::http_server::{self, BodyMemory, Request, Response};
use bytes::Bytes;
use caller::Caller;
use corelog_base::local::Lock;
use corelog_base::services::ServiceKind;
use corelog_cluster::usage::{UsageKind, UsageQuery};
use corelog_config::{ConsoleConfig, RegistryConfig};
use corelog_ring::isolation::Isolation;
use corelog_ring::runtime;
use corelog_security::Principal;
use corelog_server::local::Service;
use error::{Error, Result};
use flate2::write::GzEncoder;
use gate::Gate;
use http::header::{ACCEPT, LOCATION, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::io::Write;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

const JSON: &str = "application/json";
/// Smaller responses are not worth compressing.
const COMPRESSED_BYTES_MIN: usize = 16 << 10;
const SEARCH_EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// With Trusted Types required and no policy allowed, the browser refuses to parse any string as HTML.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";
const HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The console's state. Lives on the first core.
pub(super) struct Console {
    pub admin: Rc<Admin>,
    config: ConsoleConfig,
    gate: RefCell<Gate>,
    /// Without a listener, `_schemas` may belong to another registry, whose rules this broker does not know.
    serves_registry: bool,
    sessions: RefCell<sessions::Sessions>,
    history: RefCell<history::History>,
    group_histories: RefCell<group_history::GroupHistories>,
    group_lags: views::LagCache,
    /// One diagnosis for a command at a time.
    diagnosing: Lock,
    /// One login at a time, so that the delay after a failure limits guessing.
    logging_in: Lock,
    /// One read of records at a time bounds their memory.
    reading: Lock,
    service: Service,
    /// Its jobs give way to the cores, and never delay those of the other pages.
    search_service: Service,
    isolation: Isolation,
    search_pace: records::Pace,
    searches: RefCell<records::Searches<records::Search>>,
    /// Batches, decoded records and searches are charged to the same budget.
    memory: BodyMemory,
}

/// The other end of a connection.
pub(super) struct Client {
    pub address: SocketAddr,
    /// The principal of its certificate, if it presented one.
    pub certificate: Option<Principal>,
}

/// What a view returns.
enum Content {
    Json(Value),
    Bytes(&'static str, Bytes),
}

impl Console {
    /// It serves no page before [`Self::open`].
    pub fn new(admin: &Rc<Admin>) -> Rc<Self> {
        let node = &admin.node.shared().config;
        let config = ConsoleConfig::of(&node.settings);
        let share = &admin.node.share(ServiceKind::Console).memory;
        Rc::new(Self {
            admin: admin.clone(),
            gate: RefCell::new(Gate::Closed("The admin listener is not open.")),
            group_lags: views::LagCache::default(),
            diagnosing: Lock::default(),
            search_pace: records::Pace::new(config.search_bytes_per_second),
            config,
            serves_registry: RegistryConfig::of(&node.settings).listener.is_some(),
            sessions: RefCell::default(),
            history: RefCell::default(),
            group_histories: RefCell::default(),
            logging_in: Lock::default(),
            reading: Lock::default(),
            service: Service::new(&admin.node, caller::LISTENER, caller::CLIENT_ID),
            search_service: Service::new(&admin.node, caller::LISTENER, caller::CLIENT_ID).in_background(),
            isolation: Isolation::new(ServiceKind::Console, &admin.node.shared().service_health),
            searches: RefCell::new(records::Searches::new(share)),
            memory: BodyMemory(share.clone()),
        })
    }

    /// For an admin listener that is bound to `address`.
    pub fn open(self: &Rc<Self>, address: SocketAddr) {
        self.gate.replace(Gate::new(&self.admin.node.shared().config, &self.config, address.ip()));
        if self.is_enabled() {
            let scheme = if self.admin.access.uses_tls { "https" } else { "http" };
            tracing::info!("Web console on {scheme}://{address}/console/");
            if !address.ip().to_canonical().is_loopback() && self.login_method().is_none() {
                tracing::warn!(
                    "The web console needs no login, so everyone who can reach {address} can read all records. \
                     Set corelog.admin.password to require one"
                );
            }
            runtime::spawn(history::record(self.clone())).detach();
            runtime::spawn(self.clone().expire_searches()).detach();
        }
    }

    /// With the node's own rights, for those who may read its metrics or use its control socket.
    pub async fn diagnosis(&self) -> Value {
        let _turn = self.diagnosing.lock().await;
        diagnosis::diagnose_for_command(&Caller::of_node(self)).await
    }

    /// The busiest users, client ids and topics of the cluster, with the node's own rights.
    pub async fn usage(&self) -> Value {
        let kinds = [UsageKind::User, UsageKind::Client, UsageKind::Topic];
        views::usage::of_cluster(&Caller::of_node(self), &kinds, UsageQuery::default()).await
    }

    pub fn is_enabled(&self) -> bool {
        !matches!(*self.gate.borrow(), Gate::Closed(_))
    }

    /// Whether `request` is for the console. `/` is only if it comes from a browser.
    pub fn serves(&self, request: &Request) -> bool {
        let accepts_html = |value: &HeaderValue| value.to_str().is_ok_and(|value| value.contains("text/html"));
        match request.uri().path() {
            "/" => self.is_enabled() && request.headers().get_all(ACCEPT).iter().any(accepts_html),
            path => path == "/console" || path.starts_with("/console/"),
        }
    }

    /// The HTTP response to a request for the console.
    pub async fn respond(&self, client: &Client, head: &Head, body: &[u8]) -> Response {
        let Some(path) = head.path.strip_prefix("/console/") else {
            let mut response = http_server::response(StatusCode::FOUND, "text/plain", "");
            response.headers_mut().insert(LOCATION, HeaderValue::from_static("console/"));
            return response;
        };
        let endpoint = path.strip_prefix("api/");
        let admission = self.gate.borrow().check(head, endpoint.is_some());
        let content = match (admission, endpoint) {
            (Err(error), _) => Err(error),
            (Ok(()), Some(endpoint)) => self.call(client, endpoint, head, body).await,
            (Ok(()), None) => assets::find(path),
        };
        let (status, content_type, body) = match self.encode(content, head.accepts_gzip).await {
            Ok((content_type, body)) => (StatusCode::OK, content_type, body),
            Err(error) if endpoint.is_some() => {
                (error.status, JSON, json!({ "error": error.message }).to_string().into())
            }
            Err(error) => (error.status, "text/plain; charset=utf-8", (error.message + "\n").into()),
        };
        let mut response = body.into_response(status, content_type);
        for (name, value) in HEADERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        if status == StatusCode::UNAUTHORIZED {
            // Not Basic, for which the browser would open a dialog of its own.
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Corelog-Session"));
        }
        response
    }

    /// The type and the body of a response.
    async fn encode(&self, content: Result<Content>, gzip: bool) -> Result<(&'static str, Body)> {
        match content? {
            Content::Bytes(content_type, bytes) => Ok((content_type, Body { bytes, gzip: false })),
            Content::Json(value) => {
                let (bytes, gzip) = self.compute(move || serialize(&value, gzip)).await;
                Ok((JSON, Body { bytes: self.memory.hold(bytes)?, gzip }))
            }
        }
    }

    async fn call(&self, client: &Client, endpoint: &str, head: &Head, body: &[u8]) -> Result<Content> {
        match self.admin.phase() {
            // Its ACLs and credentials may not be loaded yet.
            Phase::Starting => return Err(Error::unavailable("The broker is starting.")),
            Phase::Stopping => return Err(Error::unavailable("The broker is shutting down.")),
            Phase::Serving => {}
        }
        match (head.is_post, endpoint) {
            (false, "session") => Ok(Content::Json(self.describe_session(client, head))),
            (true, "login") => self.log_in(client, body).await.map(Content::Json),
            (true, "logout") => {
                self.sessions.borrow_mut().close(head.session);
                Ok(Content::Json(json!({})))
            }
            _ => {
                let principal = self.principal(client, head);
                let principal = principal.ok_or(Error::new(StatusCode::UNAUTHORIZED, "Log in to continue."))?;
                views::route(&Caller::new(self, client.address, principal), endpoint, head, body).await
            }
        }
    }

    async fn expire_searches(self: Rc<Self>) {
        while !self.admin.node.is_stopping() {
            runtime::sleep(SEARCH_EXPIRY_INTERVAL).await;
            self.searches.borrow_mut().expire(self.admin.node.now().mono);
        }
    }

    /// Runs `job` off the core. Apart from searches, the console never occupies more than one thread of the pool.
    async fn compute<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        self.service.compute(job).await
    }
}

/// The bytes, and whether they are compressed.
fn serialize(value: &Value, gzip: bool) -> (Vec<u8>, bool) {
    let text = value.to_string();
    if gzip && text.len() >= COMPRESSED_BYTES_MIN {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        if let Ok(bytes) = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish()) {
            return (bytes, true);
        }
    }
    (text.into(), false)
}
