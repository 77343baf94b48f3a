//! Decides which offsets of a partition come back. Pure.

use corelog_base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use corelog_log::format::epochs::Epochs;
use corelog_log::format::snapshot;
use corelog_remote_log::LogEnd;
use corelog_remote_storage::{ErrorKind, SegmentMetadata, StorageError};
use std::ops::Range;

/// The remote part of a restored log.
pub(super) struct RemoteLog {
    pub start: Offset,
    /// Exclusive.
    pub end: Offset,
    /// By start offset.
    pub segments: Vec<SegmentMetadata>,
    /// Offsets whose segments are missing or damaged. The segment before each is recorded as if it reached to its end, so readers
    /// pass it like a gap of compaction, also in Apache Kafka.
    pub holes: Vec<Range<Offset>>,
    /// Offsets before the first segment that the bucket lacks, although it records no deletion of them.
    pub missing_start: Range<Offset>,
    /// Segments of another history before a missing one. The new cluster does not learn of them, so it does not delete them.
    pub segments_before_gap: usize,
    /// Segments before the log start offset, which the new cluster does not learn of either. They may have been put back.
    pub segments_before_start: usize,
    pub epochs: Epochs,
    /// The highest epoch in any segment.
    pub epoch_max: LeaderEpoch,
    pub producer_snapshot: Vec<u8>,
    pub producer_id_max: i64,
    /// Their markers were never uploaded, so their outcome is unknown. Each has its coordinator epoch.
    pub open_transactions: Vec<(ProducerId, ProducerEpoch, i32)>,
}

/// A partition's log start offset in the catalog.
#[derive(Clone, Copy)]
pub(super) struct CatalogStart {
    pub offset: Offset,
    /// The operator has chosen this catalog by its time, so later deletions do not count.
    pub is_chosen: bool,
    /// There is a catalog, so a later first segment does not show that retention took the earlier ones.
    pub is_known: bool,
}

/// The segment with which the log ends. After an unclean election that is not the one with the highest offset.
pub(super) fn last_segment(segments: &[SegmentMetadata]) -> Option<&SegmentMetadata> {
    last_candidates(segments).into_iter().max_by_key(|(end, it)| (it.event_timestamp, *end)).map(|(_, it)| it)
}

/// Every node must choose the same among equal ones.
pub(super) fn last_candidates(segments: &[SegmentMetadata]) -> Vec<(LogEnd, &SegmentMetadata)> {
    let mut sorted = Vec::from_iter(segments.iter().map(|it| (LogEnd::of_manifest(it), it)));
    sorted.sort_by_key(|(end, it)| (*end, it.segment.id));
    LogEnd::candidates(sorted)
}

