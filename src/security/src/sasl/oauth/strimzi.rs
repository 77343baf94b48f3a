//! Tokens on a listener that names Strimzi's OAuth handler: its `oauth.*` options, over our own keys and signatures.

use super::claims::{GroupsClaim, InvalidClaimPath};
use super::jwt::Jwt;
use super::{KeySource, Rejection, key_source};
use crate::jaas::{JavaOptions, LoginModule};
use crate::sasl::Identity;
use corelog_base::{Now, TimestampMs};
use corelog_config::SecuritySettings;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

pub const VALIDATOR_HANDLER: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";
const LOGIN_HANDLER: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";
pub const LOGIN_KEY: &str = "sasl.login.callback.handler.class";

const JWKS: &str = "oauth.jwks.endpoint.uri";
const REFRESH: (&str, u32) = ("oauth.jwks.refresh.seconds", 300);
const EXPIRY: (&str, u32) = ("oauth.jwks.expiry.seconds", 360);
const ISSUER: &str = "oauth.valid.issuer.uri";
const CLIENT_ID: &str = "oauth.client.id";
const CHECKS_ISSUER: (&str, bool) = ("oauth.check.issuer", true);
const CHECKS_AUDIENCE: (&str, bool) = ("oauth.check.audience", false);
const CHECKS_TYPE: (&str, bool) = ("oauth.check.access.token.type", true);
/// A claim and its prefix. The first claim that a token has names the user.
const NAMES: [(&str, &str); 2] = [
    ("oauth.username.claim", "oauth.username.prefix"),
    ("oauth.fallback.username.claim", "oauth.fallback.username.prefix"),
];
const GROUPS: [&str; 2] = ["oauth.groups.claim", "oauth.groups.claim.delimiter"];
/// Without `oauth.`, these are Kafka's keys.
const TLS: [&str; 5] = [
    "oauth.ssl.endpoint.identification.algorithm",
    "oauth.ssl.truststore.certificates",
    "oauth.ssl.truststore.location",
    "oauth.ssl.truststore.password",
    "oauth.ssl.truststore.type",
];
/// Options that are accepted only with the value that describes corelog.
const FIXED: [(&str, bool); 6] = [
    ("oauth.access.token.is.jwt", true),
    ("oauth.enable.metrics", false),
    ("oauth.fail.fast", true),
    ("oauth.force.jsonpath.username.extraction", false),
    ("oauth.include.accept.header", true),
    ("oauth.jwks.ignore.key.use", false),
];
/// The broker's own login. Only the inter-broker listener has one, and there the login handler refuses the start.
const OF_LOGIN: [&str; 4] = ["oauth.audience", "oauth.client.secret", "oauth.scope", "oauth.token.endpoint.uri"];
/// Strimzi's other options, and what to do about each.
const REFUSED: [(&str, &str); 4] = [
    ("oauth.custom.claim.check", "admit users by ACLs instead"),
    (
        "oauth.introspection.endpoint.uri oauth.introspection.token.param.name oauth.userinfo.endpoint.uri \
         oauth.valid.token.type",
        "use signed tokens and oauth.jwks.endpoint.uri",
    ),
    (
        "oauth.server.bearer.token oauth.server.bearer.token.location",
        "the keys are fetched without a login, so use a public URL or a file: URL",
    ),
    (
        "oauth.config.id oauth.connect.timeout.seconds oauth.http.retries oauth.http.retry.pause.millis \
         oauth.jwks.refresh.min.pause.seconds oauth.read.timeout.seconds oauth.ssl.secure.random.implementation \
         oauth.tokens.not.jwt oauth.validation.skip.type.check",
        "remove it",
    ),
];
/// Strimzi does not look at `nbf`. This is Kafka's default skew.
const NOT_BEFORE_SKEW_MS: i64 = 30_000;

pub fn has_login_handler(settings: &SecuritySettings) -> bool {
    settings.text(LOGIN_KEY) == Some(LOGIN_HANDLER)
}

fn enforced() -> impl Iterator<Item = &'static str> {
    let plain = [JWKS, REFRESH.0, EXPIRY.0, ISSUER, CLIENT_ID, CHECKS_ISSUER.0, CHECKS_AUDIENCE.0, CHECKS_TYPE.0];
    plain
        .into_iter()
        .chain(NAMES.into_iter().flat_map(<[_; 2]>::from))
        .chain(GROUPS)
        .chain(TLS)
        .chain(FIXED.map(|(name, _)| name))
}

