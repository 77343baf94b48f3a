//! What a client sends before it has logged in.

use super::seeds_of;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use corelog::base::{Instant, Now, TimestampMs};
use corelog::config::{Config, LiveSettings};
use corelog::metadata::MetadataImage;
use corelog::metadata::loader::Loader;
use corelog::protocol::messages::UserScramCredentialRecord;
use corelog::security::jaas::{self, JavaOptions};
use corelog::security::sasl::{SaslConfig, Session, Step, StepContext};
use corelog::security::scram::Mechanism::Sha256;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

const NOW: Now = Now { mono: Instant(0), wall: TimestampMs(5000) };
const HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

static KEY: LazyLock<Ed25519KeyPair> = LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap());

/// The listener `OPEN` has PLAIN, SCRAM and unsecured tokens; `SIGNED` has tokens that [`KEY`] signs.
static LISTENERS: LazyLock<SaslConfig> = LazyLock::new(|| {
    let file = std::env::temp_dir().join(format!("corelog-fuzz-{}.jwks", std::process::id()));
    let x = BASE64.encode(KEY.public_key());
    std::fs::write(&file, format!(r#"{{"keys": [{{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": "{x}"}}]}}"#))
        .unwrap();
    let oauth = format!(r#"{} required unsecuredValidatorRequiredScope="read";"#, jaas::OAUTHBEARER_MODULE);
    let config = Config::from_overrides(&[
        ("listeners", "OPEN://localhost:1,SIGNED://localhost:2"),
        ("listener.security.protocol.map", "OPEN:SASL_PLAINTEXT,SIGNED:SASL_PLAINTEXT"),
        ("listener.name.open.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER"),
        ("listener.name.open.plain.sasl.jaas.config", &format!(r#"{} required user_u="p";"#, jaas::PLAIN_MODULE)),
        ("listener.name.open.scram-sha-256.sasl.jaas.config", &format!("{} required;", jaas::SCRAM_MODULE)),
        ("listener.name.open.oauthbearer.sasl.jaas.config", &oauth),
        ("listener.name.signed.sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("listener.name.signed.oauthbearer.sasl.jaas.config", &oauth),
        ("listener.name.signed.oauthbearer.sasl.server.callback.handler.class", HANDLER),
        ("listener.name.signed.oauthbearer.sasl.oauthbearer.jwks.endpoint.url", &format!("file://{}", file.display())),
        ("listener.name.signed.oauthbearer.sasl.oauthbearer.expected.audience", "kafka"),
        ("listener.name.signed.oauthbearer.sasl.oauthbearer.expected.issuer", "i"),
    ])
    .unwrap();
    let live = LiveSettings::new(&config, &BTreeMap::new(), &BTreeMap::new());
    let sasl = SaslConfig::load(&config.listeners, &live, &JavaOptions::default()).unwrap();
    sasl.key_sources.iter().for_each(|source| source.reload().unwrap());
    std::fs::remove_file(file).unwrap();
    sasl
});

/// The user `u` has a SCRAM credential to which nobody knows a password.
static IMAGE: LazyLock<Arc<MetadataImage>> = LazyLock::new(|| {
    let (name, salt, key) = ("u".into(), "salt".into(), bytes::Bytes::from_static(&[0; 32]));
    let (mechanism, stored_key, server_key) = (Sha256.id(), key.clone(), key);
    let credential = UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations: 4096 };
    let mut loader = Loader::default();
    loader.apply(&[credential.into()], Default::default()).unwrap();
    loader.publish().0
});

/// The steps that `messages` lead to, up to the first failure.
fn steps<'a>(listener: &str, mechanism: &str, messages: impl IntoIterator<Item = &'a [u8]>) -> Vec<Step> {
    let mut session = Session::new(LISTENERS.listener(listener).unwrap().clone());
    session.handshake(mechanism, 1, NOW.mono).unwrap();
    let Ok(mut exchange) = session.begin_step() else { panic!("{mechanism} does not start") };
    let context = StepContext { image: IMAGE.clone(), now: NOW, random: [0; 24] };
    let step = |message| match exchange.step(message, &context).ok()? {
        // The file has gone, and the keys stay as they are.
        Step::ReloadKeys(_) => exchange.step(message, &context).ok(),
        step => Some(step),
    };
    messages.into_iter().map_while(step).collect()
}

fn logs_in(listener: &str, mechanism: &str, message: &[u8]) -> bool {
    matches!(steps(listener, mechanism, [message])[..], [Step::Complete { .. }])
}

/// An input is a token's header and claims on two lines. It is encoded and signed here.
pub fn jwt(input: &[u8]) -> bool {
    let parts: Vec<String> = input.splitn(2, |byte| *byte == b'\n').map(|part| BASE64.encode(part)).collect();
    let signed = parts.join(".");
    let accepts = |listener, signature: &[u8]| {
        let message = format!("n,,\x01auth=Bearer {signed}.{}\x01\x01", BASE64.encode(signature));
        logs_in(listener, "OAUTHBEARER", message.as_bytes())
    };
    assert!(!accepts("SIGNED", &[]), "a token without a signature logs in");
    accepts("OPEN", &[]) || accepts("SIGNED", KEY.sign(signed.as_bytes()).as_ref())
}

const CLAIMS: &str =
    r#"{"sub":"u","iss":"i","aud":["kafka"],"iat":1,"nbf":2.5,"exp":9e3,"scope":["read"],"x":{"y":null}}"#;

pub fn jwt_seeds() -> Vec<Vec<u8>> {
    [r#"{"alg":"none"}"#, r#"{"alg":"EdDSA","kid":"k"}"#]
        .map(|header| format!("{header}\n{CLAIMS}").into_bytes())
        .into()
}

/// An input is the message of PLAIN or OAUTHBEARER, or those of SCRAM on two lines.
pub fn messages(input: &[u8]) -> bool {
    let scram = steps("OPEN", "SCRAM-SHA-256", input.splitn(2, |byte| *byte == b'\n'));
    assert!(scram.iter().all(|step| matches!(step, Step::Challenge(_))), "SCRAM logs in without the password");
    let is_plain = logs_in("OPEN", "PLAIN", input);
    assert!(!is_plain || input.ends_with(b"\0u\0p"), "PLAIN logs in without the password");
    logs_in("OPEN", "OAUTHBEARER", input) || is_plain || !scram.is_empty()
}

pub fn message_seeds() -> Vec<Vec<u8>> {
    let token = [r#"{"alg":"none"}"#, CLAIMS].map(|part| BASE64.encode(part)).join(".");
    let scram = format!("n,a=u,n=u,r=x,tokenauth=false\nc=biws,r=x{0},p={0}AAAAAAAAAAA=", "A".repeat(32));
    seeds_of(&["u\0u\0p", &scram, &format!("n,a=u,\x01auth=Bearer {token}.\x01key=value\x01\x01")])
}
