//! What is known about the offsets that a log lacks. A gap does not show whether it held an old value, a tombstone or a lost record.
//!
//! Invariants:
//! - The history is durable before the gap that it explains.
//! - A log gets a gap that may have held a tombstone or marker for one of its records only after `may_differ` is set.

use crate::core::Log;
use crate::segment::Segment;
use corelog_base::Offset;
use corelog_ring::fs;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// In a partition's directory. Most logs have none, and Apache Kafka ignores it.
pub const GAPS_FILE: &str = "corelog-gaps";
/// The oldest is forgotten, and checked again when a reader gets there.
const LOST_RANGES_MAX: usize = 1024;

/// How far a replica is compacted, as it reports to the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compaction {
    /// Compaction has touched nothing from here on.
    pub started_before: Offset,
    /// Every record is gone that one before this offset supersedes.
    pub finished_before: Offset,
    /// No tombstone or transaction marker from here on has expired.
    pub tombstones_removed_before: Offset,
    /// Earlier gaps may have come from another replica. The log does not know where in such a gap a leader epoch began.
    pub copied_before: Offset,
    /// The records that come with this answer to a repair may include deleted keys, or lack values that another replica has.
    pub may_differ: bool,
    /// Start and end of the next offsets that were lost, not compacted. Equal if there are none.
    pub lost: (Offset, Offset),
    /// No operator has accepted that loss.
    pub is_loss_unaccepted: bool,
}

