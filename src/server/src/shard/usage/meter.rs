//! The counts of one connection, and the list of a core's connections.

use super::ledger::{Ledger, Tables};
use corelog_base::{Instant, Uuid};
use corelog_ring::runtime;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;

/// Clients choose their names.
const NAME_BYTES_MAX: usize = 256;
/// A connection that turns to another topic shows it after at most so many bytes.
const TOPIC_LEAD_BYTES_MAX: u64 = 1 << 20;
const METERS_PER_TURN: usize = 512;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub requests: u64,
    /// Whole requests and responses, without TLS.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl Counts {
    #[must_use]
    pub fn plus(self, more: Self) -> Self {
        self.combine(more, u64::wrapping_add)
    }

    #[must_use]
    pub(super) fn since(self, earlier: Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(self, other: Self, how: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            requests: how(self.requests, other.requests),
            bytes_in: how(self.bytes_in, other.bytes_in),
            bytes_out: how(self.bytes_out, other.bytes_out),
        }
    }
}

/// Who is at the other end.
#[derive(Clone, Debug)]
pub struct Names {
    pub(super) user: Arc<str>,
    pub(super) client_id: Arc<str>,
    /// The client id under which the ledger counts it.
    pub client_account: Arc<str>,
    pub software: Option<Arc<str>>,
}

impl Names {
    pub fn new(user: &str, client_id: &str) -> Self {
        let client_id = Self::cut(client_id);
        Self { user: Self::cut(user), client_account: client_id.clone(), client_id, software: None }
    }

    pub fn cut(name: &str) -> Arc<str> {
        name[..name.floor_char_boundary(NAME_BYTES_MAX)].into()
    }
}

/// What a sample knows of a connection.
#[derive(Clone, Debug)]
pub(super) struct ConnectionUsage {
    pub listener: Arc<str>,
    pub peer: SocketAddr,
    pub opened: Instant,
    /// `None` until it has logged in and sent a request, so that strangers open no account.
    pub names: Option<Names>,
    pub counts: Counts,
    /// The topic of most of its recent bytes.
    pub topic: Uuid,
}

/// It goes along when its connection changes the core. Dropping it settles its counts.
pub struct MeterState {
    usage: ConnectionUsage,
    /// The part of the counts that the ledger has, or must not get.
    settled: Counts,
    /// By how many bytes its topic is ahead of all others together.
    topic_lead: u64,
    ledger: Arc<Ledger>,
}

impl MeterState {
    pub fn new(ledger: &Arc<Ledger>, listener: Arc<str>, peer: SocketAddr, opened: Instant) -> Self {
        let usage =
            ConnectionUsage { listener, peer, opened, names: None, counts: Counts::default(), topic: Uuid::ZERO };
        Self { usage, settled: Counts::default(), topic_lead: 0, ledger: ledger.clone() }
    }

    fn settle(&mut self, tables: &mut Tables, connections: isize) {
        let ConnectionUsage { names: Some(names), counts, topic, .. } = &self.usage else { return };
        tables.add(names, counts.since(self.settled), *topic, connections);
        self.settled = *counts;
    }
}

impl Drop for MeterState {
    fn drop(&mut self) {
        if self.usage.names.is_some() {
            self.settle(&mut self.ledger.clone().lock(), -1);
        }
    }
}

type Open = RefCell<BTreeMap<u64, Weak<Meter>>>;

/// Counts one connection of this core.
pub struct Meter {
    state: RefCell<Option<MeterState>>,
    /// Its user or client id may have changed since [`Self::name`].
    pub needs_names: Cell<bool>,
    id: u64,
    open: Rc<Open>,
}

impl Meter {
    #[inline]
    fn with_state(&self, change: impl FnOnce(&mut MeterState)) {
        self.state.borrow_mut().as_mut().map(change);
    }

    #[inline]
    pub fn count(&self, counts: Counts) {
        self.with_state(|state| state.usage.counts = state.usage.counts.plus(counts));
    }

    /// A follower's fetches show on its connection, but are no user's traffic.
    #[inline]
    pub fn count_replication(&self, counts: Counts) {
        self.count(counts);
        self.with_state(|state| state.settled = state.settled.plus(counts));
    }

    /// A majority vote by bytes, which needs no table of topics.
    #[inline]
    pub fn note_topic(&self, topic: Uuid, bytes: u64) {
        self.with_state(|MeterState { usage, topic_lead, .. }| {
            let lead = if usage.topic == topic { *topic_lead + bytes } else { topic_lead.abs_diff(bytes) };
            usage.topic = if bytes > *topic_lead { topic } else { usage.topic };
            *topic_lead = lead.min(TOPIC_LEAD_BYTES_MAX);
        });
    }

    /// What it has counted under other names stays theirs.
    pub fn name(&self, names: Names) {
        self.needs_names.set(false);
        self.with_state(|state| {
            let ledger = state.ledger.clone();
            let tables = &mut ledger.lock();
            state.settle(tables, -1);
            state.usage.names = Some(names);
            state.settle(tables, 1);
        });
    }

