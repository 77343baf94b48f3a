//! Delegation tokens (KIP-48). The metadata log holds no secret: a token's HMAC follows from its id and the broker's key.

use aws_lc_rs::hmac;
use corelog_base::TimestampMs;
use corelog_config::{SecuritySettings, ValueError};
use corelog_metadata::MetadataImage;
use corelog_protocol::Str;
use corelog_protocol::messages::DelegationTokenRecord;
use zeroize::Zeroizing;

/// So many tokens may exist at once.
const TOKENS_MAX: usize = 100_000;

/// The `delegation.token.*` keys of a broker that has a secret key.
pub struct TokenConfig {
    key: hmac::Key,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_ms_max: i64,
    /// `delegation.token.expiry.time.ms`: how long a token lives unless it is renewed.
    pub renew_period_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`.
    pub sweep_interval_ms: u64,
    /// So many tokens may exist at once.
    pub tokens_max: usize,
}

impl TokenConfig {
    /// `None` where tokens are disabled.
    pub fn load(settings: &SecuritySettings) -> Result<Option<Self>, ValueError> {
        let Some(secret) = settings.text("delegation.token.secret.key") else { return Ok(None) };
        Ok(Some(Self {
            key: hmac::Key::new(hmac::HMAC_SHA512, secret.as_bytes()),
            lifetime_ms_max: settings.number("delegation.token.max.lifetime.ms")?,
            renew_period_ms: settings.number("delegation.token.expiry.time.ms")?,
            sweep_interval_ms: settings.number("delegation.token.expiry.check.interval.ms")?,
            tokens_max: TOKENS_MAX,
        }))
    }

    /// A token's secret. In Base64 it is the SCRAM password.
    pub fn hmac(&self, token_id: &str) -> Zeroizing<Vec<u8>> {
        hmac::sign(&self.key, token_id.as_bytes()).as_ref().to_vec().into()
    }

    /// The id of the token with this HMAC. It computes one HMAC for each token, so it belongs on the blocking pool.
    pub fn find(&self, image: &MetadataImage, tag: &[u8]) -> Option<Str> {
        let mut ids = image.delegation_tokens().map(|token| &token.token_id);
        ids.find(|id| hmac::verify(&self.key, id.as_bytes(), tag).is_ok()).cloned()
    }
}

/// True where the token is no longer valid at `now`, though the sweep may not have removed it yet.
pub fn is_expired(token: &DelegationTokenRecord, now: TimestampMs) -> bool {
    token.expiration_timestamp.min(token.max_timestamp) < now.0
}

/// The type and the name of a principal as a token's record holds it.
pub fn split_principal(principal: &str) -> (&str, &str) {
    principal.split_once(':').unwrap_or(("", principal))
}
