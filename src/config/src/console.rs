//! `corelog.console.*`: whether the web console is served, and to whom (docs/operate/CONSOLE.md).

use super::admin_access::is_host_name;
use super::{AdminAccess, Listeners, Settings};

const LOGIN: &str = "corelog.console.login";
const LISTENER: &str = "corelog.console.sasl.listener";
const HOSTS: &str = "corelog.console.hosts";

/// How users log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleLogin {
    /// With their credentials for a SASL listener.
    Sasl,
    /// With a client certificate that the admin listener trusts.
    Certificate,
    /// With the admin listener's password, or its token where it has no password.
    Admin,
}

/// The console's keys.
#[derive(Clone, Debug)]
pub struct ConsoleConfig {
    /// `None` is `auto`: for this machine only.
    pub enabled: Option<bool>,
    /// Users can change what their ACLs allow.
    pub allows_changes: bool,
    /// `None` is `auto`.
    pub login: Option<ConsoleLogin>,
    /// The listener whose users log in.
    pub sasl_listener: Option<String>,
    /// Further names by which browsers reach the node.
    pub hosts: Vec<String>,
    /// For all searches of records together.
    pub search_bytes_per_second: u64,
}

impl ConsoleConfig {
    /// Reads the keys.
    pub fn of(settings: &Settings) -> Self {
        Self {
            enabled: settings.text("corelog.console.enable").and_then(|text| text.parse().ok()),
            allows_changes: settings.flag("corelog.console.allow.changes"),
            login: match settings.text(LOGIN) {
                Some("sasl") => Some(ConsoleLogin::Sasl),
                Some("certificate") => Some(ConsoleLogin::Certificate),
                Some("admin") => Some(ConsoleLogin::Admin),
                _ => None,
            },
            sasl_listener: settings.text(LISTENER).map(str::to_ascii_uppercase),
            hosts: settings.list(HOSTS).to_vec(),
            search_bytes_per_second: settings.number("corelog.console.search.bytes.per.second"),
        }
    }
}

/// Settings that cannot be honoured.
pub(super) fn refusals(settings: &Settings) -> Vec<String> {
    let (config, access) = (ConsoleConfig::of(settings), AdminAccess::of(settings));
    // Invalid listeners are reported where they are read.
    let Ok(listeners) = Listeners::read(settings) else { return Vec::new() };
    let sasl: Vec<_> = listeners.broker.iter().filter(|it| it.protocol.uses_sasl()).map(|it| &it.name).collect();
    let client_auth = access.tls.as_ref().and_then(|tls| tls.text("ssl.client.auth"));
    let missing = match config.login {
        Some(ConsoleLogin::Sasl) if sasl.is_empty() => Some("sasl needs a SASL_SSL or SASL_PLAINTEXT listener"),
        Some(ConsoleLogin::Certificate) if client_auth.is_none_or(|it| it.eq_ignore_ascii_case("none")) => {
            Some("certificate needs corelog.admin.ssl.client.auth=required or requested")
        }
        Some(ConsoleLogin::Admin) if access.basic.is_none() && access.token.is_none() => {
            Some("admin needs corelog.admin.password or corelog.admin.token")
        }
        _ => None,
    };
    let mut refusals = Vec::from_iter(missing.map(|why| format!("{LOGIN}={why}")));
    if let Some(name) = config.sasl_listener.filter(|name| !sasl.contains(&name)) {
        refusals.push(format!("{LISTENER}={name} does not name a SASL listener of this broker"));
    }
    for host in config.hosts.iter().filter(|host| !is_host_name(host)) {
        refusals.push(format!("{HOSTS} takes host names without a scheme, port or wildcard, not {host:?}"));
    }
    refusals
}