impl Compaction {
    /// Whether this replica may still have records of a transaction whose marker, at `offset` or later, `other` has removed.
    fn may_need_markers(self, other: Self, offset: Offset) -> bool {
        other.tombstones_removed_before > offset
            && (self.finished_before < other.started_before
                || self.tombstones_removed_before < other.tombstones_removed_before)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GapHistory {
    /// As in [`Compaction::started_before`], also for batches that came from another replica.
    pub compacted_before: Offset,
    pub tombstones_removed_before: Offset,
    pub copied_before: Offset,
    /// The log is a copy of one that was compacted up to here, so it needs no earlier tombstone.
    pub source_compacted_before: Offset,
    /// The log may have keys that were deleted, lack values, or have wrong transaction indexes. Only an operator resets this.
    pub may_differ: bool,
    /// Implies `may_differ`: transactions were replayed without the batches of a hole, so the indexes may be wrong for those.
    pub has_doubtful_aborts: bool,
    /// Of the expired tombstones and markers that the last compaction kept for an absent replica.
    pub held_bytes: u64,
    /// The base offsets and sizes of the segments before `compacted_before`, as the last compaction left them or as they were copied.
    /// A size is `None` if it may have changed since.
    pub segments: Vec<(Offset, Option<u64>)>,
    /// Only the cleaner's checkpoint says that the log is compacted beyond this, so the next round maps the keys from here.
    pub unconfirmed_from: Option<Offset>,
    /// Records before this offset are lost, and no operator has accepted that.
    pub unaccepted_loss_before: Offset,
    /// Offsets that a repair found on no replica.
    lost: Vec<Range<Offset>>,
}

/// A follower before it appends a fetch response.
#[derive(Clone, Copy, Debug)]
pub struct Fetch {
    pub log_end: Offset,
    pub is_log_empty: bool,
    /// The response lacks offsets.
    pub has_gap: bool,
    /// The log ends with uncommitted records, and the response begins with a gap and another leader epoch.
    pub is_end_unconfirmed: bool,
    pub leader: Compaction,
}

/// What a repair has taken from one replica for a hole.
#[derive(Clone, Debug)]
pub struct Fill {
    pub offsets: Range<Offset>,
    pub source: Compaction,
    /// The source lacks offsets.
    pub has_gap: bool,
    /// The source may have records that compaction had removed here.
    pub may_add_records: bool,
    pub has_transactions: bool,
}

impl Fill {
    /// Whether the source may have values whose tombstones are gone from a log with the compaction `own`.
    pub fn may_revive_keys(&self, own: Compaction) -> bool {
        own.tombstones_removed_before > self.offsets.end.max(self.source.finished_before)
    }

    /// Whether the source may have removed the marker of a transaction that is open before the hole.
    pub fn may_lack_marker(&self, own: Compaction) -> bool {
        self.has_gap && own.may_need_markers(self.source, self.offsets.start)
    }

    /// Whether these batches could bring back a deleted key, an aborted record, or a transaction that no marker ends. A repair
    /// must not take them.
    /// `is_filtered` says that the records which the source's later tombstones delete were left out.
    pub fn is_unsafe(&self, own: Compaction, is_filtered: bool) -> bool {
        // Compaction drops a transaction from the index together with its aborted records.
        let end = self.offsets.end;
        let revives_aborted = self.has_transactions && own.started_before > end && self.source.finished_before < end;
        let stays_open = self.has_transactions && self.source.may_need_markers(own, end);
        self.may_add_records && (revives_aborted || stays_open || (!is_filtered && self.may_revive_keys(own)))
    }
}

static NO_GAPS: GapHistory = GapHistory {
    compacted_before: Offset::ZERO,
    tombstones_removed_before: Offset::ZERO,
    copied_before: Offset::ZERO,
    source_compacted_before: Offset::ZERO,
    may_differ: false,
    has_doubtful_aborts: false,
    held_bytes: 0,
    segments: Vec::new(),
    unconfirmed_from: None,
    unaccepted_loss_before: Offset::ZERO,
    lost: Vec::new(),
};

impl GapHistory {
    /// `cleaned` is the cleaner's checkpoint.
    pub fn compaction(&self, cleaned: Option<Offset>) -> Compaction {
        Compaction {
            started_before: self.compacted_before,
            finished_before: cleaned.unwrap_or_default().max(self.tombstones_removed_before),
            tombstones_removed_before: self.tombstones_removed_before,
            copied_before: self.copied_before,
            ..Compaction::default()
        }
    }

    pub fn note_compaction(&mut self, before: Offset, tombstones_removed_before: Offset) {
        self.compacted_before = self.compacted_before.max(before);
        self.tombstones_removed_before = self.tombstones_removed_before.max(tombstones_removed_before);
    }

    /// Whether the leader has removed a tombstone or marker that this log may need.
    pub fn misses_tombstones(&self, fetch: &Fetch) -> bool {
        let needed_from = fetch.log_end.max(self.source_compacted_before);
        fetch.has_gap && !fetch.is_log_empty && fetch.leader.tombstones_removed_before > needed_from
    }

    /// A second call with the same fetch changes nothing.
    pub fn note_fetch(&mut self, fetch: &Fetch) {
        let ahead = |offset: Offset| if offset > fetch.log_end { offset } else { Offset::ZERO };
        let (misses, finished) = (self.misses_tombstones(fetch), ahead(fetch.leader.finished_before));
        if self.source_compacted_before > fetch.log_end && !misses {
            // A less compacted leader sends values whose tombstones are needed after all.
            self.source_compacted_before = self.source_compacted_before.min(finished);
        } else if fetch.is_log_empty || misses {
            self.source_compacted_before = finished;
        }
        // Such a leader cannot tell whether this log has diverged.
        self.may_differ |= misses || (fetch.is_end_unconfirmed && fetch.leader.copied_before > fetch.log_end);
        if fetch.has_gap {
            let lost = fetch.leader.lost.0.max(fetch.log_end)..fetch.leader.lost.1;
            if !lost.is_empty() && !self.is_lost(&lost) {
                // A move would otherwise remove the warning together with the old replica.
                let unaccepted_before = if fetch.leader.is_loss_unaccepted { lost.end } else { Offset::ZERO };
                self.unaccepted_loss_before = self.unaccepted_loss_before.max(unaccepted_before);
                self.note_lost(lost);
            }
            self.copied_before = self.copied_before.max(ahead(fetch.leader.started_before));
            self.note_compaction(ahead(fetch.leader.started_before), ahead(fetch.leader.tombstones_removed_before));
        }
    }

    /// `own` is this log's compaction before the repair.
    pub fn note_fill(&mut self, fill: &Fill, own: Compaction, log_start: Offset) {
        let (Range { start, end }, source) = (fill.offsets.clone(), fill.source);
        let removed_before = source.tombstones_removed_before.min(end);
        if fill.has_gap {
            let lacks_tombstone = start > log_start && removed_before > start.max(own.finished_before);
            self.may_differ |= lacks_tombstone || source.may_differ;
            self.note_compaction(source.started_before, removed_before);
        }
    }

    pub(crate) fn with_doubtful_aborts(&self) -> Self {
        Self { may_differ: true, has_doubtful_aborts: true, ..self.clone() }
    }

    /// The offsets from `end` on will have other records.
    pub fn truncate(&mut self, end: Offset) {
        self.compacted_before = self.compacted_before.min(end);
        self.tombstones_removed_before = self.tombstones_removed_before.min(end);
        self.lost.retain(|lost| lost.start < end);
        self.lost.iter_mut().for_each(|lost| lost.end = lost.end.min(end));
    }

    /// Takes the present sizes of `log`, after something other than compaction has changed its segments.
    pub fn update_sizes(&mut self, log: &Log) {
        for (base, size) in &mut self.segments {
            let segment = Some(&log.segments[log.segment_index(*base)]).filter(|it| it.base == *base);
            // An empty segment that compaction did not leave stands for a lost one.
            *size = segment.map(|it| u64::from(it.written.size)).filter(|now| *now > 0 || *size == Some(0));
        }
    }

    /// The size that the last compaction gave the segment `base`, if it is known.
    pub(crate) fn listed_size(&self, base: Offset) -> Option<u64> {
        self.segments.binary_search_by_key(&base, |(base, _)| *base).ok().and_then(|at| self.segments[at].1)
    }

    pub fn note_lost(&mut self, mut offsets: Range<Offset>) {
        let Range { start, end } = offsets;
        for other in self.lost.extract_if(.., |it| it.start <= end && start <= it.end) {
            offsets = offsets.start.min(other.start)..offsets.end.max(other.end);
        }
        self.lost.drain(..self.lost.len().saturating_sub(LOST_RANGES_MAX - 1));
        self.lost.push(offsets);
    }

    /// Whether a repair has given up all of `offsets`.
    pub fn is_lost(&self, offsets: &Range<Offset>) -> bool {
        self.lost.iter().any(|lost| lost.start <= offsets.start && offsets.end <= lost.end)
    }

    /// Where the first range begins that was given up and ends after `offset`.
    pub fn next_loss(&self, offset: Offset) -> Option<Offset> {
        self.lost.iter().filter(|lost| lost.end > offset).map(|lost| lost.start).min()
    }

    /// Whether compaction or a finished repair accounts for these missing offsets.
    pub fn explains(&self, gap: Range<Offset>) -> bool {
        gap.end <= self.compacted_before || self.is_lost(&gap)
    }

    /// A malformed file may have had `may_differ` set. Blocking.
    pub fn read(dir: &Path) -> io::Result<Self> {
        let path = dir.join(GAPS_FILE);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            bytes => Ok(Self::decode(&String::from_utf8_lossy(&bytes?)).unwrap_or_else(|| {
                tracing::warn!(file = %path.display(), "the file is malformed");
                Self { may_differ: true, ..Self::default() }
            })),
        }
    }

    /// If the cleaner's checkpoint is ahead, Apache Kafka or an older release has compacted the log, and any tombstone may be gone.
    pub fn with_checkpoint(mut self, cleaned: Option<Offset>) -> Self {
        if let Some(cleaned) = cleaned.filter(|cleaned| *cleaned > self.compacted_before) {
            self.unconfirmed_from.get_or_insert(self.compacted_before);
            self.note_compaction(cleaned, cleaned);
            (self.held_bytes, self.segments) = (0, Vec::new());
        }
        self
    }

    /// Durable. Blocking.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        fs::write_atomic(&dir.join(GAPS_FILE), self.encode().as_bytes())
    }

