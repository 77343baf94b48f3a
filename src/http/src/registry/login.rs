//! Who a request is from: a user of a SASL listener by password or token, or the owner of a client certificate.

use crate::http_server::Connection;
use crate::users::{Login, Users};
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine};
use corelog_base::Instant;
use corelog_config::{LiveSettings, RegistryConfig};
use corelog_registry::{CLIENT_ID, Error, LISTENER, code};
use corelog_ring::clock;
use corelog_security::Principal;
use corelog_security::transport::Transport;
use corelog_server::local::{LocalNode, Service};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use zeroize::Zeroizing;

/// Every request carries its credentials, and checking them is expensive. A result is kept for so long.
const LOGIN_MS_MAX: i64 = 60_000;
const LOGINS_MAX: usize = 4096;
const NO_METHOD: &str =
    "set corelog.registry.sasl.listener, corelog.registry.ssl.client.auth or corelog.registry.allow.anonymous";

pub struct Logins {
    node: LocalNode,
    config: RegistryConfig,
    service: Service,
    accepted: RefCell<Accepted>,
    /// With the settings that it was derived from, which is too slow for each request.
    policy: RefCell<Option<(Arc<LiveSettings>, Policy)>>,
}

/// What the broker's listeners mean for this one.
#[derive(Clone, Copy)]
struct Policy {
    is_controlled: bool,
    has_passwords: bool,
}

/// By the hash of the `Authorization` header.
#[derive(Default)]
struct Accepted(BTreeMap<Vec<u8>, Login>);

impl Accepted {
    fn insert(&mut self, key: Vec<u8>, login: Login, now: Instant) {
        if self.0.len() >= LOGINS_MAX {
            self.0.retain(|_, login| now < login.expires);
        }
        if self.0.len() >= LOGINS_MAX {
            self.0.pop_first();
        }
        self.0.insert(key, login);
    }

    fn find(&self, key: &[u8], now: Instant) -> Option<&Login> {
        self.0.get(key).filter(|login| now < login.expires)
    }
}

impl Logins {
    pub fn new(node: &LocalNode, config: RegistryConfig) -> Self {
        Self {
            node: node.clone(),
            config,
            service: Service::new(node, LISTENER, CLIENT_ID),
            accepted: RefCell::default(),
            policy: RefCell::default(),
        }
    }

    fn users(&self) -> Users<'_> {
        Users { node: &self.node, listener: self.config.sasl_listener.as_deref() }
    }

    fn policy(&self) -> Policy {
        let (live, users, mut known) = (self.node.live(), self.users(), self.policy.borrow_mut());
        known.take_if(|(settings, _)| !Arc::ptr_eq(settings, &live));
        let derive =
            || Policy { is_controlled: users.are_controlled(), has_passwords: users.sasl_listener().is_some() };
        known.get_or_insert_with(|| (live, derive())).1
    }

    /// Says at startup who can get in, if that is probably not what the operator wants.
    pub fn warn_of_exposure(&self, address: SocketAddr) {
        let client_auth = self.config.tls.as_ref().and_then(|tls| tls.text("ssl.client.auth")).unwrap_or("none");
        let Policy { is_controlled, has_passwords } = self.policy();
        let is_open = (self.config.allows_anonymous || !is_controlled) && !client_auth.eq_ignore_ascii_case("required");
        let is_remote = !address.ip().to_canonical().is_loopback();
        if !is_open && !has_passwords && client_auth.eq_ignore_ascii_case("none") {
            tracing::warn!("nobody can log in to the schema registry: {NO_METHOD}");
        } else if is_remote && is_open {
            tracing::warn!("corelog.registry.listener can be reached from other machines without authentication");
        } else if is_remote && self.config.tls.is_none() {
            tracing::warn!("passwords reach the schema registry unencrypted: set corelog.registry.ssl.enable");
        }
    }

    /// Credentials win over a certificate. A node without SASL has no passwords, and ignores them.
    pub async fn principal(&self, connection: &Connection, headers: &HeaderMap) -> Result<Principal, Error> {
        let Policy { is_controlled, has_passwords } = self.policy();
        if let Some(header) = headers.get(AUTHORIZATION).filter(|_| has_passwords) {
            let principal = self.log_in(connection.peer, header.as_bytes()).await;
            return principal
                .ok_or_else(|| Error::new(code::UNAUTHENTICATED, "The password or token was not accepted."));
        }
        if let Transport::Tls(stream) = &connection.transport
            && let Some(principal) = self.node.shared().tls.get(LISTENER).and_then(|tls| stream.principal(&tls).ok())
            && !principal.is_anonymous()
        {
            return Ok(principal);
        }
        if self.config.allows_anonymous || !is_controlled {
            return Ok(Principal::anonymous());
        }
        self.node.report_failed_login(LISTENER, connection.peer, "HTTP", "no credentials".to_owned());
        let message = match has_passwords {
            true => "Send the name and password, or the token, of one of the broker's users.".to_owned(),
            false => format!(
                "The broker has access control, and the request no client certificate. On the broker, {NO_METHOD}."
            ),
        };
        Err(Error::new(code::UNAUTHENTICATED, message))
    }

    async fn log_in(&self, peer: SocketAddr, header: &[u8]) -> Option<Principal> {
        let (users, key) = (self.users(), digest(&SHA256, header));
        let is_valid = |login: &&Login| users.has_credential(&login.principal, login.scram.as_ref());
        let known =
            self.accepted.borrow().find(key.as_ref(), clock::mono()).filter(is_valid).map(|it| it.principal.clone());
        if known.is_some() {
            return known;
        }
        let Some((user, secret)) = credentials(header) else {
            self.node.report_failed_login(LISTENER, peer, "HTTP", "a malformed Authorization header".to_owned());
            return None;
        };
        let login = users.log_in(&self.service, peer, (user.as_deref(), &secret), LOGIN_MS_MAX).await?;
        let principal = login.principal.clone();
        self.accepted.borrow_mut().insert(key.as_ref().to_vec(), login, clock::mono());
        Some(principal)
    }
}

/// The user and the password (RFC 7617), or only a token (RFC 6750).
fn credentials(header: &[u8]) -> Option<(Option<String>, Zeroizing<String>)> {
    let (scheme, value) = str::from_utf8(header).ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((None, Zeroizing::new(value.trim().to_owned())));
    }
    let pair =
        Zeroizing::new(BASE64_STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?);
    let (user, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
    Some((Some(user.to_owned()), Zeroizing::new(password.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_expire_and_their_number_is_bounded() {
        let mut accepted = Accepted::default();
        for key in 0..=LOGINS_MAX {
            let login = Login { principal: Principal::user("a"), expires: Instant(10), scram: None };
            accepted.insert(key.to_be_bytes().into(), login, Instant(0));
        }
        let found = |now| accepted.find(&LOGINS_MAX.to_be_bytes(), Instant(now)).is_some();
        assert_eq!((accepted.0.len(), found(9), found(10)), (LOGINS_MAX, true, false));
    }

    #[test]
    fn a_password_may_contain_a_colon_and_other_schemes_are_refused() {
        let read = |header: &str| credentials(header.as_bytes()).map(|(user, secret)| (user, secret.to_string()));
        assert_eq!(read("BASIC YTpiOmM="), Some((Some("a".into()), "b:c".into())));
        assert_eq!(read("Bearer  x.y"), Some((None, "x.y".into())));
        assert_eq!(["Basic", "Basic YQ==", "Basic !", "Digest YTpi"].map(read), [None, None, None, None]);
    }
}
