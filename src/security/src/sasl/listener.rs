//! From the `sasl.*` keys to the mechanisms of each listener (`SaslChannelBuilder`).

use super::oauth::strimzi::{self, StrimziOptions, StrimziValidator};
use super::oauth::{ISSUER, OAuthBearer, SignedValidator, TokenUsers, UnsecuredValidator, Validator};
use super::plain::Plain;
use super::scram::Scram;
use super::{KeySource, Mechanism};
use crate::delegation_token::TokenConfig;
use crate::jaas::{self, JavaOptions, LoginModule};
use crate::kerberos;
use crate::scram;
use corelog_config::{Listeners, LiveSettings, SecuritySettings, ValueError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const MECHANISMS: &str = "sasl.enabled.mechanisms";
const HANDLER: &str = "sasl.server.callback.handler.class";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const KAFKA_PACKAGE: &str = "org.apache.kafka.common.security.";
const NO_JAVA: &str =
    "corelog cannot load Java classes and supports only Apache Kafka's built-in ones for this mechanism";

/// Callback handlers, below [`KAFKA_PACKAGE`]. The `secured` package is that of Kafka 3.
const SIGNED_HANDLERS: [&str; 2] =
    ["oauthbearer.OAuthBearerValidatorCallbackHandler", "oauthbearer.secured.OAuthBearerValidatorCallbackHandler"];
const UNSECURED_HANDLER: &str = "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler";
const SCRAM_HANDLER: &str = "scram.internals.ScramServerCallbackHandler";

/// A mechanism, and the classes that Apache Kafka has for it.
struct Supported {
    name: &'static str,
    module: &'static str,
    handlers: &'static [&'static str],
}

const SUPPORTED: [Supported; 5] = [
    Supported { name: "PLAIN", module: jaas::PLAIN_MODULE, handlers: &["plain.internals.PlainServerCallbackHandler"] },
    Supported { name: "SCRAM-SHA-256", module: jaas::SCRAM_MODULE, handlers: &[SCRAM_HANDLER] },
    Supported { name: "SCRAM-SHA-512", module: jaas::SCRAM_MODULE, handlers: &[SCRAM_HANDLER] },
    Supported {
        name: "OAUTHBEARER",
        module: jaas::OAUTHBEARER_MODULE,
        handlers: &[SIGNED_HANDLERS[0], SIGNED_HANDLERS[1], UNSECURED_HANDLER],
    },
    Supported { name: "GSSAPI", module: jaas::KERBEROS_MODULE, handlers: &["authenticator.SaslServerCallbackHandler"] },
];

impl Supported {
    fn named(name: &str, settings: &SecuritySettings) -> Result<&'static Self, String> {
        SUPPORTED.iter().find(|supported| supported.name == name).ok_or_else(|| {
            let all = SUPPORTED.map(|supported| supported.name).join(", ");
            settings.invalid(MECHANISMS, format!("{name} is not one of {all}"))
        })
    }
}

/// SASL as the broker was started with it.
#[derive(Default)]
pub struct SaslConfig {
    listeners: BTreeMap<String, Arc<SaslListener>>,
    /// `None` where delegation tokens are disabled.
    pub tokens: Option<Arc<TokenConfig>>,
    /// The JWKS of all listeners.
    pub key_sources: Vec<Arc<KeySource>>,
    /// The listeners on which a token can name any user.
    pub unprefixed_token_listeners: Vec<String>,
    /// To be logged at the start.
    pub warnings: Vec<String>,
}

/// SASL on one listener.
pub struct SaslListener {
    pub(super) enabled: Vec<Enabled>,
    /// `sasl.server.max.receive.size`.
    pub frame_bytes_max: i32,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
}

#[derive(Clone)]
pub(super) struct Enabled {
    pub(super) name: &'static str,
    pub(super) mechanism: Arc<dyn Mechanism>,
    /// `connections.max.reauth.ms`, where it is positive.
    pub(super) session_ms_max: Option<i64>,
}

