//! Rebuilding what a segment's data determines: its end, its indexes, the epochs, the producers. Blocking.

use crate::appending::append::replay_producer;
use crate::format::epochs::{EpochStart, Epochs};
use crate::format::files::FileKind;
use crate::format::index::{Index, OffsetEntry, TimeEntry, last_entry};
use crate::format::scan::{Scanned, Scanner, Unsound};
use crate::format::snapshot;
use crate::producers::Producers;
use crate::recovery::found::FoundSegment;
use crate::recovery::lone_field;
use crate::recovery::recover::UnrecoveredLog;
use crate::segment::{Segment, TxnIndexState};
use corelog_base::{LeaderEpoch, Offset, TimestampMs};
use corelog_record::BatchHeader;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// What has to be cut off a segment's end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    /// How many bytes.
    pub bytes: u64,
    /// Why.
    pub why: Unsound,
}

/// Takes the active segment of a cleanly closed log as its indexes say, walking only the batches after the last
/// entry. `None`: something does not fit, and the whole segment must be checked.
pub(crate) fn load_active(
    dir: &Path,
    base: Offset,
    found: &FoundSegment,
    latest_epoch: Option<EpochStart>,
    now: TimestampMs,
) -> io::Result<Option<Segment>> {
    // A restart must not make the segment young again, or a quiet tiered log would never be uploaded.
    let created = TimestampMs(found.mtime_ms).min(now);
    let mut segment = Segment::new(base, created);
    if found.size == 0 {
        return Ok(Some(segment));
    }
    let (entries, offset, time) = last_entries(dir, base, found)?;
    let begin = offset.map_or(0, |e| u64::from(e.position));
    let fits = offset.is_none_or(|e| e.offset >= base && begin < found.size) && time.is_none_or(|e| e.offset >= base);
    if !fits || found.size > u64::from(u32::MAX) {
        return Ok(None);
    }
    let file = File::open(&segment.path(dir), OpenMode::ReadWrite)?;
    let mut scanner = Scanner::new(file.clone(), begin, found.size, false);
    let (mut next, mut max) = (base, time);
    let (mut first, mut timestamp_at_start) = (true, None);
    while let Some(batch) = scanner.next()? {
        let Ok(batch) = batch else { return Ok(None) };
        let as_indexed = !first || offset.is_none_or(|e| e.offset == batch.meta.last);
        // The leader would refuse every fetch with an epoch that it never had.
        let latest = latest_epoch.filter(|it| it.start <= batch.meta.base).zip(batch.header);
        let lacks_epoch =
            latest.is_some_and(|(latest, header)| (LeaderEpoch(0)..latest.epoch).contains(&header.leader_epoch()));
        if batch.meta.last < next || !as_indexed || lacks_epoch {
            return Ok(None);
        }
        first = false;
        if batch.position == 0 {
            timestamp_at_start = Some(batch.meta.max_timestamp);
        }
        next = batch.meta.last.plus(1);
        if max.is_none_or(|m| batch.meta.max_timestamp > m.timestamp) {
            max = Some(TimeEntry { timestamp: batch.meta.max_timestamp, offset: batch.meta.last });
        }
    }
    if found.txn_index.is_some() {
        segment.txn_index = TxnIndexState::AsFound;
    }
    segment.is_age_confirmed = false;
    segment.written = segment.written.found(found.size as u32, next, entries, time);
    segment.written.max_time = max.unwrap_or(segment.written.max_time);
    segment.written.first_timestamp =
        timestamp_at_start.map_or_else(|| Scanner::new(file, 0, found.size, false).first_timestamp(), Ok)?;
    segment.offset_index = Index::on_disk(entries.0);
    segment.time_index = Index::on_disk(entries.1);
    Ok(Some(segment))
}

/// Whether a closed segment ends inside a batch, or before a record that its indexes name. Reads only its last headers.
pub(crate) fn lacks_end(dir: &Path, base: Offset, found: &FoundSegment) -> io::Result<bool> {
    let (_, offset, time) = last_entries(dir, base, found)?;
    let begin = offset.map_or(0, |it| u64::from(it.position)).min(found.size);
    let file = File::open(&FileKind::Log.path(dir, base), OpenMode::Read)?;
    let lacks_end_from = |begin| {
        let (mut scanner, mut end) = (Scanner::new(file.clone(), begin, found.size, false), base);
        while let Some(batch) = scanner.next()? {
            let Ok(batch) = batch else { return Ok(true) };
            end = batch.meta.last.plus(1);
        }
        // Apache Kafka preallocates indexes with zeros.
        io::Result::Ok(time.is_some_and(|it| it.timestamp.0 > 0 && it.offset >= end))
    };
    // The offset index may be wrong.
    Ok(lacks_end_from(begin)? && (begin == 0 || lacks_end_from(0)?))
}

