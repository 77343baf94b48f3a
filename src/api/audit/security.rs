//! Changes to ACLs, SCRAM users and delegation tokens.

use super::changes::{Changes, Codes};
use crate::protocol::messages::*;
use serde_json::json;
use sha2::{Digest, Sha256};

const TOKEN: &str = "DELEGATION_TOKEN";

pub fn alter_credentials(
    out: &mut Changes<'_>,
    request: &AlterUserScramCredentialsRequest,
    response: &AlterUserScramCredentialsResponse,
) {
    let codes = Codes::new(0, response.results.iter().map(|it| (&*it.user, it.error_code)));
    let deleted = request.deletions.iter().map(|it| ("DELETE", &*it.name, it.mechanism));
    let set = request.upsertions.iter().map(|it| ("SET", &*it.name, it.mechanism));
    for (operation, user, mechanism) in deleted.chain(set) {
        let mechanism = match mechanism {
            1 => "SCRAM-SHA-256",
            2 => "SCRAM-SHA-512",
            _ => "UNKNOWN",
        };
        out.add("USER", user, codes.of(user), json!({ "operation": operation, "mechanism": mechanism }));
    }
}

/// Renewals name a token by its HMAC, which is its password. A short hash of it ties a token's lines together.
fn fingerprint(hmac: &[u8]) -> String {
    let bytes = if hmac.is_empty() { 0 } else { 8 };
    Sha256::digest(hmac).iter().take(bytes).map(|byte| format!("{byte:02x}")).collect()
}

pub fn create_token(
    out: &mut Changes<'_>,
    request: &CreateDelegationTokenRequest,
    response: &CreateDelegationTokenResponse,
) {
    let renewers = request.renewers.iter().map(|it| format!("{}:{}", it.principal_type, it.principal_name));
    let details = json!({
        "token_id": &*response.token_id,
        "owner": format!("{}:{}", response.principal_type, response.principal_name),
        "renewers": renewers.collect::<Vec<_>>(),
        "expiry_ms": response.expiry_timestamp_ms,
    });
    out.add(TOKEN, &fingerprint(&response.hmac), response.error_code, details);
}

pub fn renew_token(
    out: &mut Changes<'_>,
    request: &RenewDelegationTokenRequest,
    response: &RenewDelegationTokenResponse,
) {
    let details = json!({ "expiry_ms": response.expiry_timestamp_ms });
    out.add(TOKEN, &fingerprint(&request.hmac), response.error_code, details);
}

pub fn expire_token(
    out: &mut Changes<'_>,
    request: &ExpireDelegationTokenRequest,
    response: &ExpireDelegationTokenResponse,
) {
    let details = json!({ "expiry_ms": response.expiry_timestamp_ms });
    out.add(TOKEN, &fingerprint(&request.hmac), response.error_code, details);
}
