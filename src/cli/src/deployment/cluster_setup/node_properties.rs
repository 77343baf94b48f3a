//! A node's `server.properties`, which Apache Kafka 4.4 reads too. Pure.
//!
//! Nodes authenticate each other with certificates and not with SCRAM. A node then holds no secret but its own key, and
//! needs no metadata to reach the controllers.

use super::authority::node_subject;
use super::client_properties::{ADMIN, MECHANISM};
use super::cluster::{Cluster, Security};
use super::directory::{CA, CLIENT_LISTENER_STORE, NODE_STORE, SERVER_PROPERTIES};
use super::node::Node;
use super::properties_text::PropertiesText;
use super::secrets;
use corelog_config::failover::SHORT_TIMEOUTS;
use corelog_config::{Given, LiveSettings, Outside, STANDARD_AUTHORIZER};
use corelog_security::jaas::{JavaOptions, SCRAM_MODULE};
use corelog_security::risky_settings;
use corelog_security::sasl::TOKEN_PREFIX_KEY;
use std::collections::BTreeMap;

/// Keys that differ between nodes, or on which the printed steps depend.
const FIXED_KEYS: [&str; 13] = [
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "corelog.admin.listener",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "node.id",
    "process.roles",
];

const TOKEN_KEY: &str = "corelog.admin.token";

pub struct ServerProperties {
    pub text: String,
    /// The file to which `text` refers for its secrets.
    pub secrets: Option<String>,
    /// What the node would log about the properties.
    pub warnings: Vec<String>,
}

pub fn server(cluster: &Cluster, node: &Node) -> Result<ServerProperties, String> {
    let mut text = PropertiesText::default();
    text.comment("Written by corelog cluster-setup: see docs/secure/SECURED_CLUSTER.md.");
    text.set("node.id", node.id);
    text.set("process.roles", node.roles.name());
    if let Some(rack) = node.rack.as_ref().filter(|_| node.is_broker()) {
        text.set("broker.rack", rack);
    }
    text.set("log.dirs", cluster.log_dirs(node).join(","));
    add_quorum(&mut text, cluster, node);
    add_timeouts(&mut text, cluster);
    add_listeners(&mut text, cluster, node);
    if cluster.is_secured() {
        add_security(&mut text, cluster, node);
    }
    add_replication(&mut text, cluster.replicas);
    add_admin_listener(&mut text, cluster, node);
    add_overrides(&mut text, cluster)?;
    let with_secrets = text.to_string();
    let has_own_token = cluster.has_secrets_file && !cluster.overrides.contains_key(TOKEN_KEY);
    let keys = cluster.secret_overrides().map(|(key, _)| key.as_str()).chain(has_own_token.then_some(TOKEN_KEY));
    let secrets = secrets::move_out(&mut text, keys, &cluster.config_dir(node));
    let text = text.to_string();
    // What a config provider refers to exists only on the node.
    if cluster.overrides.contains_key("config.providers") {
        return Ok(ServerProperties { text, secrets, warnings: Vec::new() });
    }
    let given = Given { file: Some((SERVER_PROPERTIES.into(), with_secrets.into_bytes())), overrides: Vec::new() };
    let config =
        given.config(&Outside::NOTHING).map_err(|error| format!("Node {} would not start: {error}", node.id))?;
    let live = LiveSettings::new(&config, &BTreeMap::new(), &BTreeMap::new());
    match risky_settings::find(&config, &live, &JavaOptions::default()).first() {
        Some(setting) => Err(format!("Node {} would not start: {setting}", node.id)),
        None => Ok(ServerProperties { text, secrets, warnings: config.warnings }),
    }
}

/// Client properties with which root on the node acts as the node.
pub fn node_client(cluster: &Cluster, node: &Node) -> String {
    let mut text = PropertiesText::default();
    text.comment(
        "For --command-config on this node, towards the CONTROLLER and INTERNAL listeners. It may do everything.",
    );
    text.set("security.protocol", "SSL");
    add_stores(&mut text, &cluster.config_dir(node));
    text.to_string()
}

fn add_quorum(text: &mut PropertiesText, cluster: &Cluster, node: &Node) {
    text.comment("The metadata quorum.");
    text.set("controller.listener.names", "CONTROLLER");
    text.set("controller.quorum.bootstrap.servers", cluster.controller_addresses());
    if node.is_controller() {
        text.comment("A controller that is new or has a new disk makes itself a voter.");
        text.set("controller.quorum.auto.join.enable", true);
    }
    if node.is_controller() && node.is_broker() && cluster.controllers().count() == 1 {
        text.comment("The only voter opens its controller listener, so that other nodes can join.");
        text.set("corelog.standalone", false);
    }
}

fn add_timeouts(text: &mut PropertiesText, cluster: &Cluster) {
    // They only fit together: a heartbeat interval that suits the default session could outlast the short one.
    if cluster.has_short_timeouts && SHORT_TIMEOUTS.iter().all(|(key, _)| !cluster.overrides.contains_key(*key)) {
        text.comment("A silent broker is replaced in 3 s. Change these together: see docs/concepts/REPLICATION.md.");
        for (key, ms) in SHORT_TIMEOUTS {
            text.set(key, ms);
        }
    }
}

