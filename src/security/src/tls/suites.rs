//! Protocol versions and cipher suites by Java's names.

use corelog_config::SecuritySettings;
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

const PROTOCOLS: &str = "ssl.enabled.protocols";
const CIPHER_SUITES: &str = "ssl.cipher.suites";
const MANAGERS: &[&str] = &["SunX509", "NewSunX509", "PKIX", "SunPKIX", "X509", "X.509"];

/// Keys that choose among Java's built-in implementations, all of which mean the same here.
const BUILT_IN: &[(&str, &[&str])] = &[
    ("ssl.protocol", &["TLSv1.3", "TLSv1.2", "TLS", "SSL"]),
    ("ssl.keymanager.algorithm", MANAGERS),
    ("ssl.trustmanager.algorithm", MANAGERS),
];

/// What may be negotiated.
pub struct Suites {
    pub provider: Arc<CryptoProvider>,
    pub versions: Vec<&'static SupportedProtocolVersion>,
    /// About what is configured and not offered.
    pub warnings: Vec<String>,
}

impl Suites {
    /// Never offers more than the settings allow; fails where nothing is left.
    pub(crate) fn of(settings: &SecuritySettings) -> Result<Self, String> {
        for (key, known) in BUILT_IN {
            if settings.text(key).is_some_and(|text| !known.iter().any(|name| name.eq_ignore_ascii_case(text))) {
                return Err(settings.invalid(key, format!("it must be one of {}", known.join(", "))));
            }
        }
        let (mut provider, mut warnings) = (super::cipher::provider(), Vec::new());
        let known = [("TLSv1.3".to_owned(), &TLS13), ("TLSv1.2".to_owned(), &TLS12)];
        let mut versions = choose(settings, PROTOCOLS, &known, &mut warnings)?;
        let known: Vec<_> = provider.cipher_suites.iter().map(|suite| (java_name(suite), *suite)).collect();
        provider.cipher_suites = choose(settings, CIPHER_SUITES, &known, &mut warnings)?;
        versions.retain(|version| provider.cipher_suites.iter().any(|suite| suite.version() == *version));
        if versions.is_empty() {
            let reason = format!("none of them works with a protocol of {}", settings.name(PROTOCOLS));
            return Err(settings.invalid(CIPHER_SUITES, reason));
        }
        Ok(Self { provider: Arc::new(provider), versions, warnings })
    }
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Those of `known` that the list `key` names, in its order; all where it is empty.
fn choose<T: Copy>(
    settings: &SecuritySettings,
    key: &str,
    known: &[(String, T)],
    warnings: &mut Vec<String>,
) -> Result<Vec<T>, String> {
    let mut names = settings.list(key);
    if names.is_empty() {
        return Ok(known.iter().map(|(_, value)| *value).collect());
    }
    let find =
        |name: &String| known.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, value)| *value);
    let chosen: Vec<T> = names.iter().filter_map(find).collect();
    if chosen.is_empty() {
        let known: Vec<_> = known.iter().map(|(name, _)| name.as_str()).collect();
        return Err(settings.invalid(key, format!("corelog supports {}", known.join(", "))));
    }
    names.retain(|name| find(name).is_none());
    if !names.is_empty() {
        warnings.push(format!("{}: ignoring unsupported values: {}", settings.name(key), names.join(", ")));
    }
    Ok(chosen)
}
