//! Who may learn the names of topics, groups, users and clients. On a node with an authorizer, a request without
//! credentials gets the numbers and states without them.
//!
//! The lists say what stays. So a label or a field that is added later is hidden until it is listed here.

use super::access::Credential;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use corelog_config::{AdminAccess, Config};
use corelog_ring::process;
use serde_json::{Value, json};

const HIDDEN: &str = "(hidden)";
const ADVICE: &str = "Run `corelog top` or `corelog doctor` on a node's machine, as root or as the node's user. From \
    elsewhere, set corelog.admin.names.token on the nodes, and send it.";

/// The labels of metrics that name no topic, group, user or client.
const PUBLIC_LABELS: &[&str] = &[
    "ackType",
    "address",
    "backend",
    "broker",
    "broker_id",
    "budget",
    "clientId",
    "clientSoftwareName",
    "clientSoftwareVersion",
    "cluster_id",
    "core",
    "error",
    "fault",
    "id",
    "kind",
    "le",
    "listener",
    "logDirectory",
    "networkProcessor",
    "node_id",
    "operation",
    "outcome",
    "problem",
    "protocol",
    "qos",
    "quantile",
    "reason",
    "request",
    "service",
    "state",
    "status",
    "store",
    "subject",
    "task",
    "version",
];

/// The members of `/health` and `/diagnosis` whose text is a state, or belongs to the node.
const PUBLIC_MEMBERS: &[&str] = &[
    "address",
    "awaited_advice",
    "cluster_id",
    "directory_id",
    "failed_log_dirs",
    "fault",
    "full_log_dirs",
    "full_state_kinds",
    "kind",
    "log_dirs_over_limit",
    "membership",
    "phase",
    "problem",
    "quorum_state",
    "role",
    "service",
    "severity",
    "stalled_log_dirs",
    "state",
    "status",
    "version",
];

/// The warnings and findings whose message and advice speak only of nodes and internal topics.
const PUBLIC_PROBLEMS: &[&str] = &[
    "awaited_brokers",
    "awaited_voters",
    "client_state_full",
    "controller_not_voter",
    "drained",
    "group_deny_ignored",
    "internal_topic_replicas",
    "leaders_not_preferred",
    "log_dir_failed",
    "log_dir_slow",
    "log_dir_stalled",
    "no_controller",
    "node_unknown",
    "not_active",
    "not_checked",
    "not_healthy",
    "other_cluster",
    "preferred_leaders_uneven",
    "recovery_hold",
    "rules_not_enforced",
    "silent_core",
    "stray_logs",
    "too_few_voters",
    "voter_disk_replaced",
    "voter_not_fetching",
];

/// Whether a response has names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Names {
    #[default]
    Shown,
    Hidden,
}

/// The tokens that show names. The admin listener's own credentials do so too.
pub struct NamesAccess {
    is_closed: bool,
    are_metrics_public: bool,
    tokens: Vec<Credential>,
    /// Lasts as long as the process. The control socket gives it to root and to the node's user.
    local_token: String,
    /// Tells this process from one on another machine that has the same directory. No secret.
    pub process_id: String,
}

impl NamesAccess {
    pub fn new(config: &Config) -> Self {
        let (access, is_closed) = (AdminAccess::of(&config.settings), config.authorizer.is_some());
        let (local_token, process_id) = (random_text(), random_text());
        let tokens =
            access.names_token.into_iter().chain([&*local_token]).map(|it| Credential::new("bearer", it)).collect();
        Self { is_closed, are_metrics_public: access.metric_names_are_public, tokens, local_token, process_id }
    }

    /// `None` if the caller means another process.
    pub fn local_token(&self, process_id: &str) -> Option<&str> {
        (process_id == self.process_id).then_some(&self.local_token)
    }

    pub fn shows(&self, path: &str, given: Option<Credential>) -> bool {
        !self.is_closed
            || (self.are_metrics_public && path == "/metrics")
            || given.is_some_and(|given| self.tokens.contains(&given))
    }
}

impl Names {
    /// Whether a sample with this label is written.
    pub fn allows_label(self, label: &str) -> bool {
        self == Self::Shown || PUBLIC_LABELS.contains(&label)
    }

    /// The report of `/health`. It keeps its shape, so that probes and scripts can read it.
    pub fn health(self, mut report: Value) -> Value {
        if self == Self::Hidden {
            hide(&mut report);
        }
        report
    }

    /// The report of `/diagnosis`. Every finding stays, so that hiding gives no false all-clear.
    pub fn diagnosis(self, report: Value) -> Value {
        let mut report = self.health(report);
        if let Some(findings) = report["findings"].as_array_mut().filter(|_| self == Self::Hidden) {
            findings.push(json!({
                "severity": "note", "problem": "names_hidden", "node": null, "group": null,
                "message": "Topics, groups and users are hidden, because the node has ACLs.", "advice": ADVICE,
            }));
        }
        report
    }
}

fn random_text() -> String {
    BASE64_URL_SAFE_NO_PAD.encode(process::random_array::<24>())
}

fn hide(value: &mut Value) {
    match value {
        Value::String(text) => HIDDEN.clone_into(text),
        Value::Array(items) => items.iter_mut().for_each(hide),
        Value::Object(members) => {
            let problem = members.get("problem").and_then(Value::as_str).map(str::to_owned);
            for (name, member) in members {
                match (name.as_str(), problem.as_deref()) {
                    ("message" | "advice", Some(problem)) if PUBLIC_PROBLEMS.contains(&problem) => {}
                    ("message", Some(problem)) => *member = format!("{problem} {HIDDEN}").into(),
                    ("advice", _) => *member = ADVICE.into(),
                    (name, _) if PUBLIC_MEMBERS.contains(&name) => {}
                    _ => hide(member),
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_numbers_and_findings_stay_and_all_other_text_is_hidden() {
        let report = json!({
            "status": "degraded", "unhealthy_replicas": 1, "full_log_dirs": ["/data"],
            "replica_faults": [{ "partition": "secret-0", "fault": "damaged", "cause": "secret-0 is damaged" }],
            "stray_logs": { "count": 1, "logs": [{ "path": "/data/secret-0" }] },
            "remote_storage": { "stray_topics": [{ "topic": "secret" }], "error": "secret-0" },
            "added_later": [["secret"]],
            "findings": [
                { "severity": "critical", "problem": "no_leader", "group": "secret", "message": "secret", "advice": "secret" },
                { "problem": "too_few_voters", "message": "The quorum has one voter.", "advice": "Run three." },
            ],
        });
        assert_eq!(Names::Shown.diagnosis(report.clone()), report);
        let hidden = Names::Hidden.diagnosis(report.clone());
        assert!(!hidden.to_string().contains("secret"), "{hidden}");
        for kept in [
            "/status",
            "/unhealthy_replicas",
            "/full_log_dirs",
            "/replica_faults/0/fault",
            "/findings/0/severity",
            "/findings/1",
        ] {
            assert_eq!(hidden.pointer(kept), report.pointer(kept));
        }
        assert_eq!(hidden["findings"][2]["problem"], "names_hidden");
    }
}
