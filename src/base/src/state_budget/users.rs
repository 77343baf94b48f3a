//! How much client state each user holds on this node. It is not stored, so loaded state has no user at first.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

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

/// The accounts of all users who hold state.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    /// Locked only to find the user for state that has none, and to remove an account.
    by_user: Mutex<BTreeMap<User, Weak<Account>>>,
    bytes: AtomicUsize,
}

impl Accounts {
    pub(super) fn of(self: &Arc<Self>, user: &User) -> Arc<Account> {
        let mut by_user = self.by_user.lock().unwrap_or_else(PoisonError::into_inner);
        by_user.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let account = Arc::new(Account { user: user.clone(), bytes: AtomicUsize::new(0), all: self.clone() });
            by_user.insert(user.clone(), Arc::downgrade(&account));
            account
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// The state of one user, of all kinds and on all cores.
#[derive(Debug)]
pub struct Account {
    pub(super) user: User,
    bytes: AtomicUsize,
    all: Arc<Accounts>,
}

impl Account {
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
        let mut by_user = self.all.by_user.lock().unwrap_or_else(PoisonError::into_inner);
        // Another core may have opened a new account for this user meanwhile.
        if by_user.get(&self.user).is_some_and(|account| account.strong_count() == 0) {
            by_user.remove(&self.user);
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
        assert!(accounts.by_user.lock().unwrap().is_empty());
    }
}
