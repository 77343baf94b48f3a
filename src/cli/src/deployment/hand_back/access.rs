//! Where Kafka would admit users or records that corelog keeps out.

use super::node::Node;
use corelog_config::table::Table;
use corelog_config::{Config, ListenerConfig, Role, SecuritySettings};
use corelog_metadata::ResourceType;
use corelog_metadata::image::acls::{Acl, GROUP_PREFIX, Host, Permission, subnet_of};
use corelog_security::jaas::JavaOptions;
use corelog_security::risky_settings::{self, RiskySetting};
use corelog_security::sasl::TOKEN_PREFIX_KEY;
use std::net::SocketAddr;

pub fn unenforced_acls(node: &Node<'_>) -> Vec<String> {
    let count = node.image.acls().len();
    // With this key corelog ignores them too, and has only loopback listeners.
    let is_unguarded =
        node.subject.config.as_ref().is_ok_and(|it| it.settings.flag("corelog.takeover.unguarded.loopback"));
    let is_open = count > 0 && !is_unguarded && node.subject.key("authorizer.class.name").is_none();
    Vec::from_iter(is_open.then(|| {
        format!(
            "Kafka would ignore {count} ACLs, because the properties name no authorizer. Set authorizer.class.name."
        )
    }))
}

/// The ACLs of this kind that match only by address, each with Java's spelling of its host.
fn ignored_acls<'a>(node: &'a Node<'_>, permission: Permission) -> impl Iterator<Item = (&'a Acl, String)> {
    let acls = node.image.acls();
    let of_kind = acls.iter().map(|(_, acl)| &**acl).filter(move |acl| acl.permission == permission.code());
    of_kind.filter(|acl| !acl.host.contains('/')).filter_map(|acl| {
        let host = Host::from(SocketAddr::new(subnet_of(&acl.host)?.addr(), 0)).to_string();
        (!acls.contains(&Acl { host: host.as_str().into(), ..acl.clone() })).then_some((acl, host))
    })
}

pub fn has_ignored_allow(node: &Node<'_>) -> bool {
    ignored_acls(node, Permission::Allow).next().is_some()
}

pub fn ignored_denies(node: &Node<'_>) -> Vec<String> {
    let mut found = Vec::from_iter(ignored_acls(node, Permission::Deny).map(|(acl, host)| {
        format!(
            "Kafka before 4.4.1 would ignore the DENY of {:?} from {:?} on {:?}. Add the same ACL with the host {host}.",
            acl.principal, acl.host, acl.resource_name
        )
    }));
    found.sort();
    found
}

/// A standalone node keeps them closed, so they may never have been secured.
pub fn open_controller_listeners(node: &Node<'_>) -> Vec<String> {
    let (Ok(config), Role::Standalone) = (&node.subject.config, node.role) else { return Vec::new() };
    let live = node.live_settings(config);
    let is_open = |listener: &ListenerConfig| {
        let settings = SecuritySettings::of_live_listener(&live, &listener.name);
        let needs_certificate =
            settings.text("ssl.client.auth").is_some_and(|it| it.trim().eq_ignore_ascii_case("required"));
        !(listener.is_loopback()
            || listener.protocol.uses_sasl()
            || (listener.protocol.uses_tls() && needs_certificate))
    };
    if config.listeners.broker.iter().any(is_open) {
        return Vec::new();
    }
    let is_new = |listener: &&ListenerConfig| !node.subject.kafka.controller_listeners.contains(&listener.to_string());
    let describe = |listener| {
        format!(
            "Kafka would open {listener} to other machines without a login. Bind it to a loopback address or secure it. If it \
             may be open, set corelog.standalone=false."
        )
    };
    config.listeners.controller.iter().filter(|it| is_open(it)).filter(is_new).map(describe).collect()
}

/// corelog does not start with these, and Kafka does.
pub fn risky_logins(node: &Node<'_>) -> Vec<String> {
    let Ok(config) = &node.subject.config else { return Vec::new() };
    let is_kafkas = |setting: &RiskySetting| match setting {
        RiskySetting::Certificates(name, _) | RiskySetting::Tokens(name, _) => {
            listeners(config).any(|it| it.name == *name)
        }
        _ => false,
    };
    let found = risky_settings::find(config, &node.live_settings(config), &JavaOptions::from_environment());
    found.into_iter().filter(is_kafkas).map(|setting| format!("Kafka would admit strangers at the {setting}")).collect()
}

pub fn has_group_acls(node: &Node<'_>) -> bool {
    node.image.acls().iter().any(|(_, acl)| acl.principal.starts_with(GROUP_PREFIX))
}

/// Without the prefix, a token's subject can name an administrator or a node.
pub fn token_prefixes(node: &Node<'_>) -> Vec<String> {
    let Ok(config) = &node.subject.config else { return Vec::new() };
    let live = node.live_settings(config);
    let has_prefix = |listener: &&ListenerConfig| {
        let settings = SecuritySettings::of_live_listener(&live, &listener.name);
        listener.protocol.uses_sasl()
            && settings.list("sasl.enabled.mechanisms").iter().any(|it| it == "OAUTHBEARER")
            && settings.of_mechanism("OAUTHBEARER").text(TOKEN_PREFIX_KEY).is_some()
    };
    let describe = |listener| {
        format!(
            "Kafka ignores {TOKEN_PREFIX_KEY}, so a token on {listener} could name any user. Turn OAUTHBEARER off there, or \
             rename the token users in the ACLs and remove the key."
        )
    };
    listeners(config).filter(has_prefix).map(describe).collect()
}

pub fn uses_tls(node: &Node<'_>) -> bool {
    node.subject.config.iter().flat_map(listeners).any(|listener| listener.protocol.uses_tls())
}

/// Those that Kafka has too.
fn listeners(config: &Config) -> impl Iterator<Item = &ListenerConfig> {
    config.listeners.broker.iter().chain(&config.listeners.controller)
}

pub fn schema_validation(node: &Node<'_>) -> Vec<String> {
    let is_own = |key: &str| key.starts_with("confluent.") && Table::topic().get(key).is_some();
    let of_topic = |topic| {
        let keys = node.image.topic_overrides(topic).filter(|(key, _)| is_own(key));
        keys.map(move |(key, _)| format!("Kafka does not have {key}. Delete that key from topic {topic}."))
    };
    node.image.configured(ResourceType::Topic).flat_map(of_topic).collect()
}
