//! Creating, renewing and expiring delegation tokens (`DelegationTokenControlManager`; KIP-48, KIP-373).

use crate::controller::Decision;
use corelog_base::{ErrorCode, TimestampMs, Uuid};
use corelog_metadata::{MetadataImage, MetadataRecord};
use corelog_protocol::messages::{DelegationTokenRecord, RemoveDelegationTokenRecord};
use corelog_security::Principal;
use corelog_security::delegation_token::{TokenConfig, is_expired};

/// The first `metadata.version` whose log may hold tokens: 3.6-IV2.
const METADATA_VERSION_MIN: i16 = 14;
/// Tokens that one sweep removes.
const SWEPT_MAX: usize = 1000;
/// Every user may create tokens, so the size of one is bounded: its owner and its renewers together.
const PRINCIPALS_BYTES_MAX: usize = 16 << 10;
/// All tokens together may have so many bytes of principals for each token that is allowed.
const AVERAGE_BYTES_MAX: usize = 320;
/// What a principal takes in memory beside its text.
const PRINCIPAL_OVERHEAD_BYTES: usize = 64;

/// A token that is asked for.
pub struct NewToken {
    /// Whom it logs in as.
    pub owner: Principal,
    /// Who asks.
    pub requester: Principal,
    /// Who may renew and expire it beside the owner.
    pub renewers: Vec<Principal>,
    /// The broker's maximum where it is not positive.
    pub lifetime_ms_max: i64,
}

/// A change of a token's expiry time, with its period in milliseconds from now.
#[derive(Clone, Copy, Debug)]
pub enum ExpiryChange {
    /// At most `delegation.token.expiry.time.ms`, which a period that is not positive stands for.
    Renew(i64),
    /// A negative period removes the token.
    Expire(i64),
}

/// Creates a token; the answer is its record.
pub fn create(
    image: &MetadataImage,
    config: &TokenConfig,
    new: &NewToken,
    id: Uuid,
    now: TimestampMs,
) -> Decision<Result<DelegationTokenRecord, ErrorCode>> {
    if image.metadata_version() < METADATA_VERSION_MIN {
        return Decision::unchanged(Err(ErrorCode::UnsupportedVersion));
    }
    let bytes: usize = new.renewers.iter().chain([&new.owner]).map(|principal| principal.as_str().len()).sum();
    let stored = image.delegation_tokens().flat_map(|token| token.renewers.iter().chain([&token.owner]));
    let stored_bytes: usize = stored.map(|principal| principal.as_bytes().len() + PRINCIPAL_OVERHEAD_BYTES).sum();
    if bytes > PRINCIPALS_BYTES_MAX
        || image.delegation_tokens().count() >= config.tokens_max
        || stored_bytes > config.tokens_max.saturating_mul(AVERAGE_BYTES_MAX).max(PRINCIPALS_BYTES_MAX)
    {
        return Decision::unchanged(Err(ErrorCode::PolicyViolation));
    }
    let max_timestamp = now.0.saturating_add(capped(new.lifetime_ms_max, config.lifetime_ms_max));
    let token = DelegationTokenRecord {
        owner: new.owner.as_str().into(),
        requester: new.requester.as_str().into(),
        renewers: new.renewers.iter().map(|renewer| renewer.as_str().into()).collect(),
        issue_timestamp: now.0,
        max_timestamp,
        expiration_timestamp: max_timestamp.min(now.0.saturating_add(config.renew_period_ms)),
        token_id: id.to_string().into(),
    };
    Decision { records: vec![MetadataRecord::DelegationToken(token.clone())], response: Ok(token) }
}

/// Renews or expires a token; the answer is its new expiry time. `token_id` is `None` for an HMAC of no token.
pub fn change_expiry(
    image: &MetadataImage,
    config: &TokenConfig,
    token_id: Option<&str>,
    requester: &Principal,
    change: ExpiryChange,
    now: TimestampMs,
) -> Decision<Result<i64, ErrorCode>> {
    let refused = |error| Decision::unchanged(Err(error));
    if image.metadata_version() < METADATA_VERSION_MIN {
        return refused(ErrorCode::UnsupportedVersion);
    }
    let Some(token) = token_id.and_then(|id| image.delegation_token(id)) else {
        return refused(ErrorCode::DelegationTokenNotFound);
    };
    let is_allowed = token.renewers.iter().chain([&token.owner]).any(|allowed| allowed == requester.as_str());
    // The order of the errors is Kafka's.
    let period_ms = match change {
        ExpiryChange::Renew(_) if is_expired(token, now) => return refused(ErrorCode::DelegationTokenExpired),
        _ if !is_allowed => return refused(ErrorCode::DelegationTokenOwnerMismatch),
        ExpiryChange::Renew(period_ms) => capped(period_ms, config.renew_period_ms),
        ExpiryChange::Expire(..0) => return Decision { records: vec![removal(token)], response: Ok(now.0) },
        ExpiryChange::Expire(_) if is_expired(token, now) => return refused(ErrorCode::DelegationTokenExpired),
        ExpiryChange::Expire(period_ms) => period_ms,
    };
    let expiration_timestamp = token.max_timestamp.min(now.0.saturating_add(period_ms));
    let changed = DelegationTokenRecord { expiration_timestamp, ..token.clone() };
    Decision { records: vec![MetadataRecord::DelegationToken(changed)], response: Ok(expiration_timestamp) }
}

/// Removes expired tokens, a bounded number at once; the answer is how many.
pub fn sweep(image: &MetadataImage, now: TimestampMs) -> Decision<usize> {
    let expired = image.delegation_tokens().filter(|token| is_expired(token, now));
    let records: Vec<_> = expired.take(SWEPT_MAX).map(removal).collect();
    Decision { response: records.len(), records }
}

fn capped(asked_ms: i64, max_ms: i64) -> i64 {
    if asked_ms > 0 { asked_ms.min(max_ms) } else { max_ms }
}

fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord { token_id: token.token_id.clone() })
}

#[cfg(test)]
mod tests;
