//! `corelog.admin.*`: TLS and credentials of the admin listener.

use super::security::SecuritySettings;
use super::settings::Settings;
use super::table::Table;

const PREFIX: &str = "corelog.admin.";
const TLS: &str = "corelog.admin.ssl.enable";
const TOKEN: &str = "corelog.admin.token";
const USER: &str = "corelog.admin.user";
const PASSWORD: &str = "corelog.admin.password";
const HOSTS: &str = "corelog.admin.hosts";

/// Who may use the admin listener. Has no debug output.
pub struct AdminAccess<'a> {
    /// `corelog.admin.token`.
    pub token: Option<&'a str>,
    /// `corelog.admin.user` and `corelog.admin.password`.
    pub basic: Option<(&'a str, &'a str)>,
    /// `corelog.admin.health.public`.
    pub health_is_public: bool,
    /// `corelog.admin.hosts`.
    pub hosts: &'a [String],
    /// `corelog.admin.ssl.*` over the broker's `ssl.*`; `None` without TLS.
    pub tls: Option<SecuritySettings>,
}

impl<'a> AdminAccess<'a> {
    /// Reads the keys.
    pub fn of(settings: &'a Settings) -> Self {
        let has_own_keys = settings.unknown.keys().any(|name| is_tls_key(name));
        let uses_tls = settings.flag(TLS) || (has_own_keys && !settings.is_given(TLS));
        // What Kafka's clients have to present is not asked of Prometheus.
        let applies = |name: &str| is_tls_key(name) || (name.starts_with("ssl.") && name != "ssl.client.auth");
        let tls = || SecuritySettings::of_listener(settings, "").with_prefix(PREFIX.into()).only(applies);
        Self {
            token: settings.text(TOKEN),
            basic: settings.text(USER).zip(settings.text(PASSWORD)),
            health_is_public: settings.flag("corelog.admin.health.public"),
            hosts: settings.list(HOSTS),
            tls: uses_tls.then(tls),
        }
    }
}

/// True for `corelog.admin.` and one of Kafka's `ssl.*` keys.
pub(super) fn is_tls_key(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|key| key.starts_with("ssl.") && Table::broker().get(key).is_some())
}

pub(super) fn is_host_name(host: &str) -> bool {
    host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

/// Refuses settings that would leave the listener more open than they look, such as a token from an unset variable.
pub(super) fn check(settings: &Settings) -> Result<(), Vec<String>> {
    let access = AdminAccess::of(settings);
    let is_empty = |key: &&str| settings.is_given(key) && settings.text(key).is_none();
    let empty = [TOKEN, USER, PASSWORD].into_iter().filter(is_empty);
    let mut refusals: Vec<_> = empty.map(|key| format!("{key} is empty: give it a value, or remove it")).collect();
    if settings.is_given(USER) && !settings.is_given(PASSWORD) {
        refusals.push(format!("{USER} is set without {PASSWORD}"));
    }
    if access.token.is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
        refusals.push(format!("{TOKEN} must be printable ASCII without spaces: it is sent in an HTTP header"));
    }
    let unknown = settings.unknown.keys().filter(|name| name.starts_with("corelog.admin.ssl.") && !is_tls_key(name));
    refusals.extend(unknown.map(|name| format!("{name} is unknown: one of Kafka's ssl.* keys must follow {PREFIX}")));
    for host in access.hosts.iter().filter(|host| *host != "*" && !is_host_name(host)) {
        refusals.push(format!("{HOSTS} takes * alone, or host names without a scheme or port, not {host:?}"));
    }
    refusals.extend(super::console::refusals(settings));
    if refusals.is_empty() { Ok(()) } else { Err(refusals) }
}
