//! A cache with a bound in bytes, whose loads are shared by all who ask for the same key.
//!
//! Room is reserved before a load starts. An entry that a reader still *needs* is not evicted for another reader:
//! with more readers than room, plain LRU would evict every entry before its second use.

use crate::error::{Result, StorageError};
use crate::executor::{Executor, lock};
use corelog_base::Instant;
use corelog_ring::clock;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// A reader that has not come back for so long no longer needs its entries.
pub(crate) const NEEDED_FOR: Duration = Duration::from_secs(15);
/// The cache's own memory for an entry.
const ENTRY_BYTES: usize = 256;

/// Gives the value and its size in bytes.
pub(crate) type Loader<V> = BoxFuture<'static, Result<(V, usize)>>;
type Load<V> = Shared<BoxFuture<'static, Result<V>>>;

/// Why an entry is asked for, which decides whether it gets room.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The caller cannot do without it. It always gets room, and can be evicted as soon as it is loaded.
    Lookup,
    /// It is needed until [`Cache::release`].
    Read,
    /// Like `Read`, but it leaves a quarter of the cache to those.
    ReadAhead,
}

pub(crate) enum Found<V> {
    Ready(V),
    /// Another caller started the load.
    Loading(Load<V>),
    Started(Load<V>),
    NoRoom,
}

impl<V: Clone> Found<V> {
    /// `None` if there was no room.
    pub async fn value(self) -> Result<Option<V>> {
        match self {
            Self::Ready(value) => Ok(Some(value)),
            Self::Loading(load) | Self::Started(load) => load.await.map(Some),
            Self::NoRoom => Ok(None),
        }
    }
}

enum Content<V> {
    /// The number tells this load from a later one of the same key.
    Loading(u64, Load<V>),
    Ready(V),
}

struct Entry<V> {
    content: Content<V>,
    bytes: usize,
    is_needed: bool,
    /// Its key in `needed` or `spare`. An entry that is loading is in neither.
    use_number: u64,
    used_at: Instant,
}

struct State<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    needed: BTreeMap<u64, K>,
    spare: BTreeMap<u64, K>,
    bytes: usize,
    spare_bytes: usize,
    uses: u64,
}

pub(crate) struct Cache<K, V> {
    pub capacity: usize,
    executor: Executor,
    state: Arc<Mutex<State<K, V>>>,
}

impl<K: Ord + Copy + Send + 'static, V: Clone + Send + Sync + 'static> Cache<K, V> {
    pub fn new(capacity: usize, executor: Executor) -> Self {
        let (entries, needed, spare) = Default::default();
        let state = State { entries, needed, spare, bytes: 0, spare_bytes: 0, uses: 0 };
        Self { capacity, executor, state: Arc::new(Mutex::new(state)) }
    }

    pub fn bytes(&self) -> usize {
        lock(&self.state).bytes
    }

    /// Finds the entry, or reserves `bytes` and starts its load. The load completes even if nobody waits for it.
    pub fn get(&self, key: K, bytes: usize, purpose: Purpose, loader: impl FnOnce() -> Loader<V>) -> Found<V> {
        let (now, is_needed) = (clock::mono(), purpose != Purpose::Lookup);
        let mut state = lock(&self.state);
        if let Some(mut entry) = state.take(key) {
            let found = match &entry.content {
                Content::Ready(value) => Found::Ready(value.clone()),
                Content::Loading(_, load) => Found::Loading(load.clone()),
            };
            (entry.is_needed, entry.use_number, entry.used_at) = (is_needed, state.next_use(), now);
            state.put(key, entry);
            return found;
        }
        state.release_unused(now);
        let bytes = bytes + ENTRY_BYTES;
        let limit = if purpose == Purpose::ReadAhead { self.capacity / 4 * 3 } else { self.capacity };
        if is_needed && state.bytes - state.spare_bytes + bytes > limit {
            return Found::NoRoom;
        }
        state.evict_down_to(self.capacity.saturating_sub(bytes));
        let (sender, receiver) = oneshot::channel();
        let load = receiver.map(|result| result.unwrap_or_else(|_| Err(StorageError::stopped()))).boxed().shared();
        let number = state.next_use();
        let content = Content::Loading(number, load.clone());
        state.put(key, Entry { content, bytes, is_needed, use_number: number, used_at: now });
        drop(state);
        let (state, capacity, loader) = (self.state.clone(), self.capacity, loader());
        self.executor.spawn(Box::pin(async move {
            let result = loader.await;
            lock(&state).finish(key, number, result.as_ref().ok().cloned(), capacity);
            let _ = sender.send(result.map(|(value, _)| value));
        }));
        Found::Started(load)
    }

