//! The node's limit on memory for state that clients create (`corelog.state.max.bytes`).
//!
//! Each kind of state has a [`Budget`] for all cores, which borrows from one pool. An owner, such as a group or a
//! session, holds a [`Charge`] of its size. The shared counter is touched only when that size changes.
//!
//! An owner asks before it grows on a client's behalf. What is loaded or replicated is charged without asking, so a
//! budget can be exceeded. Sizes are estimates: see [`footprint`](super::footprint).
//!
//! The [shares of services](super::services::ServiceBudget) are budgets of the same type.

mod sharing;
mod users;

pub use sharing::{default_limit, room_for_others};
pub use users::{Account, AccountId, User};

use bytes::Bytes;
use sharing::SharedPool;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The key that sets the limit.
pub const KEY: &str = "corelog.state.max.bytes";

/// A new owner above this size leaves more of the budget to others than a small one.
const SMALL_OWNER_BYTES_MAX: usize = 4 << 10;
/// Work on a group takes time in proportion to its size, so a large budget alone does not allow larger ones.
const OWNER_BYTES_MAX: usize = 256 << 20;

/// A kind of state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateKind {
    /// Groups of all protocols, with members and assignments.
    Groups,
    /// Committed offsets, and those in open transactions.
    Offsets,
    /// Idempotent and transactional producers, once per partition.
    Producers,
    /// Incremental fetch sessions.
    FetchSessions,
    /// Transactional ids and the partitions of their transactions.
    Transactions,
    /// Share sessions, share partitions and their stored state.
    Share,
    /// Client instances and their metrics.
    Telemetry,
    /// Records of coordinators that are not committed yet.
    CoordinatorWrites,
}

impl StateKind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: [Self; 8] = [
        Self::Groups,
        Self::Offsets,
        Self::Producers,
        Self::FetchSessions,
        Self::Transactions,
        Self::Share,
        Self::Telemetry,
        Self::CoordinatorWrites,
    ];

    /// Its name in metrics and in the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Groups => "groups",
            Self::Offsets => "offsets",
            Self::Producers => "producers",
            Self::FetchSessions => "fetch_sessions",
            Self::Transactions => "transactions",
            Self::Share => "share",
            Self::Telemetry => "telemetry",
            Self::CoordinatorWrites => "coordinator_writes",
        }
    }

    const fn percent(self) -> usize {
        match self {
            Self::Groups => 30,
            Self::Offsets | Self::Producers => 20,
            Self::FetchSessions => 10,
            Self::Transactions | Self::Share | Self::Telemetry | Self::CoordinatorWrites => 5,
        }
    }
}

/// The budgets of all kinds. The default has no limits.
#[derive(Clone, Debug, Default)]
pub struct StateBudget([Budget; StateKind::ALL.len()]);

impl StateBudget {
    /// A pool of `bytes` for all kinds.
    pub fn new(bytes: usize) -> Self {
        let shared = Arc::new(SharedPool::new(bytes));
        Self(StateKind::ALL.map(|kind| Budget::default().with(kind.name(), Memory::Shared(shared.clone(), kind))))
    }

    /// A coordinator has loaded. What that took beyond the limit does not count against the overdraft for updates.
    pub fn note_loaded(&self) {
        self.0.iter().filter_map(Budget::shared).for_each(|(shared, kind)| shared.note_loaded(kind));
    }

    /// The budget of one kind.
    pub fn of(&self, kind: StateKind) -> &Budget {
        &self.0[kind as usize]
    }
}

/// What memory is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// A new owner. It cannot take the last part of the budget, which stays for the growth of existing ones.
    New,
    /// An existing owner that holds this many bytes.
    Growth(usize),
    /// An owner of this many bytes changes what it has. This may overdraw the pool by a sixteenth, whoever asks.
    Update(usize),
}

/// Why memory is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    /// The node's budget is used up; a retry can succeed.
    Node,
    /// The owner would be larger than one may be.
    Owner,
}

/// Aligned so that kinds do not share a cache line.
#[derive(Debug)]
#[repr(align(128))]
struct Pool {
    name: &'static str,
    /// Is charged whatever this one is.
    whole: Budget,
    memory: Memory,
    refusals: AtomicU64,
}