/// The numbers of entries in the offset index and the time index, and the last of each.
type LastEntries = ((u32, u32), Option<OffsetEntry>, Option<TimeEntry>);

fn last_entries(dir: &Path, base: Offset, found: &FoundSegment) -> io::Result<LastEntries> {
    let entries = ((found.offset_index.unwrap_or(0) / 8) as u32, (found.time_index.unwrap_or(0) / 12) as u32);
    let offset = last_entry::<OffsetEntry>(&FileKind::OffsetIndex.path(dir, base), entries.0, base)?;
    let time = last_entry::<TimeEntry>(&FileKind::TimeIndex.path(dir, base), entries.1, base)?;
    Ok((entries, offset, time))
}

/// What a batch must follow on.
struct Order<'a> {
    next: Offset,
    base: Offset,
    /// The previous batch, if it left a gap: its position, and the offset after it had it left none.
    jumped: Option<(u64, Offset)>,
    /// Gaps before batches, and batches that lack records.
    compaction_traces: usize,
    latest: Option<LeaderEpoch>,
    /// The last two batches had the latest epoch.
    is_latest_confirmed: bool,
    /// A batch stays whatever its epoch.
    is_only_copy: bool,
    /// Where the latest epoch was first met in this scan, if the epoch file did not know it.
    raised_at: Option<(u64, Offset)>,
    epochs: &'a mut Epochs,
}

/// A segment as far as it is intact. Its indexes wait in memory.
pub(crate) struct Checked {
    pub segment: Segment,
    pub cut: Option<Cut>,
    pub looks_compacted: bool,
    pub has_transactions: bool,
}

/// Goes through a whole segment, given by base offset and size, and checks checksums, order and epochs. Its file stays as it is.
/// `is_end_known` says whether anything confirms that the segment reaches an offset.
pub(crate) fn check_segment(
    UnrecoveredLog { dir, config, is_only_copy, .. }: &UnrecoveredLog,
    (base, size): (Offset, u64),
    epochs: &mut Epochs,
    is_end_known: &dyn Fn(Offset) -> bool,
    now: TimestampMs,
    checked: &dyn Fn(u64) -> io::Result<()>,
) -> io::Result<Checked> {
    let file = File::open(&FileKind::Log.path(dir, base), OpenMode::ReadWrite)?;
    let mut order = Order {
        next: base,
        base,
        jumped: None,
        compaction_traces: 0,
        latest: None,
        is_latest_confirmed: false,
        is_only_copy: *is_only_copy,
        raised_at: None,
        epochs,
    };
    let mut scanner = Scanner::new(file.clone(), 0, size, true);
    let created = TimestampMs(fs::mtime_ms(&FileKind::Log.path(dir, base))?).min(now);
    let mut segment = Segment::new(base, created);
    let (mut why, mut markers, mut has_transactions) = (None, false, false);
    let mut refuted = Epochs::default();
    let path = FileKind::Log.path(dir, base);
    while let Some(mut scanned) = scanner.next()? {
        if let Ok(batch) = &mut scanned {
            lone_field::correct_offset(batch, order.next, &path, size)?;
        }
        if let (Ok(batch), Some(previous)) = (&mut scanned, order.latest) {
            lone_field::correct_epoch(batch, previous, &path, size)?;
        }
        if let Ok(batch) = &scanned
            && let Some(epoch) = order.refutes_checkpoint(batch, &file, size)?
        {
            tracing::warn!(dir = %dir.display(), "leader-epoch-checkpoint is wrong at offset {}; correcting it", batch.meta.base);
            refuted = order.epochs.clone();
            order.epochs.note(epoch, batch.meta.base);
            (order.latest, order.raised_at) = (Some(epoch), None);
        }
        let judged = scanned.and_then(|batch| {
            order.judge(batch.meta.base, batch.meta.last, batch.header.as_ref(), batch.position).map(|()| batch)
        });
        match judged {
            Ok(batch) => {
                segment.batch_written(&batch.meta, config.index_interval_bytes);
                markers |= batch.header.is_some_and(|header| header.is_control());
                has_transactions |= batch.header.is_some_and(|header| header.is_transactional());
                checked(u64::from(batch.size))?;
            }
            Err(unsound) => {
                why = Some(unsound);
                break;
            }
        }
    }
    if order.has_lone_jump() && !is_end_known(order.next) {
        why = Some(OFFSET_RAISED);
    }
    // The checksum covers neither offset nor epoch, so an earlier batch may be the wrong one.
    let culprit = match why {
        Some(EPOCH_FELL) if !order.is_latest_confirmed => {
            order.raised_at.inspect(|(_, offset)| _ = order.epochs.truncate_from_end(*offset))
        }
        Some(OFFSET_RAISED) => order.jumped.inspect(|_| order.compaction_traces -= 1),
        _ => None,
    };
    if let Some((position, _)) = culprit {
        segment = Scanner::new(file.clone(), 0, position, false).build_indexes(
            Segment::new(base, created),
            config.index_interval_bytes,
            |_, _| Ok(()),
        )?;
    }
    // A correction drops the later epochs. Restore those of later segments, which recovery may not scan.
    for later in refuted.entries().iter().filter(|it| it.start >= order.next && Some(it.epoch) > order.latest) {
        order.epochs.note(later.epoch, later.start);
    }
    segment.finish_time_index();
    if markers || fs::exists(&FileKind::TxnIndex.path(dir, base)) {
        segment.txn_index = TxnIndexState::Stale;
    }
    let end = u64::from(segment.written.size);
    if why.is_some() && begins_and_ends_with_zeros(&file, end, size)? {
        why = Some(Unsound::Zeros);
    }
    let cut = why.map(|why| Cut { bytes: size - end, why });
    Ok(Checked { segment, cut, looks_compacted: order.compaction_traces > 0, has_transactions })
}

