//! Finding records from the newest to the oldest (pure).
//!
//! A fetch only reads forward, so a [`Scan`] reads its partition in windows, each ending where the one before began. A
//! [`Merge`] always continues with the partition whose next record may be the newest.

use super::decoder::{Decoder, Schemas};
use super::memory::{BatchMemory, explain};
use super::{Filter, RECORDS_PER_PAGE, offset_of, timestamp_of};
use bytes::Bytes;
use corelog_base::Offset;
use corelog_base::state_budget::Budget;
use corelog_record::{Compression, FetchedBatch, FetchedBatches, Records, UnreadableBatch};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// Small enough to stay in the CPU's cache between reading and searching. A larger batch still comes whole.
const FETCH_BYTES_MAX: f64 = (1 << 20) as f64;
const FETCH_BYTES_MIN: f64 = 4096.0;
/// The matches of a window are known only at its end, so this is how much is read before they are shown.
const WINDOW_BYTES_MAX: f64 = (8 << 20) as f64;
/// The matches that all partitions of a merge together keep for later pages.
const MATCHES_MAX: usize = 20_000;
/// Records that need no decoding are tested for so many bytes between two looks at the clock.
const UNTIMED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Match {
    pub timestamp: i64,
    pub partition: i32,
    pub offset: i64,
}

pub struct Scan {
    pub partition: i32,
    /// The offset of a record that the filter could not look into, and why.
    pub undecoded: Option<(i64, String)>,
    /// The offsets below the completed windows.
    unread: Range<i64>,
    /// The upper part of `unread`, which is being read.
    window: Option<Window>,
    /// The newest of the window, oldest first. They can be taken once the window is complete.
    matches: VecDeque<Match>,
    matches_max: usize,
    /// Unread records are taken to be no newer than this.
    timestamp: i64,
    window_offsets: i64,
    bytes_per_offset: f64,
}

struct Window {
    start: i64,
    position: i64,
    /// Of its first batch.
    timestamp: Option<i64>,
}

/// What a scan needs to judge records.
struct Matcher<'a> {
    filter: &'a Filter,
    decoder: Decoder<'a>,
    memory: &'a BatchMemory,
    is_late: &'a dyn Fn() -> bool,
}