/// The `oauth.*` options of one listener. It has no debug output.
pub struct StrimziOptions {
    values: BTreeMap<String, Zeroizing<String>>,
    has_login_handler: bool,
}

impl StrimziOptions {
    /// As in Strimzi, a system property or an environment variable overrides the JAAS entry.
    pub fn of(
        settings: &SecuritySettings,
        module: &LoginModule,
        java: &JavaOptions,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Self {
        let own = module.options().filter(|(name, _)| name.starts_with("oauth."));
        let own = own.map(|(name, value)| (name, value.to_owned()));
        let known = enforced().chain(OF_LOGIN).chain(REFUSED.into_iter().flat_map(|(names, _)| names.split(' ')));
        let overrides = known.filter_map(|name| {
            let variable = || env(&name.to_ascii_uppercase().replace('.', "_")).or_else(|| env(name));
            Some((name, java.get(name).map(str::to_owned).or_else(variable)?))
        });
        let mut values = BTreeMap::from_iter(own.map(|(name, value)| (name.to_owned(), value.into())));
        values.extend(overrides.map(|(name, value)| (name.to_owned(), value.into())));
        Self { values, has_login_handler: has_login_handler(settings) }
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.as_str())
    }

    /// `None` for a value that is no boolean.
    fn flag(&self, (name, default): (&str, bool)) -> Option<bool> {
        match self.text(name).map(str::to_ascii_lowercase).as_deref() {
            None => Some(default),
            Some("true" | "yes" | "y" | "1") => Some(true),
            Some("false" | "no" | "n" | "0") => Some(false),
            Some(_) => None,
        }
    }

    fn seconds(&self, (name, default): (&str, u32)) -> Option<Duration> {
        let seconds = self.text(name).map_or(Some(default), |text| text.parse().ok().filter(|seconds| *seconds > 0));
        seconds.map(|seconds| Duration::from_secs(seconds.into()))
    }

    pub(crate) fn groups_claim(&self) -> Result<Option<GroupsClaim>, InvalidClaimPath> {
        let [claim, delimiter] = GROUPS;
        self.text(claim).map(|path| GroupsClaim::new(claim, path, self.text(delimiter))).transpose()
    }

    /// All that is wrong or would not be enforced, a sentence each. None quotes a value.
    pub fn refusals(&self) -> Vec<String> {
        let is_accepted =
            |name: &str| enforced().any(|known| known == name) || (self.has_login_handler && OF_LOGIN.contains(&name));
        let mut found = Vec::new();
        for name in self.values.keys().filter(|name| !is_accepted(name)) {
            let listed = REFUSED.into_iter().find(|(names, _)| names.split(' ').any(|known| known == name));
            let advice = listed.map_or("remove it", |(_, advice)| advice);
            found.push(format!("corelog does not enforce {}: {advice}", name.escape_debug()));
        }
        for (name, only) in FIXED.into_iter().filter(|fixed| self.flag(*fixed) != Some(fixed.1)) {
            found.push(format!("corelog supports only {name}={only}: remove the option"));
        }
        for flag in [CHECKS_ISSUER, CHECKS_AUDIENCE, CHECKS_TYPE].into_iter().filter(|it| self.flag(*it).is_none()) {
            found.push(format!("{} must be true or false", flag.0));
        }
        if self.seconds(REFRESH).zip(self.seconds(EXPIRY)).is_none_or(|(refresh, expiry)| refresh >= expiry) {
            found.push(format!("{} must be a positive number below {}", REFRESH.0, EXPIRY.0));
        }
        for (claim, _) in NAMES {
            if self.text(claim).is_some_and(|name| name.trim().is_empty() || name.trim().starts_with('[')) {
                found.push(format!("{claim} must name a top-level claim: corelog does not evaluate JSONPath"));
            }
        }
        found.extend(self.groups_claim().err().map(|error| error.to_string()));
        let is_set = |name| self.text(name).is_some();
        let [(claim, prefix), (fallback, fallback_prefix)] = NAMES;
        let needs = [
            (true, JWKS, "to verify signatures"),
            (self.flag(CHECKS_ISSUER) == Some(true), ISSUER, "unless oauth.check.issuer is false"),
            (self.flag(CHECKS_AUDIENCE) == Some(true), CLIENT_ID, "for oauth.check.audience"),
            (is_set(prefix) || is_set(fallback), claim, "for a prefix or a fallback"),
            (is_set(fallback_prefix), fallback, "for its prefix"),
        ];
        let missing = needs.into_iter().filter(|(is_needed, name, _)| *is_needed && !is_set(name));
        found.extend(missing.map(|(_, name, why)| format!("{name} must be set, {why}")));
        found
    }
}

