//! How much client state each user holds on this node. It is not stored, so loaded state has no user at first.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// Who creates state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    /// An authenticated client.
    Principal(Arc<str>),
    /// Any other client. Its client id would not do: by default it differs with each group and transactional id.
    Address(IpAddr),
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Principal(principal) => principal.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}

/// Names an account while that is in use, and never another one. Unlike an `Arc`, a copy touches no shared counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountId(NonZeroU64);

#[derive(Debug, Default)]
struct Table {
    by_user: BTreeMap<User, Weak<Account>>,
    by_id: BTreeMap<AccountId, Weak<Account>>,
    opened: u64,
}

/// The accounts of all users who hold state.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    /// Locked only to find the user for state that has none, and to remove an account.
    table: Mutex<Table>,
    bytes: AtomicUsize,
}

impl Accounts {
    pub(super) fn of(self: &Arc<Self>, user: &User) -> Arc<Account> {
        let mut table = self.lock();
        table.by_user.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let id = AccountId(NonZeroU64::MIN.saturating_add(table.opened));
            let account = Arc::new(Account { id, user: user.clone(), bytes: AtomicUsize::new(0), all: self.clone() });
            table.opened += 1;
            table.by_user.insert(user.clone(), Arc::downgrade(&account));
            table.by_id.insert(id, Arc::downgrade(&account));
            account
        })
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn by_id(&self, id: AccountId) -> Option<Arc<Account>> {
        self.lock().by_id.get(&id)?.upgrade()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// The state of one user, of all kinds and on all cores.
#[derive(Debug)]
pub struct Account {
    id: AccountId,
    pub(super) user: User,
    bytes: AtomicUsize,
    all: Arc<Accounts>,
}

impl Account {
    /// Its id, for [`Budget::account_by_id`](super::Budget::account_by_id).
    pub fn id(&self) -> AccountId {
        self.id
    }

    /// The sum of the user's charges.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn replace(&self, old: usize, new: usize) {
        for counter in [&self.bytes, &self.all.bytes] {
            counter.fetch_add(new.wrapping_sub(old), Ordering::Relaxed);
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut table = self.all.lock();
        table.by_id.remove(&self.id);
        // Another core may have opened a new account for this user meanwhile.
        if table.by_user.get(&self.user).is_some_and(|account| account.strong_count() == 0) {
            table.by_user.remove(&self.user);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_one_account_until_it_is_unused() {
        let (accounts, user) = (Arc::<Accounts>::default(), User::Principal("User:a".into()));
        assert!(Arc::ptr_eq(&accounts.of(&user), &accounts.of(&user)));
        let table = accounts.lock();
        assert!(table.by_user.is_empty() && table.by_id.is_empty());
    }
}
