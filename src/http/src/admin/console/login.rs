//! Who a request is from. A SASL login runs the listener's own mechanism, with the console as the client.

use super::sessions::{self, Session};
use super::{Client, Console, Error, Head, Result};
use crate::admin::access::Credential;
use crate::admin::server::{REFUSAL_DELAY, refused};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use corelog_config::{AdminAccess, ConsoleLogin, ListenerConfig, SecuritySettings};
use corelog_ring::{process, runtime};
use corelog_security::Principal;
use corelog_security::sasl::SaslListener;
use corelog_security::scram;
use corelog_server::local::Authenticated;
use http::StatusCode;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

const SESSION_MS_MAX: i64 = 8 * 3600 * 1000;
const OAUTHBEARER: &str = "OAUTHBEARER";

impl Console {
    /// `None` where no login is needed. Not cached, because `ssl.client.auth` can change while the broker runs.
    pub(super) fn login_method(&self) -> Option<ConsoleLogin> {
        let node = &self.admin.node.shared().config;
        let authenticates = |it: &ListenerConfig| it.protocol.uses_sasl() || self.requires_certificate(it);
        self.config.login.or_else(|| {
            if node.authorizer.is_some() || self.listeners().iter().any(authenticates) {
                // Also without a SASL listener: nobody gets in until the operator chooses a method.
                return Some(ConsoleLogin::Sasl);
            }
            self.admin.access.has_credentials().then_some(ConsoleLogin::Admin)
        })
    }

    fn listeners(&self) -> &[ListenerConfig] {
        let listeners = &self.admin.node.shared().config.listeners;
        if self.admin.node.is_controller() { &listeners.controller } else { &listeners.broker }
    }

    fn requires_certificate(&self, listener: &ListenerConfig) -> bool {
        const KEY: &str = "ssl.client.auth";
        listener.protocol.uses_tls() && {
            let settings = SecuritySettings::of_live_listener(&self.admin.node.live(), &listener.name);
            // SASL_SSL honours only the listener's own key (KIP-684).
            let applies = !listener.protocol.uses_sasl() || settings.is_prefixed(KEY);
            applies && settings.text(KEY).is_some_and(|value| value.eq_ignore_ascii_case("required"))
        }
    }

    /// The configured listener, or the first one for clients, unless a password alone does not open that.
    fn sasl_listener(&self) -> Option<&Arc<SaslListener>> {
        let shared = self.admin.node.shared();
        if let Some(name) = &self.config.sasl_listener {
            return shared.sasl.listener(name);
        }
        let with_sasl = self.listeners().iter().filter(|listener| listener.protocol.uses_sasl());
        let first = with_sasl.min_by_key(|listener| listener.name == shared.config.listeners.inter_broker)?;
        shared.sasl.listener(&first.name).filter(|_| !self.requires_certificate(first))
    }

    /// `None` for a client that has to log in.
    pub(super) fn principal(&self, client: &Client, head: &Head) -> Option<Principal> {
        let method = match self.login_method() {
            None => return Some(Principal::anonymous()),
            Some(ConsoleLogin::Certificate) => return client.certificate.clone(),
            Some(method) => method,
        };
        let sessions = self.sessions.borrow();
        let session = sessions.find(head.session?, self.admin.node.now().mono)?;
        let scram = session.scram.as_ref().and_then(|(id, _)| self.scram_salt(session.principal.name(), *id));
        (session.method == method && session.scram == scram).then(|| session.principal.clone())
    }

    fn scram_salt(&self, user: &str, mechanism: i8) -> Option<(i8, Vec<u8>)> {
        Some((mechanism, self.admin.node.image().scram_credential(user, mechanism)?.salt.to_vec()))
    }

    /// Who is logged in, and what the login form asks for.
    pub(super) fn describe_session(&self, client: &Client, head: &Head) -> Value {
        let offers =
            |is_wanted: fn(&str) -> bool| self.sasl_listener().is_some_and(|it| it.mechanisms().any(is_wanted));
        let (login, password, token) = match self.login_method() {
            None => ("none", false, false),
            Some(ConsoleLogin::Certificate) => ("certificate", false, false),
            Some(ConsoleLogin::Sasl) => ("sasl", offers(takes_password), offers(|name| name == OAUTHBEARER)),
            Some(ConsoleLogin::Admin) => {
                let has_password = AdminAccess::of(&self.admin.node.shared().config.settings).basic.is_some();
                ("admin", has_password, !has_password)
            }
        };
        let user = self.principal(client, head).map(|principal| {
            json!({
                "principal": principal.as_str(),
                "node": self.admin.node.shared().identity.node_id.0,
                "member": self.admin.node.is_member(),
                "controller": self.admin.node.is_controller(),
                "changes": self.config.allows_changes,
            })
        });
        json!({ "login": login, "password": password, "token": token, "user": user })
    }