    pub(crate) fn encode(&self) -> String {
        let Self {
            compacted_before,
            tombstones_removed_before,
            copied_before,
            source_compacted_before,
            may_differ,
            has_doubtful_aborts,
            held_bytes,
            segments,
            lost,
            unconfirmed_from,
            unaccepted_loss_before,
        } = self;
        let offsets =
            format!("{compacted_before} {tombstones_removed_before} {copied_before} {source_compacted_before}");
        let lost = String::from_iter(lost.iter().map(|range| format!("{} {}\n", range.start, range.end)));
        let bases = String::from_iter(
            segments.iter().map(|(base, size)| format!(" {base} {}", size.map_or(-1, u64::cast_signed))),
        );
        let (may_differ, unconfirmed) =
            (if *has_doubtful_aborts { 2 } else { u8::from(*may_differ) }, unconfirmed_from.unwrap_or(Offset(-1)));
        let state = format!("{may_differ} {held_bytes} {unconfirmed} {unaccepted_loss_before}");
        let body = format!("1\n{offsets} {state}\n{}{bases}\n{lost}", segments.len());
        format!("{:08x}\n{body}", crc32c::crc32c(body.as_bytes()))
    }

    fn decode(text: &str) -> Option<Self> {
        let (_, body) =
            text.split_once('\n').filter(|(crc, body)| *crc == format!("{:08x}", crc32c::crc32c(body.as_bytes())))?;
        let mut numbers: Vec<i64> = body.split_whitespace().map(|word| word.parse().ok()).collect::<Option<_>>()?;
        if let [0, _, _, _, _, _, _, count, ..] = numbers[..] {
            // Version 0 lacks two fields, and the sizes of its segments.
            let end = usize::try_from(count).ok()?.checked_add(8).filter(|end| *end <= numbers.len())?;
            numbers.splice(7..end, [-1, 0, 0]);
        }
        let [0 | 1, compacted, removed, copied, source, may_differ, held, unconfirmed, loss, count, ref rest @ ..] =
            numbers[..]
        else {
            return None;
        };
        let (segments, lost) = rest.split_at_checked(count.checked_mul(2)?.try_into().ok()?)?;
        Some(Self {
            compacted_before: Offset(compacted),
            tombstones_removed_before: Offset(removed),
            copied_before: Offset(copied),
            source_compacted_before: Offset(source),
            may_differ: may_differ != 0,
            has_doubtful_aborts: may_differ == 2,
            held_bytes: held.try_into().ok()?,
            segments: segments
                .as_chunks::<2>()
                .0
                .iter()
                .map(|pair| (Offset(pair[0]), pair[1].try_into().ok()))
                .collect(),
            unconfirmed_from: (unconfirmed >= 0).then_some(Offset(unconfirmed)),
            unaccepted_loss_before: Offset(loss),
            lost: lost.as_chunks::<2>().0.iter().map(|pair| Offset(pair[0])..Offset(pair[1])).collect(),
        })
    }

