//! A core's counters: plain fields, read by whoever asks the core.

use super::listener_stats::ListenerTable;
use super::share::stats::ShareStats;
use crate::partition::Partition;
use corelog_base::histogram::{Distribution, Histogram};
use corelog_base::{IdMap, Uuid};
use corelog_protocol::ApiKey;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

/// API keys are below this; a key beyond it would not be counted.
const API_KEYS: usize = 128;
/// The place of followers' fetches in the table of APIs. That of the key Fetch has the consumers'.
const FOLLOWER_FETCH: usize = API_KEYS;

/// Adds to a counter.
fn add(counter: &Cell<u64>, more: u64) {
    counter.set(counter.get() + more);
}

/// Counts since the start of the process.
#[derive(Default, Debug)]
pub struct ShardStats {
    /// Requests begun on this core.
    pub requests: Cell<u64>,
    /// Jobs sent to other cores; `hops / requests` is what the router keeps low.
    pub hops: Cell<u64>,
    /// Batches appended here.
    pub batches_appended: Cell<u64>,
    /// Vectored writes that carried them.
    pub writes: Cell<u64>,
    /// Flushes of logs to their devices, while the broker ran.
    pub flushes: Cell<u64>,
    /// Connections open now.
    pub connections: Cell<usize>,
    /// Connections ever taken.
    pub connections_taken: Cell<u64>,
    /// Connections that came from another core, being served nearer to their partitions here.
    pub connections_moved: Cell<u64>,
    /// Partitions that came from another core, whose connections here ask them.
    pub partitions_moved: Cell<u64>,
    /// On the first core: moves between cores that paused requests and were then abandoned.
    pub moves_in_vain: Cell<u64>,
    /// Connections refused by a limit.
    pub connections_refused: Cell<u64>,
    /// Bytes of batches that partitions of this core took.
    pub bytes_in: Cell<u64>,
    /// Records in them.
    pub records_in: Cell<u64>,
    /// Partitions' shares of produce requests taken here.
    pub produces: Cell<u64>,
    /// Those that were refused.
    pub produces_failed: Cell<u64>,
    /// Produce requests that the counts of open partitions do not hold, by topic.
    pub produced: ProducedTable,
    /// Connections by listener.
    pub listeners: ListenerTable,
    /// By API.
    pub apis: ApiTable,
    /// What was fetched over connections of this core, by topic.
    pub fetched: FetchedTable,
    /// What share consumers did over connections of this core, and what became of records of its share partitions.
    pub share: ShareStats,
    /// What compaction did here.
    pub cleaned: CleanerStats,
}

/// What this core answered, by API; room is taken for those that are used.
#[derive(Debug)]
pub struct ApiTable {
    by_key: [OnceCell<Box<ApiStats>>; API_KEYS + 1],
    errors: RefCell<BTreeMap<(ApiKey, i16), u64>>,
}

impl Default for ApiTable {
    fn default() -> Self {
        Self { by_key: [const { OnceCell::new() }; API_KEYS + 1], errors: RefCell::default() }
    }
}

/// What requests are counted by: the API, and for a fetch who sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    /// Any request but a follower's fetch.
    Api(ApiKey),
    /// A fetch of a follower, or of the metadata log.
    FollowerFetch,
}

impl RequestKind {
    /// Its API.
    pub fn key(self) -> ApiKey {
        match self {
            Self::Api(key) => key,
            Self::FollowerFetch => ApiKey::Fetch,
        }
    }

    fn index(self) -> usize {
        match self {
            Self::Api(key) => key as usize,
            Self::FollowerFetch => FOLLOWER_FETCH,
        }
    }
}

/// The parts of a request's time, as in Kafka's `RequestMetrics`. All but the throttle time add up to the total.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestTimes<T> {
    /// From the core's poll for I/O until the handler starts.
    pub queue: T,
    /// In the handler, until it begins to wait for others. For a produce this includes the write to the leader's log.
    pub local: T,
    /// Waiting for followers, for records to fetch, for a coordinator or for the controller.
    pub remote: T,
    /// The pause that quotas impose on the connection after the response.
    pub throttle: T,
    /// From the end of the handler until the response is sent.
    pub response_queue: T,
    /// Until the socket has taken the response.
    pub send: T,
    /// From the start of `queue` to the end of `send`.
    pub total: T,
}

