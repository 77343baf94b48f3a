//! Signatures on certificates and in handshakes. rustls has the algorithms, except for RSASSA-PSS with a key of that type or
//! with a salt that is not as long as the hash.

use super::der;
use aws_lc_rs::signature::{self as lc, RsaParameters, RsaPssSaltLength, VerificationAlgorithm};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_parser::oid_registry::{OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS};
use x509_parser::prelude::{AlgorithmIdentifier, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::signature_algorithm::RsaSsaPssParams;

pub const SUPPORTED_KEYS: &str = "RSA (2048 to 8192 bits), EC (P-256, P-384, P-521) or Ed25519";
const MGF1: &str = "1.2.840.113549.1.1.8";
const RSA_MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// RSASSA-PSS with one hash function.
#[derive(Debug)]
pub struct Pss {
    hash: &'static str,
    hash_bytes: u32,
    algorithm: &'static RsaParameters,
    /// The TLS scheme for keys of type RSASSA-PSS (`rsa_pss_pss_*` in RFC 8446).
    pub scheme: SignatureScheme,
    /// The TLS scheme that makes the same signature with an ordinary RSA key.
    pub rsa_scheme: SignatureScheme,
}

pub static PSS: [Pss; 3] = [
    Pss {
        hash: "2.16.840.1.101.3.4.2.1",
        hash_bytes: 32,
        algorithm: &lc::RSA_PSS_2048_8192_SHA256,
        scheme: SignatureScheme::Unknown(0x0809),
        rsa_scheme: SignatureScheme::RSA_PSS_SHA256,
    },
    Pss {
        hash: "2.16.840.1.101.3.4.2.2",
        hash_bytes: 48,
        algorithm: &lc::RSA_PSS_2048_8192_SHA384,
        scheme: SignatureScheme::Unknown(0x080A),
        rsa_scheme: SignatureScheme::RSA_PSS_SHA384,
    },
    Pss {
        hash: "2.16.840.1.101.3.4.2.3",
        hash_bytes: 64,
        algorithm: &lc::RSA_PSS_2048_8192_SHA512,
        scheme: SignatureScheme::Unknown(0x080B),
        rsa_scheme: SignatureScheme::RSA_PSS_SHA512,
    },
];

/// Why a signature does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureError {
    Mismatch,
    UnsupportedAlgorithm,
    UnsupportedKey,
}

type Verdict = Result<(), SignatureError>;

impl Pss {
    /// The hash function and the salt length in the parameters of a signature or a key.
    fn of(identifier: &AlgorithmIdentifier) -> Option<(&'static Self, u32)> {
        let parameters = RsaSsaPssParams::try_from(identifier.parameters.as_ref()?).ok()?;
        let (hash, mask) = (parameters.hash_algorithm_oid(), parameters.mask_gen_algorithm().ok()?);
        let is_usual = mask.mgf.to_id_string() == MGF1 && mask.hash == *hash && parameters.trailer_field() == 1;
        let pss = PSS.iter().find(|pss| is_usual && pss.hash == hash.to_id_string())?;
        Some((pss, parameters.salt_length()))
    }

    /// Whether `key` may sign a handshake with [`Self::scheme`].
    pub fn suits(&self, key: &SubjectPublicKeyInfo) -> bool {
        is_pss(key) && self.is_allowed_by(key, self.hash_bytes)
    }

    /// A key of type RSASSA-PSS may name the one hash function and the shortest salt that it is used with.
    fn is_allowed_by(&self, key: &SubjectPublicKeyInfo, salt_bytes: u32) -> bool {
        match &key.algorithm.parameters {
            _ if !is_pss(key) => key.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION,
            Some(parameters) if !parameters.data.is_empty() => {
                Self::of(&key.algorithm).is_some_and(|(pss, shortest)| pss.hash == self.hash && salt_bytes >= shortest)
            }
            _ => true,
        }
    }

    fn verify(&self, key: &SubjectPublicKeyInfo, salt_bytes: u32, message: &[u8], signature: &[u8]) -> Verdict {
        let salt = u16::try_from(salt_bytes).ok().filter(|_| self.is_allowed_by(key, salt_bytes));
        let salt = RsaPssSaltLength::Custom(salt.ok_or(SignatureError::Mismatch)?);
        let algorithm = self.algorithm.copy_with_pss_salt_length(salt);
        algorithm.verify_sig(&key.subject_public_key.data, message, signature).map_err(|_| SignatureError::Mismatch)
    }
}