/// Whether what is cut off looks like preallocated space. Both ends are looked at: there may be a GiB between them.
fn begins_and_ends_with_zeros(file: &File, from: u64, to: u64) -> io::Result<bool> {
    for at in [from, to.saturating_sub(ZEROS_SEEN).max(from)] {
        let mut bytes = vec![0; ZEROS_SEEN.min(to - at) as usize];
        let read = file.read_at(&mut bytes, at)?;
        if bytes.iter().take(read).any(|byte| *byte != 0) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Bytes looked at on each side.
const ZEROS_SEEN: u64 = 4096;

const EPOCH_FELL: Unsound = Unsound::OutOfOrder("the leader epoch is lower than that of the previous batch");
pub(super) const OFFSET_OVERFLOW: Unsound = Unsound::OutOfOrder("the batch's offset does not fit the segment");
const OFFSET_RAISED: Unsound = Unsound::OutOfOrder("the batch's base offset is too high");

impl Order<'_> {
    /// True where the last batch leaves the only gap in the segment.
    fn has_lone_jump(&self) -> bool {
        self.compaction_traces == 1 && self.jumped.is_some()
    }

    /// Whether a sound batch also stands where it may.
    fn judge(
        &mut self,
        base: Offset,
        last: Offset,
        header: Option<&BatchHeader>,
        position: u64,
    ) -> Result<(), Unsound> {
        if self.jumped.is_some_and(|(_, next)| next == base) {
            return Err(OFFSET_RAISED);
        }
        if last < base || base < self.next {
            return Err(Unsound::OutOfOrder("the batch's offsets do not follow the previous batch"));
        }
        if last.since(self.base) > i64::from(i32::MAX) {
            return Err(OFFSET_OVERFLOW);
        }
        // Without an epoch are old formats, and what was written before there were any.
        if let Some(epoch) = header.map(BatchHeader::leader_epoch) {
            let known = self.latest.is_some() || self.epochs.epoch_at(base).is_some();
            if known || epoch != LeaderEpoch::UNKNOWN {
                self.judge_epoch(base, epoch, position)
                    .or_else(|why| if self.is_only_copy { Ok(()) } else { Err(why) })?;
            }
        }
        // An entry of an old format names its last offset alone.
        self.jumped = (header.is_some() && base > self.next).then(|| (position, self.next.plus(last.since(base) + 1)));
        let lacks_records = header.is_some_and(|header| header.count() <= header.last_offset_delta());
        self.compaction_traces += usize::from(self.jumped.is_some()) + usize::from(lacks_records);
        self.next = last.plus(1);
        Ok(())
    }

    fn contradicts_checkpoint(&self, base: Offset, epoch: LeaderEpoch) -> bool {
        // The file forgets the epochs before the log start offset, and a crash can take that offset back.
        let is_forgotten = self.epochs.entries().first().is_some_and(|first| epoch < first.epoch);
        !is_forgotten && self.epochs.epoch_at(base).is_some_and(|at| at != epoch)
    }

    /// The batch's epoch, if the next batch contradicts the checkpoint too. No checksum covers either side, so two batches
    /// outweigh the file. Epochs really fall where an operator has put old segments into a new topic.
    fn refutes_checkpoint(&self, batch: &Scanned<'_>, file: &File, size: u64) -> io::Result<Option<LeaderEpoch>> {
        let contradicting = |batch: &Scanned<'_>| {
            let epoch = batch.header.as_ref()?.leader_epoch();
            (self.contradicts_checkpoint(batch.meta.base, epoch) || Some(epoch) < self.latest).then_some(epoch)
        };
        let lowest = self.latest.filter(|_| !self.is_latest_confirmed && !self.is_only_copy);
        let expected =
            lowest.unwrap_or(LeaderEpoch(0))..=self.epochs.latest().map_or(LeaderEpoch::UNKNOWN, |it| it.epoch);
        let Some(epoch) = contradicting(batch).filter(|it| expected.contains(it) && batch.meta.base >= self.next)
        else {
            return Ok(None);
        };
        let mut rest = Scanner::new(file.clone(), batch.position + u64::from(batch.size), size, true);
        let next = rest.next()?.and_then(Result::ok).filter(|next| next.meta.base > batch.meta.last);
        Ok(next.as_ref().and_then(contradicting).filter(|next| *next == epoch))
    }

    fn judge_epoch(&mut self, base: Offset, epoch: LeaderEpoch, position: u64) -> Result<(), Unsound> {
        if epoch.0 < 0 || self.latest.is_some_and(|latest| epoch < latest) {
            return Err(EPOCH_FELL);
        }
        let known = self.epochs.latest().map(|e| e.epoch);
        if known.is_none_or(|known| epoch > known) {
            self.epochs.note(epoch, base);
            self.raised_at = Some((position, base));
        } else if self.contradicts_checkpoint(base, epoch) {
            return Err(Unsound::OutOfOrder("the batch's leader epoch does not match leader-epoch-checkpoint"));
        }
        self.is_latest_confirmed = self.latest.replace(epoch) == Some(epoch);
        Ok(())
    }
}