impl SaslListener {
    /// The names of its mechanisms.
    pub fn mechanisms(&self) -> impl Iterator<Item = &'static str> {
        self.enabled.iter().map(|enabled| enabled.name)
    }
}

/// Why the broker's SASL settings cannot be used. The message names the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslConfigError {
    #[error(transparent)]
    DelegationTokens(ValueError),
    #[error("SASL on the listener {listener}: {reason}")]
    Listener { listener: String, reason: String },
}

impl SaslConfig {
    /// Reads the keys and the files they name, but no JWKS; blocks. The error names the key.
    pub fn load(listeners: &Listeners, live: &LiveSettings, java: &JavaOptions) -> Result<Self, SaslConfigError> {
        let tokens = TokenConfig::load(&SecuritySettings::of_listener(&live.settings, ""))
            .map_err(SaslConfigError::DelegationTokens)?;
        let mut config = Self { tokens: tokens.map(Arc::new), ..Self::default() };
        for listener in listeners.broker.iter().filter(|listener| listener.protocol.uses_sasl()) {
            let name = &listener.name;
            if !config.listeners.contains_key(name) {
                let settings = SecuritySettings::of_live_listener(live, name);
                let loaded =
                    check_strimzi_is_static(&settings, live).and_then(|()| config.load_listener(name, &settings, java));
                let loaded = loaded.map_err(|reason| SaslConfigError::Listener { listener: name.clone(), reason })?;
                config.listeners.insert(name.clone(), Arc::new(loaded));
            }
        }
        Ok(config)
    }

    /// `None` for a listener without SASL.
    pub fn listener(&self, name: &str) -> Option<&Arc<SaslListener>> {
        self.listeners.get(name)
    }

    fn load_listener(
        &mut self,
        listener: &str,
        settings: &SecuritySettings,
        java: &JavaOptions,
    ) -> Result<SaslListener, String> {
        let mut enabled: Vec<Enabled> = Vec::new();
        for name in settings.list(MECHANISMS) {
            let supported = Supported::named(&name, settings)?;
            if enabled.iter().all(|other| other.name != name) {
                let settings = settings.of_mechanism(&name);
                enabled.push(Enabled {
                    name: supported.name,
                    mechanism: self.load_mechanism(listener, supported, &settings, java)?,
                    session_ms_max: Some(
                        settings.number("connections.max.reauth.ms").map_err(|error| error.to_string())?,
                    )
                    .filter(|ms| *ms > 0),
                });
            }
        }
        if enabled.is_empty() {
            return Err(settings.invalid(MECHANISMS, "no SASL mechanisms are enabled"));
        }
        Ok(SaslListener {
            enabled,
            frame_bytes_max: settings.number("sasl.server.max.receive.size").map_err(|error| error.to_string())?,
            failure_delay: Duration::from_millis(
                settings.number("connection.failed.authentication.delay.ms").map_err(|error| error.to_string())?,
            ),
        })
    }

    fn load_mechanism(
        &mut self,
        listener: &str,
        supported: &Supported,
        settings: &SecuritySettings,
        java: &JavaOptions,
    ) -> Result<Arc<dyn Mechanism>, String> {
        let name = supported.name;
        let modules = jaas::server_modules(settings, listener, name, java)?;
        check_classes(supported, settings, &modules)?;
        let own_module = || {
            let own = modules.iter().find(|module| module.class == supported.module);
            own.ok_or_else(|| format!("the JAAS configuration of {name} has no {}", supported.module))
        };
        if let Some(hash) = scram::Mechanism::named(name) {
            return Ok(Arc::new(Scram { hash, tokens: self.tokens.clone() }));
        }
        match name {
            "PLAIN" => Ok(Arc::new(Plain::new(&modules))),
            "OAUTHBEARER" => Ok(Arc::new(self.load_oauth(listener, settings, own_module()?, java)?)),
            _ => kerberos::load(settings, own_module()?, java),
        }
    }