fn add_listeners(text: &mut PropertiesText, cluster: &Cluster, node: &Node) {
    let all = [
        ("CLIENT", &node.advertised, node.port, node.is_broker()),
        ("CONTROLLER", &node.host, node.controller_port(), node.is_controller()),
        ("INTERNAL", &node.host, node.internal_port(), node.is_broker()),
    ];
    let (mut bound, mut advertised) = (Vec::new(), Vec::new());
    for (name, host, port, _) in all.into_iter().filter(|(.., is_open)| *is_open) {
        // A machine cannot bind its address behind NAT, and Debian resolves its own name to 127.0.1.1.
        let address = if host.is_loopback() { host.bracketed() } else { String::new() };
        bound.push(format!("{name}://{address}:{port}"));
        advertised.push(format!("{name}://{}:{port}", host.bracketed()));
    }
    let (of_clients, of_nodes) = if cluster.is_secured() { ("SASL_SSL", "SSL") } else { ("PLAINTEXT", "PLAINTEXT") };
    text.comment("CLIENT is for applications and tools. Only nodes need to reach CONTROLLER and INTERNAL.");
    text.set("listeners", bound.join(","));
    text.set("advertised.listeners", advertised.join(","));
    text.set(
        "listener.security.protocol.map",
        format!("CLIENT:{of_clients},CONTROLLER:{of_nodes},INTERNAL:{of_nodes}"),
    );
    if node.is_broker() {
        text.set("inter.broker.listener.name", "INTERNAL");
        text.set("socket.listen.backlog.size", 4096);
    }
}

fn add_stores(text: &mut PropertiesText, dir: &str) {
    text.set("ssl.keystore.type", "PEM");
    text.set("ssl.keystore.location", format!("{dir}/{NODE_STORE}"));
    text.set("ssl.truststore.type", "PEM");
    text.set("ssl.truststore.location", format!("{dir}/{CA}"));
}

fn add_security(text: &mut PropertiesText, cluster: &Cluster, node: &Node) {
    let dir = cluster.config_dir(node);
    text.comment("Nodes authenticate each other with their certificates.");
    add_stores(text, &dir);
    text.set("listener.name.controller.ssl.client.auth", "required");
    if node.is_broker() {
        text.set("listener.name.internal.ssl.client.auth", "required");
        text.comment("Clients log in with a password.");
        text.set("listener.name.client.sasl.enabled.mechanisms", MECHANISM.name());
        let key = format!("listener.name.client.{}.sasl.jaas.config", MECHANISM.name().to_ascii_lowercase());
        text.set(&key, format!("{SCRAM_MODULE} required;"));
        if cluster.has_token_prefix {
            text.comment("If you add OAUTHBEARER, no token can name one of these users or a node.");
            text.set(TOKEN_PREFIX_KEY, "oauth:");
        }
        if cluster.has_supplied_certificates {
            text.set("listener.name.client.ssl.keystore.location", format!("{dir}/{CLIENT_LISTENER_STORE}"));
        }
    }
    if cluster.security == Security::Acls {
        text.comment("Everyone but the administrator and the nodes needs ACLs. All nodes have the same subject.");
        text.set("authorizer.class.name", STANDARD_AUTHORIZER);
        text.set("super.users", format!("User:{ADMIN};User:{}", node_subject(cluster.id)));
    }
}

fn add_replication(text: &mut PropertiesText, replicas: usize) {
    // Writes go on while one replica is down.
    let in_sync = replicas.saturating_sub(1).max(1);
    text.comment("Replicas of new topics, and of the internal ones.");
    // A 1 would keep the cluster from getting its defaults when it grows.
    for (key, value) in [("default.replication.factor", replicas), ("min.insync.replicas", in_sync)] {
        if value > 1 {
            text.set(key, value);
        }
    }
    text.set("offsets.topic.replication.factor", replicas);
    for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
        text.set(&format!("{topic}.replication.factor"), replicas);
        text.set(&format!("{topic}.min.isr"), in_sync);
    }
}

fn add_admin_listener(text: &mut PropertiesText, cluster: &Cluster, node: &Node) {
    let host = if cluster.metrics_token.is_some() { "" } else { "127.0.0.1" };
    text.comment("/health, /metrics and the console: see docs/operate/MONITORING.md.");
    text.set("corelog.admin.listener", format!("{host}:{}", node.admin_port));
    if let Some(token) = cluster.metrics_token.as_ref().filter(|_| cluster.is_secured()) {
        text.set("corelog.admin.ssl.enable", true);
        text.set(TOKEN_KEY, token);
        text.set("corelog.admin.health.public", true);
        // Users log in with their SCRAM password, which a separate controller cannot check.
        if node.is_broker() {
            text.set("corelog.console.enable", true);
        }
    }
}

fn add_overrides(text: &mut PropertiesText, cluster: &Cluster) -> Result<(), String> {
    if let Some(key) = FIXED_KEYS.into_iter().find(|key| cluster.overrides.contains_key(*key)) {
        return Err(format!("--override cannot set {key}: it follows from the nodes and flags. See --help"));
    }
    if cluster.overrides.keys().any(|key| !text.has(key)) {
        text.comment("From --override.");
    }
    for (key, value) in &cluster.overrides {
        match key.as_str() {
            // Without the nodes among them, no controller would be elected.
            "super.users" if cluster.security == Security::Acls => {
                text.set(key, format!("User:{ADMIN};User:{};{value}", node_subject(cluster.id)));
            }
            _ => text.set(key, value),
        }
    }
    Ok(())
}
