//! Turns a local segment into the bytes of its objects. Blocking.

use super::buffers::Buffers;
use crate::config::{Compression, UploadConfig};
use crate::error::{ErrorKind, Result, StorageError};
use crate::format::Damage;
use crate::format::batch::{BatchChecker, batch_size, summarize};
use crate::format::chunk_index::{CHUNKS_MAX, ChunkIndex, StoredSizes};
use crate::format::encryption::{KeyRing, OVERHEAD_BYTES, WrappedKey};
use crate::format::manifest::{CHECKSUM_INTERVAL_BYTES, Checksums, IndexRange, Manifest};
use crate::format::transform::Transform;
use crate::segment::{SegmentData, SegmentMetadata};
use crate::yielding::{checksum, yield_if_due};
use bytes::Bytes;
use corelog_record::header::LOG_OVERHEAD;
use std::collections::VecDeque;

/// The file is read in pieces of about this size.
const PIECE_BYTES: usize = 1 << 20;
/// One system call reads so much.
const READ_BYTES: usize = 256 << 10;

pub(super) struct Encoder {
    metadata: SegmentMetadata,
    data: SegmentData,
    buffers: Buffers,
    transform: Transform,
    wrapped_key: Option<WrappedKey>,
    chunk_bytes: usize,
    /// The bytes that one checksum covers.
    interval_bytes: usize,
    /// How much of the file has been read.
    position: usize,
    batches: BatchChecker,
    checksums: Vec<u32>,
    /// Where each compressed or encrypted chunk ends in the object.
    stored_ends: Vec<u64>,
    /// Encoded, and not yet in a part.
    encoded: VecDeque<Bytes>,
}

/// The two small objects of a segment.
pub(super) struct Description {
    pub indexes: Bytes,
    pub manifest: Bytes,
    /// Of all three objects.
    pub stored_bytes: u64,
}

impl Encoder {
    pub fn new(
        metadata: SegmentMetadata,
        data: SegmentData,
        config: &UploadConfig,
        keys: &KeyRing,
        buffers: Buffers,
    ) -> Result<Self> {
        let segment_bytes = metadata.size_bytes as usize;
        let is_compressed = match config.compression {
            Compression::Never => false,
            Compression::Always => true,
            Compression::IfUncompressed => !starts_compressed(&data, segment_bytes).unwrap_or(false),
        };
        let (key, wrapped_key) = keys.generate()?.unzip();
        let transform = Transform { is_compressed, key };
        let chunk_bytes = config.chunk_bytes.max(segment_bytes.div_ceil(CHUNKS_MAX));
        Ok(Self {
            interval_bytes: if transform.is_identity() {
                chunk_bytes.min(CHECKSUM_INTERVAL_BYTES)
            } else {
                chunk_bytes
            },
            metadata,
            data,
            buffers,
            transform,
            wrapped_key,
            chunk_bytes,
            position: 0,
            batches: BatchChecker::new(segment_bytes),
            checksums: Vec::new(),
            stored_ends: Vec::new(),
            encoded: VecDeque::new(),
        })
    }

    fn unread_bytes(&self) -> usize {
        self.metadata.size_bytes as usize - self.position
    }

    pub fn is_finished(&self) -> bool {
        self.unread_bytes() == 0 && self.encoded.is_empty()
    }

    /// The next `part_bytes` of the `.log` object. Only the last part is shorter, which some stores insist on.
    pub fn next_part(&mut self, part_bytes: usize) -> Result<Vec<Bytes>> {
        let (mut part, mut missing) = (Vec::new(), part_bytes);
        while missing > 0 && !self.is_finished() {
            let Some(mut bytes) = self.encoded.pop_front() else {
                self.encode_piece().map_err(|damage| self.failure(&damage))?;
                continue;
            };
            if bytes.len() > missing {
                self.encoded.push_front(bytes.split_off(missing));
            }
            missing -= bytes.len();
            part.push(bytes);
        }
        Ok(part)
    }