#[derive(Debug)]
enum Memory {
    Fixed { limit: usize, used: AtomicUsize },
    Shared(Arc<SharedPool>, StateKind),
}

impl Pool {
    fn used(&self) -> &AtomicUsize {
        match &self.memory {
            Memory::Fixed { used, .. } => used,
            Memory::Shared(shared, kind) => shared.counter(*kind),
        }
    }
}

/// The budget of one kind of state. Clones are the same budget. The default has no limit.
#[derive(Clone, Debug, Default)]
pub struct Budget(Option<Arc<Pool>>);

impl PartialEq for Budget {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Budget {
    /// A budget of `limit` bytes.
    pub fn new(kind: StateKind, limit: usize) -> Self {
        Self::default().part(kind.name(), limit)
    }

    /// A budget with a limit of its own, whose use and refusals also count in this one.
    pub fn part(&self, name: &'static str, limit: usize) -> Self {
        self.with(name, Memory::Fixed { limit, used: AtomicUsize::new(0) })
    }

    fn with(&self, name: &'static str, memory: Memory) -> Self {
        Self(Some(Arc::new(Pool { name, whole: self.clone(), memory, refusals: AtomicU64::new(0) })))
    }

    fn shared(&self) -> Option<(&SharedPool, StateKind)> {
        let Memory::Shared(shared, kind) = &self.0.as_ref()?.memory else { return None };
        Some((shared, *kind))
    }

    /// The account of `user`; `None` unless this is a budget of client state. Takes a lock.
    pub fn account(&self, user: &User) -> Option<Arc<Account>> {
        self.shared().map(|(shared, _)| shared.accounts.of(user))
    }

    /// The account with this id, if it is still in use. Takes a lock.
    pub fn account_by_id(&self, id: AccountId) -> Option<Arc<Account>> {
        self.shared()?.0.accounts.by_id(id)
    }

    /// The limit, in bytes. That of a kind of state falls as the other kinds grow.
    pub fn limit(&self) -> usize {
        self.0.as_ref().map_or(usize::MAX, |pool| match &pool.memory {
            Memory::Fixed { limit, .. } => *limit,
            Memory::Shared(shared, kind) => shared.limit(*kind),
        })
    }

    /// The bytes that are charged.
    pub fn used(&self) -> usize {
        self.0.as_ref().map_or(0, |pool| pool.used().load(Ordering::Relaxed))
    }

    /// How often memory was refused.
    pub fn refusals(&self) -> u64 {
        self.0.as_ref().map_or(0, |pool| pool.refusals.load(Ordering::Relaxed))
    }

    /// The most that one owner may hold, in bytes. It is constant, because clients do not retry after this refusal.
    pub fn owner_limit(&self) -> usize {
        let share = match self.shared() {
            // Unlike a request to a group, an append does not take longer with more state.
            Some((shared, StateKind::Producers)) => return shared.bytes / 2,
            Some((shared, kind)) => shared.share(kind),
            None => self.limit(),
        };
        (share / 2).min(OWNER_BYTES_MAX).max(share / 8)
    }

    /// Whether `more` bytes fit, without counting a refusal. The caller charges them before it yields, so the limit is
    /// exceeded by at most one claim per core.
    ///
    /// # Errors
    /// The limit that would be exceeded.
    pub fn check(&self, claim: Claim, more: usize) -> Result<(), Exceeded> {
        self.check_for(None, claim, more)
    }

    fn check_for(&self, account: Option<&Arc<Account>>, claim: Claim, more: usize) -> Result<(), Exceeded> {
        if more == 0 {
            return Ok(());
        }
        let (limit, shared) = (self.limit(), self.shared().map(|(shared, _)| shared));
        let for_others = shared.zip(account).map_or(0, |(shared, account)| shared.room_for_others(account, more));
        let (held, ceiling) = match claim {
            Claim::New if account.is_some() => (0, (limit - limit / 32).saturating_sub(for_others)),
            Claim::New if more > SMALL_OWNER_BYTES_MAX => (0, limit - limit / 4),
            Claim::New => (0, limit - limit / 8),
            Claim::Growth(held) => (held, limit.saturating_sub(for_others)),
            Claim::Update(held) => (held, self.shared().map_or(limit, |(shared, kind)| shared.update_limit(kind))),
        };
        if held.saturating_add(more) > self.owner_limit() {
            return Err(Exceeded::Owner);
        }
        if self.used().saturating_add(more) > ceiling { Err(Exceeded::Node) } else { Ok(()) }
    }