impl Scan {
    /// The offset and the size of the next fetch.
    pub fn next_fetch(&mut self) -> (i64, i32) {
        let start = self.unread.end.saturating_sub(self.window_offsets).max(self.unread.start);
        let position = self.window.get_or_insert(Window { start, position: start, timestamp: None }).position;
        // A little more than the estimate, because a second fetch costs more.
        let bytes = (self.unread.end - position) as f64 * self.bytes_per_offset * 1.125;
        (position, bytes.clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX) as i32)
    }

    /// The records before `start` have been deleted.
    pub fn raise_start(&mut self, start: i64) {
        self.unread.start = start.clamp(self.unread.start, self.unread.end);
        self.window = None;
        self.matches.clear();
    }

    /// Takes the result of [`Self::next_fetch`], and stops early once `is_late`. Returns why records were skipped.
    pub fn add(
        &mut self,
        fetched: &Bytes,
        filter: &Filter,
        schemas: &Schemas,
        share: &Budget,
        is_late: &dyn Fn() -> bool,
    ) -> Option<String> {
        let mut window = self.window.take()?;
        let memory = &BatchMemory::new(share, fetched);
        let mut matcher = Matcher { filter, decoder: schemas.decoder(), memory, is_late };
        let (fetched_at, mut bytes, mut problem) = (window.position, 0, None);
        let mut batches = FetchedBatches::new(fetched.clone(), Offset(fetched_at), memory.bytes_max);
        let mut first_offset = fetched_at;
        while let Some(batch) = batches.next() {
            let was_slow = !batch.as_ref().is_ok_and(|it| it.header.compression() == Some(Compression::None));
            let added = batch.and_then(|batch| {
                first_offset = first_offset.min(batch.header.base_offset().0);
                bytes += batch.size();
                if window.timestamp.is_none() {
                    // The first batch is read anyway, so the window begins with it.
                    window.start = batch.header.base_offset().0.clamp(self.unread.start, window.start);
                    window.position = if window.position > fetched_at { window.position } else { window.start };
                    window.timestamp = Some(batch.header.max_timestamp().0);
                }
                self.add_batch(&batch, &mut window, &mut matcher)
            });
            let is_complete = added.unwrap_or_else(|UnreadableBatch { offset, cause }| {
                problem = Some(format!("the batch at offset {offset} is unreadable: {}", explain(&cause)));
                true
            });
            if is_complete {
                window.position = window.position.max(batches.position().0);
            }
            if !is_complete || window.position >= self.unread.end || (was_slow && is_late()) {
                break;
            }
        }
        if batches.position().0 <= fetched_at {
            window.position = i64::MAX;
            problem = Some(format!("its leader returned no readable batch at offset {fetched_at}"));
        } else if bytes > 0 {
            self.bytes_per_offset = bytes as f64 / batches.position().0.saturating_sub(first_offset) as f64;
        }
        if window.position < self.unread.end {
            self.window = Some(window)
        } else {
            self.complete(&window)
        }
        problem
    }

    /// False if time ran out inside the batch.
    fn add_batch(
        &mut self,
        batch: &FetchedBatch,
        window: &mut Window,
        Matcher { filter, decoder, memory, is_late }: &mut Matcher<'_>,
    ) -> Result<bool, UnreadableBatch> {
        let header = &batch.header;
        if header.is_control() || header.max_timestamp().0 < *filter.times.start() {
            return Ok(true);
        }
        let body = memory.body(batch)?;
        let (may_match, may_decode) = (filter.may_match_in(&body), filter.needs_decoding() && decoder.is_active());
        if !may_match && !may_decode {
            return Ok(true);
        }
        let mut untimed_bytes = 0;
        for record in Records::new(&body, header.count()) {
            let record = record.map_err(|error| batch.unreadable(error))?;
            let decodes = may_decode && decoder.applies(&record);
            if !may_match && !decodes {
                continue;
            }
            let (offset, timestamp) = (offset_of(header, &record), timestamp_of(header, &record));
            if !(window.position..self.unread.end).contains(&offset) || !filter.times.contains(&timestamp) {
                continue;
            }
            if filter.matches(&record, decoder) {
                if self.matches.len() == self.matches_max {
                    self.matches.pop_front();
                }
                self.matches.push_back(Match { timestamp, partition: self.partition, offset });
            }
            if let Some(why) = decoder.problem.take() {
                self.undecoded = Some((offset, why));
            }
            untimed_bytes += record.value.map_or(0, <[u8]>::len);
            if decodes || untimed_bytes > UNTIMED_BYTES_MAX {
                untimed_bytes = 0;
                if is_late() {
                    window.position = offset + 1;
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn complete(&mut self, window: &Window) {
        match self.matches.front() {
            // Older matches of the window may have been dropped, and will be found again.
            Some(oldest) if self.matches.len() == self.matches_max => {
                self.window_offsets = self.unread.end - oldest.offset;
                (self.unread.end, self.timestamp) = (oldest.offset, oldest.timestamp);
            }
            _ => {
                let offsets_max = (WINDOW_BYTES_MAX / self.bytes_per_offset) as i64;
                self.window_offsets = self.window_offsets.saturating_mul(4).min(offsets_max).max(1);
                (self.unread.end, self.timestamp) = (window.start, window.timestamp.unwrap_or(self.timestamp));
            }
        }
    }

    fn next_match(&self) -> Option<&Match> {
        self.matches.back().filter(|_| self.window.is_none())
    }

    fn remaining_offsets(&self) -> u64 {
        let read = self.window.as_ref().map_or(0, |window| window.position - window.start);
        (self.unread.end - self.unread.start - read).unsigned_abs()
    }
}

/// The scans of several partitions, by the time of what each has next.
#[derive(Default)]
pub struct Merge(BTreeMap<(i64, bool, i32), Scan>);

pub enum Step {
    Found(Match),
    /// Give it back with [`Merge::put`].
    Read(Scan),
}

impl Merge {
    /// The most memory that it takes for so many partitions. Its tree and its queues can be half empty.
    pub fn bytes_max(partitions: usize) -> usize {
        2 * (partitions * size_of::<Scan>() + MATCHES_MAX.min(partitions * RECORDS_PER_PAGE) * size_of::<Match>())
    }

    pub fn new(ranges: &[(i32, Range<i64>)]) -> Self {
        let matches_max = (MATCHES_MAX / ranges.len().max(1)).clamp(1, RECORDS_PER_PAGE);
        let mut merge = Self::default();
        for (partition, offsets) in ranges {
            merge.put(Scan {
                partition: *partition,
                undecoded: None,
                unread: offsets.start.max(0)..offsets.end,
                window: None,
                matches: VecDeque::new(),
                matches_max,
                timestamp: i64::MAX,
                window_offsets: matches_max as i64,
                bytes_per_offset: 1024.0,
            });
        }
        merge
    }

    pub fn put(&mut self, scan: Scan) {
        let key = match scan.next_match() {
            Some(found) => (found.timestamp, true, scan.partition),
            None if scan.unread.is_empty() => return,
            None => (scan.timestamp, false, scan.partition),
        };
        self.0.insert(key, scan);
    }

    /// `None` at the end.
    pub fn step(&mut self) -> Option<Step> {
        let ((_, has_match, _), mut scan) = self.0.pop_last()?;
        if !has_match {
            return Some(Step::Read(scan));
        }
        let found = scan.matches.pop_back()?;
        self.put(scan);
        Some(Step::Found(found))
    }

    pub fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    pub fn remaining_offsets(&self) -> u64 {
        self.0.values().map(Scan::remaining_offsets).fold(0, u64::saturating_add)
    }
}