    fn load_oauth(
        &mut self,
        listener: &str,
        settings: &SecuritySettings,
        module: &LoginModule,
        java: &JavaOptions,
    ) -> Result<OAuthBearer, String> {
        let mut users = TokenUsers::of(settings).map_err(|error| error.to_string())?;
        let validator = if names_strimzi(settings) {
            let options = StrimziOptions::of(settings, module, java, &|name| std::env::var(name).ok());
            let validator = StrimziValidator::new(&options, java)?;
            self.key_sources.push(validator.source.clone());
            users.groups = options.groups_claim().map_err(|error| error.to_string())?.or(users.groups);
            Validator::Strimzi(validator)
        } else if names_signed(settings) && settings.is_prefixed(HANDLER) {
            let validator = SignedValidator::new(settings, module, java)?;
            self.warnings.extend(validator.warnings().map(|warning| format!("listener {listener}: {warning}")));
            self.key_sources.push(validator.source.clone());
            Validator::Signed(validator)
        } else {
            self.warnings.push(format!(
                "listener {listener} accepts unsecured OAUTHBEARER tokens: anybody can log in as any user"
            ));
            Validator::Unsecured(UnsecuredValidator::new(module)?)
        };
        if users.prefix.is_empty() && !matches!(&validator, Validator::Strimzi(it) if it.prefixes_all_names()) {
            self.unprefixed_token_listeners.push(listener.into());
        }
        Ok(OAuthBearer { validator, users })
    }
}

/// The mechanisms, classes and options of a listener that would refuse the start, a sentence each. It reads no key
/// store, and asks no provider. `env` has the node's environment variables.
pub fn unsupported(
    listener: &str,
    settings: &SecuritySettings,
    java: &JavaOptions,
    env: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let of_mechanism = |name: String| {
        let (supported, settings) = (Supported::named(&name, settings)?, settings.of_mechanism(&name));
        let modules = jaas::server_modules(&settings, listener, &name, java)?;
        let mut found = Vec::from_iter(check_classes(supported, &settings, &modules).err());
        for module in modules.iter().filter(|it| it.class == jaas::OAUTHBEARER_MODULE && names_strimzi(&settings)) {
            found.extend(StrimziOptions::of(&settings, module, java, env).refusals());
        }
        Ok(found)
    };
    settings.list(MECHANISMS).into_iter().flat_map(|name| of_mechanism(name).unwrap_or_else(|why| vec![why])).collect()
}

/// OAUTHBEARER would admit tokens that the operator's provider has not issued, and nothing says that this is intended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnverifiedTokens {
    #[error(
        "OAUTHBEARER would accept tokens of any issuer, such as another tenant of your provider. Set `{ISSUER}=URL` to \
         the iss claim of your tokens. To accept any issuer, set `{ANY_ISSUER}=true`"
    )]
    AnyIssuer,
    #[error(
        "OAUTHBEARER would accept unsecured tokens, with which anybody logs in as any user. To verify signatures, set \
         `{prefix}{HANDLER}={KAFKA_PACKAGE}{signed}`. For tests, set \
         `{prefix}{HANDLER}={KAFKA_PACKAGE}{UNSECURED_HANDLER}`",
        signed = SIGNED_HANDLERS[0]
    )]
    Unsigned { prefix: String },
}

