//! Changes to ACLs, SCRAM users and delegation tokens.

use super::changes::{Changes, Codes};
use aws_lc_rs::digest::{SHA256, digest};
use corelog_protocol::messages::*;
use corelog_security::acl::{Operation, PatternType, Permission, ResourceType};
use serde_json::json;

const REFUSED_RENEWERS_MAX: usize = 100;
const TOKEN: &str = "DELEGATION_TOKEN";

/// Requests and responses have the same fields in different types.
macro_rules! add_acl {
    ($out:expr, $acl:expr, $pattern_type:ident, $error_code:expr) => {{
        let details = json!({
            "pattern_type": PatternType::from_code($acl.$pattern_type).map(PatternType::name),
            "principal": &*$acl.principal,
            "host": &*$acl.host,
            "operation": Operation::from_code($acl.operation).map(Operation::name),
            "permission": Permission::from_code($acl.permission_type).map(Permission::name),
        });
        $out.add(resource_type($acl.resource_type), &$acl.resource_name, $error_code, details);
    }};
}

fn resource_type(code: i8) -> &'static str {
    ResourceType::from_code(code).map_or("UNKNOWN", ResourceType::name)
}

pub fn create_acls(out: &mut Changes, request: &CreateAclsRequest, response: &CreateAclsResponse) {
    for (acl, result) in request.creations.iter().zip(&response.results) {
        add_acl!(out, acl, resource_pattern_type, result.error_code);
    }
}

pub fn delete_acls(out: &mut Changes, request: &DeleteAclsRequest, response: &DeleteAclsResponse) {
    for (filter, result) in request.filters.iter().zip(&response.filter_results) {
        if result.error_code != 0 {
            let name = filter.resource_name_filter.as_deref().unwrap_or_default();
            out.add(resource_type(filter.resource_type_filter), name, result.error_code, json!({}));
        }
        for acl in &result.matching_acls {
            add_acl!(out, acl, pattern_type, acl.error_code);
        }
    }
}

pub fn alter_credentials(
    out: &mut Changes,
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
    digest(&SHA256, hmac).as_ref().iter().take(bytes).map(|byte| format!("{byte:02x}")).collect()
}

pub fn create_token(
    out: &mut Changes,
    request: &CreateDelegationTokenRequest,
    response: &CreateDelegationTokenResponse,
) {
    // A token that was created has few. A refused request may name any number.
    let named = if response.error_code == 0 { request.renewers.len() } else { REFUSED_RENEWERS_MAX };
    let renewers = request.renewers.iter().take(named).map(|it| format!("{}:{}", it.principal_type, it.principal_name));
    let details = json!({
        "token_id": &*response.token_id,
        "owner": format!("{}:{}", response.principal_type, response.principal_name),
        "renewers": renewers.collect::<Vec<_>>(),
        "expiry_ms": response.expiry_timestamp_ms,
    });
    out.add(TOKEN, &fingerprint(&response.hmac), response.error_code, details);
}

pub fn renew_token(out: &mut Changes, request: &RenewDelegationTokenRequest, response: &RenewDelegationTokenResponse) {
    let details = json!({ "expiry_ms": response.expiry_timestamp_ms });
    out.add(TOKEN, &fingerprint(&request.hmac), response.error_code, details);
}

pub fn expire_token(
    out: &mut Changes,
    request: &ExpireDelegationTokenRequest,
    response: &ExpireDelegationTokenResponse,
) {
    let details = json!({ "expiry_ms": response.expiry_timestamp_ms });
    out.add(TOKEN, &fingerprint(&request.hmac), response.error_code, details);
}
