//! Selects the segments to delete by log start offset, size and time (`UnifiedLog.deleteOldSegments`). The decision is
//! pure; any file data it needs is read beforehand, off the shard.

use crate::backup::BackupHold;
use crate::core::Log;
use crate::format::files::FileKind;
use crate::reading::segment_time::{SegmentTime, indexed_time};
use crate::removal::Reason;
use crate::removal::deleted::RemovedSegments;
use crate::segment::Segment;
use corelog_base::{Now, Offset, TimestampMs};
use corelog_ring::{errno, fs};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// Producers' clocks may differ by so much without a word: `message.timestamp.after.max.ms` by default.
pub(crate) const CLOCK_SKEW_MS: i64 = 3_600_000;

/// Why segments go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breach {
    /// All their records lie before the log start offset.
    StartOffset,
    /// The log is larger than `retention.bytes` without them.
    Size,
    /// Their youngest record is older than `retention.ms`.
    Time,
}

impl std::fmt::Display for Breach {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::StartOffset => "the log start offset",
            Self::Size => "retention.bytes",
            Self::Time => "retention.ms",
        })
    }
}

/// What retention may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expired {
    /// So many of the oldest segments.
    pub segments: usize,
    /// The active one is among them: the log has to roll first.
    pub all: bool,
    /// The last reason that applied.
    pub why: Breach,
}

/// What the files say about a segment's age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Age {
    base: Offset,
    size: u32,
    time: SegmentTime,
    is_confirmed: bool,
    is_missing: bool,
    /// By its own records and file, it is within `retention.ms`.
    is_recent: bool,
}

/// Ages to be read from files. Borrows nothing of the log.
#[derive(Debug)]
pub struct AgeLook {
    dir: Arc<Path>,
    /// Base offset, size, time of creation and expected end, oldest first.
    segments: Vec<(Offset, u32, TimestampMs, Offset)>,
    /// A time index that names one of these times needs no confirmation yet. A segment that is not older ends the search.
    kept: Range<TimestampMs>,
}

impl AgeLook {
    /// Reads them, as far as they matter. Blocking.
    pub fn run(self) -> io::Result<Vec<Age>> {
        let mut ages: Vec<Age> = Vec::new();
        for &(base, size, created, end) in &self.segments {
            let largest = indexed_time(&self.dir, base);
            let indexed = SegmentTime { largest, ..SegmentTime::default() };
            let is_confirmed = largest.is_none_or(|entry| !self.kept.contains(&entry.timestamp));
            let time = match is_confirmed.then(|| SegmentTime::confirm(&self.dir, base, size, end)) {
                Some(Err(error)) if errno::is_lack_of_resources(&error) => return Err(error),
                Some(time) => time.unwrap_or(SegmentTime { modified: Some(created), ..indexed }),
                None => indexed,
            };
            let is_missing = !fs::exists(&FileKind::Log.path(&self.dir, base));
            let is_recent = time.latest() >= self.kept.start;
            ages.push(Age { base, size, time, is_confirmed, is_missing, is_recent });
            if !is_missing && !time.is_short && is_recent {
                break;
            }
        }
        Ok(ages)
    }
}

impl Age {
    /// The segment's base offset, if its file is gone.
    pub fn missing_segment(&self) -> Option<Offset> {
        self.is_missing.then_some(self.base)
    }
}

impl Log {
    /// What has to be read before [`Self::expired`] can judge by time; `None` where all it needs is known.
    pub fn look_at_ages(&self, now: Now) -> Option<AgeLook> {
        let limit = self.retention_ms()?;
        let oldest_kept = TimestampMs(now.wall.0.saturating_sub(limit));
        let active = self.segments.len() - 1;
        let known = |at: usize| {
            if at == active { self.segments[at].largest_time() } else { self.age_of(&self.segments[at], now) }
        };
        let old = (0..=active).take_while(|at| known(*at).is_none_or(|time| time < oldest_kept));
        // A closed segment without a record was compacted or lost, and needs a date too.
        let unknown = old.filter(|at| {
            let segment = &self.segments[*at];
            (known(*at).is_none() || !segment.is_age_confirmed) && (segment.written.size > 0 || *at != active)
        });
        let segments = Vec::from_iter(unknown.map(|at| {
            let (segment, next) = (&self.segments[at], self.segments.get(at + 1).map(|next| next.base));
            let end = next.filter(|next| self.is_damaged() || *next > self.gaps().compacted_before);
            (segment.base, segment.written.size, segment.written.created, end.unwrap_or_default())
        }));
        let kept = oldest_kept..TimestampMs(now.wall.0.saturating_add(CLOCK_SKEW_MS));
        (!segments.is_empty()).then(|| AgeLook { dir: self.dir.clone(), segments, kept })
    }

