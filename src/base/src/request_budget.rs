//! The memory that the requests in progress on a node may take together: their decoded form, their handlers' data and
//! their responses (docs/reference/LIMITS.md). Each connection has an account. Only use above [`FREE_BYTES`] reaches the
//! node's counter, so small requests share no cache line and are served even when the budget is full.

use super::{ErrorCode, Instant};
use std::cell::{Cell, OnceCell};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// What an account may hold without the node's budget.
pub const FREE_BYTES: usize = 64 << 10;
/// An account takes from the node's budget in multiples of this.
const STEP_BYTES: usize = 64 << 10;
/// Accounts above this leave the last quarter of the budget to the others.
const ORDINARY_BYTES_MAX: usize = 1 << 20;
/// After an account returns this much, free memory is worth giving back to the kernel.
const RELEASE_BYTES_MIN: usize = 16 << 20;
/// The cores hear of a shortage at most this often.
const SHORTAGE_NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// Why a request gets no memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverLimit {
    /// It has too many array elements or too many bytes in strings.
    Elements,
    /// It alone needs more than a request may have.
    Memory,
    /// Other requests hold the memory.
    BudgetFull,
}

impl OverLimit {
    /// The error for the client. Clients of coordinators retry only after errors of coordinators.
    pub const fn error_code(self, from_coordinator: bool) -> ErrorCode {
        match self {
            Self::Elements | Self::Memory => ErrorCode::PolicyViolation,
            Self::BudgetFull if from_coordinator => ErrorCode::CoordinatorLoadInProgress,
            Self::BudgetFull => ErrorCode::RequestTimedOut,
        }
    }
}

impl std::fmt::Display for OverLimit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Elements => {
                "the request has more elements or longer strings than corelog.request.max.elements allows"
            }
            Self::Memory => {
                "the request or its response needs more than three quarters of corelog.request.memory.bytes"
            }
            Self::BudgetFull => "other requests are using all of corelog.request.memory.bytes",
        })
    }
}

/// What the cores are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetEvent {
    /// A request found the budget full. All listeners hear it.
    Shortage,
    /// Much memory was freed. The first listener hears it.
    Released,
}

#[derive(Default)]
struct Listeners {
    callbacks: Vec<Box<dyn Fn(BudgetEvent) + Send>>,
    last_shortage: Option<Instant>,
}

/// One node's budget, shared by its cores.
pub struct RequestBudget {
    limit: usize,
    used: AtomicUsize,
    refused: AtomicU64,
    listeners: Mutex<Listeners>,
}

/// For the metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestBudgetUsage {
    /// Bytes charged now.
    pub used_bytes: usize,
    /// The budget.
    pub limit_bytes: usize,
    /// Requests that were refused since the start.
    pub refused: u64,
}

impl RequestBudget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0), refused: AtomicU64::new(0), listeners: Mutex::default() })
    }

    /// The most that one request may have.
    pub fn request_bytes_max(&self) -> usize {
        self.limit / 4 * 3
    }

    /// The current figures.
    pub fn usage(&self) -> RequestBudgetUsage {
        let (used_bytes, refused) = (self.used.load(Ordering::Relaxed), self.refused.load(Ordering::Relaxed));
        RequestBudgetUsage { used_bytes, limit_bytes: self.limit, refused }
    }

    /// Counts a refused request.
    pub fn count_refusal(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// `callback` runs on whichever thread causes the event.
    pub fn listen(&self, callback: Box<dyn Fn(BudgetEvent) + Send>) {
        self.listeners().callbacks.push(callback);
    }

    /// A request did not get its memory because of others.
    pub fn report_shortage(&self, now: Instant) {
        let mut listeners = self.listeners();
        if listeners.last_shortage.is_none_or(|last| now.since(last) >= SHORTAGE_NOTICE_INTERVAL) {
            listeners.last_shortage = Some(now);
            listeners.callbacks.iter().for_each(|callback| callback(BudgetEvent::Shortage));
        }
    }

    fn listeners(&self) -> MutexGuard<'_, Listeners> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        if bytes >= RELEASE_BYTES_MIN
            && let Some(callback) = self.listeners().callbacks.first()
        {
            callback(BudgetEvent::Released);
        }
    }
}

/// What one connection, or one part of a request on another core, holds. All of it returns to the budget on drop.
#[derive(Default)]
pub struct MemoryAccount {
    held: Cell<usize>,
    /// Taken from the node's budget: covers what `held` exceeds [`FREE_BYTES`] by.
    reserved: Cell<usize>,
    budget: OnceCell<Arc<RequestBudget>>,
}

impl MemoryAccount {
    /// Bytes charged now.
    pub fn held(&self) -> usize {
        self.held.get()
    }

