//! The host names under which `/metrics` and `/health` are served (pure). By DNS rebinding, a web page points a name of its
//! own at this listener and reads the responses. Such a request carries that name in `Host`.

use corelog_config::{AdminAccess, Config, ConsoleConfig};
use std::net::IpAddr;

pub enum HostCheck {
    /// Scrapers and probes reach other addresses than loopback by names that the node cannot know.
    Off,
    /// These names, and all that nobody can register.
    On(Vec<String>),
}

impl HostCheck {
    pub fn new(node: &Config, bound_to: IpAddr) -> Self {
        Self::with_names(node, AdminAccess::of(&node.settings).hosts, bound_to)
    }

    /// For a listener whose key lists these further names.
    pub fn with_names(node: &Config, listed: &[String], bound_to: IpAddr) -> Self {
        if listed.iter().any(|name| name == "*") || (listed.is_empty() && !bound_to.to_canonical().is_loopback()) {
            return Self::Off;
        }
        let listed = listed.iter().map(|name| name.to_ascii_lowercase());
        Self::On(own_names(node, &ConsoleConfig::of(&node.settings)).into_iter().chain(listed).collect())
    }

    /// `host` is in lower case, without a port.
    pub fn admits(&self, host: &str) -> bool {
        let Self::On(names) = self else { return true };
        let relative = host.strip_suffix('.').unwrap_or(host);
        !host.contains('.')
            || host.parse::<IpAddr>().is_ok()
            || relative.rsplit('.').next() == Some("localhost")
            || names.iter().any(|name| name == host || name == relative)
    }
}

/// The advertised hosts, that of the admin listener, and `corelog.console.hosts`, in lower case.
pub fn own_names(node: &Config, console: &ConsoleConfig) -> Vec<String> {
    let advertised = node.listeners.advertised.iter().map(|listener| &listener.host);
    let names = advertised.chain(node.admin_listener.iter().map(|it| &it.host)).chain(&console.hosts);
    names.filter(|name| !name.is_empty()).map(|name| name.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bound_to: &str, hosts: &str) -> HostCheck {
        let keys = [("corelog.admin.hosts", hosts), ("advertised.listeners", "PLAINTEXT://Broker.example:9092")];
        HostCheck::new(&Config::from_overrides(&keys).unwrap(), bound_to.parse().unwrap())
    }

    #[test]
    fn a_loopback_listener_refuses_names_that_others_can_register() {
        let check = check("127.0.0.1", "");
        for host in ["", "localhost", "localhost.", "a.localhost", "upstream", "10.0.0.1", "::1", "broker.example."] {
            assert!(check.admits(host), "{host}");
        }
        for host in ["other.example", "localhost.example", "127.0.0.1.example", "a.broker.example", "example."] {
            assert!(!check.admits(host), "{host}");
        }
    }

    #[test]
    fn the_key_adds_names_and_turns_the_check_on_or_off() {
        assert!(check("0.0.0.0", "").admits("other.example"));
        assert!(check("127.0.0.1", "*").admits("other.example"));
        let listed = check("0.0.0.0", "Metrics.example");
        assert!(listed.admits("metrics.example") && !listed.admits("other.example"));
    }
}