    pub(crate) fn only_unaccepted_loss(&self) -> Self {
        Self { unaccepted_loss_before: self.unaccepted_loss_before, ..Self::default() }
    }

    pub(crate) fn shared(self) -> Option<Arc<Self>> {
        (self != NO_GAPS).then(|| Arc::new(self))
    }
}

impl Log {
    #[inline]
    pub fn gaps(&self) -> &GapHistory {
        self.gaps.as_deref().unwrap_or(&NO_GAPS)
    }

    /// For a follower that reads from `offset`. `lost` spans the losses up to the end of the segment that answers it.
    pub fn compaction_for_follower(&self, offset: Offset, cleaned: Offset) -> Compaction {
        // The first segment may have nothing left from `offset` on.
        let mut later = self.segments.range(self.segment_index(offset) + 1..).filter(|it| it.written.size > 0);
        let end = later.nth(1).map_or(self.written_offset(), |segment| segment.base);
        let lost = self.gaps().lost.iter().filter(|it| offset < it.end && it.start < end).map(|it| (it.start, it.end));
        let lost = lost.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or_default();
        let is_loss_unaccepted = lost.0 < lost.1 && lost.0 < self.gaps().unaccepted_loss_before;
        Compaction { lost, is_loss_unaccepted, ..self.gaps().compaction(Some(cleaned)) }
    }

    /// The flushed, closed segments that [`GapHistory::segments`] lacks because they came compacted from another replica.
    pub fn unlisted_copied_segments(&self) -> Vec<(Offset, Option<u64>)> {
        let gaps = self.gaps();
        let (listed, end) =
            (gaps.segments.last().map(|(base, _)| *base), gaps.copied_before.min(gaps.compacted_before));
        let first = self.segments.partition_point(|it| Some(it.base) <= listed);
        let closed = self.segments.iter().take(self.segments.len() - 1).skip(first);
        // A copy is never empty. Listed with its size, the placeholder of a hole would pass for the cleaner's work.
        let size = |segment: &Segment| Some(u64::from(segment.written.size)).filter(|size| *size > 0);
        closed.take_while(|it| it.base < end && it.synced).map(|it| (it.base, size(it))).collect()
    }

    /// `None` while another job changes the log's files. Otherwise the log stays in place until [`Self::end_gaps_update`].
    pub fn begin_gaps_update(&mut self) -> Option<GapHistory> {
        (!self.replacing && !std::mem::replace(&mut self.is_writing_gaps, true)).then(|| self.gaps().clone())
    }

    /// `written` is `None` after a failure.
    pub fn end_gaps_update(&mut self, written: Option<GapHistory>) {
        self.is_writing_gaps = false;
        self.gaps = written.map_or(self.gaps.take(), GapHistory::shared);
    }
}
