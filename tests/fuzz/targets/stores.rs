//! Key stores and certificates. The keys in `seeds/` protect nothing; their password is `secret`.

use corelog::security::tls::{CertificateInfo, Trust, parse_store};
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use std::sync::Arc;
use std::time::Duration;

const AUTHORITY: &[u8] = include_bytes!("../seeds/authority.der");
const CLIENT: &[u8] = include_bytes!("../seeds/client.der");

/// JKS, PKCS12 or PEM. Without the store's password its integrity is not checked, so the fuzzer reaches the entries.
pub fn stores(input: &[u8]) -> bool {
    let is_intact = parse_store(input, Some("secret"), None).is_ok();
    parse_store(input, None, Some("secret")).is_ok() || is_intact
}

pub fn store_seeds() -> Vec<Vec<u8>> {
    vec![
        include_bytes!("../seeds/store.jks").into(),
        include_bytes!("../seeds/store.p12").into(),
        include_bytes!("../seeds/store-legacy.p12").into(),
    ]
}

/// A certificate as the peer's, and as a trusted one: there no signature keeps the fuzzer from its extensions.
pub fn certificates(input: &[u8]) -> bool {
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_900_000_000));
    let host = ServerName::try_from("a.example.org").unwrap();
    for (trusted, own) in [(AUTHORITY, input), (input, CLIENT), (input, input)] {
        if let Ok(trust) = Trust::new(Some(vec![trusted.to_vec().into()]), &Arc::new(default_provider())) {
            let _ = trust.verify_client_cert(&own.into(), &[input.into()], now);
            let _ = trust.verify_server_cert(&own.into(), &[], &host, &[], now);
        }
    }
    CertificateInfo::of(input).map(|info| info.validity_warning(now.as_secs() as i64)).is_ok()
}

pub fn certificate_seeds() -> Vec<Vec<u8>> {
    vec![AUTHORITY.into(), CLIENT.into()]
}
