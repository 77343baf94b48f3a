//! A partition's batches as a consumer gets them: verified, in format 2, and with the outcome of their transactions.

use crate::compression::DecompressError;
use crate::control::EndTxnMarker;
use crate::legacy::{LegacyEntry, LegacyError, is_legacy};
use crate::legacy_records::{self, LegacyView};
use crate::{BatchError, BatchHeader, BatchView, Compression, Record, RecordError, Records};
use bytes::Bytes;
use corelog_base::{Offset, ProducerId};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The bits of a legacy message's attributes that name its codec.
const LEGACY_CODEC_BITS: i8 = 7;

/// A batch whose records cannot be returned.
#[derive(Debug, thiserror::Error)]
#[error("the batch at offset {offset} cannot be read: {cause}")]
pub struct UnreadableBatch {
    pub offset: Offset,
    pub cause: Damage,
}

/// What is wrong with a batch.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Legacy(#[from] LegacyError),
    #[error(transparent)]
    Conversion(#[from] std::io::Error),
    #[error(transparent)]
    Compression(#[from] DecompressError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// A whole batch with a correct checksum.
#[derive(Debug)]
pub struct FetchedBatch {
    pub header: BatchHeader,
    /// It holds records of an aborted transaction.
    pub is_aborted: bool,
    bytes: Bytes,
    decompressed_bytes_max: usize,
}

impl FetchedBatch {
    /// False for control batches and aborted ones.
    pub fn is_for_consumers(&self) -> bool {
        !self.is_aborted && !self.header.is_control()
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The decompressed records, for [`Records::new`].
    pub fn body(&self) -> Result<Bytes, UnreadableBatch> {
        let batch = BatchView::parse(&self.bytes).map_err(|error| self.unreadable(error))?;
        Ok(match batch.unpacked(self.decompressed_bytes_max).map_err(|error| self.unreadable(error))? {
            Cow::Borrowed(body) => self.bytes.slice_ref(body),
            Cow::Owned(body) => body.into(),
        })
    }

    /// Visits the records that a consumer gets, with their offsets.
    pub fn for_each_record(&self, visit: &mut dyn FnMut(Offset, Record<'_>)) -> Result<(), UnreadableBatch> {
        if self.is_for_consumers() {
            for record in Records::new(&self.body()?, self.header.count()) {
                let record = record.map_err(|error| self.unreadable(error))?;
                visit(Offset(self.header.base_offset().0.saturating_add(record.offset_delta.into())), record);
            }
        }
        Ok(())
    }

    pub fn unreadable(&self, cause: impl Into<Damage>) -> UnreadableBatch {
        UnreadableBatch { offset: self.header.base_offset(), cause: cause.into() }
    }
}

/// Iterates over the records field of a fetch response. It ends before a batch that is cut off, and goes on after one that
/// is unreadable: the caller decides whether that one may be skipped. While an aborted transaction is open it ends
/// there instead, so fetch again from [`Self::position`].
#[derive(Debug)]
pub struct FetchedBatches {
    rest: Bytes,
    position: Offset,
    /// The first offset and the producer id of the aborted transactions that have not begun, the next one last.
    aborted: Vec<(i64, i64)>,
    aborting: BTreeSet<ProducerId>,
    decompressed_bytes_max: usize,
    checks_crcs: bool,
}

impl FetchedBatches {
    /// `bytes` were fetched at `from`. A batch that decompresses to more than the limit is unreadable.
    pub fn new(bytes: Bytes, from: Offset, decompressed_bytes_max: usize) -> Self {
        let (aborted, aborting) = Default::default();
        Self { rest: bytes, position: from, aborted, aborting, decompressed_bytes_max, checks_crcs: true }
    }

    /// Takes the first offset and the producer id of each aborted transaction in the response.
    pub fn with_aborted(mut self, mut aborted: Vec<(i64, i64)>) -> Self {
        aborted.sort_unstable();
        aborted.reverse();
        self.aborted = aborted;
        self
    }

    /// The consumer's `check.crcs`.
    pub fn checking_crcs(self, checks_crcs: bool) -> Self {
        Self { checks_crcs, ..self }
    }

    /// Where to fetch in order to go on after the batches so far, unreadable ones included.
    pub fn position(&self) -> Offset {
        self.position
    }

    /// The bytes that have not been returned. At the end, those of a batch that is cut off.
    pub fn remaining(&self) -> &[u8] {
        &self.rest
    }

    /// The offset after the last whole batch, by the headers alone.
    pub fn end_offset(&self) -> Offset {
        self.frames().fold(self.position, |end, frame| end.max(frame.next_offset))
    }

    /// Whether the records need decompression, which is too slow for a core.
    pub fn has_compression(&self) -> bool {
        self.frames().any(|frame| frame.compression != Some(Compression::None))
    }

    fn frames(&self) -> impl Iterator<Item = Frame> {
        let mut rest = &self.rest[..];
        std::iter::from_fn(move || Frame::parse(rest).ok()?.inspect(|frame| rest = &rest[frame.size..]))
    }

    fn verify(&mut self, bytes: Bytes) -> Result<FetchedBatch, Damage> {
        let bytes = if is_legacy(&bytes) { self.convert(&bytes)? } else { bytes };
        let batch = BatchView::parse(&bytes)?;
        if self.checks_crcs {
            batch.check_crc()?;
        }
        let (header, is_aborted) = (*batch.header(), self.is_aborted(&batch));
        Ok(FetchedBatch { header, is_aborted, bytes, decompressed_bytes_max: self.decompressed_bytes_max })
    }

    /// An uncompressed batch with the records of a message in format 0 or 1.
    fn convert(&self, bytes: &[u8]) -> Result<Bytes, Damage> {
        let (message, mut decompressed, mut batch) = (LegacyView::parse_checked(bytes)?, Vec::new(), Vec::new());
        let records = message.records(&mut decompressed, self.decompressed_bytes_max)?;
        let entry = LegacyEntry { attributes: message.entry.attributes & !LEGACY_CODEC_BITS, ..message.entry };
        legacy_records::convert(&entry, &records, None, &mut Vec::new(), &mut batch)?;
        Ok(batch.into())
    }

    fn is_aborted(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        while let Some((_, producer)) = self.aborted.pop_if(|(first, _)| *first <= header.last_offset().0) {
            self.aborting.insert(ProducerId(producer));
        }
        if !header.is_control() {
            return header.is_transactional() && self.aborting.contains(&header.producer_id());
        }
        if batch.records().flatten().any(|record| EndTxnMarker::of(&record).is_some_and(|marker| !marker.commit)) {
            self.aborting.remove(&header.producer_id());
        }
        false
    }
}

impl Iterator for FetchedBatches {
    type Item = Result<FetchedBatch, UnreadableBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let (offset, end, batch) = match Frame::parse(&self.rest).transpose()? {
            Ok(frame) => {
                let bytes = self.rest.split_to(frame.size);
                let batch = self.verify(bytes);
                let end = (batch.is_ok() || frame.is_consistent).then_some(frame.next_offset);
                (frame.offset, end, batch)
            }
            Err(damage) => {
                self.rest.clear();
                (self.position, None, Err(damage))
            }
        };
        // A damaged last offset would skip intact batches, so it counts only if the number of records confirms it.
        self.position = end.map_or(Offset(self.position.0.saturating_add(1)), |end| end.max(self.position));
        let has_begun = |(first, _): &(i64, i64)| *first < self.position.0;
        if batch.is_err() && (!self.aborting.is_empty() || self.aborted.last().is_some_and(has_begun)) {
            // It may have been the abort marker. Only the next response tells whether the transaction goes on.
            self.rest.clear();
        }
        Some(batch.map_err(|cause| UnreadableBatch { offset, cause }))
    }
}

/// What the header of a batch or message says, before its checksum is verified.
struct Frame {
    size: usize,
    offset: Offset,
    next_offset: Offset,
    compression: Option<Compression>,
    /// It has as many records as offsets.
    is_consistent: bool,
}

impl Frame {
    /// `None` if it is cut off.
    fn parse(bytes: &[u8]) -> Result<Option<Self>, Damage> {
        if is_legacy(bytes) {
            return match LegacyEntry::parse_head(bytes) {
                Ok(entry) => Ok((entry.size <= bytes.len()).then(|| Self {
                    size: entry.size,
                    offset: entry.offset,
                    next_offset: Offset(entry.offset.0.saturating_add(1)),
                    compression: entry.compression(),
                    is_consistent: true,
                })),
                Err(LegacyError::Truncated) => Ok(None),
                Err(error) => Err(error.into()),
            };
        }
        match BatchView::parse(bytes) {
            Ok(batch) => Ok(Some(Self {
                size: batch.size(),
                offset: batch.header().base_offset(),
                next_offset: batch.header().next_offset(),
                compression: batch.header().compression(),
                is_consistent: batch.header().last_offset_delta().checked_add(1) == Some(batch.header().count()),
            })),
            Err(BatchError::Truncated { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests;