impl<T> RequestTimes<T> {
    fn all(&self) -> [&T; 7] {
        [&self.queue, &self.local, &self.remote, &self.throttle, &self.response_queue, &self.send, &self.total]
    }

    fn from_all([queue, local, remote, throttle, response_queue, send, total]: [T; 7]) -> Self {
        Self { queue, local, remote, throttle, response_queue, send, total }
    }
}

impl RequestTimes<Distribution> {
    /// Adds the times of other requests.
    pub fn add(&mut self, other: &Self) {
        let mut sums = self.all().map(Clone::clone);
        sums.iter_mut().zip(other.all()).for_each(|(sum, more)| sum.add(more));
        *self = Self::from_all(sums);
    }
}

/// One API's counts.
#[derive(Debug, Default)]
pub struct ApiStats {
    /// Requests answered, those included that are answered by silence.
    pub requests: Cell<u64>,
    /// Bytes of the requests.
    pub request_bytes: Cell<u64>,
    /// Bytes of the answers.
    pub response_bytes: Cell<u64>,
    /// Without the times that were zero: most requests skip several phases, and need not touch their memory.
    times: RequestTimes<Histogram>,
}

impl ApiStats {
    /// The times of all its requests.
    pub fn times(&self) -> RequestTimes<Distribution> {
        RequestTimes::from_all(self.times.all().map(|histogram| {
            let mut times = histogram.snapshot();
            times.counts[0] += self.requests.get() - times.count();
            times
        }))
    }
}

impl ApiTable {
    /// A request was answered.
    pub fn answered(
        &self,
        kind: RequestKind,
        request_bytes: usize,
        response_bytes: usize,
        took: &RequestTimes<Duration>,
    ) {
        let Some(cell) = self.by_key.get(kind.index()) else { return };
        let api = cell.get_or_init(Box::default);
        add(&api.requests, 1);
        add(&api.request_bytes, request_bytes as u64);
        add(&api.response_bytes, response_bytes as u64);
        for (histogram, took) in api.times.all().into_iter().zip(took.all()) {
            if !took.is_zero() {
                histogram.record(*took);
            }
        }
    }

    /// An answer carries an error.
    #[cold]
    pub fn failed(&self, key: ApiKey, error: i16) {
        *self.errors.borrow_mut().entry((key, error)).or_default() += 1;
    }

    /// The APIs used so far.
    pub fn used(&self) -> impl Iterator<Item = (RequestKind, &ApiStats)> {
        let used = |kind: RequestKind| Some((kind, &**self.by_key.get(kind.index())?.get()?));
        ApiKey::all().map(RequestKind::Api).chain([RequestKind::FollowerFetch]).filter_map(used)
    }

    /// How often each error was answered.
    pub fn errors(&self) -> Vec<(ApiKey, i16, u64)> {
        self.errors.borrow().iter().map(|((key, error), count)| (*key, *error, *count)).collect()
    }
}

/// Counts by topic id, and of all topics together.
#[derive(Debug, Default)]
pub struct ByTopic<T: Copy> {
    by_topic: RefCell<IdMap<Uuid, T>>,
    /// All topics together, those that are gone included.
    pub all: Cell<T>,
}

/// Counts that can be added up.
pub trait Counted: Copy + Default {
    /// Both together.
    #[must_use]
    fn plus(self, other: Self) -> Self;
}

/// What was fetched of the topics.
pub type FetchedTable = ByTopic<Fetches>;

/// Counts of fetches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fetches {
    /// Partitions' shares of fetches that were answered.
    pub fetches: u64,
    /// Bytes of records sent, to share consumers too.
    pub bytes: u64,
    /// Shares answered with an error.
    pub failed: u64,
}

impl Counted for Fetches {
    fn plus(self, other: Self) -> Self {
        Self {
            fetches: self.fetches + other.fetches,
            bytes: self.bytes + other.bytes,
            failed: self.failed + other.failed,
        }
    }
}

impl<T: Counted> ByTopic<T> {
    /// Counts `one`. `topic` is zero where the client named none that exists.
    pub fn count(&self, topic: Uuid, one: T) {
        self.all.set(self.all.get().plus(one));
        if !topic.is_zero() {
            let mut by_topic = self.by_topic.borrow_mut();
            let sum = by_topic.entry(topic).or_default();
            *sum = sum.plus(one);
        }
    }