    /// Takes what was read in the log's current generation.
    pub fn note_ages(&mut self, ages: &[Age]) {
        for age in ages.iter().rev() {
            let at = self.segment_index(age.base);
            let has_hole = age.is_missing || age.time.is_short;
            // Timestamps need not rise, so a repair may bring back records that are younger than the next segment.
            if has_hole && age.is_recent && self.is_damaged() && !self.health().is_full() {
                continue;
            }
            // A cut changes the file's time. So lost records expire with the next segment at the latest.
            let limit = self.segments.get(at + 1).and_then(Segment::age).filter(|_| has_hole);
            let time = SegmentTime { modified: age.time.modified.map(|it| it.min(limit.unwrap_or(it))), ..age.time };
            let (is_closed, segment) = (at + 1 < self.segments.len(), &mut self.segments[at]);
            if (segment.base, segment.written.size) != (age.base, age.size) {
                continue;
            }
            (segment.modified, segment.is_age_confirmed) = (time.modified, age.is_confirmed);
            match age.time.largest {
                Some(largest) if is_closed => segment.written.max_time = largest,
                // Appends own the active segment's largest timestamp.
                _ => segment.modified = Some(time.latest()),
            }
            if is_closed && age.time.is_index_wrong {
                self.suspects.add(age.base);
            }
        }
    }

    /// Until when the oldest segment holds up deletion by `retention.ms`, as it has a record dated in the future. `None`
    /// where it does not, or where less than [`CLOCK_SKEW_MS`] is missing.
    pub fn held_up_until(&self, now: Now) -> Option<TimestampMs> {
        self.retention_ms().filter(|_| !self.is_copied())?;
        let largest = self.segments.front()?.largest_time()?;
        (largest.0.saturating_sub(now.wall.0) > CLOCK_SKEW_MS).then_some(largest)
    }

    /// The oldest segments that may go, at most up to the high watermark. `None`: nothing to do.
    pub fn expired(&self, high_watermark: Offset, now: Now) -> Option<Expired> {
        self.expired_before(self.verified_end(), high_watermark, now)
    }

    /// The uploaded records that would go if their remote segments were verified.
    pub fn expired_unverified(&self, high_watermark: Offset, now: Now) -> Option<Range<Offset>> {
        let from = self.verified_end();
        let is_unverified = self.is_copied() && from < self.uploaded_end();
        let expired = is_unverified.then(|| self.expired_before(self.uploaded_end(), high_watermark, now))??;
        Some(from..self.segments[expired.segments].base).filter(|offsets| !offsets.is_empty())
    }

    /// A log that is uploaded keeps its records from `kept_from` on.
    fn expired_before(&self, kept_from: Offset, high_watermark: Offset, now: Now) -> Option<Expired> {
        let mut found = None;
        let mut segments = 0;
        for why in [Breach::StartOffset, Breach::Size, Breach::Time] {
            let more = self.expired_after(segments, why, high_watermark, now);
            if more > segments {
                (segments, found) = (more, Some(why));
            }
        }
        let all = segments == self.segments.len();
        if !self.is_copied() {
            return found.map(|why| Expired { segments, all, why });
        }
        // An expired active segment is rolled so that it can be uploaded, but not while others wait for their upload.
        let safe = self.flushed_segments_before(kept_from);
        let (segments, all) = (segments.min(safe), all && safe + 1 == self.segments.len());
        found.filter(|_| segments > 0 || all).map(|why| Expired { segments, all, why })
    }

    /// A record from the future must not keep an uploaded segment on the disk.
    fn age_of(&self, segment: &Segment, now: Now) -> Option<TimestampMs> {
        let is_future = |age: TimestampMs| self.is_copied() && age.0.saturating_sub(now.wall.0) > CLOCK_SKEW_MS;
        segment.age().map(|age| if is_future(age) { segment.written.created } else { age })
    }

    /// How many may go when `gone` go already.
    fn expired_after(&self, gone: usize, why: Breach, high_watermark: Offset, now: Now) -> usize {
        let sizes = |range| self.segments.range(range).map(|s| u64::from(s.written.size)).sum::<u64>();
        let mut excess = match why {
            Breach::Size => match self.size_max() {
                Some(max) => sizes(gone..self.segments.len()).saturating_sub(max),
                None => return gone,
            },
            Breach::StartOffset | Breach::Time => 0,
        };
        let last = self.segments.len() - 1;
        let mut count = gone;
        for (at, segment) in self.segments.iter().enumerate().skip(gone) {
            let next = self.segments.get(at + 1).map(|s| s.base);
            let size = u64::from(segment.written.size);
            let goes = match why {
                Breach::StartOffset => next.is_some_and(|next| next <= self.start),
                // An empty segment may stand for lost records that a repair is fetching.
                Breach::Size => excess >= size.max(1),
                Breach::Time => self.retention_ms().is_some_and(|limit| {
                    segment.is_age_confirmed
                        && self.age_of(segment, now).is_some_and(|age| now.wall.0.saturating_sub(age.0) > limit)
                }),
            };
            let empty_end = at == last && (size == 0 || !self.queue.is_empty() || self.writing);
            if !goes || empty_end || high_watermark < next.unwrap_or(self.end_offset()) {
                break;
            }
            excess = excess.saturating_sub(size);
            count = at + 1;
        }
        count
    }

