//! `/ready`: a pod's readiness probe, where no operator looks after a roll.

use super::{Admin, health};
use crate::readiness::{self, AddingReplicas};
use std::rc::Rc;

/// The fields of `/health` that can say why it fails. An event has no room for all.
const CAUSES: [&str; 7] =
    ["phase", "membership", "quorum_state", "silent_cores", "failed_log_dirs", "full_log_dirs", "stalled_log_dirs"];

/// The error is the reason.
pub(super) async fn check(admin: &Rc<Admin>) -> Result<(), String> {
    admin.readiness.check_started()?;
    let waits = admin.readiness.check_dns_caches();
    // A standalone node has no other pod to stop, nor one to take its clients.
    if admin.readiness.is_running_standalone() {
        return Ok(());
    }
    if let (false, report) = health::report_without_partitions(admin).await {
        let is_set = |name: &&str| report.get(name).is_some_and(|it| it.as_array().is_none_or(|all| !all.is_empty()));
        let causes = Vec::from_iter(CAUSES.into_iter().filter(is_set).map(|name| format!("{name}={}", report[name])));
        return Err(format!("/health is unavailable: {}", causes.join(" ")));
    }
    // With the replicas that a drain adds, all the other brokers would be unready.
    let out_of_sync = readiness::out_of_sync(&admin.node.image(), AddingReplicas::Ignore).await;
    match out_of_sync.get(&admin.node.shared().identity.node_id) {
        _ if admin.readiness.is_needed_for_bootstrap(&out_of_sync) => Ok(()),
        Some(count) => Err(format!("serving, but {count} replicas are out of sync")),
        None => waits,
    }
}
