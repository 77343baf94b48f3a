//! The node's sums by user and by client id.

use super::Counts;
use super::meter::Names;
use corelog_base::{TimestampMs, Uuid};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A table with so many accounts shrinks to half. It forgets those that have been without a connection for longest.
const ACCOUNTS_MAX: usize = 10_000;

/// All cores share it. No request takes its lock, unless the request changes its connection's names.
pub struct Ledger {
    tables: Mutex<Tables>,
    pub(super) started: TimestampMs,
}

#[derive(Default)]
pub(super) struct Tables {
    users: Table,
    clients: Table,
}

/// The sums of one user or client id since the start of the node.
#[derive(Clone, Debug, Default)]
pub struct Account {
    pub counts: Counts,
    pub connections: usize,
    /// Of the connection that added the most recently.
    pub user: Arc<str>,
    pub topic: Uuid,
    used_at: u64,
}

#[derive(Default)]
struct Table {
    accounts: HashMap<Arc<str>, Account>,
    /// Orders the uses.
    clock: u64,
    /// Accounts with connections stay, so the next eviction waits until the table has doubled.
    len_after_eviction: usize,
}

impl Ledger {
    pub fn new(started: TimestampMs) -> Self {
        Self { tables: Mutex::default(), started }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn users(&self) -> Vec<(Arc<str>, Account)> {
        self.lock().users.copy()
    }

    pub(super) fn clients(&self) -> Vec<(Arc<str>, Account)> {
        self.lock().clients.copy()
    }
}

impl Tables {
    /// `connections` is 1 for a connection that begins, and -1 for one that ends.
    pub fn add(&mut self, names: &Names, counts: Counts, topic: Uuid, connections: isize) {
        for (table, name) in [(&mut self.users, &names.user), (&mut self.clients, &names.client_account)] {
            let account = table.account(name);
            account.counts = account.counts.plus(counts);
            account.connections = account.connections.saturating_add_signed(connections);
            account.user.clone_from(&names.user);
            account.topic = if topic.is_zero() { account.topic } else { topic };
        }
    }
}

impl Table {
    fn account(&mut self, name: &Arc<str>) -> &mut Account {
        if self.accounts.len() >= ACCOUNTS_MAX.max(2 * self.len_after_eviction) {
            self.evict();
        }
        self.clock += 1;
        let account = self.accounts.entry(name.clone()).or_default();
        account.used_at = self.clock;
        account
    }

    fn evict(&mut self) {
        let mut idle = Vec::from_iter(self.accounts.values().filter(|it| it.connections == 0).map(|it| it.used_at));
        let kept_count = (ACCOUNTS_MAX / 2).saturating_sub(self.accounts.len() - idle.len());
        let last_evicted = idle.len().checked_sub(kept_count + 1).map_or(0, |at| *idle.select_nth_unstable(at).1);
        self.accounts.retain(|_, it| it.connections > 0 || it.used_at > last_evicted);
        self.len_after_eviction = self.accounts.len();
    }

    fn copy(&self) -> Vec<(Arc<str>, Account)> {
        self.accounts.iter().map(|(name, account)| (name.clone(), account.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_client_ids_displace_neither_a_connected_nor_a_busy_client() {
        let (ledger, one) = (Ledger::new(TimestampMs(0)), Counts { requests: 1, ..Counts::default() });
        let add = |client: &str, connections| ledger.lock().add(&Names::new("u", client), one, Uuid::ZERO, connections);
        add("connected", 1);
        for n in 0..3 * ACCOUNTS_MAX {
            add(&n.to_string(), 0);
            add("busy", 0);
        }
        let clients = HashMap::<_, _>::from_iter(ledger.clients());
        assert!(clients.len() <= ACCOUNTS_MAX && clients["connected"].connections == 1);
        assert_eq!(clients["busy"].counts.requests, 3 * ACCOUNTS_MAX as u64);
        assert_eq!(ledger.users()[0].1.counts.requests, 1 + 6 * ACCOUNTS_MAX as u64);
    }
}
