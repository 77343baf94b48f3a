//! Where the chunks of a segment are in its `.log` object.

use super::Damage;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, BufMut};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Bounds the memory of a manifest.
pub(crate) const CHUNKS_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChunkIndex {
    /// Of every chunk but the last, before compression and encryption.
    pub chunk_bytes: usize,
    pub segment_bytes: usize,
    pub stored: StoredSizes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoredSizes {
    /// Each chunk is stored with so many more bytes.
    Fixed { overhead: usize },
    /// Where each chunk ends in the object.
    Variable { ends: Vec<u64> },
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "camelCase")]
pub(super) enum ChunkIndexJson {
    Fixed {
        original_chunk_size: u32,
        original_file_size: u32,
        transformed_chunk_size: u32,
        final_transformed_chunk_size: u32,
    },
    Variable {
        original_chunk_size: u32,
        original_file_size: u32,
        transformed_chunks: String,
    },
}

impl ChunkIndex {
    pub fn count(&self) -> usize {
        self.segment_bytes.div_ceil(self.chunk_bytes)
    }

    /// The bytes of the segment that these chunks hold.
    pub fn segment_range(&self, chunks: &Range<usize>) -> Range<usize> {
        let position = |chunk: usize| (chunk * self.chunk_bytes).min(self.segment_bytes);
        position(chunks.start)..position(chunks.end)
    }

    /// Where these chunks are in the object.
    pub fn stored_range(&self, chunks: &Range<usize>) -> Range<u64> {
        let position = |chunk: usize| match &self.stored {
            StoredSizes::Fixed { overhead } => (self.segment_range(&(0..chunk)).end + chunk * overhead) as u64,
            StoredSizes::Variable { ends } => chunk.checked_sub(1).map_or(0, |previous| ends[previous]),
        };
        position(chunks.start)..position(chunks.end)
    }

    pub fn stored_size(&self, chunk: usize) -> usize {
        let range = self.stored_range(&(chunk..chunk + 1));
        (range.end - range.start) as usize
    }

    pub(super) fn to_json(&self) -> Result<ChunkIndexJson, Damage> {
        let (original_chunk_size, original_file_size) = (self.chunk_bytes as u32, self.segment_bytes as u32);
        Ok(match &self.stored {
            StoredSizes::Fixed { overhead } => ChunkIndexJson::Fixed {
                original_chunk_size,
                original_file_size,
                transformed_chunk_size: (self.chunk_bytes + overhead) as u32,
                final_transformed_chunk_size: self.count().checked_sub(1).map_or(0, |n| self.stored_size(n) as u32),
            },
            StoredSizes::Variable { .. } => {
                let sizes: Vec<u32> = (0..self.count()).map(|chunk| self.stored_size(chunk) as u32).collect();
                let frame = zstd::bulk::compress(&encode_sizes(&sizes), 0).map_err(|error| error.to_string())?;
                let transformed_chunks = STANDARD.encode(frame);
                ChunkIndexJson::Variable { original_chunk_size, original_file_size, transformed_chunks }
            }
        })
    }

    pub(super) fn from_json(json: ChunkIndexJson) -> Result<Self, Damage> {
        Self::checked(json).ok_or_else(|| "its chunk index is invalid".into())
    }

    fn checked(json: ChunkIndexJson) -> Option<Self> {
        let (ChunkIndexJson::Fixed { original_chunk_size, original_file_size, .. }
        | ChunkIndexJson::Variable { original_chunk_size, original_file_size, .. }) = json;
        let (chunk_bytes, segment_bytes) = (original_chunk_size as usize, original_file_size as usize);
        if chunk_bytes == 0 || segment_bytes > i32::MAX as usize {
            return None;
        }
        // Neither compression nor encryption adds more.
        let overhead_max = chunk_bytes / 64 + 1024;
        let stored = match json {
            ChunkIndexJson::Fixed { transformed_chunk_size, .. } => {
                let overhead = (transformed_chunk_size as usize).checked_sub(chunk_bytes);
                StoredSizes::Fixed { overhead: overhead.filter(|overhead| *overhead <= overhead_max)? }
            }
            ChunkIndexJson::Variable { transformed_chunks, .. } => {
                let count = Some(segment_bytes.div_ceil(chunk_bytes)).filter(|count| *count <= CHUNKS_MAX)?;
                let encoded =
                    zstd::bulk::decompress(&STANDARD.decode(transformed_chunks).ok()?, 16 + 4 * count).ok()?;
                let mut end = 0;
                let ends = decode_sizes(&encoded, count)?.into_iter().map(|size| {
                    end += size;
                    (1..=(chunk_bytes + overhead_max) as u64).contains(&size).then_some(end)
                });
                StoredSizes::Variable { ends: ends.collect::<Option<_>>()? }
            }
        };
        Some(Self { chunk_bytes, segment_bytes, stored })
    }
}

/// The count; the smallest size, a width and each size above the smallest; the last size in full.
fn encode_sizes(sizes: &[u32]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u32(sizes.len() as u32);
    let Some((last, others)) = sizes.split_last() else { return out };
    if let (Some(base), Some(largest)) = (others.iter().min(), others.iter().max()) {
        let width = (4 - (largest - base).leading_zeros() as usize / 8).max(1);
        out.put_u32(*base);
        out.put_u8(width as u8);
        others.iter().for_each(|size| out.put_uint(u64::from(size - base), width));
    }
    out.put_u32(*last);
    out
}

fn decode_sizes(mut bytes: &[u8], count: usize) -> Option<Vec<u64>> {
    bytes.try_get_u32().ok().filter(|stated| *stated as usize == count)?;
    let mut sizes = Vec::with_capacity(count);
    if count > 1 {
        let base = u64::from(bytes.try_get_u32().ok()?);
        let width = bytes.try_get_u8().ok().filter(|width| (1..=4).contains(width))?;
        for _ in 1..count {
            sizes.push(base + bytes.try_get_uint(width.into()).ok()?);
        }
    }
    if count > 0 {
        sizes.push(bytes.try_get_u32().ok()?.into());
    }
    Some(sizes)
}
