use super::*;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::json;

const HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

pub(super) fn log_in(listener: &SaslListener, token: &[u8], now_ms: i64) -> Option<Identity> {
    let (mut exchange, message) = (start(listener), [b"n,,\x01auth=Bearer ", token, b"\x01\x01"].concat());
    loop {
        match exchange.step(&message, &context(&[], now_ms)) {
            Ok(Step::ReloadKeys(source)) => source.reload().unwrap(),
            step => return identity(step),
        }
    }
}

#[test]
fn a_random_token_holds_between_its_times_with_the_skew_and_never_when_damaged() {
    let (key, file) = (Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap(), tempfile::NamedTempFile::new().unwrap());
    let jwk = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key())});
    std::fs::write(&file, json!({"keys": [{"kty": "unknown"}, jwk]}).to_string()).unwrap();
    let url = format!("file://{}", file.path().display());
    let keys = [
        ("sasl.server.callback.handler.class", HANDLER),
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("sasl.oauthbearer.clock.skew.seconds", "5"),
    ];
    let listener = listener("OAUTHBEARER", jaas::OAUTHBEARER_MODULE, &keys);
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        let [begins, ends] = [100..200, 200..300].map(|seconds| rng.random_range::<i64, _>(seconds));
        let claims = json!({"sub": seed.to_string(), "iat": 1, "nbf": begins, "exp": ends});
        let signed = [json!({"alg": "EdDSA"}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let token = format!("{signed}.{}", BASE64.encode(key.sign(signed.as_bytes())));
        let user = Some(Identity { expires: Some(TimestampMs(ends * 1000)), ..Identity::user(&seed.to_string()) });
        let (first, last) = ((begins - 5) * 1000, (ends + 5) * 1000 - 1);
        let outcomes = [first - 1, first, last, last + 1].map(|now| log_in(&listener, token.as_bytes(), now));
        assert_eq!(outcomes, [None, user.clone(), user, None], "seed {seed}");
        assert_eq!(log_in(&listener, &damaged(&token, &mut rng), first), None, "seed {seed}");
    }
}

/// Whether a token with this header and these claims logs in, when its key has `purpose` among its members.
fn is_accepted(purpose: &str, header: &str, claims: &str) -> bool {
    let [key, other] = [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
    let jwk = |key: &Ed25519KeyPair, purpose: &str| {
        format!(r#"{{{purpose} "kty": "OKP", "crv": "Ed25519", "x": "{}"}}"#, BASE64.encode(key.public_key()))
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!(r#"{{"keys": [{}, {}]}}"#, jwk(&other, ""), jwk(&key, purpose))).unwrap();
    let url = format!("file://{}", file.path().display());
    let keys = [("sasl.server.callback.handler.class", HANDLER), ("sasl.oauthbearer.jwks.endpoint.url", &url)];
    let signed = [header, claims].map(|part| BASE64.encode(part)).join(".");
    let token = format!("{signed}.{}", BASE64.encode(key.sign(signed.as_bytes())));
    log_in(&listener("OAUTHBEARER", jaas::OAUTHBEARER_MODULE, &keys), token.as_bytes(), 2000).is_some()
}

const HEADER: &str = r#"{"alg": "EdDSA"}"#;
const CLAIMS: &str = r#"{"sub": "a", "iat": 1, "exp": 9.5, "x": [{"sub": -1}, {"sub": null}, true]}"#;

#[test]
fn only_a_key_that_is_meant_for_it_verifies_tokens() {
    for (purpose, verifies) in [
        ("", true),
        (r#""use": "sig", "key_ops": ["sign", "verify"],"#, true),
        (r#""use": "enc","#, false),
        (r#""use": "enc", "key_ops": ["verify"],"#, false),
        (r#""use": "sig", "key_ops": ["encrypt"],"#, false),
        (r#""key_ops": ["encrypt"],"#, false),
        (r#""key_ops": [],"#, false),
    ] {
        assert_eq!(is_accepted(purpose, HEADER, CLAIMS), verifies, "{purpose}");
    }
}

#[test]
fn a_token_with_a_member_twice_is_refused() {
    assert!(!is_accepted("", r#"{"alg": "none", "alg": "EdDSA"}"#, CLAIMS));
    for member in [r#""sub": "admin""#, r#""s\u0075b": "a""#, r#""y": [{"z": 1, "z": 1}]"#] {
        assert!(!is_accepted("", HEADER, &CLAIMS.replacen('{', &format!("{{{member}, "), 1)), "{member}");
    }
}
