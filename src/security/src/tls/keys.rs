//! The keys of a key store, and which of them a handshake uses (Java's key manager).

use super::distinguished_name::Name;
use super::path::Certificate;
use super::signature::{self, PSS, Pss, SUPPORTED_KEYS};
use super::stores::{self, INLINE_KEY, KEY_STORE, KeyEntry};
use super::{certificate, der, host_name};
use corelog_config::SecuritySettings;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use std::sync::Arc;

/// Signing keys, each with at least one certificate.
#[derive(Debug)]
pub struct Keys(pub Vec<Arc<CertifiedKey>>);

impl Keys {
    /// Reads the key store.
    pub(crate) fn load(settings: &SecuritySettings, provider: &CryptoProvider) -> Result<Self, String> {
        let source = if settings.text(KEY_STORE).is_some() { KEY_STORE } else { INLINE_KEY };
        let keys = stores::key_store(settings)?.into_iter().map(|entry| certified(entry, provider));
        keys.collect::<Result<_, _>>().map(Self).map_err(|e| settings.invalid(source, e))
    }

    fn signing_with<'a>(&'a self, schemes: &'a [SignatureScheme]) -> impl Iterator<Item = &'a Arc<CertifiedKey>> {
        self.0.iter().filter(|entry| entry.key.choose_scheme(schemes).is_some())
    }
}

fn certified(KeyEntry { key, chain }: KeyEntry, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let own = certificate::parse(chain.first().ok_or("a private key has no certificate")?)
        .map_err(|error| error.to_string())?;
    let is_pss = signature::is_pss(own.public_key());
    let key = match &key {
        // rustls loads the RSA key inside, but not its PKCS#8 wrapper of type RSASSA-PSS.
        PrivateKeyDer::Pkcs8(wrapper) if is_pss => der::children(wrapper.secret_pkcs8_der())
            .and_then(|parts| Some(PrivateKeyDer::Pkcs1(parts.get(2)?.content.to_vec().into()))),
        _ => Some(key),
    };
    let key = key.and_then(|key| provider.key_provider.load_private_key(key).ok());
    let mut key = key.ok_or_else(|| format!("the private key must be {SUPPORTED_KEYS}"))?;
    // rustls has this check too, but not for certificates of X.509 version 1.
    let key_bits = |info: &[u8]| Some(der::children(info)?.get(1)?.content.to_vec());
    if key.public_key().is_some_and(|public| key_bits(&public) != key_bits(own.public_key().raw)) {
        return Err("the private key does not belong to the first certificate of its chain".into());
    }
    if is_pss {
        let hashes: Vec<_> = PSS.iter().filter(|pss| pss.suits(own.public_key())).collect();
        if hashes.is_empty() {
            return Err("an RSASSA-PSS key must allow SHA-256, SHA-384 or SHA-512 for both hash and mask".into());
        }
        key = Arc::new(PssKey { rsa: key, hashes });
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

/// A key of type RSASSA-PSS. It signs as any RSA key does, under other scheme numbers.
#[derive(Debug)]
struct PssKey {
    rsa: Arc<dyn SigningKey>,
    hashes: Vec<&'static Pss>,
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let pss = self.hashes.iter().find(|pss| offered.contains(&pss.scheme))?;
        Some(Box::new(PssSigner { rsa: self.rsa.choose_scheme(&[pss.rsa_scheme])?, scheme: pss.scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.rsa.algorithm()
    }
}

#[derive(Debug)]
struct PssSigner {
    rsa: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        self.rsa.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let usable = || self.signing_with(hello.signature_schemes());
        let host = hello.server_name().filter(|_| self.0.len() > 1).and_then(|host| ServerName::try_from(host).ok());
        let has_name = |own: &[u8], host| certificate::parse(own).is_ok_and(|own| host_name::check(&own, host).is_ok());
        let named = host.as_ref().and_then(|host| usable().find(|entry| has_name(&entry.cert[0], host)));
        named.or_else(|| usable().next()).cloned()
    }
}

impl ResolvesClientCert for Keys {
    /// As Java's clients: no certificate is sent whose authority the server did not name.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let names: Vec<_> = authorities.iter().filter_map(|encoded| Name::parse(encoded)).collect();
        let is_named = |encoded: &[u8]| {
            Certificate::parse(encoded).is_some_and(|one| names.contains(&one.issuer) || names.contains(&one.subject))
        };
        let mut usable = self.signing_with(schemes);
        usable.find(|entry| authorities.is_empty() || entry.cert.iter().any(|one| is_named(one))).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
