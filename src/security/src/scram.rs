//! The functions SCRAM is made of (RFC 5802, RFC 7677).

use aws_lc_rs::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;

/// The fewest iterations of a credential (`ScramMechanism.minIterations`).
pub const ITERATIONS_MIN: i32 = 4096;
/// The most (`ScramCredentialUtils`).
pub const ITERATIONS_MAX: i32 = 16_384;

/// A mechanism (`ScramMechanism`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl Mechanism {
    /// The mechanism with Kafka's name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Sha256, Self::Sha512].into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// The mechanism with this number in records and requests.
    pub const fn from_id(id: i8) -> Option<Self> {
        match id {
            1 => Some(Self::Sha256),
            2 => Some(Self::Sha512),
            _ => None,
        }
    }

    /// Its number in records and requests.
    pub const fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// HMAC with the mechanism's hash.
    pub fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), text).as_ref().to_vec()
    }

    /// The mechanism's hash.
    pub fn hash(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    /// PBKDF2 with one block, which is as long as the hash (RFC 5802, `Hi`). It runs at least one iteration.
    pub fn salted(self, password: &[u8], salt: &[u8], iterations: i32) -> Vec<u8> {
        let (algorithm, len) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; len];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn salting_follows_the_rfc_also_for_empty_and_long_input_and_too_few_iterations() {
        for mechanism in [Mechanism::Sha256, Mechanism::Sha512] {
            for (password, salt) in [(&b""[..], &b""[..]), (b"pencil", b"salt"), (&[7; 300], &[9; 300])] {
                let first = mechanism.hmac(password, &[salt, &[0, 0, 0, 1]].concat());
                for iterations in [i32::MIN, 0, 1] {
                    assert_eq!(mechanism.salted(password, salt, iterations), first);
                }
                let second = mechanism.hmac(password, &first);
                let sum: Vec<u8> = first.iter().zip(second).map(|(first, second)| first ^ second).collect();
                assert_eq!(mechanism.salted(password, salt, 2), sum);
            }
        }
    }
}
