//! What Strimzi's Java agent serves: the broker's state for the operator, and readiness for the pod's probe.

use crate::admin::bind;
use crate::http_server::{self, Connection, Handler, Limits, Request, Response, status_response};
use crate::readiness::{self, OutOfSync, Readiness, text};
use corelog_config::{AdminListener, Listeners, SecuritySettings};
use corelog_ring::net::{self, Stream};
use corelog_ring::runtime;
use corelog_security::transport::{TlsStream, Transport};
use corelog_server::local::LocalNode;
use corelog_server::monitor::Standing;
use http::{Method, StatusCode};
use serde_json::json;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// Its name among the listeners that use TLS.
const LISTENER: &str = "strimzi-agent";
const TIMEOUT: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits {
    connections_max: 8,
    head_bytes_max: 8 << 10,
    body_bytes_max: 0,
    idle_timeout: TIMEOUT,
    head_timeout: TIMEOUT,
    body_timeout: TIMEOUT,
    send_timeout: TIMEOUT,
};

/// Kafka's `BrokerState`.
const STARTING: u8 = 1;
const RECOVERY: u8 = 2;
const RUNNING: u8 = 3;
const SHUTTING_DOWN: u8 = 7;

/// Where the agent listens.
pub struct AgentConfig {
    /// For the operator.
    pub outside: AdminListener,
    /// The `ssl.*` keys of that listener; `None` for plain HTTP.
    pub tls: Option<SecuritySettings>,
    /// For the probe.
    pub inside: AdminListener,
}

struct Agent {
    node: LocalNode,
    uses_tls: bool,
    readiness: Readiness,
}

/// Serves both listeners until the process ends. Call it before the node loads its certificates.
pub fn start(node: &LocalNode, config: AgentConfig) {
    for (address, uses_tls) in [(config.outside, config.tls.is_some()), (config.inside, false)] {
        let agent = Rc::new(Agent { node: node.clone(), uses_tls, readiness: Readiness::new(node) });
        let serve = async move {
            let served = async {
                let (_held, listener) = bind(&address, net::reserve).await?;
                http_server::serve(listener, LIMITS, agent).await
            };
            if let Err(error) = served.await {
                tracing::error!(%error, "cannot answer Strimzi's operator or probe on {address}");
            }
        };
        runtime::spawn(serve).detach();
    }
    node.shared().tls.configure(config.tls.into_iter().map(|tls| (LISTENER.to_owned(), tls)).collect());
}

impl Agent {
    /// The operator does not restart an unready pod that reports a recovery.
    fn broker_state(&self) -> Response {
        let shared = self.node.shared();
        let state = match shared.log_dirs.left_to_recover() {
            _ if self.node.is_controller() => return text(StatusCode::NOT_FOUND, "a controller has no broker state"),
            _ if self.node.is_stopping() => json!({ "brokerState": SHUTTING_DOWN }),
            _ if self.node.is_ready() => json!({ "brokerState": RUNNING }),
            (0, _) => json!({ "brokerState": STARTING }),
            (logs, bytes) => {
                // Recovery counts bytes. The operator only prints this number.
                let segments = bytes.div_ceil(shared.config.settings.number("log.segment.bytes"));
                let left = json!({ "remainingLogsToRecover": logs, "remainingSegmentsToRecover": segments });
                json!({ "brokerState": RECOVERY, "recoveryState": left })
            }
        };
        http_server::response(StatusCode::OK, "application/json", state.to_string())
    }

    /// Unlike `/ready`, it ignores replicas that catch up: the operator restarts a pod that stays unready.
    fn check_ready(&self) -> Result<(), String> {
        self.readiness.check_started()?;
        let Err(reason) = self.readiness.check_dns_caches() else { return Ok(()) };
        // Without a quorum leaders go on serving, and none knows which others run.
        let is_cut_off = self.node.monitor().member().is_some_and(|member| member.standing() == Standing::CutOff);
        // Strimzi's service for a single broker leaves it out while it is not ready, and clients are sent to any broker.
        let is_behind_service = has_own_service(&self.node.shared().config.listeners);
        if !(is_cut_off || is_behind_service || self.readiness.is_needed_for_bootstrap(&OutOfSync::new())) {
            return Err(reason);
        }
        self.readiness.stop_waiting_for_dns_caches();
        Ok(())
    }
}

/// Whether some clients reach the broker through a service, as those from outside do, and not under its pod's name.
fn has_own_service(listeners: &Listeners) -> bool {
    let of_pod = listeners.advertised.iter().find(|it| it.name == listeners.inter_broker);
    of_pod.is_some_and(|of_pod| listeners.advertised.iter().any(|it| !it.host.starts_with(&of_pod.host)))
}

impl Handler for Agent {
    async fn secure(&self, stream: Stream, _peer: SocketAddr) -> Option<Transport> {
        if !self.uses_tls {
            return Some(Transport::Plain(stream));
        }
        let tls = self.node.shared().tls.get(LISTENER)?;
        TlsStream::accept(stream, &tls, TIMEOUT).await.ok().map(Transport::Tls)
    }

    async fn respond(&self, _connection: &Connection, request: Request) -> Response {
        match request.uri().path().trim_end_matches('/') {
            _ if request.method() != Method::GET => status_response(StatusCode::METHOD_NOT_ALLOWED),
            "/v1/broker-state" => self.broker_state(),
            "/v1/ready" => readiness::response(self.check_ready()),
            _ => status_response(StatusCode::NOT_FOUND),
        }
    }
}
