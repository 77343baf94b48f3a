//! The keys of a key store, and which of them a handshake uses (Java's key manager).

use super::certificate;
use super::stores::{self, INLINE_KEY, KEY_STORE, KeyEntry};
use super::trust::has_name;
use crate::config::SecuritySettings;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

/// Signing keys, each with at least one certificate.
#[derive(Debug)]
pub struct Keys(pub Vec<Arc<CertifiedKey>>);

impl Keys {
    /// Reads the key store.
    pub fn load(settings: &SecuritySettings, provider: &CryptoProvider) -> Result<Self, String> {
        let source = if settings.text(KEY_STORE).is_some() { KEY_STORE } else { INLINE_KEY };
        let keys = stores::key_store(settings)?.into_iter().map(|entry| certified(entry, provider));
        keys.collect::<Result<_, _>>().map(Self).map_err(|e| settings.invalid(source, e))
    }

    fn signing_with<'a>(&'a self, schemes: &'a [SignatureScheme]) -> impl Iterator<Item = &'a Arc<CertifiedKey>> {
        self.0.iter().filter(|entry| entry.key.choose_scheme(schemes).is_some())
    }
}

fn certified(KeyEntry { key, chain }: KeyEntry, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let supported = "the private key must be RSA (2048 to 8192 bits), EC (P-256, P-384, P-521) or Ed25519";
    let key = provider.key_provider.load_private_key(key).map_err(|_| supported)?;
    // rustls has this check too, but not for certificates of X.509 version 1.
    let own = certificate::parse(chain.first().ok_or("a private key has no certificate")?)?;
    if key.public_key().is_some_and(|public| *public != *own.public_key().raw) {
        return Err("the private key does not belong to the first certificate of its chain".into());
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let usable = || self.signing_with(hello.signature_schemes());
        let host = hello.server_name().filter(|_| self.0.len() > 1).and_then(|host| ServerName::try_from(host).ok());
        let named = host.and_then(|host| usable().find(|entry| has_name(&entry.cert[0], &host).is_ok()));
        named.or_else(|| usable().next()).cloned()
    }
}

impl ResolvesClientCert for Keys {
    /// As Java's clients: no certificate is sent whose authority the server did not name.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |encoded: &[u8]| {
            certificate::parse(encoded)
                .is_ok_and(|one| [one.issuer(), one.subject()].iter().any(|name| authorities.contains(&name.as_raw())))
        };
        let mut usable = self.signing_with(schemes);
        usable.find(|entry| authorities.is_empty() || entry.cert.iter().any(|one| is_named(one))).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
