//! The memory that large frames may occupy on one core together, from their first byte until they are dropped.
//!
//! Bytes are charged as they arrive, and receiving pauses when the budget is full. One request at a time may overdraw
//! it, so that a frame can always be completed. While frames wait, the others must arrive within a deadline.

use crate::clock;
use crate::cross_core::doorbell::RemoteWaker;
use crate::cross_core::sync::{AtomicUsize, Mutex, MutexGuard};
use corelog_base::Instant;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

/// A receive takes at most this much at once while there is room ...
const PIECE_BYTES_MAX: usize = 1 << 20;
/// ... and this much when more than half of the budget is used.
const PIECE_BYTES_MIN: usize = 64 << 10;
/// Frames up to this size are ordinary: clients' default limits keep them below it. A quarter of the budget is theirs.
const ORDINARY_BYTES_MAX: usize = 2 << 20;

#[derive(Default)]
struct State {
    next: u64,
    /// Responses of other nodes that are being received. The oldest always goes on: the cluster never waits for clients.
    responses: BTreeSet<u64>,
    /// The request that may exceed the budget, until its frame is dropped.
    overdraft: Option<u64>,
    waiting: BTreeMap<u64, RemoteWaker>,
}

/// One core's budget. Charges may be dropped on any core.
pub(crate) struct Budget {
    limit: usize,
    used: AtomicUsize,
    /// The part of `used` that ordinary frames hold.
    used_by_ordinary: AtomicUsize,
    /// What the frames that are being received have allocated ahead of their bytes.
    reserved_room: AtomicUsize,
    state: Mutex<State>,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            used: AtomicUsize::new(0),
            used_by_ordinary: AtomicUsize::new(0),
            reserved_room: AtomicUsize::new(0),
            state: Mutex::default(),
        })
    }

    /// Bytes charged now.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A frame of `len` bytes begins to be received.
    pub(crate) fn begin(self: &Arc<Self>, len: usize, is_response: bool) -> Ticket {
        let mut state = self.lock();
        state.next += 1;
        let number = state.next;
        if is_response {
            state.responses.insert(number);
        }
        Ticket {
            budget: self.clone(),
            number,
            is_ordinary: len <= ORDINARY_BYTES_MAX,
            is_response,
            reserved_room: 0,
            counted_from: Cell::new(clock::mono()),
            paused_at: Cell::new(None),
        }
    }

    fn has_room(&self, is_ordinary: bool) -> bool {
        if is_ordinary {
            self.used() < self.limit || self.used_by_ordinary.load(Ordering::Relaxed) < self.limit / 4
        } else {
            self.used() < self.limit / 4 * 3
        }
    }

    /// Changes the state, and lets all waiting frames look again, the oldest first.
    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_values().for_each(RemoteWaker::fire);
    }
}

/// A large frame while it is being received.
pub(crate) struct Ticket {
    budget: Arc<Budget>,
    number: u64,
    is_ordinary: bool,
    is_response: bool,
    reserved_room: usize,
    /// When it began, moved on by the time for which the budget has paused it.
    counted_from: Cell<Instant>,
    paused_at: Cell<Option<Instant>>,
}

impl Ticket {
    /// Whether the frame may allocate `bytes` before they arrive. Such room is not charged, so it is limited by itself.
    pub(super) fn try_reserve_room(&mut self, bytes: usize) -> bool {
        let (half, room) = (self.budget.limit / 2, &self.budget.reserved_room);
        let is_granted = self.budget.used() < half && room.load(Ordering::Relaxed) + bytes <= half;
        if is_granted {
            room.fetch_add(bytes, Ordering::Relaxed);
            self.reserved_room += bytes;
        }
        is_granted
    }

    /// Ready with the bytes the next receive may take, when the frame may go on.
    pub(crate) fn poll_piece(&self, cx: &Context<'_>) -> Poll<usize> {
        let is_half_empty = self.budget.used() < self.budget.limit / 2;
        if !is_half_empty && !self.may_go_on(cx) {
            self.paused_at.set(self.paused_at.get().or_else(|| Some(clock::mono())));
            return Poll::Pending;
        }
        if let Some(paused_at) = self.paused_at.take() {
            self.counted_from.set(self.counted_from.get().plus(clock::mono().since(paused_at)));
        }
        Poll::Ready(if is_half_empty { PIECE_BYTES_MAX } else { PIECE_BYTES_MIN })
    }

