use super::*;
use corelog_config::Config;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A listener for other brokers, and one for clients.
const TWO: &[(&str, &str)] = &[
    ("listeners", "PLAINTEXT://127.0.0.1:1,CLIENTS://127.0.0.1:2"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT"),
];

fn bounds(given: &[(&str, &str)]) -> Bounds {
    Bounds::of(Config::from_overrides(given).unwrap().connection_limits)
}

fn ip(n: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 0, n))
}

fn at(ms: i64) -> Instant {
    Instant::default().plus_ms(ms)
}

fn bell(rung: &Arc<AtomicUsize>) -> Bell {
    let rung = rung.clone();
    Box::new(move || _ = rung.fetch_add(1, Ordering::SeqCst))
}

/// Connections of one broker, each with its outcome.
struct Listening {
    limits: Arc<ConnectionLimits>,
    acceptor: Acceptor,
    rung: Arc<AtomicUsize>,
}

impl Listening {
    fn with(given: &[(&str, &str)]) -> Self {
        let (limits, rung) = (ConnectionLimits::new(bounds(given)), Arc::default());
        Self { acceptor: limits.add_acceptor(bell(&rung)), limits, rung }
    }

    fn admit(&self, listener: &str, from: IpAddr, now: Instant) -> Admission {
        self.limits.admit(self.acceptor, &listener.into(), from, now)
    }

    /// One to the usual listener.
    fn take(&self, from: IpAddr) -> Option<Permit> {
        match self.admit("PLAINTEXT", from, at(0)) {
            Admission::Admitted(permit) => Some(permit),
            _ => None,
        }
    }

    fn rung(&self) -> usize {
        self.rung.swap(0, Ordering::SeqCst)
    }
}

#[test]
fn at_the_maximum_a_connection_waits_until_another_ends() {
    let broker = Listening::with(&[("max.connections", "2")]);
    let (first, _second) = (broker.take(ip(1)), broker.take(ip(1)));
    assert!(matches!(broker.admit("PLAINTEXT", ip(2), at(0)), Admission::Waits(Instant(u64::MAX))));
    assert_eq!(broker.rung(), 0);
    drop(first);
    assert_eq!(broker.rung(), 1);
    assert!(broker.take(ip(2)).is_some());
}

#[test]
fn an_address_has_a_limit_of_its_own_beyond_which_it_is_refused() {
    let overrides = "10.0.0.3:0,10.0.0.2:1";
    let broker = Listening::with(&[("max.connections.per.ip", "2"), ("max.connections.per.ip.overrides", overrides)]);
    let taken = [1, 1, 2].map(|n| broker.take(ip(n)));
    assert!(taken.iter().all(Option::is_some));
    for (n, limit) in [(1, 2), (2, 1), (3, 0)] {
        assert!(matches!(broker.admit("PLAINTEXT", ip(n), at(0)), Admission::Refused(max) if max == limit));
    }
    drop(taken);
    assert!(broker.take(ip(2)).is_some());
}

#[test]
fn a_listener_keeps_its_own_maximum() {
    let broker = Listening::with(&[TWO, &[("listener.name.clients.max.connections", "1")]].concat());
    let first = broker.admit("CLIENTS", ip(1), at(0));
    assert!(matches!(first, Admission::Admitted(_)));
    assert!(matches!(broker.admit("CLIENTS", ip(1), at(0)), Admission::Waits(_)));
    assert!(broker.take(ip(1)).is_some(), "another listener has room");
    drop(first);
    assert!(matches!(broker.admit("CLIENTS", ip(1), at(0)), Admission::Admitted(_)));
}

#[test]
fn other_brokers_do_not_wait_and_a_client_goes_for_them() {
    let broker = Listening::with(&[TWO, &[("max.connections", "1")]].concat());
    broker.limits.when_exceeded(bell(&broker.rung));
    let client = broker.admit("CLIENTS", ip(1), at(0));
    assert!(matches!(client, Admission::Admitted(_)) && broker.rung() == 0 && !broker.limits.begin_closing());
    assert!(broker.limits.protects("PLAINTEXT") && !broker.limits.protects("CLIENTS"));
    let _other = broker.take(ip(2)).expect("protected");
    assert_eq!((broker.rung(), broker.limits.begin_closing(), broker.limits.begin_closing()), (1, true, false));
    drop(client);
    assert!(!broker.limits.begin_closing());
}

#[test]
fn a_lower_maximum_closes_connections_and_a_higher_one_lets_in_those_that_wait() {
    let broker = Listening::with(&[]);
    broker.limits.when_exceeded(bell(&broker.rung));
    let mut open = vec![broker.take(ip(1)), broker.take(ip(1)), broker.take(ip(1))];
    broker.limits.set(bounds(&[("max.connections", "1")]));
    assert_eq!(broker.rung(), 1);
    assert_eq!([(); 3].map(|()| broker.limits.begin_closing()), [true, true, false]);
    open.truncate(1);
    assert!(!broker.limits.begin_closing() && broker.take(ip(1)).is_none());
    broker.rung();
    broker.limits.set(bounds(&[("max.connections", "2")]));
    assert!(broker.rung() == 1 && broker.take(ip(1)).is_some());
}

#[test]
fn connections_come_at_their_rate_after_a_burst() {
    let broker = Listening::with(&[("max.connection.creation.rate", "2")]);
    let comes = |now| match broker.admit("PLAINTEXT", ip(1), now) {
        Admission::Admitted(_) => None,
        Admission::Waits(until) => Some(until),
        Admission::Refused(_) => panic!("refused"),
    };
    assert_eq!((0..21).filter_map(|_| comes(at(0))).count(), 0, "ten seconds' and one");
    assert_eq!(comes(at(0)), Some(at(500)));
    assert_eq!(comes(at(499)), Some(at(500)));
    assert_eq!((comes(at(500)), comes(at(500))), (None, Some(at(1000))));
    assert_eq!(comes(at(60_000)), None);
}

#[test]
fn a_host_without_an_address_has_no_limit() {
    let broker = Listening::with(&[("max.connections.per.ip.overrides", "no-such-host.invalid:0")]);
    assert!(broker.take(ip(1)).is_some());
}
