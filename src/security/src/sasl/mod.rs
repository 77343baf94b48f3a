//! The broker's side of SASL (docs/secure/SASL.md): the mechanisms, what each listener enables, and one
//! connection's session.

mod gs2;
mod listener;
mod mechanism;
mod oauth;
mod plain;
mod scram;
mod session;
#[cfg(test)]
mod tests;

pub use listener::{SaslConfig, SaslConfigError, SaslListener, UnverifiedTokens, unsupported, unverified_tokens};
pub use mechanism::{Exchange, Failure, Identity, Mechanism, Step, StepContext, StoredCredential};
pub use oauth::{JwksError, KeySource, TOKEN_PREFIX_KEY};
pub use session::{Admission, Session};
