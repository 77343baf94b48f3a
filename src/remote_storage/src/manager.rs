//! The operations that a broker and the command line have on the store.

use crate::config::{Backend, StorageConfig};
use crate::error::{ErrorKind, Result, StorageError, found};
use crate::executor::{Executor, Pending, Threads};
use crate::format::encryption::KeyRing;
use crate::format::names;
use crate::read::{Batches, Downloads, ReadRequest, Reads, TimestampMatch};
use crate::rules::BucketRules;
use crate::segment::{IndexType, ListedSegment, ReadBack, RemoteSegment, SegmentData, SegmentMetadata};
use crate::stats::StorageStats;
use crate::store::{Store, Version};
use crate::upload::Uploads;
use bytes::Bytes;
use corelog_base::{Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_config::ConfigError;
use corelog_ring::process::limits::part_of_memory;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Further reads fail with [`ErrorKind::Busy`].
const PENDING_READS_MAX: usize = 1024;
/// The largest object of the catalog.
pub const OBJECT_BYTES_MAX: usize = 64 << 20;
const HEADER_BYTES_MAX: usize = 1024;
/// At 50 ms a request, this feeds a consumer with more than a gigabyte a second.
const READ_AHEAD_BYTES: usize = 64 << 20;
/// Somebody is waiting at a terminal.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// Kafka's `RemoteStorageManager`. A broker has one, and its shards hold clones. The threads end with the last clone.
///
/// Each method starts its work at the call. Every request to the store has retries and a time limit.
#[derive(Clone)]
pub struct RemoteStorage(Arc<Parts>);

struct Parts {
    location: String,
    key_fingerprints: BTreeMap<String, String>,
    store: Arc<Store>,
    uploads: Arc<Uploads>,
    reads: Arc<Reads>,
    read_turns: Arc<Semaphore>,
    _threads: Option<Threads>,
}

impl RemoteStorage {
    /// Reads key files and starts the threads. It sends no request, so a store that is down does not stop a start.
    pub async fn start(config: StorageConfig) -> std::result::Result<Self, ConfigError> {
        if matches!(config.store.backend, Backend::Memory) {
            return Self::assemble(&config, Executor::on_this_core, None).map_err(ConfigError::new);
        }
        // Threads that this pool starts are unpinned, and give way to the shards.
        let started = corelog_ring::runtime::blocking_in_background(move || {
            let (executor, threads) = Executor::on_threads()
                .map_err(|error| format!("Cannot start the threads of tiered storage: {error}"))?;
            let storage = Self::assemble(&config, || executor, Some(threads))?;
            storage.expire_cache(config.cache.retention);
            Ok(storage)
        });
        started.await.map_err(ConfigError::new)
    }

    fn assemble(
        config: &StorageConfig,
        executor: impl FnOnce() -> Executor,
        threads: Option<Threads>,
    ) -> std::result::Result<Self, String> {
        let keys = Arc::new(KeyRing::load(&config.encryption)?);
        let store = Arc::new(Store::open(&config.store, config.descriptors, executor)?);
        let share = part_of_memory(16).min(config.memory_bytes / 2).clamp(32 << 20, 512 << 20);
        let cache_bytes = config.cache.bytes.map_or(share, |bytes| bytes.min(part_of_memory(2)));
        let downloads = Downloads::new(store.clone(), keys.clone(), cache_bytes);
        Ok(Self(Arc::new(Parts {
            location: config.location(),
            key_fingerprints: keys.fingerprints(),
            uploads: Arc::new(Uploads::new(store.clone(), keys, config.upload.clone(), share / 2)),
            reads: Arc::new(Reads::new(downloads, config.cache.read_ahead_bytes.unwrap_or(READ_AHEAD_BYTES))),
            read_turns: Arc::new(Semaphore::new(PENDING_READS_MAX)),
            store,
            _threads: threads,
        })))
    }

    fn expire_cache(&self, retention: Duration) {
        let (store, reads, uploads) = (self.0.store.clone(), self.0.reads.clone(), self.0.uploads.clone());
        self.0.store.executor.spawn(Box::pin(async move {
            loop {
                store.executor.sleep(EXPIRY_INTERVAL).await;
                reads.downloads.expire(retention);
                uploads.free_unused_buffers();
            }
        }));
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        operation: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Pending<T> {
        let (store, (sender, pending)) = (self.0.store.clone(), Pending::channel());
        self.0.store.executor.spawn(Box::pin(async move {
            let result = operation.await;
            if let Err(error) = &result
                && !matches!(error.kind, ErrorKind::Busy | ErrorKind::Stopped)
            {
                store
                    .counters
                    .update(|stats| stats.last_error = Some((corelog_ring::clock::now().wall, error.clone())));
            }
            let _ = sender.send(result);
        }));
        pending
    }

    fn spawn_read<T: Send + 'static>(&self, read: impl Future<Output = Result<T>> + Send + 'static) -> Pending<T> {
        let turn = self.0.read_turns.clone().try_acquire_owned();
        self.spawn(async move {
            let busy = |_| StorageError::new(ErrorKind::Busy, "Too many reads are waiting for the remote store");
            let _turn = turn.map_err(busy)?;
            read.await
        })
    }

    /// Uploads the segment's three objects, and gives its CustomMetadata. Dropping the result cancels the copy.
    /// After that or an error, call [`Self::delete_segment`].
    pub fn copy_segment(&self, metadata: SegmentMetadata, data: SegmentData) -> Pending<Option<Bytes>> {
        let upload = self.0.uploads.register(metadata.segment.id);
        let cancelled = upload.cancelled.clone();
        self.spawn(upload.run(metadata, data)).setting_on_drop(cancelled)
    }

    /// Removes the objects, the parts of unfinished uploads, and what is cached. It can be repeated.
    pub fn delete_segment(&self, segment: RemoteSegment) -> Pending<()> {
        let (uploads, reads) = (self.0.uploads.clone(), self.0.reads.clone());
        self.spawn(async move {
            let result = uploads.delete(&segment).await;
            reads.downloads.forget(segment.id);
            result
        })
    }

    /// Verified batches, from the first whose last offset is at least the requested one.
    pub fn read_batches(&self, request: ReadRequest) -> Pending<Batches> {
        let reads = self.0.reads.clone();
        self.spawn_read(async move { reads.batches(&request).await })
    }

    /// Empty if the segment has no such index.
    pub fn read_index(&self, segment: RemoteSegment, index: IndexType) -> Pending<Bytes> {
        let reads = self.0.reads.clone();
        self.spawn_read(async move { reads.downloads.index(&segment, index).await })
    }

    /// The first record at or after `from` whose timestamp is at least `timestamp`.
    pub fn find_timestamp(
        &self,
        segment: RemoteSegment,
        timestamp: TimestampMs,
        from: Offset,
    ) -> Pending<Option<TimestampMatch>> {
        let reads = self.0.reads.clone();
        self.spawn_read(async move { reads.find_timestamp(&segment, timestamp, from).await })
    }

    /// What the segment's manifest says about it.
    pub fn read_metadata(&self, segment: RemoteSegment) -> Pending<SegmentMetadata> {
        let reads = self.0.reads.clone();
        self.spawn(async move {
            let described = reads.downloads.manifest(&segment).await?.metadata;
            let missing = || StorageError::corrupt(format!("The manifest of {segment} does not describe the segment"));
            let mut metadata = described.ok_or_else(missing)?;
            metadata.segment.custom_metadata = segment.custom_metadata;
            Ok(metadata)
        })
    }

    /// Succeeds if this broker can read the segment from the store now.
    pub fn verify_segment(&self, segment: RemoteSegment, depth: ReadBack) -> Pending<()> {
        let reads = self.0.reads.clone();
        self.spawn(async move { reads.downloads.verify(&segment, depth).await })
    }

    /// The segments of a partition that have any object, by start offset.
    pub fn list_segments(&self, topic: &str, partition: TopicIdPartition) -> Pending<Vec<ListedSegment>> {
        let (store, topic) = (self.0.store.clone(), Arc::<str>::from(topic));
        self.spawn(async move {
            let listing =
                store.list(&format!("{}{}", store.key_prefix, names::partition_directory(&topic, partition))).await?;
            let mut segments = BTreeMap::<_, usize>::new();
            for (start_offset, id) in listing.objects.iter().filter_map(|name| names::parse_object_name(name)) {
                *segments.entry((start_offset, id)).or_default() += 1;
            }
            let listed = |((start_offset, id), objects)| ListedSegment {
                segment: RemoteSegment { topic: topic.clone(), partition, id, start_offset, custom_metadata: None },
                is_complete: objects == 3,
            };
            Ok(segments.into_iter().map(listed).collect())
        })
    }

    /// The names and ids of the topics that have objects.
    pub fn list_topics(&self) -> Pending<Vec<(String, Uuid)>> {
        let store = self.0.store.clone();
        self.spawn(async move {
            // A prefix need not end in a slash.
            let (parent, start) = store.key_prefix.rsplit_once('/').unwrap_or(("", &store.key_prefix));
            let listing = store.list(parent).await?;
            let topics =
                listing.directories.iter().filter_map(|name| names::parse_topic_directory(name.strip_prefix(start)?));
            Ok(topics.map(|(name, id)| (name.to_owned(), id)).collect())
        })
    }

    /// The partitions of a topic that have objects.
    pub fn list_partitions(&self, topic: &str, topic_id: Uuid) -> Pending<Vec<i32>> {
        let (store, directory) = (self.0.store.clone(), format!("{}{topic}-{topic_id}", self.0.store.key_prefix));
        self.spawn(async move {
            let listing = store.list(&directory).await?;
            Ok(listing.directories.iter().filter_map(|name| name.parse().ok().filter(|index| *index >= 0)).collect())
        })
    }

    fn own_key(&self, name: &str) -> String {
        format!("{}corelog/{name}", self.0.store.key_prefix)
    }

    /// Writes a small object of corelog's own. `name` is relative to `{prefix}corelog/`.
    pub fn put_object(&self, name: &str, content: Bytes) -> Pending<()> {
        let (store, key, name) = (self.0.store.clone(), self.own_key(name), name.to_owned());
        self.spawn(async move {
            if content.len() > OBJECT_BYTES_MAX + HEADER_BYTES_MAX {
                return Err(StorageError::new(ErrorKind::Local, format!("The object {name} is larger than 64 MiB")));
            }
            store.put(&key, content.into()).await
        })
    }

    pub fn get_object(&self, name: &str) -> Pending<Option<Bytes>> {
        let (store, key) = (self.0.store.clone(), self.own_key(name));
        self.spawn(async move { found(store.get(&key, (OBJECT_BYTES_MAX + HEADER_BYTES_MAX) as u64).await) })
    }

    pub(crate) fn get_object_with_version(&self, name: &str) -> Pending<Option<(Bytes, Version)>> {
        let (store, key) = (self.0.store.clone(), self.own_key(name));
        self.spawn(async move { found(store.get_with_version(&key, OBJECT_BYTES_MAX as u64).await) })
    }

    /// False if the object is no longer at `expected`.
    pub(crate) fn put_object_if(&self, name: &str, content: Bytes, expected: Option<Version>) -> Pending<bool> {
        let (store, key) = (self.0.store.clone(), self.own_key(name));
        self.spawn(async move { store.put_if(&key, content, expected).await })
    }

    /// While it is set, no clone can put or delete an object.
    pub fn set_read_only(&self, is_read_only: bool) {
        self.0.store.is_read_only.store(is_read_only, std::sync::atomic::Ordering::Relaxed);
    }

    /// For messages.
    pub fn object_url(&self, name: &str) -> String {
        self.0.store.url(&self.own_key(name))
    }

    /// The objects directly in `directory`, sorted, as names for [`Self::get_object`].
    pub fn list_objects(&self, directory: &str) -> Pending<Vec<String>> {
        let directory = directory.trim_end_matches('/').to_owned();
        let (store, key) = (self.0.store.clone(), self.own_key(&directory));
        self.spawn(async move {
            Ok(store.list(&key).await?.objects.iter().map(|name| format!("{directory}/{name}")).collect())
        })
    }

    pub fn bucket_rules(&self) -> Pending<BucketRules> {
        let store = self.0.store.clone();
        self.spawn(async move {
            Ok(BucketRules {
                lifecycle: store.bucket_setting("lifecycle").await?,
                versioning: store.bucket_setting("versioning").await?,
                object_lock: store.bucket_setting("object-lock").await?,
                key_prefix: store.key_prefix.clone(),
            })
        })
    }

    pub(crate) fn key_fingerprints(&self) -> &BTreeMap<String, String> {
        &self.0.key_fingerprints
    }

    /// Works on any thread.
    pub(crate) fn sleep(&self, duration: Duration) -> Pending<()> {
        let executor = self.0.store.executor.clone();
        self.spawn(async move {
            executor.sleep(duration).await;
            Ok(())
        })
    }

    /// Writes a small object, reads a range of it, lists it and deletes it.
    pub fn probe(&self) -> Pending<()> {
        let mut id = Uuid::ZERO;
        corelog_ring::process::random_bytes(&mut id.0);
        let (store, directory, name) = (self.0.store.clone(), self.own_key("probe"), id.to_hex());
        let executor = store.executor.clone();
        let hangs = self.0.store.timed_out_writing(&directory, PROBE_TIMEOUT);
        let probe = async move {
            let key = format!("{directory}/{name}");
            store.put(&key, name.clone().into()).await?;
            let checked = async {
                if store.get_range(&key, 8..24).await? != name[8..24] {
                    return Err(store.damaged(&key, "a ranged read returned other bytes than were written"));
                }
                store.list(&directory).await.map(drop)
            };
            checked.await.and(store.delete(&key).await)
        };
        self.spawn(async move { executor.within(PROBE_TIMEOUT, probe).await.unwrap_or(Err(hangs)) })
    }

    pub fn stats(&self) -> StorageStats {
        let (cache_bytes, capacity) = self.0.reads.downloads.cache_usage();
        StorageStats {
            cache_bytes: cache_bytes as u64,
            cache_capacity_bytes: capacity as u64,
            pending_reads: (PENDING_READS_MAX - self.0.read_turns.available_permits()) as u64,
            idle_read_ratio: self.0.store.idle_read_ratio(),
            ..self.0.store.counters.snapshot()
        }
    }

    /// Such as `s3://bucket/prefix/`.
    pub fn location(&self) -> String {
        self.0.location.clone()
    }
}