pub struct StrimziValidator {
    pub source: Arc<KeySource>,
    key_lifetime: Duration,
    issuer: Option<String>,
    audience: Option<String>,
    checks_type: bool,
    /// As [`NAMES`].
    names: Vec<(String, String)>,
}

impl StrimziValidator {
    pub(crate) fn new(options: &StrimziOptions, java: &JavaOptions) -> Result<Self, String> {
        let refusals = options.refusals();
        if !refusals.is_empty() {
            return Err(refusals.join("; "));
        }
        let text = |name| options.text(name).map(str::to_owned);
        let refresh_ms = options.seconds(REFRESH).unwrap_or_default().as_millis().to_string();
        let source = SecuritySettings::of_properties([
            (key_source::URL, options.text(JWKS).unwrap_or_default()),
            ("sasl.oauthbearer.jwks.endpoint.refresh.ms", &refresh_ms),
        ]);
        let tls = TLS.into_iter().filter_map(|name| Some((name.strip_prefix("oauth.")?, options.text(name)?)));
        let name = |(claim, prefix)| Some((text(claim)?.trim().to_owned(), text(prefix).unwrap_or_default()));
        let names = Vec::from_iter(NAMES.into_iter().filter_map(name));
        Ok(Self {
            source: Arc::new(KeySource::new(&source, &Vec::from_iter(tls), java)?),
            key_lifetime: options.seconds(EXPIRY).unwrap_or_default(),
            issuer: text(ISSUER),
            audience: text(CLIENT_ID).filter(|_| options.flag(CHECKS_AUDIENCE) == Some(true)),
            checks_type: options.flag(CHECKS_TYPE) == Some(true),
            names: if names.is_empty() { vec![("sub".into(), String::new())] } else { names },
        })
    }

    pub(crate) fn prefixes_all_names(&self) -> bool {
        self.names.iter().all(|(_, prefix)| !prefix.is_empty())
    }

    pub(super) fn has_expired_keys(&self, now: Now) -> bool {
        self.source.read_at().is_none_or(|at| now.mono > at.plus(self.key_lifetime))
    }

    pub(super) fn validate(&self, jwt: &Jwt<'_>, now: Now) -> Result<Identity, Rejection> {
        if self.has_expired_keys(now) {
            return Err(format!("the signing keys could not be read for {}", EXPIRY.0).into());
        }
        self.source.keys().verify(jwt)?;
        let (claims, expiry) = (&jwt.claims, jwt.expiry_ms(now.wall.0)?);
        if jwt.time_ms("nbf")? > Some(now.wall.0 + NOT_BEFORE_SKEW_MS) {
            return Err("the token is not valid yet".into());
        }
        if self.issuer.as_ref().is_some_and(|issuer| claims["iss"] != *issuer) {
            return Err(format!("the token's issuer {} is not {ISSUER}", claims["iss"]).into());
        }
        if self.checks_type && claims.get("typ").or(claims.get("token_type")).is_none_or(|kind| kind != "Bearer") {
            return Err(format!("the token's typ claim is not Bearer, which {} asks for", CHECKS_TYPE.0).into());
        }
        if self.audience.as_ref().is_some_and(|audience| !jwt.strings("aud").contains(&audience.as_str())) {
            return Err(format!("the token's audience {} is not {CLIENT_ID}", claims["aud"]).into());
        }
        let is_present = |value: &Value| value != "";
        let named = self.names.iter().find(|(claim, _)| claims.get(claim).is_some_and(is_present));
        let (claim, prefix) = named.ok_or("the token has no claim that names a user")?;
        let name = format!("{prefix}{}", jwt.name(claim)?);
        Ok(Identity { expires: Some(TimestampMs(expiry)), ..Identity::user(&name) })
    }
}
