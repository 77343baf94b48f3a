//! What metrics and health tell of tiered storage.

use super::RemoteLogs;
use corelog_base::histogram::{Distribution, Histogram};
use corelog_base::{Instant, Offset, TopicIdPartition, Uuid};
use corelog_remote_storage::StorageStats;
use corelog_ring::clock;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A failed read counts as a problem this long, unless a read of the same offset succeeds.
const READ_ERROR_SHOWN_FOR: Duration = Duration::from_secs(60);

/// Counters since the start. Bytes are those of the segments, before compression.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoteCounts {
    pub copies: u64,
    pub copy_errors: u64,
    pub copied_bytes: u64,
    pub fetches: u64,
    pub fetch_errors: u64,
    pub fetched_bytes: u64,
    pub deletions: u64,
    pub deletion_errors: u64,
    /// Attempts of followers to start after the remote segments.
    pub restarts: u64,
    pub restart_errors: u64,
}

/// Of the partitions that this broker leads, as of the last scan.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoteSizes {
    pub bytes: u64,
    pub segments: u64,
    pub copy_lag_bytes: u64,
    pub copy_lag_segments: u64,
    /// The age of the oldest record that is not uploaded.
    pub copy_lag_ms: u64,
    /// The most by which such an age exceeds its topic's `segment.ms`.
    pub copy_overdue_ms: u64,
    pub delete_lag_bytes: u64,
    pub delete_lag_segments: u64,
}

impl RemoteSizes {
    pub(super) fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.segments += other.segments;
        self.copy_lag_bytes += other.copy_lag_bytes;
        self.copy_lag_segments += other.copy_lag_segments;
        self.copy_lag_ms = self.copy_lag_ms.max(other.copy_lag_ms);
        self.copy_overdue_ms = self.copy_overdue_ms.max(other.copy_overdue_ms);
        self.delete_lag_bytes += other.delete_lag_bytes;
        self.delete_lag_segments += other.delete_lag_segments;
    }
}

/// Of one topic, or of all.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoteTopicFacts {
    pub counts: RemoteCounts,
    pub sizes: RemoteSizes,
}

/// Tiered storage on one broker, at one moment.
#[derive(Clone, Debug, Default)]
pub struct RemoteFacts {
    /// The bucket or directory.
    pub location: String,
    /// The metadata topic has been read.
    pub is_ready: bool,
    /// Another cluster or copy owns the store.
    pub is_read_only: bool,
    /// The remote segments of the whole cluster.
    pub known_segments: usize,
    pub total: RemoteTopicFacts,
    /// Of the tiered topics that have a replica here.
    pub topics: BTreeMap<Uuid, RemoteTopicFacts>,
    /// Partitions whose last upload or deletion failed.
    pub failing_partitions: usize,
    /// Topics whose segments are kept although the metadata does not know them as tiered.
    pub stray_topics: BTreeMap<Uuid, Arc<str>>,
    /// What is wrong now.
    pub error: Option<String>,
    /// The memory for remote records that are being read or sent.
    pub read_bytes: usize,
    /// Of each remote read, from the cache or the store.
    pub read_times: Distribution,
    pub storage: StorageStats,
}

#[derive(Default)]
pub(super) struct Status(Mutex<State>);

#[derive(Default)]
struct State {
    total: RemoteTopicFacts,
    topics: BTreeMap<Uuid, RemoteTopicFacts>,
    failing_partitions: usize,
    stray_topics: BTreeMap<Uuid, Arc<str>>,
    task_error: Option<String>,
    read_error: Option<(Instant, Place, String)>,
    catalog_error: Option<String>,
    retention_error: Option<String>,
    resume_error: Option<(TopicIdPartition, String)>,
    read_times: Histogram,
}

/// Where a read starts.
type Place = (TopicIdPartition, Offset);

impl Status {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count(&self, topic: Uuid, change: impl Fn(&mut RemoteCounts)) {
        let mut state = self.state();
        change(&mut state.total.counts);
        change(&mut state.topics.entry(topic).or_default().counts);
    }

