//! What only the running node knows: what fills its disks and how fast, what a recovery holds, the keys that wait for a
//! feature or are overridden, and the releases of the other nodes.

use super::Report;
use corelog_cluster::health;
use corelog_config::Config;
use corelog_config::failover::SHORT_TIMEOUTS;
use corelog_ring::process::control;
use serde_json::Value;
use std::time::Duration;

/// Asks on the control socket, where no ACL hides a topic. The answer is a JSON object.
pub const ADVICE: &str = "advice";
/// How long the node works on the answer.
pub const ADVICE_TIMEOUT: Duration = Duration::from_secs(5);
const SESSION: &str = "broker.session.timeout.ms";

/// A tool with the flags that reach this node's cluster.
pub fn command(config: &Config, tool: &str) -> String {
    let advertised = config.listeners.advertised.first().map(|it| (it.host.as_str(), it.port));
    format!("corelog {tool} --bootstrap-server {}", health::bootstrap_server(advertised))
}

/// Adds nothing if the node cannot be reached, which the check of its stalls explains.
pub fn add_advice(report: &mut Report, config: &Config) {
    let Ok((answer, _)) = control::request(&config.metadata_log_dir, ADVICE, ADVICE_TIMEOUT * 2) else { return };
    let Ok(advice) = answer.parse::<Value>() else {
        return report.note("disk space", "forecast", &format!("not checked: {answer}"), "");
    };
    for disk in advice["disks"].as_array().into_iter().flatten() {
        let text = |key: &str| disk[key].as_str().unwrap_or_default();
        report.compare("disk space", text("dir"), text("state"), "", false, text("advice"));
    }
    if let Some(hold) = advice.get("recovery_hold").filter(|hold| !hold.is_null()) {
        let loss = if hold["deleted_for_space"] == true {
            ", and has deleted others because a disk was about to fill"
        } else {
            ""
        };
        let now = format!("retention spares {} bytes in {} log(s) of this node{loss}", hold["bytes"], hold["logs"]);
        report.note("recovery", "hold", &now, &format!("run {}", command(config, "accept-recovery")));
        if hold["has_unserved"] == true {
            let now = "the object store has acknowledged records that no client can read";
            report.note("recovery", "other history", now, "see docs/recover/AFTER_A_RECOVERY.md");
        }
    }
    if let Some(count @ 1..) = advice["needed_stray_logs"].as_u64() {
        let now = format!("{count} may have records that their partitions lack");
        report.note("recovery", "stray logs", &now, "list them with corelog stray-logs, and restore or drop them");
    }
    for inactive in advice["inactive_keys"].as_array().into_iter().flatten() {
        let [key, cause, remedy] = [0, 1, 2].map(|index| inactive[index].as_str().unwrap_or_default());
        report.note("features", key, cause, remedy);
    }
    for overridden in advice["overridden_keys"].as_array().into_iter().flatten() {
        let [key, cause, flags] = [0, 1, 2].map(|index| overridden[index].as_str().unwrap_or_default());
        report.note("configuration", key, cause, &format!("{} {flags}", command(config, "configs")));
    }
    // A note, so that an upgrade changes no exit code. A session that the operator has chosen gets none.
    let is_in_cluster = config.role.is_member() || config.role.has_controller();
    if is_in_cluster && advice["tolerates_short_timeouts"] == true && !config.settings.is_given(SESSION) {
        let keys = SHORT_TIMEOUTS.map(|(key, ms)| format!("{key}={ms}")).join(", ");
        let wanted = format!("{keys} on all nodes; the last key in a second rolling restart");
        report.note(
            "failover",
            SESSION,
            "a silent broker is replaced after 9 s, and all nodes can do with 3 s",
            &wanted,
        );
    }
}
