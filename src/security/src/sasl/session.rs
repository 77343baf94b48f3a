//! The order of one connection on a SASL listener (`SaslServerAuthenticator`; KIP-43, KIP-152, KIP-368).
//!
//! ApiVersions, SaslHandshake, the mechanism's messages, then all other requests. A session that has a lifetime may begin
//! again at SaslHandshake.

use super::listener::Enabled;
use super::{Exchange, Failure, Identity, SaslListener};
use corelog_base::{ErrorCode, Instant, Now};
use corelog_protocol::ApiKey;
use std::sync::Arc;
use std::time::Duration;

/// A client needs two where its first version is too new. More would keep a connection open without a login.
const API_VERSIONS_MAX: u8 = 3;
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// One connection's authentication. It moves between cores with the connection.
pub struct Session {
    /// The listener's configuration.
    pub listener: Arc<SaslListener>,
    state: State,
    mechanism: Option<Enabled>,
    /// After SaslHandshake v0 the mechanism's messages are frames without headers.
    is_raw: bool,
    /// It stays during a re-authentication.
    identity: Option<Identity>,
    expires: Option<Instant>,
    last_reauthentication: Option<Instant>,
    is_failure_reported: bool,
}

enum State {
    BeforeHandshake {
        api_versions: u8,
    },
    /// The next message goes to the exchange, or gets the failure that is already certain.
    AwaitingMessage(Result<Box<dyn Exchange>, Failure>),
    /// A step is running.
    Stepping,
    Authenticated,
    /// The connection closes once its answers have left.
    Ended,
}

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Its handler may run.
    Admitted,
    /// It is out of order; the session has ended.
    Unexpected,
    /// The session's lifetime is over; it has ended.
    Expired,
}

impl Session {
    /// Of a new connection.
    pub fn new(listener: Arc<SaslListener>) -> Self {
        Self {
            listener,
            state: State::BeforeHandshake { api_versions: 0 },
            mechanism: None,
            is_raw: false,
            identity: None,
            expires: None,
            last_reauthentication: None,
            is_failure_reported: false,
        }
    }

    /// True while requests are served.
    pub fn is_authenticated(&self) -> bool {
        matches!(self.state, State::Authenticated)
    }

    /// True where the connection is to be closed.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended)
    }

    /// True where the next frame is a message of the mechanism, and no request.
    pub fn expects_raw_message(&self) -> bool {
        self.is_raw && matches!(self.state, State::AwaitingMessage(_))
    }

    /// What the last successful authentication proved.
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    /// The mechanism's name; empty before the handshake.
    pub fn mechanism(&self) -> &'static str {
        self.mechanism.as_ref().map_or("", |enabled| enabled.name)
    }

    /// Decides on a request that is about to start. Only a session with a lifetime reads the clock.
    pub fn admit(&mut self, api_key: i16, now: impl FnOnce() -> Instant) -> Admission {
        let is = |key: ApiKey| api_key == key as i16;
        let (is_admitted, otherwise) = match &mut self.state {
            State::Authenticated => {
                let is_alive = self.expires.is_none_or(|expires| {
                    let now = now();
                    now < expires || (is(ApiKey::SaslHandshake) && self.may_reauthenticate(now))
                });
                (is_alive, Admission::Expired)
            }
            State::BeforeHandshake { api_versions } if is(ApiKey::ApiVersions) => {
                *api_versions += 1;
                (*api_versions <= API_VERSIONS_MAX, Admission::Unexpected)
            }
            State::BeforeHandshake { .. } => (is(ApiKey::SaslHandshake), Admission::Unexpected),
            State::AwaitingMessage(_) => (is(ApiKey::SaslAuthenticate), Admission::Unexpected),
            State::Stepping | State::Ended => (false, Admission::Unexpected),
        };
        if is_admitted {
            return Admission::Admitted;
        }
        self.end();
        otherwise
    }

    fn may_reauthenticate(&self, now: Instant) -> bool {
        let is_due = |last| now.since(last) >= REAUTHENTICATION_INTERVAL_MIN;
        self.expires.is_some() && self.last_reauthentication.is_none_or(is_due)
    }

    /// Takes a SaslHandshake. ILLEGAL_SASL_STATE changes nothing; UNSUPPORTED_SASL_MECHANISM ends the session.
    pub fn handshake(&mut self, name: &str, version: i16, now: Instant) -> Result<(), ErrorCode> {
        match self.state {
            State::BeforeHandshake { .. } => {}
            State::Authenticated if self.may_reauthenticate(now) => self.last_reauthentication = Some(now),
            _ => return Err(ErrorCode::IllegalSaslState),
        }
        let Some(wanted) = self.listener.enabled.iter().find(|enabled| enabled.name == name) else {
            self.end();
            return Err(ErrorCode::UnsupportedSaslMechanism);
        };
        let first = self.mechanism.get_or_insert_with(|| wanted.clone()).name;
        self.is_raw = version == 0;
        self.state = State::AwaitingMessage(if first == name {
            Ok(wanted.mechanism.clone().start())
        } else {
            Err(Failure::with_message(format!(
                "SASL mechanism '{name}' requested by client is not supported for re-authentication of mechanism '{first}'"
            )))
        });
        Ok(())
    }

    /// Hands out the exchange for one step. Nothing is admitted until [`await_message`](Self::await_message) or
    /// [`complete`](Self::complete).
    pub fn begin_step(&mut self) -> Result<Box<dyn Exchange>, Failure> {
        match std::mem::replace(&mut self.state, State::Stepping) {
            State::AwaitingMessage(next) => next,
            _ => Err(Failure::invalid_credentials("unexpected SASL message")),
        }
    }

    /// A challenge goes out; `next` takes its answer.
    pub fn await_message(&mut self, next: Result<Box<dyn Exchange>, Failure>) {
        self.state = State::AwaitingMessage(next);
    }

    /// The exchange has proved `identity`. Returns the session's lifetime in milliseconds, 0 where it has none.
    pub fn complete(&mut self, identity: Identity, now: Now) -> Result<i64, Failure> {
        if let Some(previous) = self.identity.as_ref().filter(|previous| previous.principal != identity.principal) {
            let (from, to) = (previous.principal.name(), identity.principal.name());
            let message =
                format!("Cannot change principals during re-authentication from User.{from:.256}: User.{to:.256}");
            return Err(Failure::with_message(message).of_user(to));
        }
        let of_credential = identity.expires.map(|expires| expires.0.saturating_sub(now.wall.0).max(0));
        let of_listener = self.mechanism.as_ref().and_then(|enabled| enabled.session_ms_max);
        let lifetime_ms = of_credential.into_iter().chain(of_listener).min();
        self.expires = lifetime_ms.map(|ms| now.mono.plus_ms(ms));
        self.identity = Some(identity);
        self.state = State::Authenticated;
        Ok(lifetime_ms.unwrap_or(0))
    }

    /// Nothing more is admitted.
    pub fn end(&mut self) {
        self.state = State::Ended;
    }

    /// True only the first time: a connection fails once, though OAUTHBEARER tells the client in two steps.
    pub fn claim_failure_report(&mut self) -> bool {
        !std::mem::replace(&mut self.is_failure_reported, true)
    }

    /// What the client is told of `failure`.
    pub fn error_message(&self, failure: Failure) -> String {
        let (again, mechanism) = (if self.identity.is_some() { "re-" } else { "" }, self.mechanism());
        failure.message.unwrap_or_else(|| {
            format!("Authentication failed during {again}authentication due to invalid credentials with SASL mechanism {mechanism}")
        })
    }
}