/// `settings` are those of `listener`. Strimzi's handler checks its own options. Reads the JAAS file.
pub fn unverified_tokens(listener: &str, settings: &SecuritySettings, java: &JavaOptions) -> Option<UnverifiedTokens> {
    const NAME: &str = "OAUTHBEARER";
    const JWKS: &str = "sasl.oauthbearer.jwks.endpoint.url";
    let is_enabled = settings.list(MECHANISMS).iter().any(|name| name == NAME);
    let settings = &settings.of_mechanism(NAME);
    let has_jwks = settings.text(JWKS).is_some();
    let names_unsecured = kafkas_handler(settings) == Some(UNSECURED_HANDLER);
    if !is_enabled || names_unsecured {
        return None;
    }
    if settings.is_prefixed(HANDLER) && settings.text(HANDLER).is_some() {
        let checks_issuer = settings.text(ISSUER).is_some() || settings.flag(ANY_ISSUER);
        return (names_signed(settings) && has_jwks && !checks_issuer).then_some(UnverifiedTokens::AnyIssuer);
    }
    // Files for signed tokens often have an unsecuredLogin option, which is only for the broker's own login. Their
    // keys may have a wrong prefix.
    let handler = format!("oauthbearer.{HANDLER}");
    let signed_keys = [JWKS, ISSUER, "sasl.oauthbearer.expected.audience", &handler];
    let modules = jaas::server_modules(settings, listener, NAME, java).ok()?;
    let module = modules.iter().find(|module| module.class == jaas::OAUTHBEARER_MODULE)?;
    let has_strimzi_options = module.options().any(|(name, _)| name.starts_with("oauth."));
    let expects_signed = has_strimzi_options || signed_keys.iter().any(|key| settings.is_set_anywhere(key));
    let deliberate = if expects_signed { "unsecuredValidator" } else { "unsecured" };
    let is_deliberate = module.options().any(|(name, _)| name.starts_with(deliberate)) && !names_signed(settings);
    let prefix = format!("listener.name.{}.oauthbearer.", listener.to_ascii_lowercase());
    (!is_deliberate).then_some(UnverifiedTokens::Unsigned { prefix })
}

/// Below [`KAFKA_PACKAGE`].
fn kafkas_handler(settings: &SecuritySettings) -> Option<&str> {
    settings.text(HANDLER)?.strip_prefix(KAFKA_PACKAGE)
}

fn names_signed(settings: &SecuritySettings) -> bool {
    kafkas_handler(settings).is_some_and(|class| SIGNED_HANDLERS.contains(&class))
}

/// `settings` are those of a mechanism.
fn names_strimzi(settings: &SecuritySettings) -> bool {
    settings.is_prefixed(HANDLER) && settings.text(HANDLER) == Some(strimzi::VALIDATOR_HANDLER)
}

/// Strimzi's handler has its URL in the JAAS entry, and no request may make the broker fetch a URL of the client's choice.
fn check_strimzi_is_static(listener: &SecuritySettings, live: &LiveSettings) -> Result<(), String> {
    let settings = listener.of_mechanism("OAUTHBEARER");
    let is_dynamic = |name: &&str| [true, false].into_iter().any(|for_all| live.set_for(for_all).contains_key(*name));
    match [HANDLER, "sasl.jaas.config"].map(|key| settings.name(key)).into_iter().find(is_dynamic) {
        Some(name) if names_strimzi(&settings) => {
            Err(format!("{name} cannot be set dynamically with Strimzi's OAuth handler"))
        }
        _ => Ok(()),
    }
}

/// A class that is not Kafka's own may keep somebody out whom corelog would let in.
fn check_classes(supported: &Supported, settings: &SecuritySettings, modules: &[LoginModule]) -> Result<(), String> {
    if let Some(foreign) = modules.iter().find(|module| SUPPORTED.iter().all(|known| known.module != module.class)) {
        let (name, class) = (supported.name, foreign.class.escape_debug());
        return Err(format!("the JAAS configuration (sasl.jaas.config) of {name} names {class}: {NO_JAVA}"));
    }
    let uses_strimzi = supported.name == "OAUTHBEARER" && names_strimzi(settings);
    for key in [HANDLER, "sasl.login.class", strimzi::LOGIN_KEY, "sasl.client.callback.handler.class"] {
        if uses_strimzi && (key == HANDLER || (key == strimzi::LOGIN_KEY && strimzi::has_login_handler(settings))) {
            continue;
        }
        // Without the mechanism's prefix Kafka ignores the handler, so it may be another mechanism's.
        let fits = |class: &str| key != HANDLER || !settings.is_prefixed(key) || supported.handlers.contains(&class);
        if settings.text(key).is_some_and(|class| !class.strip_prefix(KAFKA_PACKAGE).is_some_and(fits)) {
            return Err(settings.invalid(key, NO_JAVA));
        }
    }
    Ok(())
}
