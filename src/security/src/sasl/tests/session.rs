use super::*;
use corelog_base::ErrorCode;
use corelog_protocol::ApiKey::{self, ApiVersions, Produce, SaslAuthenticate, SaslHandshake};

fn plain(session_ms: &str) -> Arc<SaslListener> {
    listener("PLAIN", jaas::PLAIN_MODULE, &[("connections.max.reauth.ms", session_ms)])
}

fn admit(session: &mut Session, key: ApiKey, ms: i64) -> Admission {
    session.admit(key as i16, || at(ms).mono)
}

fn log_in(session: &mut Session, expires: Option<i64>, ms: i64) -> i64 {
    assert_eq!(admit(session, SaslHandshake, ms), Admission::Admitted);
    session.handshake("PLAIN", 1, at(ms).mono).unwrap();
    session.complete(Identity { expires: expires.map(TimestampMs), ..Identity::user("a") }, at(ms)).unwrap()
}

#[test]
fn each_state_admits_only_its_own_requests() {
    let listener = plain("5000");
    let admitted = |prepare: &dyn Fn(&mut Session)| -> Vec<i16> {
        let admits = |key: &i16| {
            let mut session = Session::new(listener.clone());
            prepare(&mut session);
            session.admit(*key, || at(0).mono) == Admission::Admitted || !session.has_ended()
        };
        (-1..128).filter(admits).collect()
    };
    let handshake = |session: &mut Session| session.handshake("PLAIN", 1, at(0).mono).unwrap();
    assert_eq!(admitted(&|_| ()), [SaslHandshake as i16, ApiVersions as i16]);
    assert_eq!(admitted(&|s| (0..3).for_each(|_| _ = admit(s, ApiVersions, 0))), [SaslHandshake as i16]);
    assert_eq!(admitted(&handshake), [SaslAuthenticate as i16]);
    assert!(admitted(&|s| drop(s.begin_step())).is_empty());
    assert!(admitted(&|s| _ = s.handshake("OTHER", 1, at(0).mono)).is_empty());
    let reauthenticating = |session: &mut Session| {
        log_in(session, None, 0);
        handshake(session);
    };
    assert_eq!(admitted(&reauthenticating), [SaslAuthenticate as i16]);
}

#[test]
fn a_session_ends_with_the_credential_or_the_listeners_limit_whichever_is_first() {
    for (limit, expires, lifetime) in [
        ("500", None, 500),
        ("0", Some(400), 300),
        ("500", Some(400), 300),
        ("500", Some(i64::MAX), 500),
        ("0", Some(1), 0),
    ] {
        let mut session = Session::new(plain(limit));
        assert_eq!(log_in(&mut session, expires, 100), lifetime);
        assert_eq!(admit(&mut session, Produce, 99 + lifetime), Admission::Admitted);
        assert_eq!(admit(&mut session, Produce, 100 + lifetime), Admission::Expired);
    }
}

#[test]
fn an_expired_session_can_be_renewed_but_only_once_a_second() {
    let mut session = Session::new(plain("5000"));
    log_in(&mut session, None, 0);
    log_in(&mut session, None, 9000);
    assert_eq!(session.handshake("PLAIN", 1, at(9999).mono), Err(ErrorCode::IllegalSaslState));
    log_in(&mut session, None, 10_000);
    assert_eq!(admit(&mut session, Produce, 14_999), Admission::Admitted);
}