    /// `retention.bytes` where it acts. Bytes that Kafka would have compacted away must not push live keys out: a repair pauses
    /// compaction, and held bytes also delay the next round.
    fn size_max(&self) -> Option<u64> {
        const CLEAN_PART_MIN: f64 = 0.1;
        let config = &self.config;
        let max = u64::try_from(config.retention_bytes).ok().filter(|_| config.delete)?;
        if !config.compact {
            return Some(max);
        }
        let extra = self.gaps().held_bytes as f64 / (1.0 - config.min_cleanable_dirty_ratio).max(CLEAN_PART_MIN);
        (!self.is_damaged()).then(|| max.saturating_add(extra as u64))
    }

    /// `retention.ms` where it acts.
    fn retention_ms(&self) -> Option<i64> {
        (self.config.delete && self.config.retention_ms >= 0).then_some(self.config.retention_ms)
    }

    /// Queues the roll of the active segment, so that it can go too. Nothing may be queued or out.
    pub fn roll(&mut self, now: Now) {
        if self.queue.is_empty() && !self.writing && self.active().written.size > 0 {
            self.accept_roll(self.end_offset(), now.wall);
        }
    }

    /// Takes the expired segments that end at `limit` or before out of the log.
    pub fn remove_expired(&mut self, limit: Offset, now: Now) -> Option<(RemovedSegments, Breach)> {
        let Expired { segments, why, .. } = self.expired(limit, now).filter(|_| !self.is_offline())?;
        let bases = self.remove_oldest(segments);
        let reason = match why {
            Breach::StartOffset => Reason::BelowLogStart(self.start),
            Breach::Size | Breach::Time if self.is_copied() => Reason::Uploaded(self.verified_end()),
            Breach::Size | Breach::Time => Reason::Retention(self.start),
        };
        (!bases.is_empty()).then(|| (RemovedSegments { dir: self.dir.clone(), bases, reason }, why))
    }

    /// Takes the segment `base` and all before it out of the log, if their remote segments are verified.
    pub fn remove_uploaded_through(&mut self, base: Offset) -> Option<RemovedSegments> {
        let (count, end) = self.uploaded_through(base).filter(|(_, end)| *end <= self.verified_end())?;
        let bases = self.remove_oldest(count);
        (!bases.is_empty()).then(|| RemovedSegments { dir: self.dir.clone(), bases, reason: Reason::Uploaded(end) })
    }

    /// Takes the oldest `count` segments, never the active one, out of the log, which begins after them unless they are uploaded.
    /// Returns their base offsets: none while compacted segments take the place of others.
    pub(crate) fn remove_oldest(&mut self, count: usize) -> Vec<Offset> {
        if self.is_replacing() || self.backup_hold != BackupHold::None {
            return Vec::new();
        }
        let count = count.min(self.segments.len() - 1);
        let removed: Vec<Offset> = self.segments.drain(..count).map(|s| s.base).collect();
        if let (false, Some(first)) = (removed.is_empty(), self.segments.front()) {
            let start = first.base;
            self.hints.forget_before(start);
            if !self.is_copied() {
                self.increment_start_offset(start);
            }
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogConfig;
    use crate::test_support::{CLEAN, append, batch, now, open, write};

    #[test]
    fn one_pass_dates_missing_segments_up_to_the_next_present_one() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        let ages = [(9, true), (3, true), (8, true), (5, false), (1, false), (7, true)].map(|(ms, is_missing)| {
            let (base, time) =
                (log.end_offset(), SegmentTime { modified: Some(TimestampMs(ms)), ..SegmentTime::default() });
            append(&mut log, batch(1, 10, 0));
            log.roll(now());
            write(&mut log);
            let size = log.segments[log.segment_index(base)].written.size;
            Age { base, size, time, is_confirmed: true, is_missing, is_recent: false }
        });
        log.segments.iter_mut().for_each(|segment| segment.written.max_time.timestamp = TimestampMs::NONE);
        log.note_ages(&ages);
        assert_eq!(ages.map(|age| log.segments[log.segment_index(age.base)].age().unwrap().0), [3, 3, 5, 5, 1, 7]);
    }
}
