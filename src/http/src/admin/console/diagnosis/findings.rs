//! A problem with its remedy, and the problems in a node's `/health` (pure). docs/reference/HEALTH.md lists them.

use corelog_base::BrokerId;
use corelog_cluster::controller::awaited_brokers_advice;
use serde::Serialize;
use serde_json::Value;

/// Of one kind on one node.
const LOGS_NAMED_MAX: usize = 3;

/// The most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Critical,
    Warning,
    Note,
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// Scripts depend on these names.
    pub problem: String,
    pub node: Option<i32>,
    pub group: Option<String>,
    pub message: String,
    /// Commands stand between backticks.
    pub advice: String,
}

impl Finding {
    pub fn new(severity: Severity, problem: &str, message: impl Into<String>, advice: &str) -> Self {
        Self {
            severity,
            problem: problem.into(),
            node: None,
            group: None,
            message: message.into(),
            advice: advice.into(),
        }
    }

    #[must_use]
    pub fn on(self, node: BrokerId) -> Self {
        Self { node: Some(node.0), ..self }
    }
}

fn items<'a>(health: &'a Value, key: &str) -> &'a [Value] {
    health[key].as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The warnings about the cluster, which every node has alike.
pub fn of_cluster(health: &Value) -> impl Iterator<Item = Finding> {
    items(health, "warnings").iter().map(|it| {
        let severity = if it["problem"] == "other_cluster" { Severity::Critical } else { Severity::Warning };
        Finding::new(severity, &text(&it["problem"]), text(&it["message"]), &text(&it["advice"]))
    })
}