pub fn is_pss(key: &SubjectPublicKeyInfo) -> bool {
    key.algorithm.algorithm == OID_PKCS1_RSASSAPSS
}

/// The signature algorithms of a crypto provider, and RSASSA-PSS.
#[derive(Debug)]
pub struct Algorithms(pub WebPkiSupportedAlgorithms);

impl Algorithms {
    /// What a peer may sign its handshake with.
    pub fn schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes().into_iter().chain(PSS.iter().map(|pss| pss.scheme)).collect()
    }

    /// Checks that `key` has signed `certificate`.
    pub fn verify_certificate(&self, key: &SubjectPublicKeyInfo, certificate: &X509Certificate) -> Verdict {
        const NULL: &[u8] = &[0x05, 0];
        let Some(&[signed, algorithm, signature]) = der::children(certificate.as_raw()).as_deref() else {
            return Err(SignatureError::Mismatch);
        };
        let [0, signature @ ..] = signature.content else { return Err(SignatureError::Mismatch) };
        self.check_key(key)?;
        if certificate.signature_algorithm.algorithm == OID_PKCS1_RSASSAPSS {
            let (pss, salt) = Pss::of(&certificate.signature_algorithm).ok_or(SignatureError::UnsupportedAlgorithm)?;
            return pss.verify(key, salt, signed.encoded, signature);
        }
        // Old versions of keytool write NULL parameters for ECDSA too.
        let identifier = algorithm.content.strip_suffix(NULL).unwrap_or(algorithm.content);
        let named = self.0.all.iter().filter(|known| *known.signature_alg_id() == *identifier);
        verify_with(&named.copied().collect::<Vec<_>>(), key, signed.encoded, signature)
    }

    /// Checks that `key` has signed a handshake. Only TLS 1.3 ties an ECDSA scheme to one curve.
    pub fn verify_handshake(
        &self,
        key: &SubjectPublicKeyInfo,
        message: &[u8],
        signed: &rustls::DigitallySignedStruct,
        is_tls13: bool,
    ) -> Verdict {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        self.check_key(key)?;
        if let Some(pss) = PSS.iter().find(|pss| pss.scheme == signed.scheme && is_pss(key)) {
            return pss.verify(key, pss.hash_bytes, message, signed.signature());
        }
        let named = self.0.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let named = match (named.map(|(_, algorithms)| *algorithms), signed.scheme) {
            (Some(algorithms), _) if !is_tls13 => algorithms,
            (None, _) | (_, RSA_PKCS1_SHA256 | RSA_PKCS1_SHA384 | RSA_PKCS1_SHA512) => &[],
            (Some(algorithms), _) => algorithms.get(..1).unwrap_or_default(),
        };
        verify_with(named, key, message, signed.signature())
    }

    fn check_key(&self, key: &SubjectPublicKeyInfo) -> Verdict {
        let is_supported = if is_pss(key) || key.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION {
            let modulus = der::children(&key.subject_public_key.data).and_then(|parts| Some(parts.first()?.content));
            modulus.is_some_and(|it| RSA_MODULUS_BYTES.contains(&it.strip_prefix(&[0]).unwrap_or(it).len()))
        } else {
            self.0.all.iter().any(|known| takes_key(*known, key))
        };
        is_supported.then_some(()).ok_or(SignatureError::UnsupportedKey)
    }
}

fn takes_key(algorithm: &dyn SignatureVerificationAlgorithm, key: &SubjectPublicKeyInfo) -> bool {
    der::children(key.raw).and_then(|parts| Some(parts.first()?.content)) == Some(&*algorithm.public_key_alg_id())
}

fn verify_with(
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    key: &SubjectPublicKeyInfo,
    message: &[u8],
    signature: &[u8],
) -> Verdict {
    match algorithms.iter().find(|algorithm| takes_key(**algorithm, key)) {
        Some(algorithm) if algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok() => {
            Ok(())
        }
        _ if algorithms.is_empty() => Err(SignatureError::UnsupportedAlgorithm),
        _ => Err(SignatureError::Mismatch),
    }
}
