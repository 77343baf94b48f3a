//! The side that connects.

use super::keys::Keys;
use super::stores;
use super::suites::Suites;
use super::trust::Trust;
use crate::config::SecuritySettings;
use rustls::ClientConfig;
use std::sync::Arc;

const HOST_NAME_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// By the `ssl.*` keys of Kafka's clients. Without a trust store, the system's authorities are trusted.
pub fn client_config(settings: &SecuritySettings) -> Result<Arc<ClientConfig>, String> {
    let Suites { provider, versions, .. } = Suites::of(settings)?;
    let keys = Keys::load(settings, &provider)?;
    let mut trust = Trust::new(stores::trust_store(settings)?, &provider)?;
    trust.checks_host_name = match settings.text(HOST_NAME_CHECK) {
        None => false,
        Some(text) if text.eq_ignore_ascii_case("https") => true,
        Some(_) => return Err(settings.invalid(HOST_NAME_CHECK, "it must be https or empty")),
    };
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
    let builder = builder.map_err(|e| e.to_string())?.dangerous().with_custom_certificate_verifier(Arc::new(trust));
    Ok(Arc::new(builder.with_client_cert_resolver(Arc::new(keys))))
}