    /// The reader is done with the entry. It stays for others until its room is wanted.
    pub fn release(&self, key: K) {
        lock(&self.state).release(key);
    }

    pub fn remove(&self, keys: impl RangeBounds<K>) {
        let mut state = lock(&self.state);
        let keys: Vec<K> = state.entries.range(keys).map(|(key, _)| *key).collect();
        keys.into_iter().for_each(|key| drop(state.take(key)));
    }

    /// Frees the entries that have not been used for `retention`.
    pub fn expire(&self, retention: Duration) {
        let (mut state, now) = (lock(&self.state), clock::mono());
        state.release_unused(now);
        while let Some(key) = state.oldest(&state.spare, now, retention) {
            state.take(key);
        }
    }
}

impl<K: Ord + Copy, V> State<K, V> {
    fn next_use(&mut self) -> u64 {
        self.uses += 1;
        self.uses
    }

    fn put(&mut self, key: K, entry: Entry<V>) {
        self.bytes += entry.bytes;
        match entry.content {
            Content::Loading(..) => {}
            Content::Ready(_) if entry.is_needed => drop(self.needed.insert(entry.use_number, key)),
            Content::Ready(_) => {
                self.spare.insert(entry.use_number, key);
                self.spare_bytes += entry.bytes;
            }
        }
        self.entries.insert(key, entry);
    }

    fn take(&mut self, key: K) -> Option<Entry<V>> {
        let entry = self.entries.remove(&key)?;
        self.bytes -= entry.bytes;
        self.needed.remove(&entry.use_number);
        if self.spare.remove(&entry.use_number).is_some() {
            self.spare_bytes -= entry.bytes;
        }
        Some(entry)
    }

    fn release(&mut self, key: K) {
        if let Some(entry) = self.take(key) {
            self.put(key, Entry { is_needed: false, ..entry });
        }
    }

    /// The least recently used key of `queue`, if it has been unused for `age`.
    fn oldest(&self, queue: &BTreeMap<u64, K>, now: Instant, age: Duration) -> Option<K> {
        let key = queue.values().next()?;
        (now.since(self.entries.get(key)?.used_at) >= age).then_some(*key)
    }

    fn release_unused(&mut self, now: Instant) {
        while let Some(key) = self.oldest(&self.needed, now, NEEDED_FOR) {
            self.release(key);
        }
    }

    fn evict_down_to(&mut self, bytes: usize) {
        while self.bytes > bytes {
            let Some(&key) = self.spare.values().next() else { return };
            self.take(key);
        }
    }

    /// A failed load leaves no entry, so the next caller tries again.
    fn finish(&mut self, key: K, number: u64, loaded: Option<(V, usize)>, capacity: usize) {
        let is_this_load = |entry: &Entry<V>| matches!(entry.content, Content::Loading(n, _) if n == number);
        if self.entries.get(&key).is_some_and(is_this_load)
            && let Some(entry) = self.take(key)
            && let Some((value, bytes)) = loaded
        {
            let (bytes, use_number, used_at) = (bytes + ENTRY_BYTES, self.next_use(), clock::mono());
            self.evict_down_to(capacity.saturating_sub(bytes));
            self.put(key, Entry { content: Content::Ready(value), bytes, use_number, used_at, ..entry });
        }
    }
}
