//! Downloads and caches manifests, indexes and the blocks of segments, and verifies them.

use crate::cache::{Cache, Found, Loader, Purpose};
use crate::error::{Result, StorageError};
use crate::format::Damage;
use crate::format::chunk_index::{ChunkIndex, StoredSizes};
use crate::format::encryption::KeyRing;
use crate::format::manifest::{CHECKSUM_INTERVAL_BYTES, Checksums, IndexRange, Manifest};
use crate::format::names::{INDEXES, LOG, MANIFEST, SegmentKey};
use crate::format::transform::Transform;
use crate::segment::{IndexType, ReadBack, RemoteSegment};
use crate::store::Store;
use crate::yielding::checksum;
use bytes::Bytes;
use corelog_base::{Offset, Uuid};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What one GET fetches into the cache. From 4 MiB on, the allocator would map fresh pages for every block.
const BLOCK_BYTES: usize = (4 << 20) - CHECKSUM_INTERVAL_BYTES;
const MANIFEST_BYTES_MAX: u64 = 32 << 20;
const INDEX_BYTES_MAX: u32 = 1 << 30;
const SMALL_CACHE_BYTES_MIN: usize = 4 << 20;

/// A segment whose manifest has been read.
pub(super) struct OpenSegment {
    pub id: Uuid,
    pub key: SegmentKey,
    /// Exclusive.
    pub end_offset: Offset,
    /// Without compression and encryption any range can be read, so these chunks are those of the checksums.
    pub chunks: ChunkIndex,
    pub checksums: Option<Checksums>,
    chunks_per_block: usize,
    indexes: [Option<IndexRange>; 5],
    transform: Transform,
}

impl OpenSegment {
    pub fn block_bytes(&self) -> usize {
        self.chunks_per_block * self.chunks.chunk_bytes
    }

    fn memory_bytes(&self) -> usize {
        let ends = match &self.chunks.stored {
            StoredSizes::Variable { ends } => size_of_val(&ends[..]),
            StoredSizes::Fixed { .. } => 0,
        };
        2048 + ends + self.checksums.as_ref().map_or(0, |checksums| size_of_val(&checksums.log[..]))
    }

    /// The segment's bytes from the first of `chunks` up to the first one that is damaged, and that damage.
    fn decode(&self, chunks: Range<usize>, stored: Bytes) -> (Bytes, Option<Damage>) {
        let (whole, chunk_bytes) = (self.chunks.segment_range(&chunks), self.chunks.chunk_bytes);
        let expected = |number: usize| self.checksums.as_ref().map(|all| all.log[number]);
        let (plain, damaged) = if self.transform.is_identity() {
            let mut numbered = chunks.zip(stored.chunks(chunk_bytes));
            let damaged = numbered.find_map(|(number, chunk)| Some((number, verify(chunk, expected(number)).err()?)));
            (stored, damaged)
        } else {
            let (mut plain, mut stored) = (vec![0; whole.len()], Vec::from(stored));
            let mut stored = &mut stored[..];
            let damaged = chunks.zip(plain.chunks_mut(chunk_bytes)).find_map(|(number, chunk)| {
                let encoded = stored.split_off_mut(..self.chunks.stored_size(number)).unwrap_or_default();
                let checked = self.transform.decode(encoded, chunk).and_then(|()| verify(chunk, expected(number)));
                Some((number, checked.err()?))
            });
            (plain.into(), damaged)
        };
        let Some((number, damage)) = damaged else { return (plain, None) };
        let position = number * chunk_bytes;
        (plain.slice(..position - whole.start), Some(format!("{damage}, at position {position} of the segment")))
    }
}

fn verify(bytes: &[u8], expected: Option<u32>) -> std::result::Result<(), Damage> {
    if expected.is_none_or(|crc| crc == checksum(bytes)) { Ok(()) } else { Err("a checksum does not match".into()) }
}

pub(crate) struct Downloads {
    pub(super) store: Arc<Store>,
    keys: Arc<KeyRing>,
    segments: Cache<Uuid, Arc<OpenSegment>>,
    indexes: Cache<(Uuid, IndexType), Bytes>,
    pub(super) blocks: Cache<(Uuid, usize), Bytes>,
    /// The KiB of downloads that have no room reserved in `blocks`.
    uncached: Arc<Semaphore>,
    uncached_kib: usize,
}

