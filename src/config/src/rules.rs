//! Startup checks of the configuration: unsupported security keys, roles, voters, obsolete keys and warnings.

use super::authorizer;
use super::connection_limits;
use super::listeners::Listeners;
use super::role::Role;
use super::settings::Settings;
use super::spelling::nearest_key;
use super::table::{KeyDef, Table, Treatment, is_kafkas_own};
use super::value::{Value, split_list};
use std::collections::BTreeMap;

type Keys = BTreeMap<String, String>;

/// Set in the files of ZooKeeper-era nodes. Whether it stands in the way is for the log directories to say.
pub(super) const ZOOKEEPER: &str = "zookeeper.connect";

/// Maps the keys of old files to today's, with a warning each.
pub(super) fn map_old_keys(mut given: Keys, warnings: &mut Vec<String>) -> Keys {
    let old = ["port", "host.name", "advertised.port", "advertised.host.name"].map(|key| given.remove(key));
    let [port, host, advertised_port, advertised_host] = old;
    if port.is_some() || host.is_some() {
        let port = port.as_deref().unwrap_or("9092").trim();
        let value = format!("PLAINTEXT://{}:{port}", bracketed(host.as_deref().unwrap_or_default()));
        map_to(&mut given, "listeners", "port and host.name", value, warnings);
    }
    if advertised_port.is_some() || advertised_host.is_some() {
        let listener = given.get("listeners").and_then(|l| split_list(l).into_iter().next()).unwrap_or_default();
        let (name, address) = listener.split_once("://").unwrap_or(("PLAINTEXT", ":9092"));
        let (host, port) = address.rsplit_once(':').unwrap_or((address, "9092"));
        let host = advertised_host.map_or(host.to_owned(), |host| bracketed(&host));
        let port = advertised_port.as_deref().map_or(port, str::trim);
        let value = format!("{name}://{host}:{port}");
        map_to(&mut given, "advertised.listeners", "advertised.host.name and advertised.port", value, warnings);
    }
    // The two name one thing, and each answers for the other.
    let number = |key: &str| given.get(key).map(|id| id.trim().to_owned()).filter(|id| id.parse::<i32>().is_ok());
    let (broker, node) = (number("broker.id").filter(|id| id != "-1"), number("node.id"));
    if let Some(id) = broker {
        given.entry("node.id".into()).or_insert(id);
    } else if let Some(id) = node.filter(|_| given.get("broker.id").is_none_or(|id| id.trim() == "-1")) {
        given.insert("broker.id".into(), id);
    }
    given
}

fn bracketed(host: &str) -> String {
    let host = host.trim();
    if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host.to_owned() }
}

fn map_to(given: &mut Keys, key: &str, old: &str, value: String, warnings: &mut Vec<String>) {
    match given.get(key) {
        Some(present) => {
            warnings.push(format!("{old} are obsolete and overridden by {key}={present}: remove them"));
        }
        None => {
            warnings.push(format!("{old} are obsolete: replace them with {key}={value}"));
            given.insert(key.into(), value);
        }
    }
}

/// Lets a node be looked into that guards what corelog cannot guard yet.
pub(super) const UNGUARDED: &str = "corelog.takeover.unguarded.loopback";

const OLD_TOKEN_KEY: &str = "delegation.token.master.key";

/// Why this node must not start with these keys; empty when it may.
pub(super) fn refusals(given: &Keys, warnings: &mut Vec<String>) -> Vec<String> {
    let mut told = Vec::from_iter(authorizer::refusal(given, warnings));
    let guards: Vec<_> = given.iter().filter(|(name, text)| is_guard(name, text)).map(|(name, _)| name).collect();
    if given.get(UNGUARDED).is_some_and(|text| text.trim().eq_ignore_ascii_case("true")) {
        warnings.extend(guards.iter().map(|name| format!("{name} is ignored because {UNGUARDED} is true")));
    } else {
        told.extend(guards.iter().map(|name| refusal(name)));
    }
    told.extend(roles(given));
    told
}

/// Without guards only this machine may reach the node.
pub(super) fn loopback(settings: &Settings, listeners: &Listeners) -> Vec<String> {
    let controller = listeners.controller.iter().filter(|_| Role::of(settings) == Role::Combined);
    let open = listeners
        .broker
        .iter()
        .chain(controller)
        .filter(|listener| settings.flag(UNGUARDED) && !listener.is_loopback());
    open.map(|listener| {
        format!(
            "{UNGUARDED} is true, and the listener {listener} can be reached from other machines: it must be a \
             loopback address, such as PLAINTEXT://127.0.0.1:{}",
            listener.port
        )
    })
    .collect()
}

/// The key behind `listener.name.<listener>.` or `listener.name.<listener>.<mechanism>.`, where it is one of security.
pub(super) fn key_of_listener(name: &str) -> Option<&'static KeyDef> {
    const FAMILIES: [&str; 5] =
        ["ssl.", "sasl.", "principal.builder.class", "connections.max.reauth.ms", "corelog.oauthbearer."];
    let rest = name.strip_prefix("listener.name.")?;
    let tails = rest.match_indices('.').map(|(at, _)| &rest[at + 1..]);
    tails.filter(|tail| FAMILIES.iter().any(|family| tail.starts_with(family))).find_map(|key| Table::broker().get(key))
}