    fn encode_piece(&mut self) -> std::result::Result<(), Damage> {
        let len = PIECE_BYTES.next_multiple_of(self.interval_bytes).min(self.unread_bytes());
        let mut buffer = self.buffers.take(len);
        for (position, bytes) in (self.position..).step_by(READ_BYTES).zip(buffer.bytes.chunks_mut(READ_BYTES)) {
            yield_if_due();
            read(&self.data, position, bytes)?;
        }
        let piece = Bytes::from_owner(buffer);
        self.position += len;
        self.batches.check(&piece)?;
        if self.unread_bytes() == 0 {
            self.batches.finish()?;
        }
        self.checksums.extend(piece.chunks(self.interval_bytes).map(checksum));
        if self.transform.is_identity() {
            self.encoded.push_back(piece);
            return Ok(());
        }
        for chunk in piece.chunks(self.chunk_bytes) {
            let stored = self.transform.encode(chunk)?;
            self.stored_ends.push(self.stored_ends.last().unwrap_or(&0) + stored.len() as u64);
            self.encoded.push_back(stored.into());
        }
        Ok(())
    }

    /// After the last part.
    pub fn describe(&self) -> Result<Description> {
        self.try_describe().map_err(|damage| self.failure(&damage))
    }

    fn try_describe(&self) -> std::result::Result<Description, Damage> {
        let SegmentData { offset_index, time_index, producer_snapshot, leader_epochs, transaction_index, .. } =
            &self.data;
        let [a, b, c, d] = [offset_index, time_index, producer_snapshot, leader_epochs].map(Some);
        let (mut object, mut ranges, mut index_checksums) = (Vec::new(), [None; 5], [0; 5]);
        for (number, index) in [a, b, c, d, transaction_index.as_ref()].into_iter().enumerate() {
            let Some(index) = index else { continue };
            let position = object.len();
            match self.transform.key.as_ref().filter(|_| !index.is_empty()) {
                Some(key) => object.extend(key.encrypt(index)?),
                None => object.extend_from_slice(index),
            }
            ranges[number] = Some(IndexRange { position: position as u32, size: (object.len() - position) as u32 });
            index_checksums[number] = crc32c::crc32c(index);
        }
        let stored = match (self.transform.is_compressed, &self.transform.key) {
            (true, _) => StoredSizes::Variable { ends: self.stored_ends.clone() },
            (false, key) => StoredSizes::Fixed { overhead: if key.is_some() { OVERHEAD_BYTES } else { 0 } },
        };
        let chunks = ChunkIndex { chunk_bytes: self.chunk_bytes, segment_bytes: self.position, stored };
        let log_bytes = chunks.stored_range(&(0..chunks.count())).end;
        let log = self.checksums.clone();
        let manifest = Manifest {
            chunks,
            indexes: ranges,
            is_compressed: self.transform.is_compressed,
            key: self.wrapped_key.clone(),
            metadata: Some(self.metadata.clone()),
            checksums: Some(Checksums { interval_bytes: self.interval_bytes, log, indexes: index_checksums }),
        };
        let manifest = manifest.encode()?;
        let stored_bytes = log_bytes + (object.len() + manifest.len()) as u64;
        Ok(Description { indexes: object.into(), manifest: manifest.into(), stored_bytes })
    }

    fn failure(&self, damage: &str) -> StorageError {
        StorageError::new(ErrorKind::Local, format!("Cannot upload the local {}: {damage}", self.metadata.segment))
    }
}

/// An old segment is not brought back into the page cache.
fn read(data: &SegmentData, position: usize, bytes: &mut [u8]) -> std::result::Result<(), Damage> {
    let read = data.log.read_at_passing(bytes, position as u64).map_err(|error| error.to_string())?;
    if read == bytes.len() { Ok(()) } else { Err(format!("its file ends after {} bytes", position + read)) }
}

/// An error here is found again, and reported, when the file is encoded.
fn starts_compressed(data: &SegmentData, segment_bytes: usize) -> std::result::Result<bool, Damage> {
    let mut head = [0; LOG_OVERHEAD];
    read(data, 0, &mut head)?;
    let mut batch = vec![0; batch_size(&head, segment_bytes)?];
    read(data, 0, &mut batch)?;
    Ok(summarize(&batch, false)?.is_compressed)
}
