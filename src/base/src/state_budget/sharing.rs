//! How kinds of state and users share the node's memory.

use super::StateKind;
use super::users::{Account, Accounts};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A user may hold this many times what stays free. So the user who holds most is refused first, without a search for
/// that user, and each one leaves room for the next.
const HELD_PER_FREE: usize = 8;
/// State without a user could be anyone's. It counts against each user up to this many times what that user is known to
/// hold. Otherwise a flood would take most of the remaining room after each restart.
const UNKNOWN_PER_HELD: usize = 64;

/// The default limit on a node with `memory` bytes. With 2 GiB it is the size of Kafka's default heap.
pub fn default_limit(memory: usize) -> usize {
    const GIB: usize = 1 << 30;
    (memory / 4).max(memory.saturating_sub(GIB).min(GIB))
}

/// The bytes of a limit that a user must leave free who has `held` and wants `more`, while `unknown` have no user.
pub fn room_for_others(held: usize, unknown: usize, more: usize) -> usize {
    (held + unknown.min(held * UNKNOWN_PER_HELD)).saturating_add(more) / HELD_PER_FREE
}

/// Aligned so that kinds do not share a cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Counter(AtomicUsize);

/// The memory that all kinds borrow from.
#[derive(Debug)]
pub(super) struct SharedPool {
    pub(super) bytes: usize,
    pub(super) accounts: Arc<Accounts>,
    used: [Counter; StateKind::ALL.len()],
    /// What a kind held after a load that left it above its limit. Falls with its use.
    loaded: [AtomicUsize; StateKind::ALL.len()],
}

impl SharedPool {
    pub(super) fn new(bytes: usize) -> Self {
        Self { bytes, accounts: Arc::default(), used: Default::default(), loaded: Default::default() }
    }

    pub(super) fn counter(&self, kind: StateKind) -> &AtomicUsize {
        &self.used[kind as usize].0
    }

    fn used(&self, kind: StateKind) -> usize {
        self.counter(kind).load(Ordering::Relaxed)
    }

    pub(super) fn share(&self, kind: StateKind) -> usize {
        self.bytes / 100 * kind.percent()
    }

    /// The part of a share that is never lent.
    fn reserved(&self, kind: StateKind) -> usize {
        self.share(kind) / 8
    }

    /// The most that `kind` can hold beside what the other kinds hold now.
    pub(super) fn limit(&self, kind: StateKind) -> usize {
        let most = match kind {
            StateKind::Groups | StateKind::Offsets | StateKind::Producers | StateKind::Transactions => self.bytes,
            // It has no users, so nothing else makes a flood leave room.
            StateKind::Share => self.bytes - self.bytes / 4,
            // Caches and queues would fill whatever they could borrow.
            StateKind::FetchSessions | StateKind::Telemetry | StateKind::CoordinatorWrites => self.share(kind),
        };
        let others = StateKind::ALL.into_iter().filter(|other| *other != kind);
        let taken = others.map(|other| self.used(other).max(self.reserved(other))).sum();
        self.bytes.saturating_sub(taken).clamp(self.reserved(kind), most)
    }

    pub(super) fn note_loaded(&self, kind: StateKind) {
        let used = self.used(kind);
        // Capped, because each load renews the overdraft.
        let loaded = if used > self.limit(kind) { used.min(self.bytes.saturating_mul(2)) } else { 0 };
        self.loaded[kind as usize].store(loaded, Ordering::Relaxed);
    }

    /// The most that updates can make `kind` hold.
    pub(super) fn update_limit(&self, kind: StateKind) -> usize {
        let used = self.used(kind);
        let loaded = self.loaded[kind as usize].fetch_min(used, Ordering::Relaxed).min(used);
        self.limit(kind).max(loaded).saturating_add(self.bytes / 16)
    }

    pub(super) fn largest_kind(&self) -> Option<StateKind> {
        StateKind::ALL.into_iter().max_by_key(|kind| self.used(*kind))
    }

    /// What must stay free for other users if `account` gets `more` bytes.
    pub(super) fn room_for_others(&self, account: &Account, more: usize) -> usize {
        let with_users = [StateKind::Groups, StateKind::Offsets, StateKind::Producers, StateKind::Transactions];
        let used: usize = with_users.into_iter().map(|kind| self.used(kind)).sum();
        room_for_others(account.bytes(), used.saturating_sub(self.accounts.bytes()), more)
    }
}

#[cfg(test)]
mod tests {
    use super::super::StateKind::*;
    use super::super::*;

    fn account(budget: &Budget, name: &str) -> Option<Arc<Account>> {
        budget.account(&User::Principal(name.into()))
    }

    /// Creates state until it is refused.
    fn flood(budget: &Budget, user: Option<&str>) -> Charge {
        let account = user.and_then(|name| account(budget, name));
        let mut charge = budget.charge_for(account.as_ref(), 0);
        while budget.admit_for(account.as_ref(), Claim::New, 4_000).is_ok() {
            let bytes = charge.bytes() + 4_000;
            budget.set(&mut charge, bytes);
        }
        charge
    }

    #[test]
    fn a_node_with_2_gb_holds_what_is_documented() {
        assert_eq!([512, 2048, 4096, 8192].map(|mib| default_limit(mib << 20) >> 20), [128, 1024, 1024, 2048]);
        let all = StateBudget::new(default_limit(2 << 30));
        for (kind, each, count) in [(Offsets, 220, 3_700_000), (Groups, 4_000, 200_000), (Transactions, 400, 2_000_000)]
        {
            assert!(flood(all.of(kind), Some("a")).bytes() / each >= count, "{kind:?}");
        }
        assert!(flood(all.of(Producers), Some("a")).bytes() / 240 >= 3_400_000);
    }

    #[test]
    fn the_user_who_holds_most_is_refused_first_in_every_kind_but_can_update() {
        let all = StateBudget::new(100_000_000);
        let _floods = ["a", "b"].map(|name| flood(all.of(Offsets), Some(name)));
        for budget in [Groups, Offsets, Producers, Transactions].map(|kind| all.of(kind)) {
            let admits = |name, claim| budget.admit_for(account(budget, name).as_ref(), claim, 50_000).is_ok();
            assert!(!admits("a", Claim::New) && admits("a", Claim::Update(1)) && admits("c", Claim::New));
        }
    }

    #[test]
    fn state_loaded_beyond_the_limit_leaves_a_bounded_overdraft_for_updates() {
        let all = StateBudget::new(1_600_000);
        let budget = all.of(Offsets);
        let _loaded = budget.charge(2_400_000);
        all.note_loaded();
        assert!(budget.check(Claim::New, 1).is_err() && budget.check(Claim::Update(1), 100_000).is_ok());
        let _updated = budget.charge(100_000);
        assert_eq!(budget.check(Claim::Update(1), 1), Err(Exceeded::Node));
    }

    #[test]
    fn a_flood_that_goes_on_after_restarts_leaves_room() {
        let all = StateBudget::new(100_000_000);
        let budget = all.of(Offsets);
        let _loaded = [(); 10].map(|()| budget.charge(flood(budget, Some("a")).bytes()));
        assert_eq!(budget.admit_for(account(budget, "b").as_ref(), Claim::New, 1_000_000), Ok(()));
    }
}
