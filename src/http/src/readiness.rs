//! Whether a node's pod is ready. Kubernetes takes that to mean two things: services may send clients here, and a roll
//! or an eviction may stop another pod.
//!
//! The second asks for more, so all brokers could be unready while they serve. One of them then counts as ready. All
//! brokers choose the same one from the metadata, and one ready pod is too few for a disruption budget.

use crate::http_server::{self, Response};
use corelog_base::{BrokerId, Instant};
use corelog_metadata::MetadataImage;
use corelog_ring::runtime;
use corelog_server::local::LocalNode;
use corelog_server::monitor::Standing;
use http::StatusCode;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

/// Partitions of the image that are read before other tasks get their turn.
const PARTITIONS_AT_ONCE: usize = 2048;

/// By broker: how many of its replicas are not in their ISR. Brokers without any are missing.
pub(crate) type OutOfSync = BTreeMap<BrokerId, usize>;

pub(crate) struct Readiness {
    node: LocalNode,
    dns_caches_expire_at: Cell<Instant>,
}

impl Readiness {
    pub(crate) fn new(node: &LocalNode) -> Self {
        let delay = Duration::from_millis(node.shared().config.settings.number("corelog.dns.cache.ms"));
        Self { node: node.clone(), dns_caches_expire_at: node.now().mono.plus(delay).into() }
    }

    /// The error is the reason, for the pod's events.
    pub(crate) fn check_started(&self) -> Result<(), String> {
        match self.node.shared().log_dirs.left_to_recover() {
            _ if self.node.is_ready() => Ok(()),
            (0, _) => Err("the node is starting".into()),
            (logs, bytes) => Err(format!("recovering: {logs} logs and {} MiB left", bytes >> 20)),
        }
    }

    /// A replaced pod has a new address. If another pod stopped now, leaders could move where clients cannot follow.
    pub(crate) fn check_dns_caches(&self) -> Result<(), String> {
        let (image, now) = (self.node.image(), self.node.now().mono);
        // A controller without brokers may not have read the metadata yet.
        let is_new_cluster = image.topic_count() == 0 && image.brokers().next().is_some();
        if is_new_cluster {
            self.stop_waiting_for_dns_caches();
        }
        let end = self.dns_caches_expire_at.get();
        if now >= end {
            return Ok(());
        }
        let left = end.since(now).as_secs() + 1;
        Err(format!("serving, and ready in {left} s, when DNS caches have expired (corelog.dns.cache.ms)"))
    }

    pub(crate) fn stop_waiting_for_dns_caches(&self) {
        self.dns_caches_expire_at.set(Instant(0));
    }

    pub(crate) fn is_running_standalone(&self) -> bool {
        !self.node.is_member() && !self.node.is_controller() && !self.node.is_stopping()
    }

    /// Whether this broker is active, and the bootstrap service might have no other.
    pub(crate) fn is_needed_for_bootstrap(&self, out_of_sync: &OutOfSync) -> bool {
        match self.node.monitor().member().map(|member| member.standing()) {
            None => self.is_running_standalone(),
            Some(Standing::Active) => {
                first_ready(&self.node.image(), out_of_sync) == Some(self.node.shared().identity.node_id)
            }
            Some(Standing::Joining | Standing::Fenced | Standing::CutOff | Standing::ShuttingDown) => false,
        }
    }
}

pub(crate) fn response(checked: Result<(), String>) -> Response {
    let status = if checked.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let line = checked.err().unwrap_or_else(|| "ready".into());
    text(status, &line)
}

pub(crate) fn text(status: StatusCode, line: &str) -> Response {
    http_server::response(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

/// The broker that is ready if any is: in sync, and running for longest.
fn first_ready(image: &MetadataImage, out_of_sync: &OutOfSync) -> Option<BrokerId> {
    let active = image.brokers().filter(|broker| broker.is_active());
    active.min_by_key(|broker| (out_of_sync.contains_key(&broker.id), broker.epoch)).map(|broker| broker.id)
}

/// Whether replicas that a reassignment adds are out of sync until they join the ISR.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddingReplicas {
    Count,
    Ignore,
}

pub(crate) async fn out_of_sync(image: &MetadataImage, adding: AddingReplicas) -> OutOfSync {
    let mut counts = OutOfSync::new();
    for (seen, (_, partition)) in (1usize..).zip(image.partitions()) {
        let is_ignored = |id: &BrokerId| adding == AddingReplicas::Ignore && partition.adding_replicas.contains(id);
        let is_behind = |id: &&BrokerId| !partition.isr.contains(id) && !is_ignored(id);
        partition.replicas.iter().filter(is_behind).for_each(|id| *counts.entry(*id).or_default() += 1);
        if seen % PARTITIONS_AT_ONCE == 0 {
            runtime::yield_now().await;
        }
    }
    counts
}