fn epoch_at(segment: &SegmentMetadata, offset: Offset) -> Option<LeaderEpoch> {
    segment.leader_epochs.iter().rev().find(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
}

/// The state at the end of a segment.
pub(super) struct LastIndexes {
    epochs: Epochs,
    producer_snapshot: Vec<u8>,
}

impl LastIndexes {
    pub fn decode(history: &[u8], producer_snapshot: &[u8]) -> Result<Self, StorageError> {
        let epochs = Epochs::decode(&String::from_utf8_lossy(history))
            .filter(|_| snapshot::entries(producer_snapshot).is_some());
        let malformed = || StorageError::new(ErrorKind::Corrupt, "its epoch history or producer snapshot is malformed");
        Ok(Self { epochs: epochs.ok_or_else(malformed)?, producer_snapshot: producer_snapshot.to_vec() })
    }
}

impl RemoteLog {
    /// A log without records whose next offset is `start`.
    pub fn empty(start: Offset, epoch_max: LeaderEpoch) -> Self {
        Self {
            start,
            end: start,
            epoch_max,
            ..Self::new(Vec::new(), None, &[], CatalogStart { offset: start, is_chosen: false, is_known: false })
        }
    }

    /// Whether the log starts before its first segment.
    pub fn awaits_first_segments(&self) -> bool {
        self.start < self.missing_start.end
    }

    /// `indexes` are those of the [`last_segment`], and `damaged` the segments after it.
    pub fn new(
        mut segments: Vec<SegmentMetadata>,
        indexes: Option<LastIndexes>,
        damaged: &[SegmentMetadata],
        CatalogStart { offset: log_start, is_chosen: is_start_chosen, is_known }: CatalogStart,
    ) -> Self {
        let LastIndexes { mut epochs, producer_snapshot } = indexes.unwrap_or_else(|| LastIndexes {
            epochs: Epochs::default(),
            producer_snapshot: snapshot::encode(&Default::default()),
        });
        let end_of = |segments| last_segment(segments).map(|last| last.end_offset.plus(1));
        let intact_end = end_of(&segments).unwrap_or(log_start);
        // The offsets of damaged segments, and those that were deleted before their upload, are not used again.
        let end = end_of(damaged).map_or(intact_end, |end| end.max(intact_end)).max(log_start);
        epochs.truncate_from_end(intact_end);
        // The history begins at the log start of its time, and the catalog may be older or newer.
        let trimmed = epochs.entries().first().filter(|_| !is_start_chosen).map(|first| first.start);
        let log_start = log_start.max(trimmed.unwrap_or_default());

        segments.sort_by_key(|segment| (segment.segment.start_offset, segment.end_offset, segment.segment.id));
        let (covered_from, holes) = close_holes(&mut segments, &epochs, log_start..end);
        let first_stored = covered_from.max(log_start).min(end);
        let segments_before_start = segments.iter().filter(|segment| segment.end_offset < log_start).count();
        // Their epochs must not be used again either.
        let left_out = Vec::from_iter(segments.extract_if(.., |it| it.end_offset < covered_from.max(log_start)));
        let segments_before_gap = left_out.len() - segments_before_start;
        // As after a backup's restore, the leader decides whether retention explains them, and else awaits their objects.
        let start = if is_known && segments_before_gap == 0 { log_start.min(first_stored) } else { first_stored };
        epochs.truncate_from_start(start);
        let producers = snapshot::entries(&producer_snapshot).unwrap_or_default();
        let open = producers.iter().filter(|(_, producer)| producer.txn_first_offset.is_some());
        let all_epochs = segments
            .iter()
            .chain(damaged)
            .chain(&left_out)
            .flat_map(|segment| &segment.leader_epochs)
            .map(|(epoch, _)| *epoch);
        Self {
            start,
            end,
            holes,
            missing_start: log_start..first_stored,
            segments_before_gap,
            segments_before_start,
            epoch_max: all_epochs.chain(epochs.latest().map(|latest| latest.epoch)).max().unwrap_or_default(),
            producer_id_max: producers.iter().map(|(id, _)| id.0).max().unwrap_or(0),
            open_transactions: open
                .map(|(id, producer)| (*id, producer.epoch, producer.coordinator_epoch.max(0)))
                .collect(),
            segments,
            epochs,
            producer_snapshot,
        }
    }
}

/// Walks back from the end of `offsets` through the segments that agree with `epochs`, and extends the one before each hole
/// over it. Returns the first offset that it has reached, and the holes.
fn close_holes(
    segments: &mut [SegmentMetadata],
    epochs: &Epochs,
    offsets: Range<Offset>,
) -> (Offset, Vec<Range<Offset>>) {
    let agrees =
        |segment: &SegmentMetadata, at| epochs.epoch_at(at).is_none_or(|epoch| epoch_at(segment, at) == Some(epoch));
    let (mut covered_from, mut holes) = (offsets.end, Vec::new());
    loop {
        for segment in segments.iter().rev() {
            let before = covered_from.plus(-1);
            if (segment.segment.start_offset..=segment.end_offset).contains(&before) && agrees(segment, before) {
                covered_from = segment.segment.start_offset;
            }
        }
        let earlier = segments
            .iter_mut()
            .filter(|it| (offsets.start..covered_from).contains(&it.end_offset) && agrees(it, it.end_offset));
        let Some(segment) = earlier.max_by_key(|segment| segment.end_offset) else { return (covered_from, holes) };
        let hole = segment.end_offset.plus(1)..covered_from;
        let later_epochs = epochs.entries().iter().filter(|entry| hole.contains(&entry.start));
        segment.leader_epochs.extend(later_epochs.map(|entry| (entry.epoch, entry.start)));
        (segment.end_offset, covered_from) = (covered_from.plus(-1), segment.segment.start_offset);
        holes.insert(0, hole);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::{BrokerId, TimestampMs, TopicIdPartition, Uuid};
    use corelog_remote_storage::RemoteSegment;

    fn segment(start: i64, end: i64, epoch: i32) -> SegmentMetadata {
        let partition = TopicIdPartition { topic_id: Uuid::ONE, partition: 0 };
        let (start_offset, id) = (Offset(start), Uuid([start as u8; 16]));
        SegmentMetadata {
            segment: RemoteSegment { topic: "t".into(), partition, id, start_offset, custom_metadata: None },
            end_offset: Offset(end),
            max_timestamp: TimestampMs(0),
            broker_id: BrokerId(1),
            event_timestamp: TimestampMs(0),
            leader_epochs: vec![(LeaderEpoch(epoch), start_offset)],
            size_bytes: 1,
            txn_index_empty: true,
        }
    }

    fn log(segments: &[(i64, i64, i32)], damaged: &[SegmentMetadata], history: &str, log_start: i64) -> RemoteLog {
        let segments = segments.iter().map(|(start, end, epoch)| segment(*start, *end, *epoch)).collect();
        let indexes = LastIndexes::decode(history.as_bytes(), &snapshot::encode(&Default::default())).unwrap();
        RemoteLog::new(
            segments,
            Some(indexes),
            damaged,
            CatalogStart { offset: Offset(log_start), is_chosen: false, is_known: false },
        )
    }

    fn restored(segments: &[(i64, i64, i32)], history: &str, log_start: i64) -> (i64, i64, usize) {
        let log = log(segments, &[], history, log_start);
        assert_eq!(log.holes, []);
        (log.start.0, log.end.0, log.segments_before_gap)
    }

    #[test]
    fn overlapping_segments_join_and_deleted_records_stay_deleted() {
        let segments = [(0, 9, 0), (5, 19, 0), (20, 29, 0)];
        assert_eq!(restored(&segments, "0\n1\n0 0\n", 0), (0, 30, 0));
        assert_eq!(restored(&segments, "0\n1\n0 0\n", 12), (12, 30, 0));
        assert_eq!(restored(&segments, "0\n1\n0 7\n", 0), (7, 30, 0));
        assert_eq!(restored(&segments, "0\n1\n0 0\n", 45), (45, 45, 0));
    }

    #[test]
    fn a_missing_or_damaged_segment_costs_only_its_own_offsets() {
        let log = log(&[(0, 9, 0), (20, 29, 2), (30, 39, 2)], &[segment(40, 49, 3)], "0\n3\n0 0\n1 12\n2 17\n", 0);
        assert_eq!((log.start.0, log.end.0, log.epoch_max.0), (0, 50, 3));
        assert_eq!(log.holes, [Offset(10)..Offset(20), Offset(40)..Offset(50)]);
        assert_eq!(Vec::from_iter(log.segments.iter().map(|it| it.end_offset.0)), [19, 29, 49]);
        assert_eq!(epoch_at(&log.segments[0], Offset(15)), Some(LeaderEpoch(1)));
    }

    #[test]
    fn a_segment_of_an_abandoned_history_does_not_close_a_hole() {
        assert_eq!(restored(&[(0, 14, 0), (20, 29, 1)], "0\n2\n0 0\n1 10\n", 0), (20, 30, 1));
    }

    #[test]
    fn the_newest_epoch_wins_after_an_unclean_election() {
        assert_eq!(restored(&[(0, 9, 0), (10, 49, 0), (15, 24, 1)], "0\n2\n0 0\n1 15\n", 0), (0, 25, 0));
    }
}
