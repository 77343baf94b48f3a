//! Decides where a recovered log ends. Blocking.
//!
//! After the last sync the log ends at its first damage or unexplained gap, so that it is a prefix of what was written. Before
//! it, damage leaves a hole and the later batches stay. As in Apache Kafka, they also stay after a gap between the segments of
//! an only replica, unless it has transactions. Only a torn end is deleted; all else that goes is kept as a stray log.

use super::found::FoundSegment;
use super::loss::{create_placeholder, mark_damaged};
use super::rebuild::{Checked, Cut, OFFSET_OVERFLOW, check_segment, lacks_end, load_active};
use super::recover::{Recovery, UnrecoveredLog};
use super::txn_rebuild;
use crate::appending::prelude::write_index_tails;
use crate::backup::unshare;
use crate::format::epochs::Epochs;
use crate::format::files::{CLEANED_SUFFIX, FileKind, copy_bytes};
use crate::format::index::{Index, OffsetEntry, TimeEntry};
use crate::format::intact::{IntactBatch, IntactBatches};
use crate::format::scan::Unsound;
use crate::format::txn_index;
use crate::removal::replace::with_suffix;
use crate::removal::stray::{Remover, parts_that_fit};
use crate::removal::{Cause, Disposal, Reason, disk};
use crate::segment::{Segment, TxnIndexState};
use corelog_base::{Offset, TimestampMs};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// Operators know these lines by this logger.
const LOGGER: &str = "corelog_log::recover";
/// Each split copies the rest of its segment.
const SPLITS_MAX: usize = 16;

struct Loader<'a> {
    log: &'a UnrecoveredLog,
    recovery: Recovery,
    /// The segments that are not loaded yet.
    rest: BTreeMap<Offset, FoundSegment>,
    /// The producer snapshots, ascending.
    snapshots: Vec<Offset>,
    kept: Remover<'a>,
    splits: usize,
    /// The gap before this segment was inside the previous one.
    last_overflow: Option<Offset>,
    /// Where the latest gap begins that a repair may fill.
    last_hole: Option<Offset>,
}

/// What recovery has found missing.
pub(super) struct Damage {
    /// Flushed records are missing between the segments.
    pub has_hole: bool,
    /// A transaction index was rebuilt without the batches of a hole.
    pub has_doubtful_aborts: bool,
}