    /// Charges `bytes` that are about to be allocated. False, and nothing is charged, where the budget has no room.
    #[inline]
    #[must_use]
    pub fn try_add(&self, budget: &Arc<RequestBudget>, bytes: usize) -> bool {
        let held = self.held.get().saturating_add(bytes);
        let ceiling = || if held > ORDINARY_BYTES_MAX { budget.request_bytes_max() } else { budget.limit };
        let fits = held <= FREE_BYTES + self.reserved.get() || self.reserve(budget, held, ceiling());
        if fits {
            self.held.set(held);
        }
        fits
    }

    /// Charges `bytes` whether or not there is room: they are allocated already, or another node needs them.
    #[inline]
    pub fn add(&self, budget: &Arc<RequestBudget>, bytes: usize) {
        self.held.set(self.held.get() + bytes);
        if self.held.get() > FREE_BYTES + self.reserved.get() {
            self.reserve(budget, self.held.get(), usize::MAX);
        }
    }

    /// `bytes` of what was charged are free again.
    #[inline]
    pub fn release(&self, bytes: usize) {
        self.held.set(self.held.get() - bytes);
        if self.reserved.get() > 0 {
            self.shrink();
        }
    }

    fn reserve(&self, budget: &Arc<RequestBudget>, held: usize, ceiling: usize) -> bool {
        let more = (held - FREE_BYTES - self.reserved.get()).div_ceil(STEP_BYTES).saturating_mul(STEP_BYTES);
        let add = |used: usize| used.checked_add(more).filter(|used| *used <= ceiling);
        let taken = budget.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok();
        if taken {
            self.budget.get_or_init(|| budget.clone());
            self.reserved.set(self.reserved.get() + more);
        }
        taken
    }

    /// A busy connection keeps a spare step, so that it does not touch the node's counter with each request.
    fn shrink(&self) {
        let kept = if self.held.get() == 0 { 0 } else { self.held.get().next_multiple_of(STEP_BYTES) };
        if let (Some(surplus @ 1..), Some(budget)) = (self.reserved.get().checked_sub(kept), self.budget.get()) {
            self.reserved.set(kept);
            budget.give_back(surplus);
        }
    }
}

impl Drop for MemoryAccount {
    fn drop(&mut self) {
        self.release(self.held.get());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    const MIB: usize = 1 << 20;

    #[test]
    fn large_requests_leave_a_quarter_to_ordinary_ones_and_small_ones_always_pass() {
        let budget = RequestBudget::new(16 * MIB);
        let large = MemoryAccount::default();
        assert!(!large.try_add(&budget, 13 * MIB));
        assert!(!large.try_add(&budget, usize::MAX));
        assert!(large.try_add(&budget, 12 * MIB));
        assert!(!MemoryAccount::default().try_add(&budget, 2 * MIB));
        let accounts = std::iter::repeat_with(MemoryAccount::default);
        let ordinary: Vec<_> = accounts.take_while(|account| account.try_add(&budget, MIB)).collect();
        assert_eq!(ordinary.len(), 4);
        large.add(&budget, MIB);
        assert!(budget.usage().used_bytes > 16 * MIB);
        assert!(MemoryAccount::default().try_add(&budget, FREE_BYTES));
        assert!(!MemoryAccount::default().try_add(&budget, FREE_BYTES + 1));
        drop((large, ordinary));
        assert_eq!(budget.usage().used_bytes, 0);
    }

    #[test]
    fn the_budget_covers_what_the_accounts_hold_and_is_never_exceeded() {
        let seed = crate::test_support::seed();
        let mut random = rand::rngs::StdRng::seed_from_u64(seed);
        let (budget, accounts) = (RequestBudget::new(8 * MIB), <[MemoryAccount; 8]>::default());
        for _ in 0..10_000 {
            let account = &accounts[random.random_range(0..accounts.len())];
            match random.random_range(0..4) {
                0 => account.release(account.held()),
                1 => account.release(random.random_range(0..=account.held())),
                _ => _ = account.try_add(&budget, 1 << random.random_range(0..23)),
            }
            let beyond_free: usize = accounts.iter().map(|account| account.held().saturating_sub(FREE_BYTES)).sum();
            let used = budget.usage().used_bytes;
            assert!(beyond_free <= used && used <= 8 * MIB && used <= beyond_free + accounts.len() * 2 * STEP_BYTES);
        }
    }

    #[test]
    fn a_shortage_is_reported_once_a_second_and_a_large_release_once() {
        let (budget, (send, events)) = (RequestBudget::new(64 * MIB), std::sync::mpsc::channel());
        budget.listen(Box::new(move |event| send.send(event).unwrap()));
        [0, 999, 1000].into_iter().for_each(|ms| budget.report_shortage(Instant(0).plus_ms(ms)));
        for bytes in [MIB, 20 * MIB] {
            assert!(MemoryAccount::default().try_add(&budget, bytes));
        }
        let expected = [BudgetEvent::Shortage, BudgetEvent::Shortage, BudgetEvent::Released];
        assert_eq!(events.try_iter().collect::<Vec<_>>(), expected);
    }
}
