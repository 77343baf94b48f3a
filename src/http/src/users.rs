//! The broker's users on an HTTP listener. A login runs a SASL listener's own mechanism, with this node as the client.

use corelog_base::Instant;
use corelog_security::sasl::SaslListener;
use corelog_security::{Principal, scram};
use corelog_server::local::{Authenticated, LocalNode, Service};
use std::net::SocketAddr;
use std::sync::Arc;

pub const OAUTHBEARER: &str = "OAUTHBEARER";

/// The mechanism and the salt of a SCRAM credential, which tell whether it has been replaced.
pub type ScramSalt = (i8, Vec<u8>);

/// A password or token that was accepted.
pub struct Login {
    pub principal: Principal,
    pub expires: Instant,
    pub scram: Option<ScramSalt>,
}

/// See the module.
pub struct Users<'a> {
    pub node: &'a LocalNode,
    /// The SASL listener that the operator has chosen.
    pub listener: Option<&'a str>,
}

impl<'a> Users<'a> {
    /// Whether the node authenticates or authorizes Kafka's clients. `ssl.client.auth` can change while it runs.
    pub fn are_controlled(&self) -> bool {
        self.node.has_access_control()
    }

    /// The chosen listener, or the first one for clients, unless a password alone does not open that.
    pub fn sasl_listener(&self) -> Option<&'a Arc<SaslListener>> {
        self.node.login_listener(self.listener)
    }

    /// Whether the SCRAM credential of a login, if it used one, is still the user's.
    pub fn has_credential(&self, principal: &Principal, scram: Option<&ScramSalt>) -> bool {
        scram.is_none_or(|salt| self.scram_salt(principal.name(), salt.0).as_ref() == Some(salt))
    }

    fn scram_salt(&self, user: &str, mechanism: i8) -> Option<ScramSalt> {
        self.node.with_image(|image| Some((mechanism, image.scram_credential(user, mechanism)?.salt.to_vec())))
    }

    /// Without `user` the secret is a token.
    pub async fn log_in(
        &self,
        service: &Service,
        peer: SocketAddr,
        (user, secret): (Option<&str>, &str),
        lifetime_ms_max: i64,
    ) -> Option<Login> {
        let listener = self.sasl_listener()?;
        let salt = |mechanism: &str| self.scram_salt(user?, scram::Mechanism::named(mechanism)?.id());
        let usable =
            listener.mechanisms().filter(|it| if user.is_some() { takes_password(it) } else { *it == OAUTHBEARER });
        let mechanism = usable.min_by_key(|it| (salt(it).is_none(), *it != "PLAIN"))?;
        let scram = salt(mechanism);

        let login = service.log_in(listener, mechanism, peer, user.unwrap_or_default(), secret);
        let Authenticated { identity, session_lifetime_ms } = login.await?;
        let now = self.node.now();
        // A token that expired within the allowed clock skew has a lifetime of 0, which is not "unlimited".
        let remaining_ms = identity.expires.map_or(i64::MAX, |at| at.0.saturating_sub(now.wall.0));
        let lifetime_ms = session_lifetime_ms.unwrap_or(i64::MAX).min(remaining_ms).min(lifetime_ms_max);
        let expires = (lifetime_ms > 0).then(|| now.mono.plus_ms(lifetime_ms))?;
        Some(Login { principal: identity.principal, expires, scram })
    }
}

pub fn takes_password(mechanism: &str) -> bool {
    mechanism == "PLAIN" || scram::Mechanism::named(mechanism).is_some()
}