    /// As [`check`](Self::check); a refusal is counted and logged.
    ///
    /// # Errors
    /// The limit that would be exceeded.
    pub fn admit(&self, claim: Claim, more: usize) -> Result<(), Exceeded> {
        self.admit_for(None, claim, more)
    }

    /// As [`admit`](Self::admit), for state that is charged to a user.
    ///
    /// # Errors
    /// The limit that would be exceeded; [`Exceeded::Node`] also if the remaining memory is kept for other users.
    pub fn admit_for(&self, account: Option<&Arc<Account>>, claim: Claim, more: usize) -> Result<(), Exceeded> {
        self.check_for(account, claim, more).inspect_err(|exceeded| self.report(account, *exceeded, more))
    }

    /// Counts and logs a refusal.
    pub fn count_refusal(&self, exceeded: Exceeded) {
        self.report(None, exceeded, 0);
    }

    /// The values rarely change, so that the log's limit on equal lines applies.
    fn report(&self, account: Option<&Arc<Account>>, exceeded: Exceeded, more: usize) {
        let Some(pool) = &self.0 else { return };
        self.add_refusal();
        let (limit, shared) = (self.limit(), self.shared().map(|(shared, _)| shared));
        let node_bytes = shared.map_or(limit, |shared| shared.bytes);
        let (reached, limit_bytes) = match exceeded {
            Exceeded::Node if account.is_some() && self.has_room(more + limit / 32) => {
                ("this user's part of the node's limit", node_bytes)
            }
            Exceeded::Node => ("the node's limit", node_bytes),
            Exceeded::Owner => ("the limit for one group, partition, session or id", self.owner_limit()),
        };
        tracing::warn!(
            kind = pool.name,
            limit_bytes,
            user = account.map(|account| tracing::field::display(&account.user)),
            user_mib = account.map(|account| account.bytes() >> 20),
            largest_kind = shared.and_then(SharedPool::largest_kind).map(StateKind::name),
            "refusing new client state: it has reached {reached}; raise {KEY} to allow more"
        );
    }

    /// Counts a refusal that the caller reports by itself.
    pub fn add_refusal(&self) {
        self.pools().for_each(|pool| _ = pool.refusals.fetch_add(1, Ordering::Relaxed));
    }

    /// A charge of `bytes` if they fit. A refusal is counted.
    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let charge = self.charge(bytes);
        let charge = (self.used() <= self.limit()).then_some(charge);
        if charge.is_none() {
            self.add_refusal();
        }
        charge
    }

    /// Whether `bytes` more would fit.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.used().saturating_add(bytes) <= self.limit()
    }

    /// For state without a [`Charge`]: something of `old` bytes now has `new` bytes, whatever the limit.
    pub fn replace(&self, old: usize, new: usize) {
        // Wraps around to a subtraction where it shrinks.
        self.pools().for_each(|pool| _ = pool.used().fetch_add(new.wrapping_sub(old), Ordering::Relaxed));
    }

    fn pools(&self) -> impl Iterator<Item = &Pool> {
        std::iter::successors(self.0.as_deref(), |pool| pool.whole.0.as_deref())
    }

    /// Makes `charge` hold `bytes` of this budget, whatever the limit.
    #[inline]
    pub fn set(&self, charge: &mut Charge, bytes: usize) {
        if charge.bytes != bytes {
            self.change(charge, bytes);
        }
    }

    fn change(&self, charge: &mut Charge, bytes: usize) {
        if charge.budget != *self {
            *charge = Charge { budget: self.clone(), bytes: 0, account: charge.account.clone() };
        }
        self.replace(charge.bytes, bytes);
        if let Some(account) = &charge.account {
            account.replace(charge.bytes, bytes);
        }
        charge.bytes = bytes;
    }

    /// A charge of `bytes` to a user, whatever the limit.
    pub fn charge_for(&self, account: Option<&Arc<Account>>, bytes: usize) -> Charge {
        let mut charge = self.charge(bytes);
        charge.attribute(account);
        charge
    }

    /// A charge of `bytes`, whatever the limit.
    pub fn charge(&self, bytes: usize) -> Charge {
        let mut charge = Charge::default();
        self.set(&mut charge, bytes);
        charge
    }
}

