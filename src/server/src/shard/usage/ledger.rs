//! The node's sums by user, by client, and of deleted topics.

use super::Counts;
use super::meter::Names;
use crate::shard::ShardStats;
use corelog_base::{TimestampMs, Uuid};
use std::collections::HashMap;
use std::hash::Hash;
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
    users: Table<Arc<str>>,
    clients: Table<ClientKey>,
    /// By name. A report by prefix must not shrink when a team deletes a topic.
    deleted_topics: Table<Arc<str>>,
}

/// The user and the client id, because many users keep their library's default id.
pub(super) type ClientKey = (Arc<str>, Arc<str>);

/// The sums of one user or client since the start of the node.
#[derive(Clone, Debug, Default)]
pub struct Account {
    pub counts: Counts,
    pub connections: usize,
    /// Of the connection that added the most recently.
    pub topic: Uuid,
    used_at: u64,
}

#[derive(Default)]
struct Table<K> {
    accounts: HashMap<K, Account>,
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

    pub(super) fn clients(&self) -> Vec<(ClientKey, Account)> {
        self.lock().clients.copy()
    }

    pub(super) fn deleted_topics(&self) -> Vec<(Arc<str>, Account)> {
        self.lock().deleted_topics.copy()
    }

    /// Takes over what one core has counted for a topic that is deleted.
    pub fn keep_deleted_topic(&self, stats: &ShardStats, id: Uuid, name: &Arc<str>) {
        let counts =
            Counts { requests: 0, bytes_in: stats.produced.take(id).bytes, bytes_out: stats.fetched.take(id).bytes };
        if counts != Counts::default() {
            let mut tables = self.lock();
            let account = tables.deleted_topics.account(name.clone());
            account.counts = account.counts.plus(counts);
        }
    }
}

impl Tables {
    /// `connections` is 1 for a connection that begins, and -1 for one that ends.
    pub fn add(&mut self, names: &Names, counts: Counts, topic: Uuid, connections: isize) {
        let client = (names.user.clone(), names.client_account.clone());
        for account in [self.users.account(names.user.clone()), self.clients.account(client)] {
            account.counts = account.counts.plus(counts);
            account.connections = account.connections.saturating_add_signed(connections);
            account.topic = if topic.is_zero() { account.topic } else { topic };
        }
    }
}

impl<K: Clone + Eq + Hash> Table<K> {
    fn account(&mut self, name: K) -> &mut Account {
        if self.accounts.len() >= ACCOUNTS_MAX.max(2 * self.len_after_eviction) {
            self.evict();
        }
        self.clock += 1;
        let account = self.accounts.entry(name).or_default();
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

    fn copy(&self) -> Vec<(K, Account)> {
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
        let clients = HashMap::<_, _>::from_iter(ledger.clients().into_iter().map(|((_, id), it)| (id, it)));
        assert!(clients.len() <= ACCOUNTS_MAX && clients["connected"].connections == 1);
        assert_eq!(clients["busy"].counts.requests, 3 * ACCOUNTS_MAX as u64);
        assert_eq!(ledger.users()[0].1.counts.requests, 1 + 6 * ACCOUNTS_MAX as u64);
    }
}
