//! How many connections there may be: of the broker, of each listener, of each address (KIP-308, 402, 612).

use super::ConfigError;
use super::dynamic::{Dynamic, LiveSettings};
use super::listeners::Listeners;
use super::settings::Settings;
use super::table::Table;
use super::value::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const MAX: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";
const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The limits in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLimitSettings {
    /// Of the broker.
    pub broker: ConnectionLimit,
    /// Of each listener, by its name: its own, or the broker's.
    pub listeners: BTreeMap<String, ConnectionLimit>,
    /// `quota.window.*`, less one sample: after a pause, the connections of so long a time may come at once.
    pub burst: Duration,
    /// `max.connections.per.ip`.
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`: hosts or addresses and their limits.
    pub overrides: Vec<(String, usize)>,
    /// The listener of other brokers where there is another: `max.connections` does not keep it waiting
    /// (`ConnectionQuotas.protectedListener`).
    pub protected: Option<String>,
}

/// How many connections there may be, and how many may come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimit {
    /// `max.connections`.
    pub max: usize,
    /// `max.connection.creation.rate`, in connections a second.
    pub per_second: u32,
}

impl ConnectionLimitSettings {
    /// Reads them out of `settings`, into which `dynamic` is laid but for what is set for single listeners.
    ///
    /// # Errors
    /// A sentence, also for limits that would let nobody in.
    pub(crate) fn read(settings: &Settings, dynamic: Dynamic<'_>, listeners: &Listeners) -> Result<Self, String> {
        let broker = ConnectionLimit { max: settings.number(MAX), per_second: settings.number(RATE) };
        let names = || listeners.broker.iter().map(|listener| &listener.name);
        let mut limits = BTreeMap::new();
        for name in names() {
            let own = |key| limit_of_listener(settings, dynamic, name, key);
            let limit = ConnectionLimit {
                max: own(MAX)?.map_or(broker.max, |n| n as usize),
                per_second: own(RATE)?.unwrap_or(broker.per_second),
            };
            limits.insert(name.clone(), limit);
        }
        let read = Self {
            broker,
            listeners: limits,
            burst: Duration::from_secs(settings.number("quota.window.size.seconds"))
                * settings.number::<u32>("quota.window.num").saturating_sub(1),
            per_ip: settings.number(PER_IP),
            overrides: overrides(settings.text(OVERRIDES).unwrap_or_default())?,
            protected: names().any(|name| *name != listeners.inter_broker).then(|| listeners.inter_broker.clone()),
        };
        read.check()?;
        Ok(read)
    }

    /// Refuses what would let nobody in, in Kafka's words.
    fn check(&self) -> Result<(), String> {
        for limit in self.listeners.values().chain([&self.broker]) {
            if limit.max == 0 {
                return Err(format!("Invalid {MAX} 0"));
            }
            if limit.per_second == 0 {
                return Err(format!("Invalid {RATE} 0"));
            }
        }
        if self.per_ip == 0 && self.overrides.is_empty() {
            return Err(format!("{PER_IP} can be set to zero only if {OVERRIDES} property is set."));
        }
        Ok(())
    }
}

impl LiveSettings {
    /// The limits of connections to these listeners.
    ///
    /// # Errors
    /// Where they would let nobody in: an earlier version took them.
    pub fn connection_limits(&self, listeners: &Listeners) -> Result<ConnectionLimitSettings, ConfigError> {
        ConnectionLimitSettings::read(&self.settings, self.dynamic(), listeners).map_err(ConfigError::new)
    }
}

/// What is set for one listener alone, the stronger level first.
fn limit_of_listener(
    settings: &Settings,
    dynamic: Dynamic<'_>,
    listener: &str,
    key: &str,
) -> Result<Option<u32>, String> {
    let name = format!("listener.name.{}.{key}", listener.to_ascii_lowercase());
    let [own, all] = dynamic.levels().map(|(map, _)| map.get(&name));
    let Some(text) = own.or(all).or(settings.unknown.get(&name)) else { return Ok(None) };
    match Table::broker().get(key).map(|key| key.parse(text)) {
        Some(Ok(Value::Int(n))) => Ok(u32::try_from(n).ok()),
        Some(Err(e)) => Err(e.to_string().replace(key, &name)),
        _ => Ok(None),
    }
}

/// True for a key of the properties file that limits the connections of one listener.
pub(super) fn is_limit_of_listener(name: &str) -> bool {
    let base = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    base.is_some_and(|(_, base)| matches!(base, MAX | RATE))
}

/// Reads `host:limit, ...`.
fn overrides(text: &str) -> Result<Vec<(String, usize)>, String> {
    let invalid = |why: String| format!("Invalid value {text} for configuration {OVERRIDES}: {why}");
    let mut read = Vec::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let limit =
            pair.rsplit_once(':').and_then(|(host, limit)| Some((host.trim(), limit.trim().parse::<u32>().ok()?)));
        let (host, limit) = limit.ok_or_else(|| invalid(format!("{pair} is not host:limit")))?;
        // The characters of host names and addresses (`Utils.validHostPattern`).
        if !host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-%._:".contains(&b)) || host.is_empty() {
            return Err(invalid(format!("{host} is neither a host name nor an address")));
        }
        read.push((host.to_owned(), limit as usize));
    }
    Ok(read)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    const TWO: &str = "PLAINTEXT://127.0.0.1:1,OTHERS://127.0.0.1:2";
    const MAP: &str = "PLAINTEXT:PLAINTEXT,OTHERS:PLAINTEXT";

    fn config(given: &[(&str, &str)]) -> Result<Config, String> {
        let listeners = [("listeners", TWO), ("listener.security.protocol.map", MAP)];
        Config::from_overrides(&[&listeners[..], given].concat()).map_err(|e| e.to_string())
    }

    /// With what is set for this broker and for all while it runs.
    fn limits(given: &[(&str, &str)], own: &[(&str, &str)], all: &[(&str, &str)]) -> ConnectionLimitSettings {
        let map = |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let config = config(given).unwrap();
        LiveSettings::new(&config, &map(own), &map(all)).connection_limits(&config.listeners).unwrap()
    }

    #[test]
    fn a_listener_has_its_own_limits_or_the_brokers() {
        let of_listener = ("listener.name.others.max.connections", "3");
        let none = limits(&[("max.connections", "9")], &[], &[]);
        assert_eq!((none.broker.max, none.listeners["OTHERS"].max), (9, 9));
        let given = limits(&[("max.connections", "9"), of_listener], &[], &[]);
        assert_eq!((given.listeners["PLAINTEXT"].max, given.listeners["OTHERS"].max), (9, 3));
        let set = limits(&[of_listener], &[], &[("listener.name.others.max.connections", "4")]);
        assert_eq!(set.listeners["OTHERS"].max, 4);
        let own = ("listener.name.others.max.connections", "5");
        let both = limits(&[of_listener], &[own], &[("listener.name.others.max.connections", "4")]);
        assert_eq!(both.listeners["OTHERS"].max, 5);
        let rate = limits(&[("listener.name.others.max.connection.creation.rate", "7")], &[], &[]);
        assert_eq!((rate.listeners["OTHERS"].per_second, rate.broker.per_second), (7, i32::MAX as u32));
    }

    #[test]
    fn the_listener_of_other_brokers_is_protected_beside_another() {
        assert_eq!(limits(&[], &[], &[]).protected.as_deref(), Some("PLAINTEXT"));
        let alone = Config::from_overrides(&[]).unwrap();
        let live = LiveSettings::new(&alone, &BTreeMap::new(), &BTreeMap::new());
        assert_eq!(live.connection_limits(&alone.listeners).unwrap().protected, None);
    }

    #[test]
    fn what_would_let_nobody_in_is_refused_at_the_start() {
        assert!(config(&[("max.connections.per.ip", "0"), ("max.connections.per.ip.overrides", "10.0.0.1:5")]).is_ok());
        for (given, told) in [
            (("max.connections", "0"), "Invalid max.connections 0"),
            (("listener.name.others.max.connections", "0"), "Invalid max.connections 0"),
            (("listener.name.others.max.connections", "x"), "listener.name.others.max.connections"),
            (("max.connection.creation.rate", "0"), "Invalid max.connection.creation.rate 0"),
            (("max.connections.per.ip", "0"), "can be set to zero only if"),
            (("max.connections.per.ip.overrides", "not a host:5"), "not a host is neither"),
            (("max.connections.per.ip.overrides", "PLAINTEXT://127.0.0.1:23000"), "is neither a host name nor"),
            (("max.connections.per.ip.overrides", "10.0.0.1"), "10.0.0.1 is not host:limit"),
        ] {
            let refused = config(&[given]).unwrap_err();
            assert!(refused.contains(told), "{given:?}: {refused}");
        }
    }

    #[test]
    fn overrides_name_hosts_and_addresses() {
        let read = limits(&[("max.connections.per.ip.overrides", "127.0.0.1:5, host:0, ::1:7,")], &[], &[]).overrides;
        assert_eq!(read, [("127.0.0.1".to_owned(), 5), ("host".to_owned(), 0), ("::1".to_owned(), 7)]);
    }
}