/// All but disk space. `is_visible` tells whether the reader may know of a topic.
pub fn of_node(node: BrokerId, health: &Value, server: &str, is_visible: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    use Severity::{Critical, Warning};
    let mut found = Vec::new();
    let mut add = |severity, problem, message: String, advice: &str| {
        found.push(Finding::new(severity, problem, message, advice).on(node))
    };
    for (key, problem, state, advice) in [
        (
            "failed_log_dirs",
            "log_dir_failed",
            "has failed. Its replicas are offline",
            "Repair or replace the disk, and restart the node.",
        ),
        ("stalled_log_dirs", "log_dir_stalled", "does not respond", "Read that machine's kernel log."),
    ] {
        for path in items(health, key) {
            add(Critical, problem, format!("The log directory {} of node {node} {state}.", text(path)), advice);
        }
    }
    for dir in items(health, "slow_log_dirs") {
        let (path, ms) = (text(&dir["path"]), &dir["sync_ms"]);
        let message =
            format!("A sync in {path} on node {node} takes {ms} ms. Consumers and acks=all wait for that disk.");
        let advice = "Use a faster disk, or put replicas in two racks. See docs/concepts/DURABILITY.md#a-slow-disk.";
        add(Severity::Note, "log_dir_slow", message, advice);
    }
    if let [core, ..] = items(health, "silent_cores") {
        add(
            Critical,
            "silent_core",
            format!("Core {core} of node {node} does not respond."),
            "Its log names what the core is doing.",
        );
    }
    if let Some(state) = health["membership"].as_str().filter(|it| *it != "active") {
        let advice = "If that lasts, check its log and its connection to the controllers.";
        add(Critical, "not_active", format!("Node {node} is not active: {}.", state.replace('_', " ")), advice);
    }
    for service in items(health, "failed_services") {
        let (name, reason) = (text(&service["service"]), text(&service["reason"]));
        let what = if name == "tiered_storage" {
            "Tiered storage fails".into()
        } else {
            format!("The service {name} has failed")
        };
        add(
            Critical,
            "service_failed",
            format!("{what}: {reason} (node {node})."),
            "It resumes by itself once that cause is gone.",
        );
    }
    for (key, kind, problem, advice) in [
        ("replica_faults", "fault", "unhealthy_replica", "See docs/recover/UNHEALTHY_REPLICAS.md."),
        ("log_warnings", "kind", "log_warning", "See docs/reference/HEALTH.md#warnings-about-logs."),
    ] {
        for log in items(health, key).iter().take(LOGS_NAMED_MAX) {
            let partition = text(&log["partition"]);
            let details = match partition.rsplit_once('-').is_some_and(|(topic, _)| is_visible(topic)) {
                true => format!("{partition} on node {node} ({}): {}", text(&log[kind]), text(&log["cause"])),
                false => format!("a partition on node {node} ({})", text(&log[kind])),
            };
            add(Warning, problem, format!("There is a problem with {details}."), advice);
        }
    }
    for kind in items(health, "full_state_kinds") {
        let message = format!("Node {node} has refused clients because its memory for {} is nearly full.", text(kind));
        add(
            Warning,
            "client_state_full",
            message,
            "Find the clients, or raise the limit: docs/reference/LIMITS.md#client-state.",
        );
    }
    let strays = &health["stray_logs"];
    if items(strays, "logs").iter().any(|it| it["has_missing_records"] == true)
        || !items(strays, "log_dirs_over_limit").is_empty()
    {
        let message =
            format!("Node {node} has stray logs that take much space, or may have records that their partitions lack.");
        add(
            Warning,
            "stray_logs",
            message,
            "List them with `corelog stray-logs` on that machine, and restore or drop them.",
        );
    }
    if let Some(hold) = health.get("recovery_hold") {
        let problem = match items(hold, "unserved") {
            [] if hold["complete"] == false => " Some logs have not been read or compared with the object store yet.",
            [] => "",
            _ => " The object store has acknowledged records of another history that no client can read.",
        };
        let severity = if hold["deleted_for_space"] == true || !problem.is_empty() { Warning } else { Severity::Note };
        let message = format!("After a recovery, retention spares {} bytes on node {node}.{problem}", hold["bytes"]);
        add(
            severity,
            "recovery_hold",
            message,
            &format!("Check the records, and run `corelog accept-recovery --bootstrap-server {server}`."),
        );
    }
    if let awaited @ [_, ..] = items(health, "awaited_brokers") {
        let message =
            format!("Controller {node} waits for broker(s) {}.", Vec::from_iter(awaited.iter().map(text)).join(", "));
        add(Warning, "awaited_brokers", message, &awaited_brokers_advice(server));
    }
    if let awaited @ [_, ..] = items(health, "awaited_voters") {
        let message =
            format!("Controller {node} waits for voter(s) {}.", Vec::from_iter(awaited.iter().map(text)).join(", "));
        add(Critical, "awaited_voters", message, &text(&health["awaited_advice"]));
    }
    // A later release may know causes that this one does not.
    let has_problem =
        found.iter().any(|it| it.severity != Severity::Note) || !items(health, "full_log_dirs").is_empty();
    if health["status"] != "ok" && !has_problem {
        let severity = if health["status"] == "unavailable" { Critical } else { Warning };
        let message = format!("Node {node} is {}, and {}.", text(&health["phase"]), text(&health["status"]));
        found.push(Finding::new(severity, "not_healthy", message, "Read its /health and its log.").on(node));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn found(health: &Value) -> Vec<Finding> {
        of_node(BrokerId(2), health, "host:1", &|topic| topic == "open")
    }

    #[test]
    fn only_a_node_that_says_ok_has_no_finding() {
        assert!(found(&json!({ "status": "ok", "membership": "active" })).is_empty());
        for health in [json!({ "status": "degraded", "a_later_cause": true }), json!({}), json!([1]), Value::Null] {
            assert_eq!(found(&health)[0].problem, "not_healthy", "{health}");
        }
    }

    #[test]
    fn a_partition_is_named_only_to_those_who_may_describe_its_topic() {
        let warning =
            |partition| json!({ "partition": partition, "kind": "repair", "cause": format!("{partition} lacks room") });
        let found = found(&json!({ "status": "degraded", "log_warnings": [warning("open-0"), warning("secret-0")] }));
        assert!(found.len() == 2 && found[0].message.contains("open-0") && !found[1].message.contains("secret"));
    }
}
