//! A JSON Web Token in compact form (RFC 7519), taken apart and not yet trusted.

use super::json;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

pub(super) struct Jwt<'a> {
    pub(super) header: Value,
    pub(super) claims: Value,
    /// What the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part| json::parse(&base64url(part)?).ok().filter(Value::is_object);
        Some(Self { header: object(header)?, claims: object(claims)?, signed, signature: base64url(signature)? })
    }

    /// A claim that is a time in seconds, in milliseconds.
    pub(super) fn time_ms(&self, claim: &str) -> Result<Option<i64>, String> {
        match (&self.claims[claim], self.claims[claim].as_f64()) {
            (Value::Null, _) => Ok(None),
            (_, Some(seconds)) if seconds >= 0.0 => Ok(Some((seconds * 1000.0).round() as i64)),
            _ => Err(format!("the token's {claim} claim is not a time")),
        }
    }

    /// The `exp` claim, which must lie after `earliest_ms` and not before `iat`.
    pub(super) fn expiry_ms(&self, earliest_ms: i64) -> Result<i64, String> {
        match self.time_ms("exp")? {
            None => Err("the token has no exp claim".into()),
            Some(expiry) if expiry <= earliest_ms => Err("the token has expired".into()),
            Some(expiry) if self.time_ms("iat")? > Some(expiry) => Err("the token expires before it was issued".into()),
            Some(expiry) => Ok(expiry),
        }
    }

    /// A claim that must be a string and not blank.
    pub(super) fn name(&self, claim: &str) -> Result<&str, String> {
        let name = self.claims[claim].as_str().filter(|name| !name.trim().is_empty());
        name.ok_or_else(|| format!("the token's {claim} claim holds no name"))
    }

    /// A claim that is one string or a list of strings.
    pub(super) fn strings(&self, claim: &str) -> Vec<&str> {
        match &self.claims[claim] {
            Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
            other => other.as_str().into_iter().collect(),
        }
    }
}

/// With or without padding.
pub(super) fn base64url(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