/// The leader epochs of the batches before `end`. Of a segment that begins in the same epoch as the next, one batch is read.
pub(crate) fn read_epochs(dir: &Path, segments: &[Segment], end: Offset) -> io::Result<Epochs> {
    let mut starts: BTreeMap<LeaderEpoch, Offset> = BTreeMap::new();
    for segment in segments.iter().rev().filter(|segment| segment.written.size > 0 && segment.base < end) {
        let next_begins_in = starts.keys().next().copied();
        let mut scanner = Scanner::open(&segment.path(dir), segment.written.size)?;
        while let Some(Ok(batch)) = scanner.next()?
            && batch.meta.base < end
        {
            let epoch = batch.header.map_or(LeaderEpoch::UNKNOWN, |header| header.leader_epoch());
            let start = starts.entry(epoch).or_insert(batch.meta.base);
            *start = batch.meta.base.min(*start);
            if Some(epoch) == next_begins_in {
                break;
            }
        }
    }
    let mut epochs = Epochs::default();
    for (epoch, start) in starts {
        epochs.note(epoch, start);
    }
    Ok(epochs)
}

/// The epoch checkpoint forgets what is before the log start offset, and a crash can take that offset back to `start`.
pub(crate) fn restore_first_epochs(
    dir: &Path,
    segments: &[Segment],
    start: Offset,
    epochs: &mut Epochs,
) -> io::Result<()> {
    if let Some(&first) = epochs.entries().first().filter(|first| first.start > start) {
        epochs.prepend(read_epochs(dir, segments, first.start)?.entries());
    }
    Ok(())
}

