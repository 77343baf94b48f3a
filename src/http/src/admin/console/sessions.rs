//! The users who are logged in (pure). Only the hash of a session's token is kept.

use crate::admin::access::Credential;
use corelog_base::Instant;
use corelog_config::ConsoleLogin;
use corelog_security::Principal;

const SESSIONS_MAX: usize = 1024;
/// So that one user's script cannot log all others out.
const SESSIONS_PER_USER_MAX: usize = 32;

pub struct Session {
    pub principal: Principal,
    pub method: ConsoleLogin,
    pub expires: Instant,
    /// The mechanism and the salt of the SCRAM credential that was used. The session ends with that credential.
    pub scram: Option<(i8, Vec<u8>)>,
}

/// Oldest first.
#[derive(Default)]
pub struct Sessions(Vec<(Credential, Session)>);

pub fn key(token: &str) -> Credential {
    Credential::new("session", token)
}

impl Sessions {
    /// At a limit, the oldest session makes room.
    pub fn open(&mut self, key: Credential, session: Session, now: Instant) {
        self.0.retain(|(_, other)| now < other.expires);
        let own = self.0.iter().enumerate().filter(|(_, (_, other))| other.principal == session.principal);
        let surplus = own.map(|(index, _)| index).nth_back(SESSIONS_PER_USER_MAX - 1);
        if let Some(oldest) = surplus.or((self.0.len() >= SESSIONS_MAX).then_some(0)) {
            self.0.remove(oldest);
        }
        self.0.push((key, session));
    }

    pub fn find(&self, key: Credential, now: Instant) -> Option<&Session> {
        self.0.iter().find(|(other, session)| *other == key && now < session.expires).map(|(_, session)| session)
    }

    pub fn close(&mut self, key: Option<Credential>) {
        self.0.retain(|(other, _)| Some(*other) != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(sessions: &mut Sessions, token: usize, user: &str) {
        let session =
            Session { principal: Principal::user(user), method: ConsoleLogin::Sasl, expires: Instant(10), scram: None };
        sessions.open(key(&token.to_string()), session, Instant(0));
    }

    #[test]
    fn sessions_expire_and_are_bounded_per_user_and_in_total() {
        let mut sessions = Sessions::default();
        open(&mut sessions, 0, "alice");
        (1..2000).for_each(|token| open(&mut sessions, token, "bob"));
        assert_eq!(sessions.0.len(), 1 + SESSIONS_PER_USER_MAX);
        assert!(sessions.find(key("0"), Instant(9)).is_some() && sessions.find(key("1"), Instant(9)).is_none());
        assert!(sessions.find(key("0"), Instant(10)).is_none());
        (0..1100).for_each(|token| open(&mut sessions, token, &token.to_string()));
        assert_eq!(sessions.0.len(), SESSIONS_MAX);
    }
}
