//! The remote segments of one partition, whichever leader uploaded them.

use crate::{Segment, SegmentState};
use bytes::Bytes;
use corelog_base::{Offset, TopicIdPartition, Uuid};
use corelog_remote_storage::RemoteSegment;
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

/// The list of segments grows by its length divided by this.
const SPARE_PART: usize = 8;

/// Replicas roll at different offsets, so segments overlap after a change of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSegments {
    pub(crate) id: TopicIdPartition,
    pub(crate) topic: Arc<str>,
    /// By start offset. None has finished its deletion.
    pub(crate) segments: VecDeque<Segment>,
    /// The highest end of a finished segment whose deletion has begun. Some leader had its log start offset there.
    pub(crate) deleted_end: Offset,
    /// No segment has ever had more offsets, so a search for an offset looks back no further.
    offsets_max: i64,
    finished_bytes: u64,
    unfinished: usize,
    /// Grows with every change.
    pub(crate) changes: u64,
}

impl PartitionSegments {
    pub(crate) fn new(id: TopicIdPartition, topic: Arc<str>, capacity: usize) -> Self {
        let segments = VecDeque::with_capacity(capacity);
        Self {
            id,
            topic,
            segments,
            deleted_end: Offset::ZERO,
            offsets_max: 0,
            finished_bytes: 0,
            unfinished: 0,
            changes: 0,
        }
    }

    pub(crate) fn none() -> &'static Self {
        const NO_PARTITION: TopicIdPartition = TopicIdPartition { topic_id: Uuid::ZERO, partition: -1 };
        static NONE: LazyLock<PartitionSegments> = LazyLock::new(|| PartitionSegments::new(NO_PARTITION, "".into(), 0));
        &NONE
    }

    /// False if it is known already.
    pub(crate) fn add(&mut self, segment: Segment) -> bool {
        let is_last = self.segments.back().is_none_or(|last| last.start <= segment.start);
        let at = if is_last { self.segments.len() } else { self.count_up_to(segment.start) };
        let mut same_start = self.segments.range(..at).rev().take_while(|known| known.start == segment.start);
        if segment.state == SegmentState::DeleteFinished || same_start.any(|known| known.id == segment.id) {
            return false;
        }
        self.offsets_max = self.offsets_max.max(segment.end.since(segment.start));
        self.finished_bytes += finished_bytes(&segment);
        self.unfinished += usize::from(!segment.is_finished());
        self.changes += 1;
        if self.segments.len() == self.segments.capacity() {
            // A ring buffer comes to touch all its memory, so it does not double.
            self.segments.reserve_exact(self.segments.len() / SPARE_PART + 1);
        }
        self.segments.insert(at, segment);
        true
    }

    /// As in Kafka, an unknown segment or a step that is not allowed changes nothing.
    pub(crate) fn update(&mut self, id: Uuid, state: SegmentState, custom_metadata: Option<&Bytes>) {
        let Some(at) = self.position(id).filter(|at| self.segments[*at].state.may_become(state)) else { return };
        self.changes += 1;
        let segment = &mut self.segments[at];
        self.finished_bytes -= finished_bytes(segment);
        self.unfinished -= usize::from(!segment.is_finished());
        if segment.is_finished() && state == SegmentState::DeleteStarted {
            self.deleted_end = self.deleted_end.max(segment.end);
        }
        if state == SegmentState::DeleteFinished {
            self.segments.remove(at);
            let len = self.segments.len();
            if len < self.segments.capacity() / 2 {
                self.segments.shrink_to(len + len / SPARE_PART);
            }
            return;
        }
        segment.state = state;
        segment.set_custom_metadata(custom_metadata);
        self.finished_bytes += finished_bytes(segment);
        self.unfinished += usize::from(!segment.is_finished());
    }

    /// From both ends: the newest segments finish, and the oldest are deleted.
    fn position(&self, id: Uuid) -> Option<usize> {
        let len = self.segments.len();
        (0..len.div_ceil(2)).flat_map(|step| [len - 1 - step, step]).find(|at| self.segments[*at].id == id)
    }

    /// How many segments start at `offset` or before.
    pub(crate) fn count_up_to(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.start <= offset)
    }

    pub fn get(&self, id: Uuid) -> Option<&Segment> {
        self.segments.get(self.position(id)?)
    }

    /// Retention or DeleteRecords has passed this offset.
    pub fn deleted_end(&self) -> Offset {
        self.deleted_end
    }

    /// The segment with this id, which starts at `start`.
    pub fn get_at(&self, start: Offset, id: Uuid) -> Option<&Segment> {
        let earlier = self.segments.range(..self.count_up_to(start)).rev();
        earlier.take_while(|segment| segment.start == start).find(|segment| segment.id == id)
    }

    /// All, by start offset.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Segment> + ExactSizeIterator {
        self.segments.iter()
    }

    /// The finished segments with records at `offset` or later, by start offset.
    pub fn finished_from(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let first = self.count_up_to(Offset(offset.0.saturating_sub(self.offsets_max)));
        self.segments.range(first..).filter(move |segment| segment.is_finished() && segment.end > offset)
    }

    /// The finished segments that hold `offset`, the one that starts last first.
    pub fn covering(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let earlier = self.segments.range(..self.count_up_to(offset)).rev();
        let near = earlier.take_while(move |segment| offset.since(segment.start) < self.offsets_max);
        near.filter(move |segment| segment.is_finished() && segment.end > offset)
    }

    /// Those that are being uploaded or deleted, or were when their broker stopped.
    pub fn unfinished(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter().rev().filter(|segment| !segment.is_finished()).take(self.unfinished)
    }

    /// Of all finished segments, before compression and encryption.
    pub fn finished_bytes(&self) -> u64 {
        self.finished_bytes
    }

    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// What the store needs to find the objects of `segment`.
    pub fn locate(&self, segment: &Segment) -> RemoteSegment {
        RemoteSegment {
            topic: self.topic.clone(),
            partition: self.id,
            id: segment.id,
            start_offset: segment.start,
            custom_metadata: segment.custom_metadata().map(Bytes::copy_from_slice),
        }
    }
}

fn finished_bytes(segment: &Segment) -> u64 {
    if segment.is_finished() { segment.size_bytes.into() } else { 0 }
}