    /// The body has `user` and `secret`; without `user` the secret is a token.
    pub(super) async fn log_in(&self, client: &Client, body: &[u8]) -> Result<Value> {
        let mut fields: BTreeMap<String, String> = serde_json::from_slice(body).unwrap_or_default();
        let secret =
            Zeroizing::new(fields.remove("secret").ok_or(Error::invalid("The password or token is missing."))?);
        let user = fields.get("user").map(String::as_str);
        let _turn = self.logging_in.lock().await;
        let session = match self.login_method() {
            Some(ConsoleLogin::Sasl) => self.log_in_by_sasl(client, user, &secret).await,
            Some(ConsoleLogin::Admin) => self.log_in_as_admin(client, user, &secret),
            Some(ConsoleLogin::Certificate) | None => None,
        };
        let Some(session) = session else {
            runtime::sleep(REFUSAL_DELAY).await;
            let message = if user.is_some() { "Wrong user name or password." } else { "The token was not accepted." };
            return Err(Error::new(StatusCode::UNAUTHORIZED, message));
        };
        tracing::info!("{:?} logged in to the web console from {}", session.principal.as_str(), client.address);
        let mut random = [0; 32];
        process::random_bytes(&mut random);
        let token = BASE64_URL_SAFE_NO_PAD.encode(random);
        self.sessions.borrow_mut().open(sessions::key(&token), session, self.admin.node.now().mono);
        Ok(json!({ "session": token }))
    }

    fn log_in_as_admin(&self, client: &Client, user: Option<&str>, secret: &str) -> Option<Session> {
        let access = AdminAccess::of(&self.admin.node.shared().config.settings);
        // Beside a password, the token is the scraper's and does not open the console.
        let (name, expected) = access.basic.or(access.token.map(|token| ("admin", token)))?;
        if Credential::new("", secret) != Credential::new("", expected) || user != access.basic.map(|(name, _)| name) {
            refused(&self.admin, client.address, "HTTP", "wrong credentials for the web console");
            return None;
        }
        let expires = self.admin.node.now().mono.plus_ms(SESSION_MS_MAX);
        Some(Session { principal: Principal::user(name), method: ConsoleLogin::Admin, expires, scram: None })
    }

    async fn log_in_by_sasl(&self, client: &Client, user: Option<&str>, secret: &str) -> Option<Session> {
        let listener = self.sasl_listener()?;
        let salt = |mechanism: &str| self.scram_salt(user?, scram::Mechanism::named(mechanism)?.id());
        let usable =
            listener.mechanisms().filter(|it| if user.is_some() { takes_password(it) } else { *it == OAUTHBEARER });
        let mechanism = usable.min_by_key(|it| (salt(it).is_none(), *it != "PLAIN"))?;
        let scram = salt(mechanism);

        let login = self.service.log_in(listener, mechanism, client.address, user.unwrap_or_default(), secret);
        let Authenticated { identity, session_lifetime_ms } = login.await?;
        let now = self.admin.node.now();
        // A token that expired within the allowed clock skew has a lifetime of 0, which is not "unlimited".
        let remaining_ms = identity.expires.map_or(i64::MAX, |at| at.0.saturating_sub(now.wall.0));
        let lifetime_ms = session_lifetime_ms.unwrap_or(i64::MAX).min(remaining_ms).min(SESSION_MS_MAX);
        let expires = (lifetime_ms > 0).then(|| now.mono.plus_ms(lifetime_ms))?;
        Some(Session { principal: identity.principal, method: ConsoleLogin::Sasl, expires, scram })
    }
}

fn takes_password(mechanism: &str) -> bool {
    mechanism == "PLAIN" || scram::Mechanism::named(mechanism).is_some()
}