    /// Forgets a deleted topic.
    pub fn take(&self, topic: Uuid) -> T {
        self.by_topic.borrow_mut().remove(&topic).unwrap_or_default()
    }

    /// By topic; topics for which `exists` says no are forgotten.
    pub fn by_topic(&self, exists: impl Fn(&Uuid) -> bool) -> Vec<(Uuid, T)> {
        let mut by_topic = self.by_topic.borrow_mut();
        by_topic.retain(|id, _| exists(id));
        by_topic.iter().map(|(id, counts)| (*id, *counts)).collect()
    }
}

impl FetchedTable {
    /// A partition's share of a fetch was answered. `topic` is zero where the client named none that exists.
    pub fn answered(&self, topic: Uuid, bytes: u64, failed: bool) {
        self.count(topic, Fetches { fetches: 1, bytes, failed: u64::from(failed) });
    }
}

/// Failed produce requests, and the counts of partitions that were closed.
pub type ProducedTable = ByTopic<Produces>;

/// Counts of produce requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Produces {
    /// Partitions' shares of produce requests.
    pub produces: u64,
    /// Bytes of the batches that were accepted.
    pub bytes: u64,
    /// Records in them.
    pub records: u64,
    /// Shares that were refused.
    pub failed: u64,
}

impl Counted for Produces {
    fn plus(self, other: Self) -> Self {
        Self {
            produces: self.produces + other.produces,
            bytes: self.bytes + other.bytes,
            records: self.records + other.records,
            failed: self.failed + other.failed,
        }
    }
}

impl ProducedTable {
    /// Keeps the counts of a partition that leaves this broker. Prometheus would take a drop of its topic's counters
    /// for a restart, and show all that remains as new traffic.
    pub fn keep(&self, partition: &Partition) {
        let counts = &partition.counts;
        let (produces, bytes, records) = (counts.produces.get(), counts.bytes.get(), counts.records.get());
        self.count(partition.id.topic_id, Produces { produces, bytes, records, failed: 0 });
    }
}

/// What compaction did on this core's logs.
#[derive(Debug, Default)]
pub struct CleanerStats {
    /// Rounds that came to their end.
    pub rounds: Cell<u64>,
    /// Bytes read and written by all rounds, the running ones included.
    pub bytes: Cell<u64>,
    /// Bytes that the finished rounds freed.
    pub bytes_freed: Cell<u64>,
    /// Logs under a round now.
    pub running: Cell<usize>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_api_key_has_its_place_and_only_used_ones_take_room() {
        assert!(ApiKey::all().all(|key| (key as usize) < API_KEYS));
        let table = ApiTable::default();
        let produce = RequestKind::Api(ApiKey::Produce);
        table.answered(produce, 100, 50, &RequestTimes::default());
        table.answered(produce, 10, 5, &RequestTimes { remote: Duration::from_millis(7), ..Default::default() });
        table.failed(ApiKey::Produce, 6);
        let used: Vec<_> = table.used().map(|(key, api)| (key, api.requests.get(), api.request_bytes.get())).collect();
        assert_eq!(used, [(produce, 2, 110)]);
        let times = table.used().next().unwrap().1.times();
        assert_eq!(times.all().map(Distribution::count), [2; 7], "a time of zero counts too");
        assert_eq!((times.remote.counts[0], times.remote.sum_ns, times.local.sum_ns), (1, 7_000_000, 0));
        assert_eq!(table.errors(), [(ApiKey::Produce, 6, 1)]);
    }

    #[test]
    fn a_topic_that_is_gone_is_forgotten_but_not_in_the_sum() {
        let table = FetchedTable::default();
        let (one, gone) = (Uuid([1; 16]), Uuid([2; 16]));
        table.answered(one, 10, false);
        table.answered(gone, 5, false);
        table.answered(Uuid::ZERO, 0, true);
        assert_eq!(table.by_topic(|id| *id == one), [(one, Fetches { fetches: 1, bytes: 10, failed: 0 })]);
        assert_eq!(table.by_topic(|_| true).len(), 1);
        assert_eq!(table.all.get(), Fetches { fetches: 3, bytes: 15, failed: 1 });
    }
}
