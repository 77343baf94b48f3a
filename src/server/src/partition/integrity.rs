//! Finding damage in an open log. Reads only raise a suspicion, which a task of the core then verifies.

use super::tracked::Scan;
use super::{Partition, Reader};
use bytes::Bytes;
use corelog_base::local::Event;
use corelog_base::{Offset, TopicIdPartition};
use corelog_log::gaps::GapHistory;
use corelog_log::{Log, Read, ReadError, ReadPlan};
use corelog_record::legacy::{LegacyEntry, LegacyError, is_legacy};
use corelog_record::{BatchError, BatchHeader, BatchView, HEADER_LEN};
use corelog_ring::errno;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

/// One step of a verification reads so much, or one larger batch.
const VERIFY_BYTES: u32 = 1 << 20;
/// Compaction can replace a segment during a read.
const READ_ATTEMPTS_MAX: usize = 8;

/// The logs of one core that may be damaged, in the order of their turns. A log has at most one single offset and one
/// longer range in it.
#[derive(Default)]
pub struct SuspectLogs {
    queue: RefCell<VecDeque<(TopicIdPartition, Range<Offset>)>>,
    queued: RefCell<BTreeSet<(TopicIdPartition, bool)>>,
    added: Event,
}

impl SuspectLogs {
    fn key(id: TopicIdPartition, offsets: &Range<Offset>) -> (TopicIdPartition, bool) {
        (id, offsets.end.since(offsets.start) == 1)
    }

    fn add(&self, id: TopicIdPartition, offsets: Range<Offset>) {
        if !offsets.is_empty() && self.queued.borrow_mut().insert(Self::key(id, &offsets)) {
            self.queue.borrow_mut().push_back((id, offsets));
            self.added.notify();
        }
    }

    /// Whether the log of `id` waits for a verification.
    pub fn contains(&self, id: &TopicIdPartition) -> bool {
        self.queued.borrow().range((*id, false)..=(*id, true)).next().is_some()
    }

    /// Waits for a suspicion.
    pub async fn next(&self) -> (TopicIdPartition, Range<Offset>) {
        loop {
            let added = self.added.listen();
            let first = self.queue.borrow_mut().pop_front();
            if let Some((id, offsets)) = first {
                self.queued.borrow_mut().remove(&Self::key(id, &offsets));
                return (id, offsets);
            }
            added.await;
        }
    }
}

/// The result of one step of a verification.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The batches before this offset are intact.
    Intact(Offset),
    /// Records are missing between two segments that do not look compacted. The next segment begins at this offset.
    Gap(Offset),
    /// The same, but compaction may have removed them.
    Compacted,
    /// With the reason.
    Damaged(String),
    /// Reads fail, as when a file is gone or short. With the reason.
    Unreadable(String),
    /// Reads fail because of what a file contains, such as a wrong offset. With the reason.
    Malformed(String),
    /// There is nothing to read, the log changed meanwhile, or the process lacks resources.
    Unknown,
}

impl Verdict {
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Gap(_) | Self::Damaged(_) | Self::Unreadable(_))
    }
}

/// Whether reads skip offsets that are missing at the end of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Gaps {
    /// As in Kafka.
    #[default]
    Accepted,
    /// No other replica has them, but the operator should know.
    Reported,
    /// Only a replica that is away may have them. A follower that copied the gap would keep it for good.
    RefusedToFollowers,
    Refused,
}

#[derive(Default)]
pub(super) struct Integrity {
    suspects: OnceCell<Rc<SuspectLogs>>,
    pub(super) state: IntegrityState,
}

impl Integrity {
    pub(super) fn with(state: IntegrityState) -> Self {
        Self { suspects: OnceCell::new(), state }
    }
}

/// The part that goes along to another core.
#[derive(Default)]
pub(super) struct IntegrityState {
    gaps: Cell<Gaps>,
    /// A repair has found the segments outside these offsets whole.
    unrepaired: RefCell<Option<Box<Range<Offset>>>>,
    /// Since the last period began.
    lowest_read: Cell<Option<Offset>>,
    /// That of the period before, and in how many periods in a row it was the same.
    repeated_read: Cell<Option<(Offset, u32)>>,
}

impl Partition {
    /// From now on reads report what looks like damage, and do not skip a missing segment.
    pub fn report_damage_to(&self, suspects: &Rc<SuspectLogs>) {
        self.set_suspect_logs(suspects);
        self.set_gaps(Gaps::Refused);
    }

    /// Sets where reads report what looks like damage.
    pub fn set_suspect_logs(&self, suspects: &Rc<SuspectLogs>) {
        self.integrity.suspects.get_or_init(|| suspects.clone());
    }

