//! PLAIN (RFC 4616) with the `user_<name>="<password>"` options of the JAAS configuration.

use super::{Exchange, Failure, Identity, Mechanism, Step, StepContext, gs2};
use crate::jaas::{LoginModule, PLAIN_MODULE};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::SHA256;
use std::collections::HashMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The digests of the users' passwords: comparing digests hides a password's length too.
pub(super) struct Plain(HashMap<String, Zeroizing<[u8; 32]>>);

impl Plain {
    pub(super) fn new(modules: &[LoginModule]) -> Self {
        // Reversed, so that the first entry that names a user wins.
        let options = modules.iter().rev().filter(|module| module.class == PLAIN_MODULE).flat_map(LoginModule::options);
        let user = |(name, password): (&str, &str)| {
            Some((name.strip_prefix("user_")?.to_owned(), digest(password.as_bytes())))
        };
        Self(options.filter_map(user).collect())
    }

    fn verify(&self, user: &str, password: &[u8]) -> bool {
        let expected = self.0.get(user).map(|digest| &**digest);
        // An unknown user costs the same work.
        verify_slices_are_equal(&*digest(password), expected.unwrap_or(&[0; 32])).is_ok() && expected.is_some()
    }
}

fn digest(password: &[u8]) -> Zeroizing<[u8; 32]> {
    let mut hash = Zeroizing::new([0; 32]);
    hash.copy_from_slice(aws_lc_rs::digest::digest(&SHA256, password).as_ref());
    hash
}

impl Mechanism for Plain {
    fn start(self: Arc<Self>) -> Box<dyn Exchange> {
        Box::new(self)
    }
}

impl Exchange for Arc<Plain> {
    fn step(&mut self, message: &[u8], _: &StepContext) -> Result<Step, Failure> {
        let parts: Vec<_> = message.splitn(4, |byte| *byte == 0).collect();
        let [authorization_id, user, password] = parts[..] else {
            let count = parts.len();
            return Err(Failure::with_message(format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}")));
        };
        let user = String::from_utf8_lossy(user);
        let failed = |why: &str| Err(Failure::with_message(format!("Authentication failed: {why}")).of_user(&user));
        if user.is_empty() {
            return failed("username not specified");
        }
        if password.is_empty() {
            return failed("password not specified");
        }
        if !self.verify(&user, password) {
            return failed("Invalid username or password");
        }
        gs2::check_authorization_id(&String::from_utf8_lossy(authorization_id), &user)?;
        Ok(Step::Complete { response: Some(Vec::new()), identity: Identity::user(&user) })
    }
}