    /// Decided under the lock, which whoever frees memory takes afterwards.
    fn may_go_on(&self, cx: &Context<'_>) -> bool {
        let mut state = self.budget.lock();
        let may_go_on = self.budget.has_room(self.is_ordinary)
            || match self.is_response {
                true => state.responses.first() == Some(&self.number),
                false => *state.overdraft.get_or_insert(self.number) == self.number,
            };
        if !may_go_on {
            state.waiting.insert(self.number, RemoteWaker::new(cx));
        }
        may_go_on
    }

    /// Whether this request has kept the core waiting for `deadline` in all, while other frames wait for memory.
    pub(super) fn is_overdue(&self, deadline: Duration) -> bool {
        !self.is_response
            && self.budget.used() >= self.budget.limit / 2
            && clock::mono().since(self.counted_from.get()) >= deadline
            && !self.budget.lock().waiting.is_empty()
    }

    /// An empty charge for the frame's buffer.
    pub(crate) fn charge(&self) -> Charge {
        Charge { budget: self.budget.clone(), number: self.number, is_ordinary: self.is_ordinary, bytes: 0 }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.budget.reserved_room.fetch_sub(self.reserved_room, Ordering::Relaxed);
        if self.is_response || self.paused_at.get().is_some() {
            self.budget.update(|state| _ = state.responses.remove(&self.number));
        }
    }
}

/// What one frame occupies; given back on drop.
pub(crate) struct Charge {
    budget: Arc<Budget>,
    number: u64,
    is_ordinary: bool,
    bytes: usize,
}

impl Charge {
    /// `more` bytes have arrived.
    pub(crate) fn add(&mut self, more: usize) {
        self.bytes += more;
        self.budget.used.fetch_add(more, Ordering::Relaxed);
        if self.is_ordinary {
            self.budget.used_by_ordinary.fetch_add(more, Ordering::Relaxed);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
        if self.is_ordinary {
            self.budget.used_by_ordinary.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        self.budget.update(|state| _ = state.overdraft.take_if(|number| *number == self.number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    const OVERSIZED: usize = ORDINARY_BYTES_MAX + 1;

    fn goes_on(ticket: &Ticket) -> bool {
        ticket.poll_piece(&Context::from_waker(Waker::noop())).is_ready()
    }

    fn receive(ticket: &Ticket, bytes: usize) -> Charge {
        let mut charge = ticket.charge();
        charge.add(bytes);
        charge
    }

    #[test]
    fn one_frame_overdraws_a_full_budget_until_it_is_dropped() {
        let budget = Budget::new(100);
        let [held, first, second, third] = [(); 4].map(|()| budget.begin(1, false));
        let held = receive(&held, 100);
        assert!(goes_on(&first) && !goes_on(&second));
        let overdrawn = receive(&first, 50);
        drop(first);
        assert!(!goes_on(&second), "a complete frame that is still held keeps the overdraft");
        drop(overdrawn);
        assert!(goes_on(&second) && !goes_on(&third));
        drop(held);
        assert!(goes_on(&third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn oversized_frames_leave_room_for_ordinary_ones_and_for_a_response() {
        let budget = Budget::new(100);
        let [first, second] = [(); 2].map(|()| budget.begin(OVERSIZED, false));
        let mut charge = receive(&first, 75);
        assert!(goes_on(&first) && !goes_on(&second));
        charge.add(200);
        let ordinary = budget.begin(1, false);
        assert!(goes_on(&ordinary));
        let _quarter = receive(&ordinary, 25);
        assert!(!goes_on(&ordinary));
        let [response, next_response] = [(); 2].map(|()| budget.begin(OVERSIZED, true));
        assert!(goes_on(&response) && !goes_on(&next_response));
        drop(response);
        assert!(goes_on(&next_response));
    }

    #[test]
    fn a_slow_frame_is_overdue_only_while_another_waits() {
        let budget = Budget::new(100);
        let [slow, other] = [(); 2].map(|()| budget.begin(1, false));
        let _charge = receive(&slow, 100);
        assert!(goes_on(&slow) && !slow.is_overdue(Duration::ZERO));
        assert!(!goes_on(&other));
        assert!(slow.is_overdue(Duration::ZERO) && !slow.is_overdue(Duration::from_secs(3600)));
        drop(other);
        assert!(!slow.is_overdue(Duration::ZERO));
    }
}