pub(super) fn load_segments(
    log: &UnrecoveredLog,
    recovery: Recovery,
    epochs: &mut Epochs,
    now: TimestampMs,
    progress: &dyn Fn(u64) -> io::Result<()>,
) -> io::Result<(VecDeque<Segment>, Damage)> {
    let kept = Remover::new(&log.dir, &log.partition, Disposal::Keep(Cause::Damage));
    let snapshots = Vec::from_iter(log.found.snapshots.iter().copied());
    let mut loader = Loader {
        log,
        recovery,
        rest: log.found.segments.clone(),
        snapshots,
        kept,
        splits: 0,
        last_overflow: None,
        last_hole: None,
    };
    let (mut has_doubtful_aborts, mut has_transactions) = (false, false);
    // Most logs have one segment, and the first push would reserve four.
    let mut segments = VecDeque::with_capacity(loader.rest.len().max(1));
    // `gap_after` counts the segments before the first gap that compaction does not explain.
    let (mut has_hole, mut gap_after) = (false, None);
    // A compacted log without checkpoints may be new, or someone has deleted them. An unflushed gap in it is doubtful unless
    // compaction has left traces. `last_gap_after` counts the segments before one that no batch follows.
    let (mut has_doubtful_gap, mut last_gap_after) = (false, None);
    while let Some((base, found)) = loader.rest.pop_first() {
        let is_compacted = log.config.compact || log.cleaned > Some(base);
        // Checked here, because to a reader a truncated segment looks compacted.
        let is_short = is_compacted
            && (log.can_be_repaired || log.is_only_copy)
            && loader.next_base().is_some()
            && (loader.has_shrunk(base, &found) || lacks_end(&log.dir, base, &found)?);
        if !is_short && let Some(segment) = loader.trusted(base, &found, epochs, now)? {
            last_gap_after = None;
            segments.push_back(segment);
            continue;
        }
        let is_end_known = |end| is_compacted || end <= loader.next_base().unwrap_or(recovery.recovery_point);
        let mut checked = check_segment(log, (base, found.size), epochs, &is_end_known, now, progress)?;
        loader.split_at_overflow(&mut checked)?;
        let disposal = checked.cut.as_ref().map(|cut| loader.prepare_cut(&checked, cut)).transpose()?;
        let end = checked.segment.written.next;
        let has_gap = loader.next_base().is_some_and(|next| next > end && Some(next) != loader.last_overflow);
        // The recovery point may be lost.
        let is_gap_known = log.is_only_copy && loader.next_base().is_some_and(|next| log.gaps.is_lost(&(end..next)));
        let is_gap_known = is_gap_known || (is_short && loader.has_shrunk(base, &found));
        let is_gap_flushed = has_gap && (is_gap_known || !recovery.is_unflushed(loader.next_base()));
        let is_hole = is_gap_flushed && (is_short || checked.cut.is_some());
        // The cut and the new indexes remove the evidence of the hole, so it is recorded first.
        if is_hole && log.can_be_repaired {
            mark_damaged(&log.dir)?;
            // Without a placeholder the repair would take the gap for compaction.
            if end > base && (is_compacted || checked.looks_compacted) {
                loader.rest.insert(end, create_placeholder(&log.dir, end, found.mtime_ms)?);
            }
        }
        disposal.map_or(Ok(()), |disposal| loader.cut(&checked.segment, disposal))?;
        if loader.has_doubtful_abort(&checked.segment)? && !std::mem::replace(&mut has_doubtful_aborts, true) {
            // The new index removes the evidence. A full disk must not fail the start.
            drop(log.gaps.with_doubtful_aborts().write(&log.dir));
        }
        if is_hole || (is_gap_flushed && !is_compacted) {
            loader.last_hole = Some(end);
        }
        checked.segment.is_age_confirmed &= !is_gap_flushed;
        loader.write_indexes(&mut checked.segment, segments.make_contiguous(), has_hole || is_hole)?;
        last_gap_after = last_gap_after.filter(|_| checked.segment.written.size == 0);
        segments.push_back(checked.segment);
        // Compaction works from the start of a log, so its traces explain all earlier gaps.
        gap_after = gap_after.filter(|_| !checked.looks_compacted);
        has_doubtful_gap &= !checked.looks_compacted;
        has_transactions |= checked.has_transactions;
        if is_gap_flushed {
            has_hole |= is_hole;
        } else if has_gap && (checked.cut.is_some() || (loader.rules_out_compaction() && !log.is_only_copy)) {
            break;
        } else if has_gap && (loader.rules_out_compaction() || (!is_compacted && !checked.looks_compacted)) {
            gap_after.get_or_insert(segments.len());
            last_gap_after.get_or_insert(segments.len());
        } else if has_gap && log.cleaned < loader.next_base() {
            has_doubtful_gap |= !checked.looks_compacted;
            last_gap_after.get_or_insert(segments.len());
        }
    }
    // Other replicas can tell whether records are missing there.
    has_hole |= has_doubtful_gap && log.has_other_replicas();
    // An only replica keeps the segments after a gap, since it cannot fetch them again. With transactions it does not:
    // consumers could get a part of one as committed.
    gap_after = gap_after.filter(|_| !log.is_only_copy || has_transactions);
    // Compaction keeps the last offset. No follower could reach the end of a log that ends in a gap, and so none could join the ISR.
    let later = segments.drain(gap_after.or(last_gap_after).unwrap_or(segments.len())..).map(|segment| segment.base);
    let later = Vec::from_iter(later.chain(loader.rest.keys().copied()));
    if let Some(last) = segments.back().filter(|_| !later.is_empty()) {
        tracing::warn!(
            target: LOGGER, topic = %log.partition.topic, partition = %log.partition,
            "segment {} lost its records from offset {}; setting all later segments aside", last.base, last.written.next
        );
    }
    later.into_iter().rev().try_for_each(|base| loader.kept.remove_segment(base))?;
    Ok((segments, Damage { has_hole, has_doubtful_aborts }))
}