impl Downloads {
    /// Manifests, indexes and uncached downloads each get an eighth of `cache_bytes` on top.
    pub fn new(store: Arc<Store>, keys: Arc<KeyRing>, cache_bytes: usize) -> Self {
        let (executor, eighth) = (&store.executor, (cache_bytes / 8).max(SMALL_CACHE_BYTES_MIN));
        Self {
            segments: Cache::new(eighth, executor.clone()),
            indexes: Cache::new(eighth, executor.clone()),
            blocks: Cache::new(cache_bytes, executor.clone()),
            uncached: Arc::new(Semaphore::new(eighth >> 10)),
            uncached_kib: eighth >> 10,
            store,
            keys,
        }
    }

    /// The bytes of records in the cache, and its capacity.
    pub fn cache_usage(&self) -> (usize, usize) {
        (self.blocks.bytes(), self.blocks.capacity)
    }

    pub fn forget(&self, id: Uuid) {
        self.segments.remove(id..=id);
        self.indexes.remove((id, IndexType::Offset)..=(id, IndexType::Transaction));
        self.blocks.remove((id, 0)..=(id, usize::MAX));
    }

    pub fn expire(&self, retention: Duration) {
        self.segments.expire(retention);
        self.indexes.expire(retention);
        self.blocks.expire(retention);
    }

    /// Not cached.
    pub async fn manifest(&self, segment: &RemoteSegment) -> Result<Manifest> {
        let key = SegmentKey::new(&self.store.key_prefix, segment)?.object(MANIFEST);
        let bytes = self.store.get(&key, MANIFEST_BYTES_MAX).await?;
        let manifest = Manifest::decode(&bytes).map_err(|damage| self.store.damaged(&key, &damage))?;
        if manifest.metadata.as_ref().is_some_and(|described| described.segment.id != segment.id) {
            return Err(self.store.damaged(&key, "it describes another segment"));
        }
        Ok(manifest)
    }

    pub(super) fn find_segment(self: &Arc<Self>, segment: &RemoteSegment) -> Found<Arc<OpenSegment>> {
        self.segments.get(segment.id, 0, Purpose::Lookup, || {
            let (downloads, segment) = (self.clone(), segment.clone());
            Box::pin(async move {
                let open = downloads.load_segment(&segment).await?;
                let bytes = open.memory_bytes();
                Ok((Arc::new(open), bytes))
            })
        })
    }

    pub(super) async fn segment(self: &Arc<Self>, segment: &RemoteSegment) -> Result<Arc<OpenSegment>> {
        self.find_segment(segment).value().await?.ok_or_else(StorageError::stopped)
    }

    /// Reads from the store, whatever the cache has.
    pub async fn verify(&self, segment: &RemoteSegment, depth: ReadBack) -> Result<()> {
        let open = self.load_segment(segment).await?;
        if depth == ReadBack::Whole || (depth == ReadBack::UnlessChecksummed && !self.store.verifies_uploads()) {
            return self.verify_content(&Arc::new(open)).await;
        }
        let log_end = open.chunks.stored_range(&(0..open.chunks.count())).end;
        let indexes = open.indexes.iter().flatten().filter(|range| range.size > 0);
        let indexes_end = indexes.map(|range| u64::from(range.position) + u64::from(range.size)).max().unwrap_or(0);
        for (suffix, end) in [(LOG, log_end), (INDEXES, indexes_end)].into_iter().filter(|(_, end)| *end > 0) {
            self.store.get_range(&open.key.object(suffix), end - 1..end).await?;
        }
        Ok(())
    }

    async fn verify_content(&self, open: &Arc<OpenSegment>) -> Result<()> {
        let mut position = 0;
        while position < open.chunks.segment_bytes {
            position += self.uncached(open, position, BLOCK_BYTES).await?.0.len();
        }
        for index in IndexType::ALL {
            if let Some(range) = open.indexes[index as usize].filter(|range| range.size > 0) {
                self.load_index(open, index, range).await?;
            }
        }
        Ok(())
    }

    async fn load_segment(&self, segment: &RemoteSegment) -> Result<OpenSegment> {
        let Manifest { mut chunks, indexes, is_compressed, key, metadata, checksums } = self.manifest(segment).await?;
        let keys = self.keys.clone();
        let key = match key {
            Some(wrapped) => Some(self.store.executor.blocking(move || keys.unwrap(&wrapped)).await?),
            None => None,
        };
        let transform = Transform { is_compressed, key };
        if transform.is_identity() {
            let unchecked = chunks.chunk_bytes.clamp(1024, CHECKSUM_INTERVAL_BYTES);
            chunks.chunk_bytes = checksums.as_ref().map_or(unchecked, |checksums| checksums.interval_bytes);
            chunks.stored = StoredSizes::Fixed { overhead: 0 };
        }
        Ok(OpenSegment {
            id: segment.id,
            key: SegmentKey::new(&self.store.key_prefix, segment)?,
            end_offset: metadata.map_or(Offset(i64::MAX), |metadata| metadata.end_offset.plus(1)),
            chunks_per_block: (BLOCK_BYTES.min(self.blocks.capacity / 16) / chunks.chunk_bytes).max(1),
            chunks,
            checksums,
            indexes,
            transform,
        })
    }

