//! One URL of a registry, with its TLS settings and credentials.

use super::RegistryError;
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_config::SecuritySettings;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::time::Duration;
use zeroize::Zeroizing;

const PREFIX: &str = "schema.registry.";
/// Of one request.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Endpoint {
    /// Without credentials, so that messages can name it.
    pub url: String,
    pub agent: ureq::Agent,
    pub authorization: Option<Zeroizing<String>>,
}

impl Endpoint {
    pub fn new(url: &str, properties: &BTreeMap<String, String>) -> Result<Self, RegistryError> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (user_info, address) = rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address));
        let url = format!("{scheme}://{}", address.trim_end_matches('/'));
        if !["http", "https"].iter().any(|known| known.eq_ignore_ascii_case(scheme))
            || url.parse::<http::Uri>().is_err()
        {
            return Err(RegistryError::Failed("The schema registry's URL must look like http://host:8081".to_owned()));
        }
        let tls = properties.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value)));
        let agent = corelog_security::http::agent_with_pool(&url, &SecuritySettings::of_properties(tls), TIMEOUT, 1)
            .map_err(|error| RegistryError::Failed(format!("{PREFIX}ssl.*: {error}")))?;
        Ok(Self { url, agent, authorization: authorization(user_info, properties)? })
    }
}

fn authorization(
    in_url: Option<&str>,
    properties: &BTreeMap<String, String>,
) -> Result<Option<Zeroizing<String>>, RegistryError> {
    let given = |key: &str| {
        let value = properties.get(key).or_else(|| properties.get(&format!("{PREFIX}{key}")));
        value.map(|value| value.trim()).filter(|value| !value.is_empty())
    };
    for (key, known) in [
        ("basic.auth.credentials.source", &["URL", "USER_INFO"][..]),
        ("bearer.auth.credentials.source", &["STATIC_TOKEN"]),
    ] {
        if let Some(source) = given(key).filter(|source| !known.contains(source)) {
            return Err(RegistryError::Failed(format!("{key}={source} is not supported; use {}", known.join(" or "))));
        }
    }
    let in_url = in_url.map(|user_info| Zeroizing::new(percent_decode_str(user_info).collect::<Vec<u8>>()));
    let basic = given("basic.auth.user.info").map(str::as_bytes).or(in_url.as_deref().map(Vec::as_slice));
    let bearer = given("bearer.auth.token").map(|token| format!("Bearer {token}"));
    Ok(bearer.or_else(|| Some(format!("Basic {}", BASE64_STANDARD.encode(basic?)))).map(Zeroizing::new))
}