    pub(super) fn counts_of(&self, topic: Uuid) -> RemoteCounts {
        self.state().topics.get(&topic).map(|facts| facts.counts).unwrap_or_default()
    }

    /// The result of a scan. Other topics are forgotten.
    pub(super) fn set_sizes(&self, sizes: &BTreeMap<Uuid, RemoteSizes>) {
        let mut state = self.state();
        state.topics.retain(|topic, _| sizes.contains_key(topic));
        state.total.sizes = RemoteSizes::default();
        for (topic, sizes) in sizes {
            state.total.sizes.add(*sizes);
            state.topics.entry(*topic).or_default().sizes = *sizes;
        }
    }

    pub(super) fn set_stray_topics(&self, topics: BTreeMap<Uuid, Arc<str>>) {
        let mut state = self.state();
        for (topic_id, topic) in topics.iter().filter(|(id, _)| !state.stray_topics.contains_key(id)) {
            tracing::warn!(
                %topic, %topic_id,
                "keeping the remote segments of a topic that the metadata does not know as tiered; `corelog restore --from` \
                 reads them, and `corelog stray-logs --drop-remote={topic_id}` deletes them"
            );
        }
        state.stray_topics = topics;
    }

    pub(super) fn set_task_error(&self, failing_partitions: usize, error: Option<String>) {
        let mut state = self.state();
        (state.failing_partitions, state.task_error) = (failing_partitions, error);
    }

    /// Other consumers may read well while one is stuck at a damaged object, so their reads leave its error.
    pub(super) fn note_read(&self, place: Place, took: Duration, has_succeeded: bool) {
        let mut state = self.state();
        state.read_times.record(took);
        state.read_error.take_if(|(_, failed, _)| has_succeeded && *failed == place);
    }

    pub(super) fn set_read_error(&self, place: Place, error: String) {
        self.state().read_error = Some((clock::mono(), place, error));
    }
}

impl RemoteLogs {
    /// Why the catalog for a restore is out of date, if it is.
    pub fn set_catalog_error(&self, error: Option<String>) {
        self.status.state().catalog_error = error;
    }

    /// Why the retention of all topics waits for the store, if it does.
    pub(super) fn set_retention_error(&self, error: Option<String>) {
        self.status.state().retention_error = error;
    }

    /// Why a new leader still waits for the remote tier, if it does. Only the latest such partition is shown.
    pub(in crate::shard) fn set_resume_error(&self, id: TopicIdPartition, error: Option<String>) {
        let shown = &mut self.status.state().resume_error;
        match error {
            Some(error) if shown.is_none() => tracing::error!("{}", shown.insert((id, error)).1),
            Some(error) => *shown = Some((id, error)),
            None => _ = shown.take_if(|(waiting, _)| *waiting == id),
        }
    }

    /// For metrics and health.
    pub fn facts(&self) -> RemoteFacts {
        let (is_ready, known_segments) = {
            let index = self.index();
            (index.is_ready(), index.segment_count())
        };
        let (location, storage, state) = (self.storage.location(), self.storage.stats(), self.status.state());
        let read_error = state.read_error.as_ref().filter(|(at, ..)| clock::mono().since(*at) < READ_ERROR_SHOWN_FOR);
        let error = state.task_error.as_ref().or(read_error.map(|(.., error)| error)).or(state.catalog_error.as_ref());
        let (is_read_only, owner_error) = (self.ownership.is_read_only(), self.ownership.error());
        let first =
            state.resume_error.as_ref().map(|(_, error)| error).or(owner_error.as_ref().filter(|_| is_read_only));
        let error = first.or(state.retention_error.as_ref()).or(error).or(owner_error.as_ref());
        RemoteFacts {
            is_read_only,
            location,
            is_ready,
            known_segments,
            total: state.total,
            topics: state.topics.clone(),
            failing_partitions: state.failing_partitions,
            stray_topics: state.stray_topics.clone(),
            error: error.cloned(),
            read_times: state.read_times.snapshot(),
            read_bytes: self.read_bytes.load(Ordering::Relaxed),
            storage,
        }
    }
}