impl Loader<'_> {
    fn next_base(&self) -> Option<Offset> {
        self.rest.keys().next().copied()
    }

    /// Whether a closed segment is smaller than the last compaction left it.
    fn has_shrunk(&self, base: Offset, found: &FoundSegment) -> bool {
        let UnrecoveredLog { gaps, cleaned, .. } = self.log;
        gaps.listed_size(base).is_some_and(|listed| found.size < listed) && *cleaned <= Some(gaps.compacted_before)
    }

    /// For a gap before the next segment, after the recovery point. Apache Kafka and older releases also compact there.
    fn rules_out_compaction(&self) -> bool {
        self.log.is_contiguous_after_recovery_point && self.log.cleaned < self.next_base()
    }

    /// `None` where the segment has to be read.
    fn trusted(
        &self,
        base: Offset,
        found: &FoundSegment,
        epochs: &Epochs,
        now: TimestampMs,
    ) -> io::Result<Option<Segment>> {
        let latest_epoch = epochs.latest().filter(|_| self.log.has_other_replicas());
        // A file that was put back has the indexes of the empty segment that stood for it.
        let is_put_back = found.size > 0 && found.time_index == Some(0) && self.log.gaps.is_lost(&(base..base.plus(1)));
        match self.next_base() {
            next if self.recovery.must_check(next) || !index_files_sound(found) || is_put_back => Ok(None),
            Some(next) => Ok(Some(closed_segment(base, found, next))),
            // Only headers are read, so the checkpoint has to confirm the end: a wrong bit could move it.
            None => Ok(load_active(&self.log.dir, base, found, latest_epoch, now)?
                .filter(|active| [Offset::ZERO, active.written.next].contains(&self.recovery.recovery_point))),
        }
    }

    /// Empty and compacted transactions have no entry, so a whole index is trusted. The segment may be split from another.
    fn had_whole_txn_index(&self, segment: &Segment) -> bool {
        let found = self.log.found.segments.range(..=segment.base).next_back().and_then(|(_, found)| found.txn_index);
        found.is_some_and(|len| len > 0 && len % txn_index::ENTRY_LEN as u64 == 0)
    }

    /// Whether an aborted transaction may begin in a hole, and neither a snapshot nor the old index says where.
    fn has_doubtful_abort(&self, segment: &Segment) -> io::Result<bool> {
        let is_covered = |hole| self.snapshots.iter().any(|offset| hole < *offset && *offset <= segment.base);
        Ok(self.log.has_other_replicas()
            && !self.had_whole_txn_index(segment)
            && segment.txn_index == TxnIndexState::Stale
            && self.last_hole.is_some_and(|hole| !is_covered(hole))
            && txn_rebuild::has_abort_marker(&self.log.dir, segment)?)
    }

    /// The next start trusts a flushed segment that has an offset index, so that is written last, after the others are durable.
    fn write_indexes(&self, segment: &mut Segment, before: &[Segment], has_hole: bool) -> io::Result<()> {
        let (dir, next) = (&self.log.dir, self.next_base());
        let is_flushed = !self.recovery.is_unflushed(next);
        let is_trusted_next_time = !self.recovery.must_check(next);
        if is_trusted_next_time {
            disk::delete_auxiliary(&FileKind::OffsetIndex.path(dir, segment.base))?;
        }
        if segment.txn_index == TxnIndexState::Stale {
            // An empty segment may stand for the hole.
            let next = self.rest.iter().find(|(_, found)| found.size > 0).map(|(base, _)| *base).or(next);
            let may_lack_markers = has_hole || self.log.found.has_damage_marker || next > Some(segment.written.next);
            let flushed_before = is_flushed.then(|| next.filter(|_| may_lack_markers).unwrap_or_default());
            let snapshots = &self.snapshots[..self.snapshots.partition_point(|offset| *offset <= segment.base)];
            let hole = self.last_hole.filter(|hole| *hole <= segment.base && self.had_whole_txn_index(segment));
            txn_rebuild::rebuild(dir, segment, before, snapshots, flushed_before, hole)?;
        }
        if !is_trusted_next_time {
            return write_index_tails(segment, dir);
        }
        fs::write_atomic(&FileKind::TimeIndex.path(dir, segment.base), segment.time_index.tail())?;
        fs::write_atomic(&FileKind::OffsetIndex.path(dir, segment.base), segment.offset_index.tail())?;
        segment.time_index = Index::on_disk(segment.time_index.entries::<TimeEntry>());
        segment.offset_index = Index::on_disk(segment.offset_index.entries::<OffsetEntry>());
        Ok(())
    }

    /// Old versions of Apache Kafka compacted more offsets into a segment than its index can name. A wrong bit looks the same, so
    /// the next batch, the next segment or the recovery point has to confirm the offset.
    fn split_at_overflow(&mut self, checked: &mut Checked) -> io::Result<()> {
        let (Some(Cut { why: OFFSET_OVERFLOW, .. }), segment) = (&checked.cut, &checked.segment) else { return Ok(()) };
        let (file, position) =
            (File::open(&segment.path(&self.log.dir), OpenMode::Read)?, u64::from(segment.written.size));
        let end = self.next_base().or(Some(Offset(i64::MAX)));
        let mut rest = IntactBatches::new(file.clone(), position..file.len()?, segment.written.next, end);
        if let Some(first) =
            rest.next_batch()?.filter(|it| it.bytes.start == position && it.offsets.start > segment.base)
            && (first.offsets.end <= self.next_base().unwrap_or(self.recovery.recovery_point)
                || rest.next_batch()?.is_some())
        {
            self.split(segment.base, &first)?;
            (checked.cut, checked.looks_compacted) = (None, true);
            self.last_overflow = Some(first.offsets.start);
        }
        Ok(())
    }

    /// Ends a segment before its first damaged batch.
    fn cut(&mut self, segment: &Segment, disposal: Disposal) -> io::Result<()> {
        let remover = match disposal {
            Disposal::Keep(_) => &mut self.kept,
            Disposal::Delete(_) => &mut Remover::new(&self.log.dir, &self.log.partition, disposal),
        };
        remover.cut_segment(segment.base, u64::from(segment.written.size), segment.written.next)
    }

    /// Saves the flushed batches after the damage, and decides whether the bytes to cut may be deleted.
    fn prepare_cut(&mut self, checked: &Checked, Cut { bytes, why }: &Cut) -> io::Result<Disposal> {
        let Checked { segment, has_transactions, .. } = checked;
        let (UnrecoveredLog { dir, partition, .. }, base) = (self.log, segment.base);
        let (position, offset) = (u64::from(segment.written.size), segment.written.next);
        let file = File::open(&segment.path(dir), OpenMode::Read)?;
        let mut later = IntactBatches::new(file.clone(), position + 1..position + bytes, offset, self.next_base());
        let (first, recovery) = (later.next_batch()?, self.recovery);
        let is_flushed = |end| !recovery.is_unflushed(Some(end));
        let is_torn = match why {
            Unsound::Zeros => first.is_none(),
            Unsound::Torn | Unsound::Corrupt(_) => first.is_none() && !is_flushed(offset.plus(1)),
            Unsound::OutOfOrder(_) => false,
        };
        // A hole could hide the end of a transaction. Only a flushed, closed segment has an index and a snapshot that tell.
        let is_closed = self.next_base().is_some_and(is_flushed);
        if let Some(first) =
            first.filter(|it| self.splits < SPLITS_MAX && it.offsets.start > offset && is_flushed(it.offsets.start))
            && (is_closed || !(*has_transactions || has_transactional_batch(first.clone(), later)?))
        {
            tracing::error!(
                target: LOGGER, topic = %partition.topic, %partition,
                "the flushed records from offset {offset} to {} in segment {base} are damaged: {why}", first.offsets.start
            );
            self.split(base, &first)?;
            return Ok(Disposal::Keep(Cause::Damage));
        }
        if is_torn && *why == Unsound::Zeros {
            tracing::info!(
                target: LOGGER, topic = %partition.topic, %partition,
                "segment {base} ends at offset {offset}; truncated {bytes} bytes of preallocated space"
            );
        } else {
            tracing::warn!(
                target: LOGGER, topic = %partition.topic, %partition,
                "recovery truncated {bytes} bytes from segment {base}, which now ends at offset {offset}: {why}"
            );
        }
        Ok(if is_torn { Disposal::Delete(Reason::TornEnd) } else { Disposal::Keep(Cause::Damage) })
    }

    /// Moves segment `base` from `first` on to new segments, which are loaded next.
    fn split(&mut self, base: Offset, first: &IntactBatch) -> io::Result<()> {
        let (dir, old) = (&self.log.dir, FileKind::Log.path(&self.log.dir, base));
        unshare(&old)?;
        let (file, mut aborted) = (File::open(&old, OpenMode::ReadWrite)?, txn_rebuild::read_or_empty(dir, base)?);
        // A start after a crash before the cut then checks the old segment again.
        disk::delete_auxiliary(&FileKind::OffsetIndex.path(dir, base))?;
        for (position, offset) in
            parts_that_fit(dir, &file, (first.bytes.start, first.offsets.start), self.next_base())?
        {
            let (path, end) = (FileKind::Log.path(dir, offset), file.len()?);
            let temporary = with_suffix(path.clone(), CLEANED_SUFFIX);
            let copied = copy_bytes(&file, position..end, &File::open(&temporary, OpenMode::CreateNew)?);
            copied.inspect_err(|_| _ = disk::delete_auxiliary(&temporary))?;
            let moved = aborted.split_off(aborted.partition_point(|txn| txn.last < offset));
            if !moved.is_empty() {
                fs::write_atomic(&FileKind::TxnIndex.path(dir, offset), &txn_index::encode(&moved))?;
            }
            disk::rename(&temporary, &path)?;
            fs::sync_dir(dir)?;
            disk::cut(&file, &old, position, Reason::Copied)?;
            self.rest.insert(
                offset,
                FoundSegment { size: end - position, mtime_ms: fs::mtime_ms(&path)?, ..FoundSegment::default() },
            );
        }
        self.splits += 1;
        file.sync_data()
    }
}

