use super::oauth::log_in;
use super::*;
use crate::sasl::oauth::strimzi::VALIDATOR_HANDLER;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use corelog_config::SecuritySettings;
use serde_json::{Value, json};

const JAAS: &str = "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config";
const LOGIN: (&str, &str) = (
    "listener.name.sasl_plaintext.oauthbearer.sasl.login.callback.handler.class",
    "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler",
);

fn entry(url: &str, options: &str) -> String {
    let module = jaas::OAUTHBEARER_MODULE;
    format!(r#"{module} required oauth.jwks.endpoint.uri="{url}" oauth.valid.issuer.uri="us" {options};"#)
}

fn keys(entry: &str) -> Vec<(&str, &str)> {
    vec![
        ("listeners", "SASL_PLAINTEXT://localhost:0"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class", VALIDATOR_HANDLER),
        (JAAS, entry),
    ]
}

fn load(keys: &[(&str, &str)], dynamic: &[(&str, &str)]) -> Result<SaslConfig, String> {
    let config = Config::from_overrides(keys).unwrap();
    let dynamic = dynamic.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let live = LiveSettings::new(&config, &dynamic, &BTreeMap::new());
    SaslConfig::load(&config.listeners, &live, &JavaOptions::default()).map_err(|error| error.to_string())
}

/// Who logs in at `now_ms` with a valid token that has these further claims. A null removes a claim.
fn user_at(now_ms: i64, signer: u8, options: &str, changes: Value) -> Option<String> {
    let key = |seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key(1).public_key())});
    std::fs::write(&file, json!({"keys": [jwk]}).to_string()).unwrap();
    let sasl = load(&keys(&entry(&format!("file:{}", file.path().display()), options)), &[]).unwrap();
    let mut claims = json!({"sub": "s", "iss": "us", "typ": "Bearer", "aud": "other", "exp": now_ms / 1000 + 1});
    let all = claims.as_object_mut().unwrap();
    all.extend(changes.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    let signed = [json!({"alg": "EdDSA"}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    let token = format!("{signed}.{}", BASE64.encode(key(signer).sign(signed.as_bytes())));
    Some(log_in(sasl.listener("SASL_PLAINTEXT")?, token.as_bytes(), now_ms)?.principal.name().to_owned())
}

#[test]
fn each_option_is_enforced() {
    let audience = r#"oauth.check.audience="true" oauth.client.id="kafka""#;
    let names = r#"oauth.username.claim="name" oauth.username.prefix="u-"
        oauth.fallback.username.claim="client" oauth.fallback.username.prefix="c-""#;
    for (options, changes, user) in [
        ("", json!({}), Some("s")),
        (r#"unsecuredLoginStringClaim_sub="x""#, json!({"iss": "them"}), None),
        (r#"oauth.check.issuer="false""#, json!({"iss": "them"}), None),
        ("", json!({"exp": 1}), None),
        ("", json!({"exp": null}), None),
        ("", json!({"nbf": 40, "exp": 50}), None),
        ("", json!({"typ": "ID"}), None),
        ("", json!({"typ": null}), None),
        ("", json!({"typ": null, "token_type": "Bearer"}), Some("s")),
        (r#"oauth.check.access.token.type="no""#, json!({"typ": null}), Some("s")),
        (audience, json!({}), None),
        (audience, json!({"aud": ["other", "kafka"]}), Some("s")),
        (names, json!({"name": "a", "client": "b"}), Some("u-a")),
        (names, json!({"name": "", "client": "b"}), Some("c-b")),
        (names, json!({"name": 7, "client": "b"}), None),
        (names, json!({}), None),
    ] {
        assert_eq!(user_at(1000, 1, options, changes.clone()).as_deref(), user, "{options} {changes}");
    }
    assert_eq!(user_at(1000, 2, "", json!({})), None);
}

#[test]
fn keys_that_cannot_be_refreshed_expire() {
    let now_ms = (corelog_ring::clock::mono().0 / 1_000_000) as i64;
    assert_eq!(user_at(now_ms + 300_000, 1, "", json!({})).as_deref(), Some("s"));
    assert_eq!(user_at(now_ms + 3_600_000, 1, "", json!({})), None);
}

#[test]
fn an_option_that_is_not_enforced_refuses_the_start() {
    for (name, value) in [
        ("oauth.custom.claim.check", "secret"),
        ("oauth.introspection.endpoint.uri", "secret"),
        ("oauth.of.a.later.release", "secret"),
        ("oauth.client.secret", "secret"),
        ("oauth.access.token.is.jwt", "false"),
        ("oauth.check.audience", "true"),
        ("oauth.check.issuer", "secret"),
        ("oauth.jwks.refresh.seconds", "400"),
        ("oauth.username.claim", "['a'].['b']"),
    ] {
        let error = load(&keys(&entry("file:/keys", &format!(r#"{name}="{value}""#))), &[]).err().unwrap();
        assert!(error.contains(name) && !error.replace(name, "").contains("secret"), "{error}");
    }
    let with_login = entry("file:/keys", r#"oauth.client.secret="s" oauth.token.endpoint.uri="u""#);
    assert!(load(&[&keys(&with_login)[..], &[LOGIN]].concat(), &[]).is_ok());
}

#[test]
fn options_of_the_environment_count_too() {
    let settings = SecuritySettings::of_properties(keys(&entry("file:/keys", "")));
    let settings = settings.with_prefix("listener.name.sasl_plaintext.".into());
    let env = |name: &str| (name == "OAUTH_CUSTOM_CLAIM_CHECK").then(String::new);
    let found = unsupported("SASL_PLAINTEXT", &settings, &JavaOptions::parse("-Doauth.groups.claim=$..g"), &env);
    assert!(matches!(&found[..], [a, b] if a.contains("custom.claim") && b.contains("groups.claim")), "{found:?}");
}

#[test]
fn no_request_changes_the_url() {
    let error = load(&keys(&entry("file:/keys", "")), &[(JAAS, &entry("file:/other", ""))]).err().unwrap();
    assert!(error.contains("cannot be set dynamically"), "{error}");
}