/// The producers as of `end`: the newest snapshot that can be read, and the batches after it.
pub(crate) fn replay_producers(
    dir: &Path,
    segments: &[Segment],
    snapshots: &[Offset],
    end: Offset,
) -> io::Result<Producers> {
    let mut replay = ProducerReplay::from_snapshot(dir, segments, snapshots, end)?;
    replay.read(dir, segments)?;
    Ok(replay.producers)
}

/// [`replay_producers`] for a log that is being opened.
///
/// Without a snapshot it forgets the transactions that are open at damage, which may have taken their markers. They would hold
/// back the last stable offset for good, and a later abort would hide them. After a clean stop a gap at a segment's end counts
/// too: Apache Kafka then forgets all transactions.
pub(super) fn restore_producers(
    dir: &Path,
    segments: &[Segment],
    snapshots: &[Offset],
    (end, was_clean): (Offset, bool),
) -> io::Result<Producers> {
    let mut replay = ProducerReplay::from_snapshot(dir, segments, snapshots, end)?;
    if replay.has_snapshot {
        return replay.read(dir, segments).map(|()| replay.producers);
    }
    for (segment, next) in segments.iter().zip(segments.iter().skip(1).map(|it| it.base).chain([end])) {
        let (mut reached, mut has_forgotten) = (segment.base, false);
        if segment.written.size > 0 {
            let mut scanner = Scanner::open(&segment.path(dir), segment.written.size)?;
            while let Some(batch) = scanner.next()? {
                let Ok(batch) = batch.inspect_err(|_| has_forgotten |= replay.producers.forget_open_transactions())
                else {
                    break;
                };
                reached = batch.meta.last.plus(1);
                match &batch.whole {
                    Some(marker) if marker.check_crc().is_err() => {
                        has_forgotten |= replay.producers.forget_open_transactions()
                    }
                    _ => replay.add(&batch),
                }
            }
        }
        if was_clean && reached < next {
            has_forgotten |= replay.producers.forget_open_transactions();
        }
        if has_forgotten {
            // A truncation would open them again. A full disk must not fail the start.
            drop(fs::write_atomic(&FileKind::Snapshot.path(dir, next), &snapshot::encode(&replay.producers)));
        }
    }
    Ok(replay.producers)
}

/// Producer state on its way from a snapshot to a later offset.
pub(crate) struct ProducerReplay {
    /// The snapshot covers the batches before this offset.
    pub from: Offset,
    pub producers: Producers,
    has_snapshot: bool,
}

impl ProducerReplay {
    /// Starts at the newest snapshot at or before `end` that can be read.
    pub fn from_snapshot(dir: &Path, segments: &[Segment], snapshots: &[Offset], end: Offset) -> io::Result<Self> {
        let from = segments.first().map_or(end, |s| s.base);
        for &offset in snapshots.iter().rev().filter(|s| **s <= end) {
            match snapshot::decode(&fs::read(&FileKind::Snapshot.path(dir, offset))?) {
                Some(producers) => return Ok(Self { from: from.max(offset), producers, has_snapshot: true }),
                None => tracing::warn!(
                    file = %FileKind::Snapshot.path(dir, offset).display(),
                    "ignoring a malformed producer snapshot; rebuilding producer state from the log"
                ),
            }
        }
        Ok(Self { from, producers: Producers::default(), has_snapshot: false })
    }

    /// Adds all batches of `segments`.
    pub fn read(&mut self, dir: &Path, segments: &[Segment]) -> io::Result<()> {
        let from = self.from;
        let first = segments.partition_point(|s| s.base <= from).saturating_sub(1);
        for segment in segments[first..].iter().filter(|s| s.written.next > from && s.written.size > 0) {
            let mut scanner = Scanner::open(&segment.path(dir), segment.written.size)?;
            while let Some(Ok(batch)) = scanner.next()? {
                self.add(&batch);
            }
        }
        Ok(())
    }

    /// Adds the next batch, unless the snapshot covers it.
    pub fn add(&mut self, batch: &Scanned<'_>) {
        if batch.meta.base >= self.from {
            replay_producer(&mut self.producers, batch);
        }
    }
}