/// Bytes of a budget, given back on drop. A clone is empty: a temporary copy of its owner is not charged.
#[derive(Debug, Default)]
pub struct Charge {
    budget: Budget,
    bytes: usize,
    account: Option<Arc<Account>>,
}

impl Charge {
    /// The account of its user, if that is known.
    pub fn account(&self) -> Option<&Arc<Account>> {
        self.account.as_ref()
    }

    /// Gives it a user, unless it has one.
    pub fn attribute(&mut self, account: Option<&Arc<Account>>) {
        if let (None, Some(account)) = (&self.account, account) {
            account.replace(0, self.bytes);
            self.account = Some(account.clone());
        }
    }

    /// What it holds.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The same bytes, which hold this charge until their last clone is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ChargedBytes { bytes, _charge: self })
    }
}

struct ChargedBytes {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Clone for Charge {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.replace(self.bytes, 0);
        if let Some(account) = &self.account {
            account.replace(self.bytes, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_borrows_all_but_the_reserves_of_the_others() {
        let all = StateBudget::new(1_000_000);
        assert_eq!([StateKind::Offsets, StateKind::Telemetry].map(|kind| all.of(kind).limit()), [900_000, 50_000]);
        let _full = all.of(StateKind::Groups).charge(1_000_000);
        for kind in StateKind::ALL {
            assert!(kind == StateKind::Groups || all.of(kind).limit() == 1_250 * kind.percent());
            assert_eq!(all.of(kind).check(Claim::New, 1).is_err(), kind == StateKind::Groups);
        }
    }

    #[test]
    fn a_charge_grows_shrinks_and_is_given_back() {
        let budget = Budget::new(StateKind::Groups, 100);
        let mut charge = budget.charge(30);
        budget.set(&mut charge, 500);
        assert_eq!(budget.used(), 500, "what was stored is accepted");
        drop(charge.clone());
        budget.set(&mut charge, 10);
        assert_eq!(budget.used(), 10);
        drop(charge);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_part_has_its_own_limit_and_counts_in_the_whole_until_the_last_clone_is_dropped() {
        let whole = Budget::new(StateKind::Groups, 100);
        let part = whole.part("part", 10);
        let bytes = part.try_charge(10).unwrap().attach(Bytes::new());
        assert!(part.try_charge(1).is_none());
        let clone = bytes.clone();
        drop(bytes);
        assert_eq!((whole.used(), whole.refusals()), (10, 1));
        drop(clone);
        assert_eq!((whole.used(), part.used()), (0, 0));
    }

    #[test]
    fn large_new_owners_are_refused_first_then_small_ones_then_growth() {
        let budget = Budget::new(StateKind::Groups, 800_000);
        let admitted = |used| {
            let _used = budget.charge(used);
            [(Claim::New, 5_000), (Claim::New, 100), (Claim::Growth(1), 100), (Claim::Growth(1), 0)]
                .map(|(claim, more)| budget.admit(claim, more).is_ok())
        };
        assert_eq!(admitted(595_000), [true; 4]);
        assert_eq!(admitted(600_000), [false, true, true, true]);
        assert_eq!(admitted(700_000), [false, false, true, true]);
        assert_eq!(admitted(900_000), [false, false, false, true]);
        assert_eq!(budget.refusals(), 6);
    }

    #[test]
    fn one_owner_cannot_take_the_whole_budget() {
        let budget = Budget::new(StateKind::Groups, 1_000);
        assert_eq!(budget.check(Claim::Growth(400), 100), Ok(()));
        assert_eq!(budget.check(Claim::Growth(400), 101), Err(Exceeded::Owner));
        let limits = [1 << 30, 16 << 30].map(|limit| Budget::new(StateKind::Groups, limit).owner_limit());
        assert_eq!(limits, [OWNER_BYTES_MAX, 2 << 30]);
    }
}