/// It adds the token to a principal, for authorizers that corelog refuses. The names are those of Kafka's builder.
const STRIMZI_PRINCIPAL_BUILDER: &str = "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder";

/// Whether a key guards something.
fn is_guard(name: &str, text: &str) -> bool {
    let plain = key_of_listener(name).map_or(name, |key| key.name);
    let known = Table::broker().get(plain);
    let guards = known.is_some_and(|key| key.treatment == Treatment::Guard) || plain == OLD_TOKEN_KEY;
    let is_built_in = plain == "principal.builder.class" && text.trim() == STRIMZI_PRINCIPAL_BUILDER;
    guards && !is_built_in && !known.is_some_and(|key| is_default(key, text)) && !text.trim().is_empty()
}

fn refusal(name: &str) -> String {
    if name == OLD_TOKEN_KEY {
        return format!("{name} has had no effect since Apache Kafka 4.0: rename it to delegation.token.secret.key");
    }
    let instead = if name.ends_with("policy.class.name") { " and use corelog.topic.policy" } else { "" };
    format!(
        "{name} is set, but corelog cannot load Java classes and does not start without the checks of that class. \
         Remove the key{instead}, or set {UNGUARDED}=true to inspect the node on loopback listeners only"
    )
}

fn is_default(key: &KeyDef, text: &str) -> bool {
    key.parse(text).is_ok_and(|value| value == key.default_value()) && key.default.is_some()
}

fn roles(given: &Keys) -> Option<String> {
    let text = "Invalid value for configuration process.roles: it must be broker, controller or broker,controller";
    given.get("process.roles")?.trim().is_empty().then(|| text.into())
}

/// Contradictions in the node's id.
pub(super) fn identity(settings: &Settings) -> Vec<String> {
    let mut told = Vec::new();
    if settings.is_given("broker.id") && settings.int("broker.id") != Some(-1) {
        let (broker, node) = (settings.int("broker.id"), settings.int("node.id"));
        if broker != node {
            told.push("broker.id and node.id are set to different values: make them equal, or remove broker.id".into());
        }
    }
    told
}

/// One line each for keys without effect and for keys nobody knows.
pub(super) fn warnings(settings: &Settings) -> Vec<String> {
    let mut told = Vec::new();
    if let Some(servers) = settings.unknown.get(ZOOKEEPER) {
        told.push(format!("{ZOOKEEPER} is set to {servers}: corelog needs no ZooKeeper and ignores this key"));
    }
    let given = settings.all().iter().filter(|s| settings.is_given(s.key.name) && s.value != Value::Null);
    let later = given.filter(|s| s.key.treatment == Treatment::Later).map(|s| s.key.name);
    let unknown = || settings.unknown.keys().map(String::as_str);
    let later: Vec<_> = later.chain(unknown().filter(|name| is_kafkas_own(name))).collect();
    if !later.is_empty() {
        told.push(format!("keys that have no effect in corelog: {}", later.join(", ")));
    }
    let told_or_acts = |name: &str| {
        name == ZOOKEEPER
            || is_kafkas_own(name)
            || connection_limits::is_limit_of_listener(name)
            || super::admin_access::is_tls_key(name)
            || super::registry::is_tls_key(name)
            || key_of_listener(name).is_some()
            || authorizer::is_authorizer_key(name)
            || super::mqtt::is_tls_key(name)
            || super::remote_log::is_plugin_key(settings, name)
    };
    let unknown = unknown().filter(|name| !told_or_acts(name));
    let (old, unknown): (Vec<_>, Vec<_>) = unknown.partition(|name| is_of_older_kafka(name));
    if !old.is_empty() {
        told.push(format!("keys removed by Apache Kafka 4.0, ignored: {}", old.join(", ")));
    }
    if !unknown.is_empty() {
        let names: Vec<_> = unknown.into_iter().map(with_nearest).collect();
        told.push(format!("unknown keys: {}", names.join(", ")));
    }
    told
}

fn with_nearest(unknown: &str) -> String {
    match nearest_key(unknown) {
        Some(key) => format!("{unknown} (did you mean {key}?)"),
        None => unknown.to_owned(),
    }
}

/// Keys that Apache Kafka 4.0 dropped, most of them with ZooKeeper.
fn is_of_older_kafka(name: &str) -> bool {
    const DROPPED: &[&str] = &[
        "auto.include.jmx.reporter",
        "broker.id.generation.enable",
        "control.plane.listener.name",
        "controlled.shutdown.max.retries",
        "controlled.shutdown.retry.backoff.ms",
        "eligible.leader.replicas.enable",
        "group.coordinator.new.enable",
        "group.share.enable",
        "group.share.max.groups",
        "inter.broker.protocol.version",
        "leader.imbalance.per.broker.percentage",
        "log.message.downconversion.enable",
        "log.message.format.version",
        "log.message.timestamp.difference.max.ms",
        "metadata.log.segment.min.bytes",
        "offsets.commit.required.acks",
        "reserved.broker.max.id",
    ];
    DROPPED.contains(&name) || name.starts_with("zookeeper.") || name.starts_with("password.encoder.")
}

#[cfg(test)]
mod tests;
