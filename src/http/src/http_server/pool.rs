//! The open connections, what each of them waits for, and which one is closed for a new one.

use corelog_base::Instant;
use corelog_base::local::Event;
use corelog_ring::{clock, runtime};
use futures_lite::future::or;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

/// A client has this long for its next step before it can be evicted. Otherwise a burst of clients would evict each other.
const GRACE: Duration = Duration::from_millis(50);
/// How often a full pool looks for a connection whose grace has ended.
const EVICTION_INTERVAL: Duration = Duration::from_millis(10);

/// What a connection waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The handshake, or the first byte of a request.
    Idle,
    Head,
    Body,
    Handler,
    Sending,
}

/// A bounded set of connections.
pub struct Pool {
    connections_max: usize,
    slots: RefCell<Vec<Weak<Slot>>>,
    released: Event,
    /// A new connection waits for room.
    is_contended: Cell<bool>,
}

/// One connection's place in a pool, released when dropped.
pub(super) struct Slot {
    pool: RefCell<Rc<Pool>>,
    phase: Cell<(Phase, Instant)>,
    /// Since when it is the client's turn. Parts of a head do not change it.
    waiting_since: Cell<Instant>,
    is_evicted: Cell<bool>,
    evicted: Event,
}

impl Pool {
    /// An empty pool.
    pub fn new(connections_max: usize) -> Rc<Self> {
        let (slots, released, is_contended) = Default::default();
        Rc::new(Self { connections_max, slots, released, is_contended })
    }

    pub(super) fn is_full(&self) -> bool {
        self.slots.borrow().len() >= self.connections_max
    }

    pub(super) fn admit(self: &Rc<Self>) -> Rc<Slot> {
        let now = clock::mono();
        let slot = Rc::new(Slot {
            pool: RefCell::new(self.clone()),
            phase: Cell::new((Phase::Idle, now)),
            waiting_since: Cell::new(now),
            is_evicted: Cell::new(false),
            evicted: Event::default(),
        });
        self.slots.borrow_mut().push(Rc::downgrade(&slot));
        slot
    }

    /// Evicts a connection. While none can be evicted, the next response closes its connection.
    pub(super) async fn make_room(&self) {
        self.is_contended.set(true);
        while self.is_full() {
            match self.longest_waiting() {
                Some(slot) => {
                    self.release(&slot);
                    slot.is_evicted.set(true);
                    slot.evicted.notify();
                }
                None => or(self.released.listen(), runtime::sleep(EVICTION_INTERVAL)).await,
            }
        }
        self.is_contended.set(false);
    }

    /// A response is cut short only if no connection waits for a request.
    fn longest_waiting(&self) -> Option<Rc<Slot>> {
        let (now, slots) = (clock::mono(), self.slots.borrow());
        let is_waiting =
            |slot: &Rc<Slot>| slot.phase() != Phase::Handler && now.since(slot.waiting_since.get()) >= GRACE;
        let waiting = slots.iter().filter_map(Weak::upgrade).filter(is_waiting);
        waiting.min_by_key(|slot| (slot.phase() == Phase::Sending, slot.waiting_since.get()))
    }

    fn release(&self, slot: &Slot) {
        self.slots.borrow_mut().retain(|other| !std::ptr::eq(other.as_ptr(), slot));
        self.released.notify();
    }
}

impl Slot {
    pub fn phase(&self) -> Phase {
        self.phase.get().0
    }

    pub fn phase_began(&self) -> Instant {
        self.phase.get().1
    }

    pub fn enter(&self, phase: Phase) {
        let now = clock::mono();
        self.phase.set((phase, now));
        if phase != Phase::Head {
            self.waiting_since.set(now);
        }
    }

    pub fn is_contended(&self) -> bool {
        self.pool.borrow().is_contended.get()
    }

    pub async fn until_evicted(&self) {
        while !self.is_evicted.get() {
            self.evicted.listen().await;
        }
    }

    /// False if `pool` has no room.
    pub fn move_to(self: &Rc<Self>, pool: &Rc<Pool>) -> bool {
        if !Rc::ptr_eq(&self.pool.borrow(), pool) && !pool.is_full() {
            self.pool.replace(pool.clone()).release(self);
            pool.slots.borrow_mut().push(Rc::downgrade(self));
        }
        Rc::ptr_eq(&self.pool.borrow(), pool)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.pool.borrow().release(self);
    }
}
