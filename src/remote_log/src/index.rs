//! The remote segments of all partitions, and how far the metadata topic has been read.

use crate::{MetadataRecord, PartitionSegments, Segment, metadata_partition};
use corelog_base::{Offset, TopicIdPartition, Uuid};
use corelog_remote_storage::RemoteSegment;
use std::collections::BTreeMap;
use std::ops::Bound;

/// How far one partition of the metadata topic has been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The next offset to read.
    pub next: Offset,
    /// This process has reached an end offset that it got from the leader.
    pub is_ready: bool,
}

/// A broker keeps the segments of the whole cluster, so a replica that it gains needs no second reading of the topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RemoteIndex {
    pub(crate) topic_id: Uuid,
    pub(crate) positions: Vec<Position>,
    pub(crate) partitions: BTreeMap<TopicIdPartition, PartitionSegments>,
    pub(crate) segment_count: usize,
}

impl RemoteIndex {
    /// Follows the metadata topic with this id and so many partitions. Known segments stay if it was created again.
    pub fn follow(&mut self, topic_id: Uuid, partitions: usize) {
        if std::mem::replace(&mut self.topic_id, topic_id) != topic_id {
            self.positions.clear();
        }
        self.positions.resize(partitions, Position::default());
    }

    /// The id of the metadata topic.
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// By partition of the metadata topic.
    pub fn positions(&self) -> &[Position] {
        &self.positions
    }

    /// Changes the position in one partition of the metadata topic `topic_id`.
    pub fn update_position(&mut self, source: TopicIdPartition, change: impl FnOnce(&mut Position)) {
        if let Some(position) = self.position_mut(source) {
            change(position);
        }
    }

    fn position_mut(&mut self, source: TopicIdPartition) -> Option<&mut Position> {
        self.positions.get_mut(source.partition as usize).filter(|_| source.topic_id == self.topic_id)
    }

    /// Applies the record at `offset` of `source`, unless that has been read before.
    pub fn apply(&mut self, source: TopicIdPartition, offset: Offset, record: &MetadataRecord) {
        let Some(position) = self.position_mut(source).filter(|position| position.next <= offset) else { return };
        position.next = Offset(offset.0.saturating_add(1));
        match record {
            MetadataRecord::Segment(metadata, state) => {
                let (id, topic) = (metadata.segment.partition, &metadata.segment.topic);
                let segments =
                    self.partitions.entry(id).or_insert_with(|| PartitionSegments::new(id, topic.clone(), 1));
                self.segment_count += usize::from(segments.add(Segment::new(metadata, *state)));
                self.forget_if_empty(id);
            }
            MetadataRecord::Update { partition, id, state, custom_metadata } => {
                let Some(segments) = self.partitions.get_mut(partition) else { return };
                let before = segments.iter().len();
                segments.update(*id, *state, custom_metadata.as_ref());
                self.segment_count -= before - segments.iter().len();
                self.forget_if_empty(*partition);
            }
        }
    }

    fn forget_if_empty(&mut self, id: TopicIdPartition) {
        if self.partitions.get(&id).is_some_and(|known| known.segments.is_empty() && known.deleted_end == Offset::ZERO)
        {
            self.partitions.remove(&id);
        }
    }

    /// The partition of the metadata topic that has the records of `id`.
    pub fn source_of(&self, id: TopicIdPartition) -> Option<TopicIdPartition> {
        let count = i32::try_from(self.positions.len()).ok().filter(|count| *count > 0)?;
        Some(TopicIdPartition { topic_id: self.topic_id, partition: metadata_partition(id, count) })
    }

    /// The segments of `id`, which may be none. `None` until all that existed at the start are known.
    pub fn segments(&self, id: TopicIdPartition) -> Option<&PartitionSegments> {
        let is_ready = self.positions[self.source_of(id)?.partition as usize].is_ready;
        is_ready.then(|| self.partitions.get(&id).unwrap_or_else(|| PartitionSegments::none()))
    }

    /// The first known topic id, or the one after `previous`.
    pub fn topic_after(&self, previous: Option<Uuid>) -> Option<Uuid> {
        let last_partition = previous.map(|topic_id| TopicIdPartition { topic_id, partition: i32::MAX });
        let from = last_partition.map_or(Bound::Unbounded, Bound::Excluded);
        self.partitions.range((from, Bound::Unbounded)).next().map(|(id, _)| id.topic_id)
    }

    /// The partitions of a topic that have segments.
    pub fn partitions_of(&self, topic_id: Uuid) -> impl Iterator<Item = TopicIdPartition> {
        let [first, last] = [i32::MIN, i32::MAX].map(|partition| TopicIdPartition { topic_id, partition });
        self.partitions.range(first..=last).filter(|(_, known)| !known.segments.is_empty()).map(|(id, _)| *id)
    }

    /// Forgets where deletions ended in the partitions that have no segments and whose topic does not `exist`.
    pub fn forget_deleted(&mut self, exists: impl Fn(&Uuid) -> bool) {
        self.partitions.retain(|id, known| !known.segments.is_empty() || exists(&id.topic_id));
    }

    /// The last finished segment of each partition, also before the index is ready.
    pub fn last_segments(&self) -> impl Iterator<Item = RemoteSegment> {
        self.partitions.values().filter_map(|known| Some(known.locate(known.iter().rfind(|it| it.is_finished())?)))
    }

    /// Segments in any state.
    pub fn segment_count(&self) -> usize {
        self.segment_count
    }

    /// True once every partition of the metadata topic is ready.
    pub fn is_ready(&self) -> bool {
        !self.positions.is_empty() && self.positions.iter().all(|position| position.is_ready)
    }
}