    /// True where missing offsets in this log may be records that another replica still has.
    pub fn refuses_gaps(&self) -> bool {
        matches!(self.integrity.state.gaps.get(), Gaps::Refused | Gaps::RefusedToFollowers)
    }

    /// Whether the operator has been told of damage at `offset`, and consumers need not wait for a repair.
    pub(super) fn is_loss_reported(&self, offset: Offset) -> bool {
        self.with_log(|log| match self.integrity.state.gaps.get() {
            Gaps::RefusedToFollowers => true,
            Gaps::Refused if log.is_damaged() => false,
            Gaps::Accepted | Gaps::Reported if offset < log.gaps().unaccepted_loss_before => true,
            _ => log.gaps().is_lost(&(offset..offset.plus(1))),
        })
    }

    pub fn accepts_gaps(&self) -> bool {
        self.integrity.state.gaps.get() == Gaps::Accepted
    }

    /// `None` if the damage may be anywhere.
    pub fn set_unrepaired(&self, offsets: Option<Range<Offset>>) {
        self.integrity.state.unrepaired.replace(offsets.map(Box::new));
    }

    pub fn set_gaps(&self, gaps: Gaps) {
        self.integrity.state.gaps.set(gaps);
    }

    /// Asks for a verification of these offsets.
    pub fn suspect(&self, offsets: Range<Offset>) {
        if let Some(suspects) = self.integrity.suspects.get() {
            suspects.add(self.id, offsets);
        }
    }

    /// A read from `offset` has returned records.
    pub(super) fn note_served(&self, offset: Offset) {
        self.state.set_due(Scan::Readers);
        self.integrity.state.lowest_read.update(|lowest| Some(lowest.map_or(offset, |lowest| lowest.min(offset))));
    }

    /// Batches are sent without being read, so a wrong checksum shows only as a follower or consumer that fetches the same
    /// offset again and again. To be called periodically.
    pub(super) fn suspect_stuck_reader(&self) {
        let (lowest, before) = (self.integrity.state.lowest_read.take(), self.integrity.state.repeated_read.get());
        let periods = before.filter(|(at, _)| Some(*at) == lowest).map_or(1, |(_, periods)| periods.saturating_add(1));
        self.integrity.state.repeated_read.set(lowest.map(|at| (at, periods)));
        if lowest.is_some() {
            // A period without reads ends the repetition.
            self.state.set_due(Scan::Readers);
        }
        // A verification can end without a verdict.
        if let Some(at) = lowest.filter(|_| periods > 1 && periods.is_power_of_two()) {
            self.suspect(at..at.plus(1));
        }
    }

    /// True where a read from `offset` would skip offsets, which compaction does not explain: the end of a segment, or those before
    /// a batch whose base offset is too high. No checksum covers that.
    fn is_unexplained_gap(&self, offset: Offset, plan: &ReadPlan) -> bool {
        let unrepaired = &self.integrity.state.unrepaired;
        let may_be_hole = || unrepaired.borrow().as_ref().is_none_or(|it| it.start < plan.segment && offset < it.end);
        let (before, inside) = (offset..plan.segment, offset.max(plan.segment)..plan.first_offset);
        let is_unexplained = |log: &mut Log| {
            (!before.is_empty() && ((log.is_damaged() && may_be_hole()) || !log.gaps().explains(before.clone())))
                || (!inside.is_empty() && !log.gaps().explains(inside.clone()))
        };
        plan.segment.max(plan.first_offset) > offset && !self.accepts_gaps() && self.with_log(is_unexplained)
    }

    /// Whether Apache Kafka or an older release may have compacted away the end of the segment with `offset`. Their checkpoint
    /// follows only at the end of a round, and operators delete it.
    async fn may_be_compacted(&self, offset: Offset) -> Result<bool, ReadError> {
        let (is_compact, is_foreign, compacted_before, base) = self.with_log(|log| {
            let base = log.segment_sizes().map(|(base, _)| base).take_while(|base| *base <= offset).last();
            (log.config().compact, log.gaps().unconfirmed_from.is_some(), log.gaps().compacted_before, base)
        });
        if !is_compact || (!is_foreign && compacted_before > Offset::ZERO) {
            return Ok(false);
        }
        // A member that finds no traces can ask the other replicas.
        if is_foreign && !self.refuses_gaps() {
            return Ok(true);
        }
        let from = base.unwrap_or(offset).max(self.start_offset());
        let (plan, bytes) = self.read_bytes(from).await?;
        Ok(compacted_before <= from && plan.segment <= from && self.looks_compacted(&bytes, from))
    }

