//! Loading the listeners' certificates, renewing them while the broker runs, and warning before they expire.

use crate::shard::{Shard, SharedServices};
use corelog_config::LiveSettings;
use corelog_ring::{clock, runtime};
use corelog_security::tls::{ClientTlsError, ListenerTlsError, ServerTls, TlsListeners};
use std::rc::Rc;
use std::time::Duration;

const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_secs(3600);
/// A trust store may hold hundreds of old certificates.
const EXPIRY_WARNINGS_MAX: usize = 10;

/// All stores that cannot be loaded, a line each.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct CertificateErrors(Vec<CertificateError>);

#[derive(Debug, thiserror::Error)]
enum CertificateError {
    #[error(transparent)]
    Listener(ListenerTlsError),
    #[error("connections to the controllers: {0}")]
    Controllers(#[source] ClientTlsError),
}

/// Loads the stores at the start, and watches them from then on.
pub async fn load_certificates(shard: &Rc<Shard>) -> Result<(), CertificateErrors> {
    let errors = load_changed_stores(shard).await;
    if !errors.is_empty() {
        return Err(CertificateErrors(errors));
    }
    let config = &shard.shared.config;
    let unused = ["ssl.keystore.location", "ssl.keystore.key"].into_iter().find(|key| config.settings.is_given(key));
    if let Some(key) = unused.filter(|_| {
        !shard.is_controller()
            && !config.services_use_tls()
            && shard.shared.outbound.controllers.tls().is_none()
            && !config.listeners.broker.iter().any(|one| one.protocol.uses_tls())
    }) {
        tracing::warn!("{key} is set, but no listener is SSL or SASL_SSL: clients connect without encryption");
    }
    if uses_tls(&shard.shared) {
        runtime::spawn_background(watch_stores(shard.clone())).detach();
        runtime::spawn_background(watch_expiry(shard.clone())).detach();
    }
    Ok(())
}

fn uses_tls(shared: &SharedServices) -> bool {
    !shared.tls.all().is_empty() || shared.outbound.controllers.tls().is_some()
}

pub(in crate::shard) fn configure_tls(shard: &Rc<Shard>, live: &LiveSettings) {
    shard.shared.tls.configure(TlsListeners::settings(&shard.shared.config.listeners, live));
    shard.shared.outbound.configure(&shard.shared.config, live);
    // A member learns of the change from the metadata log, possibly after the request was answered.
    if (shard.is_member() || shard.is_controller()) && uses_tls(&shard.shared) {
        let shard = shard.clone();
        runtime::spawn(async move { reload_certificates(&shard).await }).detach();
    }
}

/// New connections use the stores as they are now.
pub async fn reload_certificates(shard: &Shard) {
    for why in load_changed_stores(shard).await {
        tracing::warn!("{why}; the previous certificates stay in use");
    }
}

/// Returns what went wrong.
async fn load_changed_stores(shard: &Shard) -> Vec<CertificateError> {
    let shared = shard.shared.clone();
    let (outcomes, of_controllers) =
        runtime::blocking(move || (shared.tls.reload(), shared.outbound.reload_controller_tls())).await;
    if of_controllers == Some(Ok(())) {
        tracing::info!("connections to the controllers: loaded the changed stores");
    }
    for listener in outcomes.iter().flatten() {
        let Some(tls) = shard.shared.tls.get(listener) else { continue };
        if let Some(client) = &tls.client {
            shard.shared.outbound.brokers.renew_tls(client.clone());
        }
        for own in tls.chains.iter().filter_map(|chain| chain.first()) {
            tracing::info!(%listener, "listener {listener}: loaded the certificate {:?}", own.subject);
        }
        tls.warnings.iter().for_each(|warning| tracing::warn!(%listener, "listener {listener}: {warning}"));
        warn_of_expiry(listener, &tls);
    }
    let of_controllers = of_controllers.and_then(Result::err).map(CertificateError::Controllers);
    outcomes.into_iter().filter_map(Result::err).map(CertificateError::Listener).chain(of_controllers).collect()
}

async fn watch_stores(shard: Rc<Shard>) {
    let interval = Duration::from_millis(shard.shared.config.settings.number("corelog.ssl.reload.interval.ms"));
    while !interval.is_zero() && !shard.is_stopping() {
        runtime::sleep(interval).await;
        reload_certificates(&shard).await;
    }
}

async fn watch_expiry(shard: Rc<Shard>) {
    while !shard.is_stopping() {
        runtime::sleep(EXPIRY_WARNING_INTERVAL).await;
        shard.shared.tls.all().iter().for_each(|(listener, tls)| warn_of_expiry(listener, tls));
    }
}

fn warn_of_expiry(listener: &str, tls: &ServerTls) {
    let now = clock::now().wall.0 / 1000;
    let certificates = tls.chains.iter().flatten().chain(&tls.trusted);
    for warning in certificates.filter_map(|one| one.validity_warning(now)).take(EXPIRY_WARNINGS_MAX) {
        tracing::warn!(%listener, "listener {listener}: {warning}");
    }
}
