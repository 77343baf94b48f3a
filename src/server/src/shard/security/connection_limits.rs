//! Limits on connection count and creation rate per broker, listener and address, across all cores
//! (`ConnectionQuotas`).

use corelog_base::Instant;
use corelog_config::{ConnectionLimit, ConnectionLimitSettings};
use corelog_ring::net;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The limits, with the addresses that their hosts have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    settings: ConnectionLimitSettings,
    overrides: HashMap<IpAddr, usize>,
}

impl Bounds {
    /// Looks up the hosts of the settings: blocking.
    pub fn of(settings: ConnectionLimitSettings) -> Self {
        let mut overrides = HashMap::new();
        for (host, limit) in &settings.overrides {
            match net::resolve(host, 0) {
                Ok(address) => drop(overrides.insert(address.ip().to_canonical(), *limit)),
                Err(e) => tracing::warn!(
                    error = %e,
                    "max.connections.per.ip.overrides: cannot resolve {host}; ignoring its limit of {limit}"
                ),
            }
        }
        Self { settings, overrides }
    }

    fn of_ip(&self, ip: IpAddr) -> usize {
        self.overrides.get(&ip).copied().unwrap_or(self.settings.per_ip)
    }

    fn of_listener(&self, listener: &str) -> ConnectionLimit {
        self.settings.listeners.get(listener).copied().unwrap_or(self.settings.broker)
    }

    fn protects(&self, listener: &str) -> bool {
        self.settings.protected.as_deref() == Some(listener)
    }
}

/// The broker's connections. Taken at accept and at close only, never per request.
pub struct ConnectionLimits {
    open: Mutex<Open>,
}

type Bell = Box<dyn Fn() + Send>;

struct Open {
    bounds: Bounds,
    total: usize,
    /// Those of `total` that are being closed because there are too many.
    closing: usize,
    /// Connections that no limit counts.
    exempt: usize,
    by_ip: HashMap<IpAddr, usize>,
    by_listener: HashMap<Arc<str>, usize>,
    /// The descriptors of the listeners of services, which no setting raises.
    caps: HashMap<Arc<str>, usize>,
    /// When the next connection was due if all came evenly: of each listener, and of the broker.
    due: HashMap<Arc<str>, Instant>,
    due_at_broker: Instant,
    /// By [`Acceptor`]: its bell, and whether it waits. Then it is rung once when there may be room.
    acceptors: Vec<(Bell, bool)>,
    /// Rung whenever there are too many connections.
    closers: Vec<Bell>,
}

/// Who takes in connections one after the other: one core's end of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Acceptor(usize);

/// A place among the connections; given back when dropped.
pub struct Permit {
    limits: Arc<ConnectionLimits>,
    /// The listener and the address that it counts for; `None` where it is exempt.
    counted: Option<(Arc<str>, IpAddr)>,
}

/// What becomes of a new connection.
pub enum Admission {
    /// It is served.
    Admitted(Permit),
    /// It waits until the bell rings, and no longer than until this time.
    Waits(Instant),
    /// It is closed: so many connections of its address are the limit.
    Refused(usize),
}

impl ConnectionLimits {
    /// No connection yet.
    pub fn new(bounds: Bounds) -> Arc<Self> {
        let open = Open {
            bounds,
            total: 0,
            closing: 0,
            exempt: 0,
            by_ip: HashMap::new(),
            by_listener: HashMap::new(),
            caps: HashMap::new(),
            due: HashMap::new(),
            due_at_broker: Instant::default(),
            acceptors: Vec::new(),
            closers: Vec::new(),
        };
        Arc::new(Self { open: Mutex::new(open) })
    }

    /// What the limits were made of.
    pub fn settings(&self) -> ConnectionLimitSettings {
        self.lock().bounds.settings.clone()
    }

    /// Other limits from now on. Where there are more connections than `max.connections` allow, some are closed.
    pub fn set(&self, bounds: Bounds) {
        let mut open = self.lock();
        open.bounds = bounds;
        open.ring();
    }

    /// Keeps `listener` within `connections_max`, whatever the settings.
    pub fn cap_listener(&self, listener: &str, connections_max: usize) {
        self.lock().caps.insert(listener.into(), connections_max);
    }

    /// One more who takes in connections; `bell` is rung when its connection that waits should ask again.
    pub fn add_acceptor(&self, bell: Bell) -> Acceptor {
        let mut open = self.lock();
        open.acceptors.push((bell, false));
        Acceptor(open.acceptors.len() - 1)
    }

