//! A JSON Web Key Set (RFC 7517), and the signatures its keys verify (RFC 7518, RFC 8037).

use super::jwt::{Jwt, base64url};
use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// A token without a key id is tried with every key.
const KEYS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    public: PublicKey,
}

/// The key decides which algorithms a token may name: never `none` or an HMAC.
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Curve { algorithm: &'static str, key: UnparsedPublicKey<Vec<u8>> },
}

impl KeySet {
    /// Keys of other types and keys for encryption are skipped, as RFC 7517 asks.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let json: Value = super::json::parse(text.as_bytes()).map_err(|e| format!("not JSON: {e}"))?;
        let keys = json["keys"].as_array().ok_or("no \"keys\" list")?;
        if keys.len() > KEYS_MAX {
            return Err(format!("more than {KEYS_MAX} keys"));
        }
        let for_signatures = keys.iter().filter(|key| is_for_verifying(key));
        let key =
            |json: &Value| Some(Key { id: json["kid"].as_str().map(str::to_owned), public: PublicKey::parse(json)? });
        Ok(Self(for_signatures.filter_map(key).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_key_for(&self, jwt: &Jwt<'_>) -> bool {
        self.0.iter().any(|key| key.matches(jwt))
    }

    pub(super) fn verify(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        if !jwt.header["crit"].is_null() {
            return Err("the token has critical header parameters".into());
        }
        if !self.has_key_for(jwt) {
            return Err(format!("the JWKS has no key with the id {}", jwt.header["kid"]));
        }
        let is_valid = self.0.iter().any(|key| key.matches(jwt) && key.public.verifies(jwt));
        if is_valid { Ok(()) } else { Err(format!("invalid signature with the algorithm {}", jwt.header["alg"])) }
    }
}

/// `use` and `key_ops` may each be missing.
fn is_for_verifying(key: &Value) -> bool {
    let operations = &key["key_ops"];
    (key["use"].is_null() || key["use"] == "sig")
        && (operations.is_null() || operations.as_array().is_some_and(|all| all.iter().any(|one| one == "verify")))
}

impl Key {
    fn matches(&self, jwt: &Jwt<'_>) -> bool {
        jwt.header["kid"].as_str().is_none_or(|id| self.id.as_deref() == Some(id))
    }
}

impl PublicKey {
    fn parse(json: &Value) -> Option<Self> {
        // Providers differ in leading zeros, and some use the standard Base64 alphabet.
        let bytes = |name: &str| base64url(&json[name].as_str()?.replace('+', "-").replace('/', "_"));
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let point = |len: usize| {
            let (x, y) = (number("x")?, number("y")?);
            let (x_padding, y_padding) = (vec![0; len.checked_sub(x.len())?], vec![0; len.checked_sub(y.len())?]);
            Some([vec![4], x_padding, x, y_padding, y].concat())
        };
        let curve = |algorithm, verifier: &'static dyn VerificationAlgorithm, key| {
            Some(Self::Curve { algorithm, key: UnparsedPublicKey::new(verifier, key) })
        };
        match (json["kty"].as_str()?, json["crv"].as_str()) {
            ("RSA", _) => Some(Self::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? })),
            ("EC", Some("P-256")) => curve("ES256", &signature::ECDSA_P256_SHA256_FIXED, point(32)?),
            ("EC", Some("P-384")) => curve("ES384", &signature::ECDSA_P384_SHA384_FIXED, point(48)?),
            ("EC", Some("P-521")) => curve("ES512", &signature::ECDSA_P521_SHA512_FIXED, point(66)?),
            ("OKP", Some("Ed25519")) => curve("EdDSA", &signature::ED25519, bytes("x")?),
            _ => None,
        }
    }

    fn verifies(&self, jwt: &Jwt<'_>) -> bool {
        let (named, message) = (jwt.header["alg"].as_str().unwrap_or_default(), jwt.signed.as_bytes());
        match self {
            Self::Curve { algorithm, key } => *algorithm == named && key.verify(message, &jwt.signature).is_ok(),
            Self::Rsa(key) => {
                let parameters = match named {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                key.verify(parameters, message, &jwt.signature).is_ok()
            }
        }
    }
}
