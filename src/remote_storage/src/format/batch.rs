//! Finds and checks the batches in a segment's bytes, in any message format.

use super::Damage;
use crate::yielding::yield_if_due;
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_record::header::LOG_OVERHEAD;
use corelog_record::legacy::{LegacyEntry, is_legacy};
use corelog_record::{BatchHeader, BatchView, HEADER_LEN};
use std::ops::RangeInclusive;

/// The smallest message of format 0.
const BATCH_BYTES_MIN: usize = 26;

#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchSummary {
    /// The formats 0 and 1 tell only the last offset, which then stands here too.
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub max_timestamp: TimestampMs,
    pub leader_epoch: LeaderEpoch,
    pub is_compressed: bool,
}

/// The size of the batch that begins with `head`, which has at least [`LOG_OVERHEAD`] bytes.
pub(crate) fn batch_size(head: &[u8], bytes_max: usize) -> Result<usize, Damage> {
    let length = head.get(8..).and_then(<[u8]>::first_chunk).map_or(0, |length| u32::from_be_bytes(*length));
    let size = LOG_OVERHEAD + length as usize;
    if (BATCH_BYTES_MIN..=bytes_max).contains(&size) { Ok(size) } else { Err(format!("invalid batch length {length}")) }
}

/// `bytes` begins with a whole batch.
pub(crate) fn summarize(bytes: &[u8], check_crc: bool) -> Result<BatchSummary, Damage> {
    let summary = if is_legacy(bytes) {
        let entry = LegacyEntry::parse_checked(bytes).map_err(|error| format!("invalid message: {error:?}"))?;
        BatchSummary {
            base_offset: entry.offset,
            last_offset: entry.offset,
            max_timestamp: entry.timestamp,
            leader_epoch: LeaderEpoch::UNKNOWN,
            is_compressed: entry.attributes & 7 != 0,
        }
    } else {
        let batch = if check_crc { BatchView::parse_checked(bytes) } else { BatchView::parse(bytes) };
        let header = batch.map_err(|error| error.to_string())?.header();
        BatchSummary {
            base_offset: header.base_offset(),
            last_offset: Offset(header.base_offset().0.saturating_add(header.last_offset_delta().into())),
            max_timestamp: header.max_timestamp(),
            leader_epoch: header.leader_epoch(),
            is_compressed: header.attributes() & 7 != 0,
        }
    };
    if summary.base_offset.0 < 0 || summary.last_offset < summary.base_offset || summary.last_offset.0 == i64::MAX {
        return Err(format!("invalid batch offset {}", summary.base_offset));
    }
    Ok(summary)
}

/// Whether the `rest` of a segment is only the start of a batch, and not whole batches behind a wrong length. Overwrites that length.
pub(crate) fn is_torn(rest: &mut [u8], base_offsets: RangeInclusive<Offset>) -> bool {
    let is_expected = rest.first_chunk().is_none_or(|base| base_offsets.contains(&Offset(i64::from_be_bytes(*base))));
    let Some(header) = BatchHeader::of(rest) else { return is_expected && rest.len() < HEADER_LEN };
    let next = header.base_offset().0.wrapping_add(i64::from(header.last_offset_delta()) + 1).to_be_bytes();
    let length = (rest.len() - LOG_OVERHEAD) as u32;
    rest[8..LOG_OVERHEAD].copy_from_slice(&length.to_be_bytes());
    let has_batch_at =
        |at: usize| (at == 0 || rest[at..].starts_with(&next)) && BatchView::parse_checked(&rest[at..]).is_ok();
    is_expected && BatchView::parse(rest).is_ok() && !(0..rest.len()).any(has_batch_at)
}

/// Checks the batches of a segment that arrives in pieces.
pub(crate) struct BatchChecker {
    /// The bytes from the start of the next batch to the end of the segment.
    remaining: usize,
    /// The start of a batch that continues in the next piece.
    partial: Vec<u8>,
    last_offset: Option<Offset>,
}

impl BatchChecker {
    pub fn new(segment_bytes: usize) -> Self {
        Self { remaining: segment_bytes, partial: Vec::new(), last_offset: None }
    }

    pub fn check(&mut self, mut piece: &[u8]) -> Result<(), Damage> {
        while !piece.is_empty() {
            yield_if_due();
            let head = if self.partial.is_empty() { piece } else { &self.partial };
            let size = if head.len() < LOG_OVERHEAD { None } else { Some(batch_size(head, self.remaining)?) };
            let missing = size.unwrap_or(LOG_OVERHEAD) - self.partial.len();
            let (taken, rest) = piece.split_at(missing.min(piece.len()));
            piece = rest;
            if Some(taken.len()) == size {
                self.check_order(summarize(taken, true)?)?;
                self.remaining -= taken.len();
                continue;
            }
            self.partial.extend_from_slice(taken);
            if Some(self.partial.len()) == size {
                self.check_order(summarize(&self.partial, true)?)?;
                self.remaining -= self.partial.len();
                self.partial.clear();
            }
        }
        Ok(())
    }

    /// No checksum covers the base offset.
    fn check_order(&mut self, batch: BatchSummary) -> Result<(), Damage> {
        match self.last_offset.replace(batch.last_offset) {
            Some(last) if batch.base_offset <= last => Err(format!("offset {} follows {last}", batch.base_offset)),
            _ => Ok(()),
        }
    }

    pub fn finish(&self) -> Result<(), Damage> {
        if self.remaining == 0 { Ok(()) } else { Err("it ends within a batch".into()) }
    }
}
