//! OAUTHBEARER (RFC 7628; KIP-255, KIP-768).

mod claims;
mod json;
mod jwks;
mod jwt;
mod key_source;
mod signed;
pub(super) mod strimzi;
mod unsecured;

pub use claims::PREFIX_KEY as TOKEN_PREFIX_KEY;
pub(super) use claims::TokenUsers;
pub use key_source::{JwksError, KeySource};
pub(super) use signed::{ISSUER, SignedValidator};
pub(super) use unsecured::UnsecuredValidator;

use super::{Exchange, Failure, Mechanism, Step, StepContext, gs2};
use jwt::Jwt;
use std::sync::Arc;

pub(super) struct OAuthBearer {
    pub validator: Validator,
    pub users: TokenUsers,
}

/// How a listener validates tokens.
pub(super) enum Validator {
    Signed(SignedValidator),
    Strimzi(strimzi::StrimziValidator),
    Unsecured(UnsecuredValidator),
}

/// Why a token is not accepted.
struct Rejection {
    reason: String,
    /// The scopes that are required, where the token lacks one.
    required_scope: Option<String>,
}

impl<T: Into<String>> From<T> for Rejection {
    fn from(reason: T) -> Self {
        Self { reason: reason.into(), required_scope: None }
    }
}

impl Rejection {
    fn into_step(self) -> Step {
        let status = match self.required_scope.map(serde_json::Value::String) {
            Some(scope) => format!(r#"{{"status":"insufficient_scope", "scope":{scope}}}"#),
            None => r#"{"status":"invalid_token"}"#.to_owned(),
        };
        Step::ErrorChallenge(
            status.clone().into_bytes(),
            Failure { reason: self.reason, message: Some(status), user: None },
        )
    }
}

struct OAuthExchange {
    mechanism: Arc<OAuthBearer>,
    has_reloaded: bool,
}

impl Mechanism for OAuthBearer {
    fn start(self: Arc<Self>) -> Box<dyn Exchange> {
        Box::new(OAuthExchange { mechanism: self, has_reloaded: false })
    }
}

impl Exchange for OAuthExchange {
    /// Parsing what an unknown client sent and verifying its signature can take milliseconds.
    fn blocks(&self) -> bool {
        true
    }

    fn step(&mut self, message: &[u8], context: &StepContext) -> Result<Step, Failure> {
        let (authorization_id, token) = parse_initial_response(message)
            .ok_or_else(|| Failure::invalid_credentials("malformed OAUTHBEARER client first message"))?;
        let (OAuthBearer { validator, users }, jwt) = (&*self.mechanism, Jwt::parse(token));
        let has_expired_keys = matches!(validator, Validator::Strimzi(it) if it.has_expired_keys(context.now));
        let validated = match (&jwt, validator) {
            (None, _) => Err("the token is not a JWT, or has a claim or header parameter twice".into()),
            (
                Some(jwt),
                Validator::Signed(SignedValidator { source, .. })
                | Validator::Strimzi(strimzi::StrimziValidator { source, .. }),
            ) if !self.has_reloaded && (has_expired_keys || source.needs_reload(jwt)) => {
                self.has_reloaded = true;
                return Ok(Step::ReloadKeys(source.clone()));
            }
            (Some(jwt), Validator::Strimzi(strimzi)) => strimzi.validate(jwt, context.now),
            (Some(jwt), Validator::Signed(signed)) => signed.validate(jwt, context.now.wall),
            (Some(jwt), Validator::Unsecured(unsecured)) => unsecured.validate(jwt, context.now.wall),
        };
        let mut identity = match validated {
            Ok(identity) => identity,
            Err(rejection) => return Ok(rejection.into_step()),
        };
        let name = identity.principal.name();
        if !authorization_id.is_empty() && authorization_id != name {
            let message = format!(
                "Authentication failed: Client requested an authorization id ({authorization_id:.256}) that is different \
                 from the token's principal name ({name:.256})"
            );
            return Err(Failure::with_message(message).of_user(name));
        }
        if let Some(jwt) = &jwt {
            identity.principal = users.principal(name, jwt);
        }
        Ok(Step::Complete { response: Some(Vec::new()), identity })
    }
}

/// The authorization id and the token. Extensions (KIP-342) must be well-formed; Kafka's validators accept any.
fn parse_initial_response(message: &[u8]) -> Option<(String, &str)> {
    let (authorization_id, rest) = gs2::split_header(message)?;
    let mut auth = None;
    for pair in rest.strip_prefix('\u{1}')?.strip_suffix("\u{1}\u{1}")?.split('\u{1}') {
        let (key, value) = pair.split_once('=').filter(|(key, value)| !key.is_empty() && !value.is_empty())?;
        let is_text = |byte: u8| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte);
        if !key.bytes().all(|byte| byte.is_ascii_alphabetic()) || !value.bytes().all(is_text) {
            return None;
        }
        if key == "auth" {
            auth = Some(value);
        }
    }
    let (scheme, token) = auth?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| (authorization_id, token.trim_start_matches(' ')))
}
