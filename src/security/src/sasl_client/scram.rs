//! SCRAM (RFC 5802), with Kafka's extension for delegation tokens (KIP-48).

use super::password::Password;
use crate::scram::{ITERATIONS_MIN, Mechanism};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::sync::{Arc, Mutex, PoisonError};
use zeroize::Zeroizing;

/// Bounds the work that a server can demand.
const ITERATIONS_MAX: i32 = 1 << 20;

type Secret = Zeroizing<Vec<u8>>;

/// The last salt and iteration count, and the password hashed with them: a broker logs in on many connections.
#[derive(Default)]
pub struct SaltedPassword(Mutex<Option<(Vec<u8>, i32, Secret)>>);

impl SaltedPassword {
    fn get(&self, salt: &[u8], iterations: i32, hash: impl FnOnce() -> Vec<u8>) -> Secret {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(last_salt, last_iterations, _)| last_salt != salt || *last_iterations != iterations);
        last.get_or_insert_with(|| (salt.to_vec(), iterations, hash().into())).2.clone()
    }
}

pub struct ScramExchange {
    salted: Arc<SaltedPassword>,
    mechanism: Mechanism,
    password: Zeroizing<String>,
    nonce: String,
    first_bare: String,
    /// What the server must say last; known once its challenge is answered.
    server_final: Option<String>,
}

impl ScramExchange {
    pub fn start(mechanism: Mechanism, user: &Password, nonce: String) -> (Self, Vec<u8>) {
        let extension = if user.is_token { ",tokenauth=true" } else { "" };
        let first_bare = format!("n={},r={nonce}{extension}", user.name.replace('=', "=3D").replace(',', "=2C"));
        let message = format!("n,,{first_bare}").into_bytes();
        let (salted, password) = (user.salted.clone(), user.password.clone());
        (Self { salted, mechanism, password, nonce, first_bare, server_final: None }, message)
    }

    pub(crate) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, &'static str> {
        match &self.server_final {
            None => self.answer_challenge(message).map(Some).ok_or("the server's SCRAM challenge cannot be used"),
            Some(expected) if verify_slices_are_equal(expected.as_bytes(), message).is_ok() => Ok(None),
            Some(_) => Err("the server does not know the password: its SCRAM signature is wrong"),
        }
    }

    fn answer_challenge(&mut self, message: &[u8]) -> Option<Vec<u8>> {
        let (mechanism, server_first) = (self.mechanism, str::from_utf8(message).ok()?);
        let field = |name: &str| server_first.split(',').find_map(|part| part.strip_prefix(name));
        let (server_nonce, salt) = (field("r=")?, STANDARD.decode(field("s=")?).ok()?);
        let iterations: i32 = field("i=")?.parse().ok()?;
        if !server_nonce.starts_with(&self.nonce) || !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
            return None;
        }
        let salted =
            self.salted.get(&salt, iterations, || mechanism.salted(self.password.as_bytes(), &salt, iterations));
        let [client_key, server_key] =
            [b"Client Key", b"Server Key"].map(|name| Zeroizing::new(mechanism.hmac(&salted, name)));
        let without_proof = format!("c=biws,r={server_nonce}");
        let signed = format!("{},{server_first},{without_proof}", self.first_bare);
        let client_signature = Zeroizing::new(mechanism.hmac(&mechanism.hash(&client_key), signed.as_bytes()));
        let proof: Vec<u8> = client_key.iter().zip(client_signature.iter()).map(|(a, b)| a ^ b).collect();
        self.server_final = Some(format!("v={}", STANDARD.encode(mechanism.hmac(&server_key, signed.as_bytes()))));
        Some(format!("{without_proof},p={}", STANDARD.encode(proof)).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exchange(nonce: &str) -> ScramExchange {
        let user = Password {
            name: "user".into(),
            password: "pencil".to_owned().into(),
            is_token: false,
            salted: Arc::default(),
        };
        ScramExchange::start(Mechanism::Sha256, &user, nonce.into()).0
    }

    #[test]
    fn the_password_is_hashed_again_only_for_another_salt_or_iteration_count() {
        let salted = SaltedPassword::default();
        let calls = [(b"a", 1, 10), (b"a", 1, 20), (b"b", 1, 30), (b"b", 2, 40)];
        assert_eq!(
            calls.map(|(salt, iterations, hash)| salted.get(salt, iterations, || vec![hash])[0]),
            [10, 10, 30, 40]
        );
    }

    #[test]
    fn the_proof_and_the_signature_are_those_of_rfc_7677() {
        let mut exchange = exchange("rOprNGfwEbeRWgbNEkqO");
        let challenge = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let last = exchange.step(challenge).unwrap().unwrap();
        assert!(last.ends_with(b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert!(exchange.step(b"v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").is_err());
        assert_eq!(exchange.step(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(None));
    }

    #[test]
    fn a_challenge_with_another_nonce_or_too_little_or_too_much_work_is_not_answered() {
        for bad in ["r=other,s=W22Z,i=4096", "r=nonce1,s=W22Z,i=4095", "r=nonce1,s=W22Z,i=1048577", "r=nonce1,i=4096"] {
            assert!(exchange("nonce").step(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