    fn looks_compacted(&self, bytes: &[u8], from: Offset) -> bool {
        self.with_log(|log| lacks_records(bytes, from, log.gaps()))
    }

    /// Whether a repair may still bring back the abort marker of a record at `offset`.
    fn may_lack_abort(&self, offset: Offset) -> bool {
        let state = &self.integrity.state;
        let end = |log: &Log| state.unrepaired.borrow().as_ref().map_or(log.active_base(), |it| it.end);
        let has_transactions = |log: &Log| log.producers().iter().any(|(_, it)| it.coordinator_epoch >= 0);
        self.with_log(|log| {
            log.is_damaged() && state.gaps.get() == Gaps::Refused && offset < end(log) && has_transactions(log)
        })
    }

    /// Has such a gap verified. True if `reader` must not pass it.
    pub(super) fn stops_at_gap(&self, offset: Offset, plan: &ReadPlan, reader: Reader) -> bool {
        if !self.is_unexplained_gap(offset, plan) {
            return reader == Reader::CommittedConsumer && self.may_lack_abort(offset);
        }
        self.suspect(offset..offset.plus(1));
        if matches!(reader, Reader::Replica { .. }) {
            self.refuses_gaps()
        } else {
            self.integrity.state.gaps.get() == Gaps::Refused
        }
    }

    /// For another replica's repair, whatever the role of this one: records that begin with the first intact batch from
    /// `offset` on. They are empty if there is none. Also says whether damage may have left a gap before or between them.
    pub async fn read_intact(&self, offset: Offset) -> Result<(Bytes, bool), ReadError> {
        for _ in 0..READ_ATTEMPTS_MAX {
            let generation = self.settled_generation().await;
            let read = self.find_intact(offset).await;
            if self.with_log(|log| log.generation() == generation) {
                return read;
            }
        }
        Err(ReadError::Offline)
    }

    async fn find_intact(&self, mut offset: Offset) -> Result<(Bytes, bool), ReadError> {
        let mut is_doubtful = false;
        // After a gap or damage, the index and the batches' lengths are no guide.
        let mut records = self.read_exactly_from(offset).await.unwrap_or_default();
        while records.is_empty() && offset < self.written_offset() {
            let segment = self.with_log(|log| log.repair_segment(offset));
            let from = std::mem::replace(&mut offset, segment.end());
            let (found, is_damaged) =
                self.disk().run_read(move || segment.read_intact(from, VERIFY_BYTES as usize)).await?;
            // Recovery leaves holes at the ends of segments.
            is_doubtful |= is_damaged || (found.is_empty() && self.with_log(|log| log.is_damaged()));
            records = found.into();
        }
        Ok((records, is_doubtful))
    }

    /// The batches from `offset` on, if an intact one begins there, or directly follows one that ends there.
    async fn read_exactly_from(&self, offset: Offset) -> Option<Bytes> {
        let (_, records) = self.read_bytes(offset).await.ok()?;
        if BatchView::parse_checked(&records).ok()?.header().base_offset() == offset {
            return Some(records);
        }
        let (_, earlier) = self.read_bytes(offset.plus(-1)).await.ok()?;
        let previous = BatchView::parse_checked(&earlier).ok().filter(|it| it.header().next_offset() == offset)?;
        (earlier[previous.bytes().len()..].get(..HEADER_LEN) == records.get(..HEADER_LEN)).then_some(records)
    }

