//! The chunks of a file that were found not to be in the page cache.
//!
//! The kernel reads ahead of a reader, and those pages look cached before they have arrived. A `sendfile` of them would wait
//! for the disk and start the next read-ahead, on the core. So a file is probed ahead of a cold read, and remembers the result.
//! That only chooses between correct ways to read, so races between cores do no harm.

use crate::cold::ahead::CHUNK_BYTES;
use crate::cold::isolated::SafeRange;
use crate::cold::just_written::JustWritten;
use crate::cold::residency::pages_of;
use crate::file::File;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

const CHUNK: u64 = CHUNK_BYTES as u64;
/// The kernel's read-ahead stays within twice `read_ahead_kb`.
const BEYOND_READ_AHEAD: u64 = 32 << 20;
/// Where at most this part of the surrounding chunks is absent, a file counts as cached with holes.
const HOLES_PART_MAX: usize = 4;

/// One bit for each of 64 chunks.
#[derive(Clone, Copy, Default)]
struct Bits {
    /// Some page is missing.
    cold: u64,
    /// All pages are.
    absent: u64,
}

#[derive(Default)]
struct Marks {
    words: BTreeMap<u64, Bits>,
    /// Where the last probe ended.
    probed_to: u64,
}

impl Marks {
    fn bits(&self, chunk: u64) -> (bool, bool) {
        let bits = self.words.get(&(chunk / 64)).copied().unwrap_or_default();
        (bits.cold >> (chunk % 64) & 1 == 1, bits.absent >> (chunk % 64) & 1 == 1)
    }

    fn is_cold(&self, chunk: u64) -> bool {
        self.bits(chunk).0
    }

    fn set(&mut self, chunk: u64, is_cold: bool, is_absent: bool) {
        let (bits, bit) = (self.words.entry(chunk / 64).or_default(), chunk % 64);
        bits.cold = bits.cold & !(1 << bit) | u64::from(is_cold) << bit;
        bits.absent = bits.absent & !(1 << bit) | u64::from(is_absent) << bit;
        if bits.cold == 0 {
            self.words.remove(&(chunk / 64));
        }
    }
}

/// See the module.
#[derive(Default)]
pub(crate) struct ColdChunks {
    /// Nothing from here on is cold. It keeps readers of a cached file, and of what was appended since, off the lock.
    end: AtomicU64,
    was_probed: AtomicBool,
    marks: Mutex<Marks>,
    pub(super) safe: SafeRange,
    pub(crate) just_written: JustWritten,
}

impl ColdChunks {
    fn marks(&self) -> MutexGuard<'_, Marks> {
        self.marks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn contains(&self, pos: u64) -> bool {
        pos < self.end.load(Relaxed) && self.marks().is_cold(pos / CHUNK)
    }

    fn mark(&self, range: Range<u64>, is_absent: bool) {
        let mut marks = self.marks();
        (range.start / CHUNK..range.end.div_ceil(CHUNK)).for_each(|chunk| marks.set(chunk, true, is_absent));
        self.end.fetch_max(range.end, Relaxed);
    }

    /// The chunks of `range`, which begins with one, have been read into the page cache.
    pub(crate) fn clear(&self, range: Range<u64>) {
        let mut marks = self.marks();
        (range.start / CHUNK..range.end.div_ceil(CHUNK)).for_each(|chunk| marks.set(chunk, false, false));
        if marks.words.is_empty() {
            self.end.store(0, Relaxed);
        }
    }

    pub(crate) fn truncate(&self, len: u64) {
        self.end.fetch_min(len, Relaxed);
    }

    /// The cold part of `within` around `pos`; empty where `pos` is not cold.
    pub(crate) fn run_around(&self, pos: u64, within: Range<u64>) -> Range<u64> {
        if !self.contains(pos) {
            return pos..pos;
        }
        let (marks, chunk) = (self.marks(), pos / CHUNK);
        let before = (within.start / CHUNK..chunk).rev().take_while(|it| marks.is_cold(*it)).count() as u64;
        let after = (chunk..within.end.div_ceil(CHUNK)).take_while(|it| marks.is_cold(*it)).count() as u64;
        within.start.max((chunk - before) * CHUNK)..within.end.min((chunk + after) * CHUNK).min(self.end.load(Relaxed))
    }
}

impl File {
    /// Whether a range of at most a chunk can be sent from the page cache without touching the disk.
    pub(crate) fn is_hot(&self, pos: u64, len: usize) -> bool {
        let last = pos + len.saturating_sub(1) as u64;
        let is_resident =
            || self.cold_chunks().just_written.contains(pos, crate::clock::mono()) || self.is_resident(pos, len);
        !self.is_known_cold(pos) && !self.cold_chunks().contains(last) && is_resident()
    }

    /// Whether `pos` lies in a chunk that was found not to be cached. Only the first call asks the kernel.
    pub fn is_known_cold(&self, pos: u64) -> bool {
        let cold = self.cold_chunks();
        if !cold.was_probed.load(Relaxed) {
            cold.was_probed.store(true, Relaxed);
            // The pages at `pos` may have been read ahead before the file was reopened.
            let far = (pos + BEYOND_READ_AHEAD).min(self.len().unwrap_or(0).saturating_sub(CHUNK));
            if far > pos && self.resident_pages(far, CHUNK_BYTES) == Some(0) {
                cold.mark(pos..far, true);
            }
        }
        cold.contains(pos)
    }

    /// Marks the chunks that lack pages, as far as a read at `pos` can affect the file.
    pub(crate) fn probe_ahead(&self, pos: u64) {
        let (cold, first) = (self.cold_chunks(), pos / CHUNK * CHUNK);
        let end = self.len().unwrap_or(0).min(first + BEYOND_READ_AHEAD);
        let probed_to = std::mem::replace(&mut cold.marks().probed_to, end / CHUNK * CHUNK);
        let continues = cold.contains(pos) && (first..=end).contains(&probed_to);
        for start in (if continues { probed_to } else { first }..end).step_by(CHUNK_BYTES) {
            let len = (end - start).min(CHUNK) as usize;
            let pages = (!cold.contains(start + len as u64 - 1)).then(|| self.resident_pages(start, len)).flatten();
            if let Some(pages) = pages.filter(|pages| *pages < pages_of(start, len)) {
                cold.mark(start..start + len as u64, pages == 0);
            }
        }
    }

    /// After [`Self::probe_ahead`]: whether most of the file around `pos` is cached.
    pub(crate) fn is_hole(&self, pos: u64) -> bool {
        let end = self.len().unwrap_or(0).min(pos + BEYOND_READ_AHEAD);
        let chunks = pos.saturating_sub(BEYOND_READ_AHEAD) / CHUNK..end.div_ceil(CHUNK);
        let marks = self.cold_chunks().marks();
        chunks.clone().filter(|chunk| marks.bits(*chunk).1).count() * HOLES_PART_MAX <= chunks.count()
    }
}
