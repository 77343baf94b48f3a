//! Tokens without a signature, for development (`OAuthBearerUnsecuredValidatorCallbackHandler`).

use super::Rejection;
use super::jwt::Jwt;
use crate::jaas::LoginModule;
use crate::sasl::Identity;
use corelog_base::TimestampMs;

const CLOCK_SKEW: &str = "unsecuredValidatorAllowableClockSkewMs";

pub struct UnsecuredValidator {
    principal_claim: String,
    scope_claim: String,
    required_scopes: Vec<String>,
    clock_skew_ms: i64,
}

impl UnsecuredValidator {
    pub(crate) fn new(module: &LoginModule) -> Result<Self, String> {
        let option =
            |name, default| module.option(name).map(str::trim).filter(|text| !text.is_empty()).unwrap_or(default);
        let skew = option(CLOCK_SKEW, "0").parse::<u32>();
        Ok(Self {
            principal_claim: option("unsecuredValidatorPrincipalClaimName", "sub").into(),
            scope_claim: option("unsecuredValidatorScopeClaimName", "scope").into(),
            required_scopes: option("unsecuredValidatorRequiredScope", "").split_whitespace().map(Into::into).collect(),
            clock_skew_ms: skew
                .map_err(|_| format!("the JAAS option {CLOCK_SKEW} must be a non-negative number"))?
                .into(),
        })
    }

    pub(super) fn validate(&self, jwt: &Jwt<'_>, now: TimestampMs) -> Result<Identity, Rejection> {
        if jwt.header["alg"] != "none" || !jwt.signature.is_empty() {
            return Err("the token is signed, and this listener is configured for unsecured tokens".into());
        }
        let name = jwt.name(&self.principal_claim)?;
        let expiry = jwt.expiry_ms(now.0 - self.clock_skew_ms)?;
        if jwt.time_ms("iat")? > Some(now.0 + self.clock_skew_ms) {
            return Err("the token was issued in the future".into());
        }
        let scopes = jwt.strings(&self.scope_claim);
        if let Some(missing) = self.required_scopes.iter().find(|wanted| !scopes.iter().any(|s| s.trim() == *wanted)) {
            let required_scope = Some(format!("[{}]", self.required_scopes.join(", ")));
            return Err(Rejection { reason: format!("the token lacks the scope {missing}"), required_scope });
        }
        Ok(Identity { expires: Some(TimestampMs(expiry)), ..Identity::user(name) })
    }
}