fn has_transactional_batch(mut batch: IntactBatch, mut rest: IntactBatches) -> io::Result<bool> {
    while batch.header.is_none_or(|header| !header.is_transactional()) {
        let Some(next) = rest.next_batch()? else { return Ok(false) };
        batch = next;
    }
    Ok(true)
}

/// Both index files are there, and hold whole entries.
fn index_files_sound(found: &FoundSegment) -> bool {
    let whole = |len: Option<u64>, entry: u64| len.is_some_and(|l| l % entry == 0);
    let is_txn_index_whole = found.txn_index.is_none_or(|len| len % txn_index::ENTRY_LEN as u64 == 0);
    // A segment that was never written to needs none.
    (whole(found.offset_index, 8) && whole(found.time_index, 12) && is_txn_index_whole)
        || (found.size == 0 && found.offset_index.is_none())
}

/// A segment that nothing is appended to any more, taken as it is.
pub(super) fn closed_segment(base: Offset, found: &FoundSegment, next: Offset) -> Segment {
    let mut segment = Segment::new(base, TimestampMs(found.mtime_ms));
    let entries = ((found.offset_index.unwrap_or(0) / 8) as u32, (found.time_index.unwrap_or(0) / 12) as u32);
    segment.txn_index = match found.txn_index {
        None | Some(0) => TxnIndexState::Entries(0),
        Some(_) => TxnIndexState::AsFound,
    };
    segment.written = segment.written.found(found.size as u32, next, entries, None);
    segment.offset_index = Index::on_disk(entries.0);
    segment.time_index = Index::on_disk(entries.1);
    (segment.synced, segment.is_age_confirmed) = (true, false);
    segment
}
