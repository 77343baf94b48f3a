//! Walks the batches of a remote segment from a position, across the blocks that hold them.

use super::downloads::{Downloads, OpenSegment};
use crate::cache::{Found, Purpose};
use crate::error::{ErrorKind, Result, StorageError};
use crate::format::batch::{BatchSummary, batch_size, is_torn, summarize};
use crate::format::names::LOG;
use crate::yielding::in_steps;
use bytes::{Buf, Bytes};
use corelog_base::Offset;
use corelog_record::header::LOG_OVERHEAD;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// Without checksums a flipped bit in a batch's length is found only after reading that many bytes.
const UNCHECKED_BATCH_BYTES_MAX: usize = 256 << 20;
/// So much is read to tell a torn batch from a wrong length.
const TORN_BYTES_MAX: usize = 8 << 20;

/// Where to start reading.
#[derive(Clone, Copy)]
pub(super) struct Start {
    pub position: usize,
    /// The batch there starts at or after this offset. No checksum of a Java broker covers a batch's offset.
    pub base_offset_min: Offset,
    /// What the index says of the batch there. One that starts later means that the index is wrong.
    pub base_offset_max: Offset,
}

impl Start {
    pub fn at(position: usize, base_offset_min: Offset) -> Self {
        Self { position, base_offset_min, base_offset_max: Offset(i64::MAX) }
    }
}

pub(super) struct BatchReader<'a> {
    downloads: &'a Arc<Downloads>,
    segment: &'a Arc<OpenSegment>,
    use_cache: bool,
    /// Where the caller expects to stop. It sizes the downloads that bypass the cache.
    expected_end: usize,
    position: usize,
    /// The bytes from `position` on that are at hand.
    available: Bytes,
    /// Where they came from: a block of the cache, or a download with its memory.
    block: Option<usize>,
    memory: Option<OwnedSemaphorePermit>,
    /// The bounds of the next batch's base offset.
    base_offset_min: Offset,
    base_offset_max: Offset,
}

impl<'a> BatchReader<'a> {
    pub fn new(
        downloads: &'a Arc<Downloads>,
        segment: &'a Arc<OpenSegment>,
        start: Start,
        expected_bytes: usize,
        use_cache: bool,
    ) -> Self {
        Self {
            downloads,
            segment,
            use_cache,
            expected_end: start.position + expected_bytes,
            position: start.position,
            available: Bytes::new(),
            block: None,
            memory: None,
            base_offset_min: start.base_offset_min,
            base_offset_max: start.base_offset_max,
        }
    }

    pub fn position(&self) -> usize {
        self.position
    }

    pub fn is_at_end(&self) -> bool {
        self.position == self.segment.chunks.segment_bytes
    }

    /// Appends the next batch to `out`. For one that is larger than `bytes_max`, or that was torn before its upload, it gives `None`.
    /// After that or an error, `out` ends in part of a batch, and the reader cannot go on. A batch before `wanted` may be corrupt.
    pub async fn next(&mut self, out: &mut Vec<u8>, bytes_max: usize, wanted: Offset) -> Result<Option<BatchSummary>> {
        let (position, start) = (self.position, out.len());
        let is_checked = self.segment.checksums.is_some();
        let remaining = self.segment.chunks.segment_bytes.saturating_sub(position);
        self.copy(out, LOG_OVERHEAD.min(remaining)).await?;
        let size_max = if is_checked { remaining } else { remaining.min(UNCHECKED_BATCH_BYTES_MAX) };
        let size = batch_size(&out[start..], size_max);
        // A Java broker uploads a torn segment as it is, and its consumers go on with the next one.
        if size.is_err() && !is_checked && (1..=TORN_BYTES_MAX).contains(&remaining) {
            self.copy(out, remaining.saturating_sub(LOG_OVERHEAD)).await?;
            if is_torn(&mut out[start..], self.base_offset_min..=self.base_offset_max.min(self.segment.end_offset)) {
                tracing::warn!("{} ends within a batch; skipping to the next segment", self.segment.key.object(LOG));
                return Ok(None);
            }
        }
        let size = size.map_err(|damage| self.damaged(position, &damage))?;
        if size > bytes_max {
            return Ok(None);
        }
        self.copy(out, size - LOG_OVERHEAD).await?;
        // The batches of a segment with checksums were verified when it was uploaded.
        let batch = match summarize(&out[start..], !is_checked) {
            Ok(batch) => batch,
            Err(damage) => {
                let passed =
                    summarize(&out[start..], false).ok().filter(|it| it.last_offset < wanted && !self.is_at_end());
                // The next batch has to confirm that this one held nothing that is wanted.
                self.base_offset_max = wanted;
                return passed.map(Some).ok_or_else(|| self.damaged(position, &damage));
            }
        };
        if !(self.base_offset_min..=self.base_offset_max).contains(&batch.base_offset)
            || batch.last_offset >= self.segment.end_offset
        {
            return Err(self.damaged(position, &format!("a batch has the unexpected offset {}", batch.base_offset)));
        }
        (self.base_offset_min, self.base_offset_max) = (batch.last_offset.plus(1), Offset(i64::MAX));
        if self.is_at_end() {
            self.release();
        }
        Ok(Some(batch))
    }

    async fn copy(&mut self, out: &mut Vec<u8>, mut len: usize) -> Result<()> {
        while len > 0 {
            if self.available.is_empty() {
                self.fetch(len).await?;
            }
            let taken = len.min(self.available.len());
            in_steps(&self.available[..taken]).for_each(|step| out.extend_from_slice(step));
            self.available.advance(taken);
            self.position += taken;
            len -= taken;
        }
        Ok(())
    }

    fn release(&mut self) {
        (self.available, self.memory) = (Bytes::new(), None);
        if let Some(block) = self.block.take() {
            self.downloads.blocks.release((self.segment.id, block));
        }
    }

    async fn fetch(&mut self, len: usize) -> Result<()> {
        self.release();
        let (block, within) = (self.position / self.segment.block_bytes(), self.position % self.segment.block_bytes());
        if self.use_cache {
            let found = self.downloads.block(self.segment, block, Purpose::Read);
            let is_hit = matches!(found, Found::Ready(_) | Found::Loading(_));
            self.downloads.store.counters.update(|stats| {
                *(if is_hit { &mut stats.cache_hits } else { &mut stats.cache_misses }) += 1;
            });
            match found.value().await {
                Ok(Some(bytes)) if within < bytes.len() => {
                    (self.available, self.block) = (bytes.slice(within..), Some(block));
                    return Ok(());
                }
                Ok(_) => {}
                // The damage may have happened in transit, or lie behind what this read wants.
                Err(error) if error.kind == ErrorKind::Corrupt => self.use_cache = false,
                Err(error) => return Err(error),
            }
        }
        // Beyond the expected end, each download is as large as all before it.
        let len = len.max(self.expected_end.abs_diff(self.position));
        let (bytes, memory) = self.downloads.uncached(self.segment, self.position, len).await?;
        (self.available, self.memory) = (bytes, Some(memory));
        Ok(())
    }

    /// Also drops what is cached of the segment, so that the next read downloads it again.
    pub fn damaged(&self, position: usize, damage: &str) -> StorageError {
        self.downloads.forget(self.segment.id);
        let damage = format!("{damage}, at position {position} of the segment");
        self.downloads.store.damaged(&self.segment.key.object(LOG), &damage)
    }
}
