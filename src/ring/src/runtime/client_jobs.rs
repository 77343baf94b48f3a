//! Shares the pool for requests between clients. One connection can have a job for each of thousands of partitions.
//!
//! Invariant: a client with waiting jobs has one in the pool, and gets further ones only while half of the threads are free.
//! So another client's job waits for at most one job of each client.

use super::blocking::{Blocking, blocking_for_requests, prepare};
use super::doorbell::RemoteWaker;
use super::pool::{Group, Job};
use super::sim;
use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Clients with the same key share their turns.
pub type ClientKey = u32;

struct Client<J> {
    started: usize,
    waiting: VecDeque<J>,
}

/// Decides which jobs go to the pool. Pure.
struct Turns<J> {
    clients: HashMap<ClientKey, Client<J>>,
    started: usize,
    threads: usize,
}

impl<J> Turns<J> {
    /// Returns the jobs to start.
    fn add(&mut self, key: ClientKey, job: J) -> Vec<J> {
        self.clients.entry(key).or_insert(Client { started: 0, waiting: VecDeque::new() }).waiting.push_back(job);
        self.take_due(key)
    }

    /// One job of `key` has ended. Returns the jobs to start.
    fn finish(&mut self, key: ClientKey) -> Vec<J> {
        self.started -= 1;
        self.clients.entry(key).and_modify(|client| client.started -= 1);
        self.take_due(key)
    }

    fn take_due(&mut self, key: ClientKey) -> Vec<J> {
        let Some(client) = self.clients.get_mut(&key) else { return Vec::new() };
        let allowed = (self.threads / 2).saturating_sub(self.started).max(usize::from(client.started == 0));
        let due = Vec::from_iter(client.waiting.drain(..allowed.min(client.waiting.len())));
        client.started += due.len();
        self.started += due.len();
        if client.started == 0 {
            self.clients.remove(&key);
        }
        due
    }
}

/// The jobs of one group of shards.
pub(super) struct ClientJobs(Mutex<Turns<Job>>);

impl ClientJobs {
    pub fn new(threads: usize) -> Self {
        Self(Mutex::new(Turns { clients: HashMap::new(), started: 0, threads }))
    }

    fn turns(&self) -> MutexGuard<'_, Turns<Job>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// [`blocking_for_requests`] in turn with the jobs of other clients.
pub fn blocking_for_client<T: Send + 'static>(key: ClientKey, job: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    if sim::is_active() {
        return blocking_for_requests(job);
    }
    let (group, (run, result)) = (Group::current(), prepare(job));
    let start = move |jobs: Vec<Job>| jobs.into_iter().for_each(|job| group.requests.submit(job));
    let job = move || {
        run().into_iter().for_each(RemoteWaker::fire);
        let due = group.client_jobs.turns().finish(key);
        start(due);
    };
    let due = group.client_jobs.turns().add(key, Box::new(job));
    start(due);
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{self, POOL_THREADS_MAX};
    use std::sync::{Arc, RwLock};

    #[test]
    fn a_client_takes_half_of_the_threads_and_gives_them_up_to_others() {
        let mut turns = Turns { clients: HashMap::new(), started: 0, threads: 4 };
        assert_eq!(Vec::from_iter((0..4).flat_map(|job| turns.add(1, job))), [0, 1]);
        assert_eq!(Vec::from_iter((10..13).flat_map(|job| turns.add(2, job))), [10]);
        let due = [1, 1, 2, 1, 1, 2, 2].map(|key| turns.finish(key));
        assert_eq!(due, [&[][..], &[2], &[11], &[3], &[], &[12], &[]]);
        assert!(turns.clients.is_empty() && turns.started == 0);
    }

    #[test]
    fn a_job_does_not_wait_for_the_backlog_of_another_client() {
        let gate = Arc::new(RwLock::new(()));
        let closed = gate.write().unwrap();
        let gates = vec![gate.clone(); 4 * POOL_THREADS_MAX].into_iter();
        let backlog = gates.map(|gate| blocking_for_client(1, move || drop(gate.read()))).collect();
        runtime::block_on_test(async { blocking_for_client(2, || ()).await });
        drop(closed);
        runtime::block_on_test(corelog_base::local::join_all(backlog));
    }
}
