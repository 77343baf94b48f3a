//! The user of one request, with the broker's ACLs, quotas and audit log.

use crate::access::{self, Action, Rights};
use crate::budget::Budget;
use crate::error::{Error, code};
use corelog_cluster::peer::envelope::Origin;
use corelog_ring::clock;
use corelog_security::Principal;
use corelog_security::audit::{Actor, AuditLog, Entry, Event};
use corelog_security::quota::{ClientBuckets, QuotaType};
use corelog_server::local::{LocalNode, Permissions};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The listener's name among the certificates and in the audit log.
pub const LISTENER: &str = "corelog.registry";
/// The client id that quotas and the audit log see.
pub const CLIENT_ID: &str = "corelog-registry";

/// See the module.
#[derive(Clone)]
pub struct Caller {
    principal: Principal,
    peer: SocketAddr,
    permissions: Permissions,
    audit: Option<Arc<AuditLog>>,
    buckets: Option<Arc<ClientBuckets>>,
    /// The request's name in the audit log.
    pub(crate) api: &'static str,
}

impl Caller {
    /// The listener must have authenticated `principal`.
    pub fn new(node: &LocalNode, peer: SocketAddr, principal: Principal) -> Self {
        let quotas = &node.shared().quotas;
        Self {
            permissions: Permissions::new(node, peer, principal.clone()),
            audit: node.shared().audit.clone(),
            buckets: quotas.version().map(|_| Arc::new(quotas.of_client(principal.name(), CLIENT_ID, clock::mono()))),
            principal,
            peer,
            api: "ReadSchemas",
        }
    }

    /// How long the user has to wait to be within all quotas again. It is counted as a throttle.
    pub fn throttle_time(&self) -> Duration {
        let Some(buckets) = &self.buckets else { return Duration::ZERO };
        let limited = [QuotaType::Produce, QuotaType::Fetch, QuotaType::Request].map(|it| buckets.get(it));
        let times = limited.into_iter().flatten().map(|bucket| (bucket.throttle_time(clock::mono()), bucket));
        let longest = times.filter(|(time, _)| !time.is_zero()).max_by_key(|(time, _)| *time);
        longest.inspect(|(time, bucket)| bucket.count_throttle(*time)).map_or(Duration::ZERO, |(time, _)| time)
    }

    /// Charges a request's body to `producer_byte_rate`, and its response to `consumer_byte_rate`.
    pub fn charge_bytes(&self, request_bytes: usize, response_bytes: usize) {
        self.charge(QuotaType::Produce, request_bytes as u64);
        self.charge(QuotaType::Fetch, response_bytes as u64);
    }

    /// Runs `work` within a budget, and charges its time to `request_percentage`.
    pub(crate) fn timed<T>(&self, work: impl FnOnce(&Budget) -> Result<T, Error>) -> Result<T, Error> {
        let began = self.buckets.as_ref().map(|_| clock::mono());
        let result = Budget::run(work);
        if let Some(began) = began {
            self.charge(QuotaType::Request, clock::mono().since(began).as_nanos() as u64);
        }
        result
    }

    fn charge(&self, quota: QuotaType, units: u64) {
        if let Some(bucket) = self.buckets.as_ref().and_then(|buckets| buckets.get(quota)) {
            bucket.charge(units, clock::mono());
        }
    }

    pub(crate) fn origin(&self) -> Origin {
        Origin {
            principal: self.principal.clone(),
            by_delegation_token: false,
            address: self.peer.ip(),
            client_id: None,
        }
    }

    pub(crate) fn audit(&self, event: Event, resource: (&str, &str), result: &str, details: Value) {
        let Some(log) = &self.audit else { return };
        let actor = Actor {
            principal: Some(self.principal.clone()),
            peer: self.peer,
            listener: LISTENER.into(),
            client_id: Some(CLIENT_ID.to_owned()),
            api: Some(self.api),
        };
        log.record(&actor, Entry { event, resource: Some(resource), result, details });
    }
}

impl Rights for Caller {
    fn may(&self, action: Action, scope: &str) -> bool {
        access::allows(&self.permissions, action, scope)
    }

    fn deny(&self, action: Action, scope: &str) -> Error {
        let (operation, (kind, name)) = (action.operations()[0].name(), access::resource(scope));
        self.audit(Event::Denied, (kind.name(), name), "DENIED", json!({ "operation": operation, "subject": scope }));
        let kind = kind.name().to_lowercase();
        Error::new(code::DENIED, format!("{} has no {operation} permission on {kind} {name}.", self.principal))
    }
}