    /// Decides on a connection from `ip` to `listener`.
    pub fn admit(self: &Arc<Self>, acceptor: Acceptor, listener: &Arc<str>, ip: IpAddr, now: Instant) -> Admission {
        let mut open = self.lock();
        let until = open.waits(listener, now);
        if let Some((_, waits)) = open.acceptors.get_mut(acceptor.0) {
            *waits = until.is_some();
        }
        if let Some(until) = until {
            return Admission::Waits(until);
        }
        open.note_arrival(listener, now);
        let limit = open.bounds.of_ip(ip);
        if open.by_ip.get(&ip).copied().unwrap_or(0) >= limit {
            return Admission::Refused(limit);
        }
        open.total += 1;
        *open.by_ip.entry(ip).or_default() += 1;
        *open.by_listener.entry(listener.clone()).or_default() += 1;
        open.ring_closers();
        Admission::Admitted(Permit { limits: self.clone(), counted: Some((listener.clone(), ip)) })
    }

    /// A place beyond the limits, for what may be another broker.
    pub fn exempt(self: &Arc<Self>) -> Permit {
        self.lock().exempt += 1;
        Permit { limits: self.clone(), counted: None }
    }

    /// How many such places are taken.
    pub fn exempt_count(&self) -> usize {
        self.lock().exempt
    }

    /// Has `bell` rung whenever there are too many connections: then some should be [closed](Self::begin_closing).
    pub fn when_exceeded(&self, bell: Bell) {
        self.lock().closers.push(bell);
    }

    /// True where one connection more has to be closed: the caller closes one.
    pub fn begin_closing(&self) -> bool {
        let mut open = self.lock();
        let exceeded = open.is_exceeded();
        open.closing += usize::from(exceeded);
        exceeded
    }

    /// True for the listener whose connections are not closed for others.
    pub fn protects(&self, listener: &str) -> bool {
        self.lock().bounds.protects(listener)
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Open {
    /// Until when a new connection to `listener` waits, if it does.
    fn waits(&self, listener: &str, now: Instant) -> Option<Instant> {
        let own = self.bounds.of_listener(listener);
        let protected = self.bounds.protects(listener);
        let of_listener = self.by_listener.get(listener).copied().unwrap_or(0);
        let max = self.caps.get(listener).map_or(own.max, |cap| own.max.min(*cap));
        if of_listener >= max || (!protected && self.total >= self.bounds.settings.broker.max) {
            return Some(Instant(u64::MAX));
        }
        let due = self.due.get(listener).copied().unwrap_or_default();
        let due = if protected { due } else { due.max(self.due_at_broker) };
        let allowed = now.plus(self.bounds.settings.burst);
        (due > allowed).then(|| now.plus(due.since(allowed)))
    }

    /// The rates count every connection that was accepted, those too that are closed at once.
    fn note_arrival(&mut self, listener: &Arc<str>, now: Instant) {
        let next =
            |due: Instant, limit: ConnectionLimit| due.max(now).plus(Duration::from_secs(1) / limit.per_second.max(1));
        let of_listener = self.due.entry(listener.clone()).or_default();
        *of_listener = next(*of_listener, self.bounds.of_listener(listener));
        if !self.bounds.protects(listener) {
            self.due_at_broker = next(self.due_at_broker, self.bounds.settings.broker);
        }
    }

    fn is_exceeded(&self) -> bool {
        self.total.saturating_sub(self.closing) > self.bounds.settings.broker.max
    }

    fn ring(&mut self) {
        for (bell, waits) in &mut self.acceptors {
            if std::mem::take(waits) {
                bell();
            }
        }
        self.ring_closers();
    }

    fn ring_closers(&self) {
        if self.is_exceeded() {
            self.closers.iter().for_each(|bell| bell());
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut open = self.limits.lock();
        open.closing = open.closing.saturating_sub(1);
        match &self.counted {
            Some((listener, ip)) => {
                open.total = open.total.saturating_sub(1);
                give_back(&mut open.by_ip, ip);
                give_back(&mut open.by_listener, listener);
            }
            None => open.exempt -= 1,
        }
        open.ring();
    }
}

fn give_back<K: Eq + std::hash::Hash>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(n) = counts.get_mut(key) {
        *n -= 1;
        if *n == 0 {
            counts.remove(key);
        }
    }
}

#[cfg(test)]
mod tests;
