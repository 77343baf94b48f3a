//! Bounds the page cache that readers of old records take while memory is short.
//!
//! Each sequential reader has a run of cached bytes. It grows at the front and is dropped at the back, so readers that follow
//! closely share one read, and recent records stay cached.

use crate::cold::uncached::FOLIO_BYTES_MAX;
use crate::file::File;
use crate::process::limits;
use crate::{clock, runtime};
use corelog_base::Instant;
use std::ops::Range;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// All runs together take this part of the memory, up to [`BYTES_MAX`].
const MEMORY_PART: u64 = 16;
const BYTES_MAX: u64 = 512 << 20;
/// Twice what is read ahead. A shorter run would lose pages before they are sent.
const RUN_BYTES_MIN: u64 = 8 << 20;
/// A run keeps its file open, so it ends when nobody has extended it for this long.
const IDLE_MAX: Duration = Duration::from_secs(5);

pub(crate) static CATCH_UP_CACHE: LazyLock<CatchUpCache> =
    LazyLock::new(|| CatchUpCache::new((limits::memory_bytes() / MEMORY_PART).min(BYTES_MAX), IDLE_MAX));

struct Run {
    file: File,
    range: Range<u64>,
    extended_at: Instant,
}

impl Run {
    fn is_continued_at(&self, file: &File, pos: u64) -> bool {
        self.file.is_same(file) && (self.range.start..=self.range.end).contains(&pos)
    }

    /// Drops the back of the run, in whole folios.
    fn shorten_to(&mut self, bytes: u64) {
        let start = self.range.end.saturating_sub(bytes).next_multiple_of(FOLIO_BYTES_MAX);
        if self.range.end - self.range.start > bytes {
            evict(self.file.clone(), self.range.start..start);
            self.range.start = start;
        }
    }
}

/// Shared by all cores, which lock it once or twice per MiB that comes from the disk.
pub(crate) struct CatchUpCache {
    bytes_max: u64,
    idle_max: Duration,
    runs: Mutex<Vec<Run>>,
}

impl CatchUpCache {
    pub(crate) fn new(bytes_max: u64, idle_max: Duration) -> Self {
        Self { bytes_max, idle_max, runs: Mutex::default() }
    }

    fn runs(&self) -> MutexGuard<'_, Vec<Run>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn has_run_at(&self, file: &File, pos: u64) -> bool {
        self.runs().iter().any(|run| run.is_continued_at(file, pos))
    }

    /// Makes room for `range`, which is about to be read. False if there are too many readers for another one.
    pub(crate) fn admit(&'static self, file: &File, range: Range<u64>) -> bool {
        let (mut runs, now) = (self.runs(), clock::mono());
        if let Some(run) = runs.iter_mut().find(|run| run.is_continued_at(file, range.start)) {
            (run.range.end, run.extended_at) = (run.range.end.max(range.end), now);
        } else if (runs.len() as u64) < self.bytes_max / RUN_BYTES_MIN {
            runs.push(Run { file: file.clone(), range, extended_at: now });
            if runs.len() == 1 {
                runtime::spawn(self.end_idle_runs()).detach();
            }
        } else {
            return false;
        }
        let share = self.bytes_max / runs.len() as u64;
        runs.iter_mut().for_each(|run| run.shorten_to(share));
        true
    }

    /// Ends with the last run, so that an idle core sleeps.
    async fn end_idle_runs(&self) {
        loop {
            runtime::sleep(self.idle_max / 2).await;
            let (mut runs, now) = (self.runs(), clock::mono());
            for run in runs.extract_if(.., |run| now.since(run.extended_at) >= self.idle_max) {
                evict(run.file, run.range);
            }
            if runs.is_empty() {
                return;
            }
        }
    }
}

/// Off the core, because the kernel may wait for other CPUs.
fn evict(file: File, range: Range<u64>) {
    drop(file.disk().run_read(move || file.forget_cached_range(range)));
}
