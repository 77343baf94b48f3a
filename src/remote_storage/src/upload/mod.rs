//! Copies segments to the store, and deletes them.

mod buffers;
mod encoder;

use crate::config::{CUSTOM_METADATA_KEY, UploadConfig};
use crate::error::{ErrorKind, Result, StorageError};
use crate::executor::lock;
use crate::format::encryption::KeyRing;
use crate::format::names::{INDEXES, LOG, MANIFEST, SegmentKey};
use crate::segment::{RemoteSegment, SegmentData, SegmentMetadata};
use crate::store::{Part, Store};
use buffers::Buffers;
use bytes::Bytes;
use corelog_base::Uuid;
use corelog_base::rate_limiter::{Rate, RateLimiter};
use corelog_ring::clock;
use encoder::Encoder;
use futures_util::future::{Shared, select};
use futures_util::{FutureExt, StreamExt, stream};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// The memory of parts is granted in this unit, which also bounds the number of small uploads.
const MEMORY_UNIT: usize = 1 << 20;
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Uploads {
    store: Arc<Store>,
    keys: Arc<KeyRing>,
    config: UploadConfig,
    memory: Arc<Semaphore>,
    buffers: Buffers,
    rate: RateLimiter,
    /// The copies in progress. Each future completes when its copy has ended.
    running: Mutex<BTreeMap<Uuid, Shared<oneshot::Receiver<()>>>>,
}

/// A copy that a deletion of the same segment has to wait for.
pub(crate) struct Upload {
    uploads: Arc<Uploads>,
    id: Uuid,
    /// It is looked at between requests: a request that is cut off could still take effect after the deletion.
    pub cancelled: Arc<AtomicBool>,
    _ended: oneshot::Sender<()>,
}

impl Uploads {
    /// Parts take up to `memory_bytes`, but there is always room for two.
    pub fn new(store: Arc<Store>, keys: Arc<KeyRing>, config: UploadConfig, memory_bytes: usize) -> Self {
        let units = (memory_bytes / MEMORY_UNIT).max(2 * store.part_bytes.div_ceil(MEMORY_UNIT));
        let memory = Arc::new(Semaphore::new(units));
        let (buffers, rate, running) = Default::default();
        Self { store, keys, config, memory, buffers, rate, running }
    }

    pub fn free_unused_buffers(&self) {
        self.buffers.free_unused();
    }

    pub fn register(self: &Arc<Self>, id: Uuid) -> Upload {
        let (sender, ended) = oneshot::channel();
        lock(&self.running).insert(id, ended.shared());
        Upload { uploads: self.clone(), id, cancelled: Arc::default(), _ended: sender }
    }

    pub async fn delete(&self, segment: &RemoteSegment) -> Result<()> {
        let copy = lock(&self.running).get(&segment.id).cloned();
        if let Some(ended) = copy {
            let _ = ended.await;
        }
        let key = SegmentKey::new(&self.store.key_prefix, segment)?;
        self.store.abort_uploads(&key.object(LOG)).await?;
        // The manifest goes first, so that a segment that has one is always complete.
        for suffix in [MANIFEST, INDEXES, LOG] {
            self.store.delete(&key.object(suffix)).await?;
        }
        Ok(())
    }

    async fn throttle(&self, bytes: usize) {
        let Some(limit) = self.config.bytes_per_second else { return };
        let rate = Rate { units_per_second: limit as f64, credit_max: Duration::from_secs(1), debt_max: Duration::MAX };
        let now = clock::mono();
        self.rate.charge(bytes as u64, rate, now);
        self.store.executor.sleep(self.rate.debt(now)).await;
    }

    fn custom_metadata(&self, key: &SegmentKey, stored_bytes: u64) -> Result<Option<Bytes>> {
        let custom = key.custom_metadata(&self.config.custom_fields, stored_bytes);
        match custom.as_ref().map(Bytes::len).filter(|len| *len > self.config.custom_metadata_bytes_max) {
            Some(len) => Err(StorageError::new(
                ErrorKind::Misconfigured,
                format!("A segment's CustomMetadata has {len} bytes: raise {CUSTOM_METADATA_KEY}"),
            )),
            None => Ok(custom),
        }
    }
}

impl Upload {
    /// Gives the segment's CustomMetadata.
    pub async fn run(self, metadata: SegmentMetadata, data: SegmentData) -> Result<Option<Bytes>> {
        let (uploads, store) = (self.uploads.clone(), &self.uploads.store);
        let key = SegmentKey::new(&store.key_prefix, &metadata.segment)?;
        let segment_bytes = metadata.size_bytes as usize;
        // Fail before the upload if its result could not be recorded.
        uploads.custom_metadata(&key, 0)?;
        let encoder = store
            .executor
            .blocking(move || Encoder::new(metadata, data, &uploads.config, &uploads.keys, uploads.buffers.clone()));
        let encoder = Arc::new(Mutex::new(encoder.await?));
        self.upload_log(&key.object(LOG), &encoder, segment_bytes).await?;
        let description = store.executor.blocking(move || lock(&encoder).describe()).await?;
        let custom = self.uploads.custom_metadata(&key, description.stored_bytes)?;
        for (suffix, content) in [(INDEXES, description.indexes), (MANIFEST, description.manifest)] {
            self.uploads.throttle(content.len()).await;
            self.check_cancelled()?;
            store.put(&key.object(suffix), content.into()).await?;
        }
        Ok(custom)
    }

    async fn upload_log(&self, key: &str, encoder: &Arc<Mutex<Encoder>>, segment_bytes: usize) -> Result<()> {
        let first = self.next_part(encoder, segment_bytes).await?;
        if lock(encoder).is_finished() {
            let Part { payload, memory: _memory } = first;
            return self.uploads.store.put(key, payload).await;
        }
        let others = stream::try_unfold((), move |()| async move {
            if lock(encoder).is_finished() {
                return Ok(None);
            }
            Ok(Some((self.next_part(encoder, segment_bytes).await?, ())))
        });
        self.uploads.store.put_parts(key, stream::iter([Ok(first)]).chain(others).boxed()).await
    }

    async fn next_part(&self, encoder: &Arc<Mutex<Encoder>>, segment_bytes: usize) -> Result<Part> {
        let Uploads { store, memory, .. } = &*self.uploads;
        let (encoder, part_bytes) = (encoder.clone(), store.part_bytes);
        let units = part_bytes.min(segment_bytes).div_ceil(MEMORY_UNIT) as u32;
        let memory = memory.clone().acquire_many_owned(units).await.map_err(|_| StorageError::stopped())?;
        self.check_cancelled()?;
        let read = pin!(store.executor.blocking(move || lock(&encoder).next_part(part_bytes)));
        // A hung disk must not keep the memory that the other uploads wait for.
        let cancelled = pin!(async {
            loop {
                store.executor.sleep(CANCEL_CHECK_INTERVAL).await;
                self.check_cancelled()?;
            }
        });
        let part = select(read, cancelled).await.factor_first().0?;
        self.uploads.throttle(part.iter().map(Bytes::len).sum()).await;
        Ok(Part { payload: part.into_iter().collect(), memory })
    }

    fn check_cancelled(&self) -> Result<()> {
        if self.cancelled.load(Ordering::Relaxed) { Err(StorageError::stopped()) } else { Ok(()) }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        lock(&self.uploads.running).remove(&self.id);
    }
}
