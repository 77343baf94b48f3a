//! Loading the listeners' certificates, renewing them while the broker runs, and warning before they expire.

use crate::shard::Shard;
use corelog_config::LiveSettings;
use corelog_ring::runtime;
use corelog_security::tls::{ServerTls, TlsListeners};
use std::rc::Rc;
use std::time::Duration;

const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_secs(3600);
/// A trust store may hold hundreds of old certificates.
const EXPIRY_WARNINGS_MAX: usize = 10;

impl Shard {
    /// Loads the stores at the start, and watches them from then on.
    pub async fn load_certificates(self: &Rc<Self>) -> Result<(), String> {
        let errors = self.load_changed_stores().await;
        if !errors.is_empty() {
            return Err(errors.join("\n"));
        }
        let config = &self.shared.config;
        let unused =
            ["ssl.keystore.location", "ssl.keystore.key"].into_iter().find(|key| config.settings.is_given(key));
        if let Some(key) = unused.filter(|_| {
            !self.is_controller()
                && self.shared.outbound.controllers.tls().is_none()
                && !config.listeners.broker.iter().any(|one| one.protocol.uses_tls())
        }) {
            tracing::warn!("{key} is set, but no listener is SSL or SASL_SSL: clients connect without encryption");
        }
        if self.uses_tls() {
            runtime::spawn_background(self.clone().watch_stores()).detach();
            runtime::spawn_background(self.clone().watch_expiry()).detach();
        }
        Ok(())
    }

    fn uses_tls(&self) -> bool {
        !self.shared.tls.all().is_empty() || self.shared.outbound.controllers.tls().is_some()
    }

    pub(in crate::shard) fn configure_tls(self: &Rc<Self>, live: &LiveSettings) {
        self.shared.tls.configure(TlsListeners::settings(&self.shared.config.listeners, live));
        self.shared.outbound.configure(&self.shared.config, live);
        // A member learns of the change from the metadata log, possibly after the request was answered.
        if (self.is_member() || self.is_controller()) && self.uses_tls() {
            let shard = self.clone();
            runtime::spawn(async move { shard.reload_certificates().await }).detach();
        }
    }

    /// New connections use the stores as they are now.
    pub async fn reload_certificates(&self) {
        for why in self.load_changed_stores().await {
            tracing::warn!("{why}; the previous certificates stay in use");
        }
    }

    /// Returns what went wrong.
    async fn load_changed_stores(&self) -> Vec<String> {
        let shared = self.shared.clone();
        let (outcomes, of_controllers) =
            runtime::blocking(move || (shared.tls.reload(), shared.outbound.reload_controller_tls())).await;
        if of_controllers == Some(Ok(())) {
            tracing::info!("connections to the controllers: loaded the changed stores");
        }
        for listener in outcomes.iter().flatten() {
            let Some(tls) = self.shared.tls.get(listener) else { continue };
            if let Some(client) = &tls.client {
                self.shared.outbound.brokers.renew_tls(client.clone());
            }
            for own in tls.chains.iter().filter_map(|chain| chain.first()) {
                tracing::info!(%listener, "listener {listener}: loaded the certificate {:?}", own.subject);
            }
            tls.warnings.iter().for_each(|warning| tracing::warn!(%listener, "listener {listener}: {warning}"));
            self.warn_of_expiry(listener, &tls);
        }
        let of_controllers =
            of_controllers.and_then(Result::err).map(|why| format!("connections to the controllers: {why}"));
        outcomes.into_iter().filter_map(Result::err).map(|error| error.to_string()).chain(of_controllers).collect()
    }

    async fn watch_stores(self: Rc<Self>) {
        let interval = Duration::from_millis(self.shared.config.settings.number("corelog.ssl.reload.interval.ms"));
        while !interval.is_zero() && !self.is_stopping() {
            runtime::sleep(interval).await;
            self.reload_certificates().await;
        }
    }

    async fn watch_expiry(self: Rc<Self>) {
        while !self.is_stopping() {
            runtime::sleep(EXPIRY_WARNING_INTERVAL).await;
            self.shared.tls.all().iter().for_each(|(listener, tls)| self.warn_of_expiry(listener, tls));
        }
    }

    fn warn_of_expiry(&self, listener: &str, tls: &ServerTls) {
        let now = self.now().wall.0 / 1000;
        let certificates = tls.chains.iter().flatten().chain(&tls.trusted);
        for warning in certificates.filter_map(|one| one.validity_warning(now)).take(EXPIRY_WARNINGS_MAX) {
            tracing::warn!(%listener, "listener {listener}: {warning}");
        }
    }
}