    /// Reads the batches from `offset` on and checks them.
    pub async fn verify(&self, offset: Offset) -> Verdict {
        let generation = self.settled_generation().await;
        let verdict = match self.read_and_check(offset).await {
            Ok(verdict) => verdict,
            Err(ReadError::Io(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
                Verdict::Malformed(error.to_string())
            }
            Err(ReadError::Io(error)) if !errno::is_lack_of_resources(&error) => Verdict::Unreadable(error.to_string()),
            Err(ReadError::Io(_) | ReadError::Offline | ReadError::OutOfRange { .. }) => Verdict::Unknown,
        };
        let has_changed = self.settled_generation().await != generation || offset < self.local_start_offset();
        if has_changed { Verdict::Unknown } else { verdict }
    }

    async fn read_bytes(&self, offset: Offset) -> Result<(ReadPlan, Bytes), ReadError> {
        let plan = match self.with_log(|log| log.read(offset, VERIFY_BYTES, log.written_offset(), true))? {
            Read::Ready(plan) => plan,
            Read::Lookup(lookup) => lookup.run().await?,
        };
        let Some(range) = &plan.range else { return Ok((plan, Bytes::new())) };
        let bytes = range.file.read(range.position, range.len as usize).await?;
        Ok((plan, bytes))
    }

    async fn read_and_check(&self, offset: Offset) -> Result<Verdict, ReadError> {
        let (end, (plan, bytes)) = (self.written_offset(), self.read_bytes(offset).await?);
        let Some(range) = &plan.range else { return Ok(Verdict::Unknown) };
        if bytes.len() < range.len as usize {
            return Ok(Verdict::Unreadable("the segment file is shorter than what was written to it".into()));
        }
        if let Some(aborted) = self.with_log(|log| log.aborted(&plan, offset, end)) {
            aborted.run().await?;
        }
        let segment_end = self.with_log(|log| log.repair_segment(plan.segment).end());
        Ok(match check_batches(&bytes, plan.segment, segment_end) {
            Err(why) => Verdict::Damaged(why),
            Ok(_) if self.is_unexplained_gap(offset, &plan) => {
                let is_compacted = self.looks_compacted(&bytes, plan.segment) || self.may_be_compacted(offset).await?;
                if is_compacted { Verdict::Compacted } else { Verdict::Gap(plan.segment) }
            }
            Ok(next) if next > offset.max(plan.segment) => Verdict::Intact(next),
            Ok(_) if LegacyEntry::parse_checked(&bytes).is_ok() => Verdict::Unknown,
            Ok(_) => Verdict::Damaged("the segment ends inside a batch".into()),
        })
    }
}

/// Whether any offset from `next` to the last whole batch has no record, and is not known to be lost.
fn lacks_records(mut bytes: &[u8], mut next: Offset, gaps: &GapHistory) -> bool {
    while let Some(batch) = BatchView::parse(bytes).ok().filter(|_| !is_legacy(bytes)) {
        let header = batch.header();
        let has_gap = header.base_offset() > next && !gaps.is_lost(&(next..header.base_offset()));
        if has_gap || (1..=header.last_offset_delta()).contains(&header.count()) {
            return true;
        }
        (next, bytes) = (header.next_offset(), &bytes[batch.bytes().len()..]);
    }
    false
}

/// The offset after the last whole batch. The segment has the offsets from `next` to `end`.
fn check_batches(mut bytes: &[u8], mut next: Offset, end: Offset) -> Result<Offset, String> {
    while !bytes.is_empty() && !is_legacy(bytes) {
        let batch = match BatchView::parse_checked(bytes) {
            Err(BatchError::Truncated { .. }) if BatchHeader::of(bytes).is_some_and(|it| it.base_offset() < next) => {
                return Err("a batch has a wrong base offset".into());
            }
            Err(BatchError::Truncated { .. }) => break,
            parsed => parsed.map_err(|error| error.to_string())?,
        };
        let previous_end = std::mem::replace(&mut next, Offset(batch.header().last_offset().0.saturating_add(1)));
        if batch.header().base_offset() < previous_end || next > end {
            return Err("a batch has a wrong base offset".into());
        }
        bytes = bytes.get(batch.bytes().len()..).unwrap_or_default();
    }
    match LegacyEntry::parse_checked(bytes) {
        Err(LegacyError::Crc | LegacyError::BadSize(_)) => {
            Err("a wrong magic byte, or a corrupt message of format 0 or 1".into())
        }
        _ => Ok(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::Uuid;

    #[test]
    fn offsets_that_fall_or_pass_the_end_of_the_segment_are_damage() {
        let check = |bases: [i64; 2]| {
            let batches = bases.map(|base| {
                let mut batch = corelog_record::BatchBuilder::new(Offset(base));
                batch.append(corelog_base::TimestampMs(1), None, None, &[]);
                batch.build()
            });
            let bytes = batches.concat();
            check_batches(&bytes, Offset(1), Offset(9))
                .ok()
                .map(|end| (end, lacks_records(&bytes, Offset(1), &GapHistory::default())))
        };
        let expected = [Some((Offset(3), false)), Some((Offset(9), true)), None, None, None];
        assert_eq!([[1, 2], [1, 8], [4, 2], [1, 9], [0, 2]].map(check), expected);
    }

    #[test]
    fn a_log_is_queued_once_for_an_offset_and_once_for_a_range() {
        let (suspects, id) = (SuspectLogs::default(), |partition| TopicIdPartition { topic_id: Uuid::ONE, partition });
        for (partition, start, end) in [(1, 0, 90), (1, 5, 6), (1, 7, 8), (1, 10, 90), (0, 3, 3), (0, 3, 4)] {
            suspects.add(id(partition), Offset(start)..Offset(end));
        }
        let queued: Vec<_> =
            suspects.queue.borrow().iter().map(|(id, offsets)| (id.partition, offsets.start.0)).collect();
        assert_eq!(queued, [(1, 0), (1, 5), (0, 3)]);
    }
}