    /// Empty if the segment has no such index.
    pub async fn index(self: &Arc<Self>, segment: &RemoteSegment, index: IndexType) -> Result<Bytes> {
        let open = self.segment(segment).await?;
        let Some(range) = open.indexes[index as usize].filter(|range| range.size > 0) else { return Ok(Bytes::new()) };
        let found = self.indexes.get((open.id, index), 0, Purpose::Lookup, || {
            let downloads = self.clone();
            Box::pin(async move {
                downloads.load_index(&open, index, range).await.map(|bytes| (bytes, range.size as usize))
            })
        });
        Ok(found.value().await?.unwrap_or_default())
    }

    async fn load_index(&self, open: &OpenSegment, index: IndexType, range: IndexRange) -> Result<Bytes> {
        let key = open.key.object(INDEXES);
        if range.size > INDEX_BYTES_MAX {
            return Err(self.store.damaged(&key, "an index is larger than 1 GiB"));
        }
        let _memory = self.reserve_uncached(range.size as usize).await?;
        let start = u64::from(range.position);
        let stored = self.store.get_range(&key, start..start + u64::from(range.size)).await?;
        let mut bytes = Vec::from(stored);
        if let Some(data_key) = &open.transform.key {
            bytes = data_key.decrypt(&mut bytes).map_err(|damage| self.store.damaged(&key, &damage))?.to_vec();
        }
        let expected = open.checksums.as_ref().map(|checksums| checksums.indexes[index as usize]);
        verify(&bytes, expected).map_err(|damage| self.store.damaged(&key, &damage))?;
        Ok(bytes.into())
    }

    pub(super) fn block(self: &Arc<Self>, open: &Arc<OpenSegment>, block: usize, purpose: Purpose) -> Found<Bytes> {
        let chunks = block * open.chunks_per_block..((block + 1) * open.chunks_per_block).min(open.chunks.count());
        let bytes = open.chunks.segment_range(&chunks).len();
        let loader = || -> Loader<Bytes> {
            let (downloads, open) = (self.clone(), open.clone());
            Box::pin(async move {
                match downloads.load_chunks(&open, chunks).await? {
                    (block, None) => Ok((block, bytes)),
                    (_, Some(damage)) => Err(downloads.store.damaged(&open.key.object(LOG), &damage)),
                }
            })
        };
        self.blocks.get((open.id, block), bytes, purpose, loader)
    }

    /// The bytes from `position` on, past the cache: about `len`, or fewer before a damaged chunk.
    pub(super) async fn uncached(
        &self,
        open: &Arc<OpenSegment>,
        position: usize,
        len: usize,
    ) -> Result<(Bytes, OwnedSemaphorePermit)> {
        let ChunkIndex { chunk_bytes, segment_bytes, .. } = open.chunks;
        let chunks = position / chunk_bytes..(position + len.min(BLOCK_BYTES)).min(segment_bytes).div_ceil(chunk_bytes);
        let range = open.chunks.segment_range(&chunks);
        let memory = self.reserve_uncached(range.len()).await?;
        match self.load_chunks(open, chunks).await? {
            (bytes, Some(damage)) if bytes.is_empty() => Err(self.store.damaged(&open.key.object(LOG), &damage)),
            (bytes, _) => Ok((bytes.slice(position - range.start..), memory)),
        }
    }

    async fn load_chunks(&self, open: &Arc<OpenSegment>, chunks: Range<usize>) -> Result<(Bytes, Option<Damage>)> {
        let stored = self.store.get_range(&open.key.object(LOG), open.chunks.stored_range(&chunks)).await?;
        if open.transform.is_identity() {
            return Ok(open.decode(chunks, stored));
        }
        let open = open.clone();
        self.store.executor.blocking(move || Ok(open.decode(chunks, stored))).await
    }

    /// A download that is larger than the whole budget runs alone.
    async fn reserve_uncached(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        let kib = bytes.div_ceil(1024).min(self.uncached_kib) as u32;
        self.uncached.clone().acquire_many_owned(kib).await.map_err(|_| StorageError::stopped())
    }
}
