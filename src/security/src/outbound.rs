//! What a member presents and trusts when it connects to controllers and other brokers. As in Kafka, the keys are those
//! of the listener that it connects to. Shared by all cores, which look here once per connection.

use super::sasl_client::{Login, LoginConfigError};
use super::tls::{self, ClientTlsError};
use corelog_config::{Config, LiveSettings, SecurityProtocol, SecuritySettings};
use rustls::ClientConfig;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// Why this node could not connect to a listener of the other nodes.
#[derive(Debug, thiserror::Error)]
pub enum OutboundError {
    #[error("connections to listener {listener}: {source}")]
    Tls { listener: String, source: ClientTlsError },
    #[error("connections to listener {listener} with {mechanism_key}={mechanism}: {source}")]
    Login { listener: String, mechanism_key: &'static str, mechanism: String, source: LoginConfigError },
    #[error("{BROKER_MECHANISM}={mechanism} must be in sasl.enabled.mechanisms of listener {listener}")]
    MechanismNotEnabled { listener: String, mechanism: String },
}

/// Continues a sentence about a controller that answered CLUSTER_AUTHORIZATION_FAILED on a listener with this protocol.
/// After a login, only the controller knows the principal, because its mapping rules apply.
pub fn denial_advice(protocol: SecurityProtocol) -> &'static str {
    match protocol {
        SecurityProtocol::Plaintext => {
            "denies ClusterAction to User:ANONYMOUS, which is every node's principal on a PLAINTEXT controller \
             listener: give that listener SSL or SASL, and put the nodes' principals in super.users on all controllers"
        }
        _ => {
            "denies ClusterAction to this node's principal: add the principal, which that controller's log names, to \
             super.users on all controllers"
        }
    }
}

/// The credentials for one listener of the other nodes; by default PLAINTEXT.
#[derive(Default)]
pub struct Credentials {
    tls: Mutex<Option<Arc<ClientConfig>>>,
    login: Option<Arc<Login>>,
    is_login_running: AtomicBool,
}

/// The right to run a step of a login, which may wait for a KDC or a token endpoint and cannot be cancelled. There is one
/// at a time, so that an outage of theirs does not fill the blocking pool.
pub struct LoginTurn(Arc<Credentials>);

impl Credentials {
    fn load(
        live: &LiveSettings,
        listener: &str,
        protocol: SecurityProtocol,
        mechanism_key: &'static str,
    ) -> Result<Arc<Self>, OutboundError> {
        let settings = SecuritySettings::of_live_listener(live, listener);
        let tls = protocol.uses_tls().then(|| tls::client_config(&settings)).transpose();
        let tls = tls.map_err(|source| OutboundError::Tls { listener: listener.into(), source })?;
        let mechanism = live.settings.text(mechanism_key).unwrap_or_default();
        let login = protocol.uses_sasl().then(|| Login::of_listener(mechanism, listener, &settings)).transpose();
        let login = login.map_err(|source| OutboundError::Login {
            listener: listener.into(),
            mechanism_key,
            mechanism: mechanism.into(),
            source,
        })?;
        Ok(Arc::new(Self { tls: Mutex::new(tls), login: login.map(Arc::new), is_login_running: false.into() }))
    }

    /// `None` for a listener without TLS.
    pub fn tls(&self) -> Option<Arc<ClientConfig>> {
        lock(&self.tls).clone()
    }

    /// For the connections that are opened from now on.
    pub fn renew_tls(&self, config: Arc<ClientConfig>) {
        *lock(&self.tls) = Some(config);
    }

    /// `None` for a listener without SASL.
    pub fn login(&self) -> Option<Arc<Login>> {
        self.login.clone()
    }

    /// `None` while another connection has the turn.
    pub fn try_login_turn(self: &Arc<Self>) -> Option<LoginTurn> {
        (!self.is_login_running.swap(true, Ordering::Acquire)).then(|| LoginTurn(self.clone()))
    }
}

impl Drop for LoginTurn {
    fn drop(&mut self) {
        self.0.is_login_running.store(false, Ordering::Release);
    }
}

/// The credentials for both kinds of nodes.
#[derive(Default)]
pub struct Outbound {
    /// For the inter-broker listener. Its stores are renewed with those of this broker's own listener.
    pub brokers: Arc<Credentials>,
    /// For the controllers' listener.
    pub controllers: Arc<Credentials>,
    wanted: Mutex<Option<SecuritySettings>>,
    /// The settings and the fingerprint of the files that were last tried. Held while loading, so never by a core.
    tried: Mutex<Option<(SecuritySettings, Vec<u8>)>>,
}

impl Outbound {
    /// Reads stores and JAAS entries; nothing on a standalone node. The error names the key. Blocking.
    pub fn load(config: &Config, live: &LiveSettings) -> Result<Self, OutboundError> {
        let Some((controller_listener, controller_protocol)) = config.controller_listener() else {
            return Ok(Self::default());
        };
        let listener = &config.listeners.inter_broker;
        let protocol = config
            .listeners
            .protocol_of(listener)
            .filter(|_| config.is_member())
            .unwrap_or(SecurityProtocol::Plaintext);
        let mechanism = live.settings.text(BROKER_MECHANISM).unwrap_or_default();
        let enabled = SecuritySettings::of_live_listener(live, listener).list("sasl.enabled.mechanisms");
        if protocol.uses_sasl() && !enabled.iter().any(|name| name == mechanism) {
            return Err(OutboundError::MechanismNotEnabled { listener: listener.clone(), mechanism: mechanism.into() });
        }
        let wanted = Self::controller_tls_settings(config, live);
        Ok(Self {
            tried: Mutex::new(wanted.clone().map(with_fingerprint)),
            wanted: Mutex::new(wanted),
            brokers: Credentials::load(live, listener, protocol, BROKER_MECHANISM)?,
            controllers: Credentials::load(live, controller_listener, controller_protocol, CONTROLLER_MECHANISM)?,
        })
    }

    /// The `ssl.*` settings for the controllers' listener, where that uses TLS.
    pub fn controller_tls_settings(config: &Config, live: &LiveSettings) -> Option<SecuritySettings> {
        let (listener, _) = config.controller_listener().filter(|(_, protocol)| protocol.uses_tls())?;
        Some(SecuritySettings::of_live_listener(live, listener).only(|key| key.contains("ssl.")))
    }

    /// What the next [`Self::reload_controller_tls`] loads.
    pub fn configure(&self, config: &Config, live: &LiveSettings) {
        *lock(&self.wanted) = Self::controller_tls_settings(config, live);
    }

    /// `None` where neither settings nor files have changed. After an error the old stores stay in use. Blocking.
    pub fn reload_controller_tls(&self) -> Option<Result<(), ClientTlsError>> {
        let mut tried = lock(&self.tried);
        let wanted = lock(&self.wanted).clone()?;
        let source = with_fingerprint(wanted);
        if tried.as_ref() == Some(&source) {
            return None;
        }
        Some(tls::client_config(&tried.insert(source).0).map(|config| self.controllers.renew_tls(config)))
    }
}

fn with_fingerprint(settings: SecuritySettings) -> (SecuritySettings, Vec<u8>) {
    let fingerprint = tls::fingerprint(&settings);
    (settings, fingerprint)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_login_step_runs_at_a_time() {
        let credentials = Arc::<Credentials>::default();
        let turn = credentials.try_login_turn().unwrap();
        assert!(credentials.try_login_turn().is_none());
        drop(turn);
        assert!(credentials.try_login_turn().is_some());
    }
}