    /// For [`Meters::add`] on another core.
    pub fn detach(&self) -> Option<MeterState> {
        self.state.take()
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.open.borrow_mut().remove(&self.id);
    }
}

/// The meters of one core.
#[derive(Default)]
pub struct Meters {
    open: Rc<Open>,
    next_id: Cell<u64>,
}

impl Meters {
    pub fn add(&self, state: MeterState) -> Rc<Meter> {
        let (id, needs_names) = (self.next_id.replace(self.next_id.get() + 1), Cell::new(state.usage.names.is_none()));
        let meter = Rc::new(Meter { state: RefCell::new(Some(state)), needs_names, id, open: self.open.clone() });
        self.open.borrow_mut().insert(id, Rc::downgrade(&meter));
        meter
    }

    /// Brings the ledger up to date.
    pub async fn settle(&self, ledger: &Ledger) {
        self.settle_each(ledger, |_| {}).await;
    }

    pub(super) async fn settle_each(&self, ledger: &Ledger, mut visit: impl FnMut(&ConnectionUsage)) {
        let (mut next, end) = (0, self.next_id.get());
        while let Some(last) = self.settle_turn(ledger, next..end, &mut visit) {
            next = last + 1;
            runtime::yield_now().await;
        }
    }

    /// Returns the last id that it has visited.
    fn settle_turn(
        &self,
        ledger: &Ledger,
        ids: std::ops::Range<u64>,
        visit: &mut impl FnMut(&ConnectionUsage),
    ) -> Option<u64> {
        let meters =
            Vec::from_iter(self.open.borrow().range(ids).take(METERS_PER_TURN).filter_map(|it| it.1.upgrade()));
        let mut tables = None;
        for meter in &meters {
            meter.with_state(|state| {
                if state.usage.counts != state.settled {
                    state.settle(tables.get_or_insert_with(|| ledger.lock()), 0);
                }
                visit(&state.usage);
            });
        }
        meters.last().map(|meter| meter.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    #[test]
    fn a_connection_shows_the_topic_of_most_of_its_recent_bytes() {
        let ledger = Arc::new(Ledger::new(corelog_base::TimestampMs(0)));
        let meter = Meters::default().add(MeterState::new(&ledger, "L".into(), ([0; 4], 0).into(), Instant(0)));
        let (flooded, quiet) = (Uuid([1; 16]), Uuid([2; 16]));
        let topic_after = |topic, bytes| {
            meter.note_topic(topic, bytes);
            meter.state.borrow().as_ref().unwrap().usage.topic
        };
        assert!((0..1000).all(|_| [topic_after(flooded, 20_000), topic_after(quiet, 20)] == [flooded; 2]));
        assert_eq!(topic_after(quiet, TOPIC_LEAD_BYTES_MAX), quiet);
    }

    #[test]
    fn each_byte_of_a_client_reaches_the_ledger_once() {
        let mut random = StdRng::seed_from_u64(corelog_base::test_support::seed());
        let (ledger, cores) =
            (Arc::new(Ledger::new(corelog_base::TimestampMs(0))), [Meters::default(), Meters::default()]);
        let (mut open, mut sent) = (Vec::<Rc<Meter>>::new(), 0);
        let bytes = Counts { bytes_in: 1, ..Counts::default() };
        for _ in 0..5000 {
            let (core, at) = (cores.choose(&mut random).unwrap(), random.random_range(0..open.len().max(1)));
            let names = Names::new(["a", "b"].choose(&mut random).unwrap(), &"é".repeat(NAME_BYTES_MAX));
            match (random.random_range(0..7), open.get(at)) {
                (0, _) | (_, None) => {
                    open.push(core.add(MeterState::new(&ledger, "L".into(), ([0; 4], 0).into(), Instant(0))));
                    open.last().unwrap().name(names);
                }
                (1, _) => drop(open.swap_remove(at)),
                (2, Some(meter)) => meter.name(names),
                (3, Some(meter)) => open[at] = core.add(meter.detach().unwrap()),
                (4, Some(meter)) => meter.count_replication(bytes),
                (5, _) => _ = core.settle_turn(&ledger, 0..u64::MAX, &mut |_| {}),
                (_, Some(meter)) => (_, sent) = (meter.count(bytes), sent + 1),
            }
            assert_eq!(ledger.users().iter().map(|it| it.1.connections).sum::<usize>(), open.len());
        }
        open.clear();
        for table in [ledger.users(), ledger.clients().into_iter().map(|((_, id), it)| (id, it)).collect()] {
            assert_eq!(table.iter().map(|it| it.1.counts.bytes_in).sum::<u64>(), sent);
            assert!(table.iter().all(|it| it.0.len() <= NAME_BYTES_MAX));
        }
        assert!(cores.iter().all(|core| core.open.borrow().is_empty()));
    }
}
