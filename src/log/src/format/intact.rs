//! Finds the intact batches of a segment, also those after damaged bytes. Blocking.

use super::scan::Scanner;
use corelog_base::{Offset, TimestampMs};
use corelog_record::BatchHeader;
use corelog_record::header::{HEADER_LEN, MAGIC_AT, MAGIC_V2};
use corelog_ring::file::File;
use std::io;
use std::ops::Range;

const SEARCH_WINDOW_BYTES: usize = 64 << 10;
/// So many zeros in a row are preallocated space, which ends the search.
const ZEROS_MAX: u64 = 64 << 20;
/// After so many damaged batches the search no longer looks inside one, so that its time stays linear.
const DAMAGED_BATCHES_SEARCHED_MAX: usize = 100;
/// Where a message of format 0 or 1 has its checksum.
const LEGACY_CRC_AT: u64 = 12;

/// A batch with the right checksum, in its place among the offsets.
#[derive(Clone, Debug)]
pub struct IntactBatch {
    /// Positions in the file.
    pub bytes: Range<u64>,
    /// A message of format 0 or 1 names only its last offset, so it begins where the previous one ends.
    pub offsets: Range<Offset>,
    /// `None` in those formats.
    pub header: Option<BatchHeader>,
    pub crc: u32,
    pub max_timestamp: TimestampMs,
}

pub struct IntactBatches {
    file: File,
    scanner: Scanner,
    /// What is left of the file, and the offsets that it may hold.
    bytes: Range<u64>,
    offsets: Range<Offset>,
    damaged_batches: usize,
    last_damage: Option<Offset>,
}

impl IntactBatches {
    /// Reads `bytes` of a segment, which hold offsets from `first` on. `next_base` is that of the next segment.
    pub fn new(file: File, bytes: Range<u64>, first: Offset, next_base: Option<Offset>) -> Self {
        let offsets = first..next_base.unwrap_or(Offset(first.0.saturating_add(i32::MAX.into())));
        let scanner = Scanner::new(file.clone(), bytes.start, bytes.end, true);
        Self { file, scanner, bytes, offsets, damaged_batches: 0, last_damage: None }
    }

    pub fn next_batch(&mut self) -> io::Result<Option<IntactBatch>> {
        while !self.bytes.is_empty() {
            if let Some(batch) = self.batch_here()? {
                (self.bytes.start, self.offsets.start) = (batch.bytes.end, batch.offsets.end);
                return Ok(Some(batch));
            }
            (self.damaged_batches, self.last_damage) = (self.damaged_batches + 1, Some(self.offsets.start));
            self.bytes.start = self.next_candidate()?;
            self.scanner = Scanner::new(self.file.clone(), self.bytes.start, self.bytes.end, true);
        }
        Ok(None)
    }

    /// The offset at which bytes were last skipped.
    pub fn last_damage(&self) -> Option<Offset> {
        self.last_damage
    }

    pub fn read(&self, batch: &IntactBatch) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (batch.bytes.end - batch.bytes.start) as usize];
        let len = self.file.read_at(&mut bytes, batch.bytes.start)?;
        if len == bytes.len() { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    fn batch_here(&mut self) -> io::Result<Option<IntactBatch>> {
        let Some(Ok(scanned)) = self.scanner.next()? else { return Ok(None) };
        let (header, meta, bytes) =
            (scanned.header, scanned.meta, scanned.position..scanned.position + u64::from(scanned.size));
        if meta.base < self.offsets.start || meta.last < meta.base || meta.last >= self.offsets.end {
            return Ok(None);
        }
        let offsets = header.map_or(self.offsets.start, |_| meta.base)..meta.last.plus(1);
        // The checksum does not cover the base offset. A raised one shows in the next batch.
        if offsets.start > self.offsets.start
            && self.header_at(bytes.end)?.is_some_and(|it| it.base_offset() < offsets.end)
        {
            return Ok(None);
        }
        let mut legacy_crc = [0; 4];
        if header.is_none() {
            self.file.read_at(&mut legacy_crc, bytes.start + LEGACY_CRC_AT)?;
        }
        Ok(Some(IntactBatch {
            bytes,
            offsets,
            header,
            crc: header.map_or(u32::from_be_bytes(legacy_crc), |it| it.crc()),
            max_timestamp: meta.max_timestamp,
        }))
    }

    /// Prefers the end of the damaged batch, because the value of a record may itself be a batch.
    fn next_candidate(&self) -> io::Result<u64> {
        let mut from = self.bytes.start + 1;
        if let Some(size) = self.header_at(self.bytes.start)?.and_then(|header| header.size()) {
            let end = self.bytes.start + size as u64;
            if self.damaged_batches > DAMAGED_BATCHES_SEARCHED_MAX || self.ends_batch(end)? {
                from = end;
            }
        }
        let (mut window, mut zeros) = (vec![0; SEARCH_WINDOW_BYTES + HEADER_LEN], 0);
        while from < self.bytes.end && zeros < ZEROS_MAX {
            let len = self.file.read_at(&mut window, from)?;
            let window = &window[..len];
            if window.first().is_none_or(|first| *first == 0 && window[1..] == window[..len - 1]) {
                zeros += SEARCH_WINDOW_BYTES as u64;
            } else if let Some(at) = (0..len).find(|at| self.plausible(&window[*at..], from + *at as u64).is_some()) {
                return Ok(from + at as u64);
            } else {
                zeros = 0;
            }
            from += SEARCH_WINDOW_BYTES as u64;
        }
        Ok(self.bytes.end)
    }

    /// Whether the batch at `position` has the offset after the damaged one. A wrong length may point at a later batch.
    fn ends_batch(&self, position: u64) -> io::Result<bool> {
        let headers = self.header_at(self.bytes.start)?.zip(self.header_at(position)?);
        Ok(headers.is_some_and(|(damaged, next)| damaged.next_offset() == next.base_offset()))
    }

    fn header_at(&self, position: u64) -> io::Result<Option<BatchHeader>> {
        let mut bytes = [0; HEADER_LEN];
        let len = self.file.read_at(&mut bytes, position)?;
        Ok(self.plausible(&bytes[..len], position))
    }

    fn plausible(&self, bytes: &[u8], position: u64) -> Option<BatchHeader> {
        let header = (*bytes.get(MAGIC_AT)? as i8 == MAGIC_V2).then(|| BatchHeader::of(bytes))??;
        let fits = self.offsets.contains(&header.base_offset()) && position + header.size()? as u64 <= self.bytes.end;
        fits.then_some(*header)
    }
}
