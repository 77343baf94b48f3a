//! `corelog.registry.*`: the schema registry's listener, and who may use it (docs/build/SCHEMA_REGISTRY.md).

use super::admin_access::{host_refusals, http_tls, is_tls_key_of, unknown_tls_keys};
use super::{AdminListener, Listeners, SecuritySettings, Settings};

const PREFIX: &str = "corelog.registry.";
const LISTENER: &str = "corelog.registry.listener";
const SASL_LISTENER: &str = "corelog.registry.sasl.listener";
const HOSTS: &str = "corelog.registry.hosts";

/// The registry's keys. Has no debug output.
pub struct RegistryConfig {
    /// `corelog.registry.listener`.
    pub listener: Option<AdminListener>,
    /// `corelog.registry.allow.anonymous`.
    pub allows_anonymous: bool,
    /// `corelog.registry.hosts`.
    pub hosts: Vec<String>,
    /// `corelog.registry.max.bytes`; 0 follows the memory.
    pub bytes_max: usize,
    /// `corelog.registry.sasl.listener`.
    pub sasl_listener: Option<String>,
    /// `corelog.registry.takeover.group`.
    pub takeover_group: Option<String>,
    /// `corelog.registry.ssl.*` over the broker's `ssl.*`; `None` without TLS.
    pub tls: Option<SecuritySettings>,
}

impl RegistryConfig {
    /// Reads the keys.
    pub fn of(settings: &Settings) -> Self {
        Self {
            listener: settings.text(LISTENER).and_then(|text| AdminListener::parse(text).ok().flatten()),
            allows_anonymous: settings.flag("corelog.registry.allow.anonymous"),
            hosts: settings.list(HOSTS).to_vec(),
            bytes_max: settings.number("corelog.registry.max.bytes"),
            sasl_listener: settings.text(SASL_LISTENER).map(str::to_ascii_uppercase),
            takeover_group: settings.text("corelog.registry.takeover.group").map(str::to_owned),
            tls: http_tls(settings, PREFIX),
        }
    }
}

/// True for `corelog.registry.` and one of Kafka's `ssl.*` keys.
pub(super) fn is_tls_key(name: &str) -> bool {
    is_tls_key_of(PREFIX, name)
}

/// Settings that cannot be honoured.
pub(super) fn refusals(settings: &Settings) -> Vec<String> {
    let config = RegistryConfig::of(settings);
    let mut refusals = unknown_tls_keys(settings, PREFIX);
    refusals.extend(host_refusals(HOSTS, &config.hosts));
    if let Some(text) = settings.text(LISTENER).filter(|_| config.listener.is_none()) {
        refusals.push(format!("Invalid value {text} for configuration {LISTENER}: it must be host:port"));
    }
    // Invalid listeners are reported where they are read.
    if let (Some(name), Ok(listeners)) = (config.sasl_listener, Listeners::read(settings))
        && !listeners.broker.iter().chain(&listeners.controller).any(|it| it.protocol.uses_sasl() && it.name == name)
    {
        refusals.push(format!("{SASL_LISTENER}={name} does not name a SASL listener of this broker"));
    }
    refusals
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    #[test]
    fn a_wrong_value_is_refused_with_its_key() {
        for (key, value) in [
            (LISTENER, "8081"),
            (LISTENER, "http://a:8081"),
            (HOSTS, "a:1"),
            (SASL_LISTENER, "PLAINTEXT"),
            ("corelog.registry.ssl.client.aut", "required"),
        ] {
            let refusal = Config::from_overrides(&[(key, value)]).unwrap_err().to_string();
            assert!(refusal.contains(key), "{refusal}");
        }
    }

    #[test]
    fn any_key_of_its_own_turns_tls_on_and_client_certificates_are_not_inherited() {
        let tls = |keys: &[(&str, &str)]| RegistryConfig::of(&Config::from_overrides(keys).unwrap().settings).tls;
        assert!(tls(&[("corelog.admin.ssl.enable", "true")]).is_none());
        let own = tls(&[("corelog.registry.ssl.keystore.type", "PEM"), ("ssl.client.auth", "requested")]).unwrap();
        assert_eq!((own.text("ssl.keystore.type"), own.text("ssl.client.auth")), (Some("PEM"), Some("none")));
    }
}
