//! Decides which offsets of a partition come back. Pure.

use corelog_base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use corelog_log::format::epochs::Epochs;
use corelog_log::format::snapshot;
use corelog_remote_storage::SegmentMetadata;

/// The remote part of a restored log.
pub(super) struct RemoteLog {
    pub start: Offset,
    /// Exclusive.
    pub end: Offset,
    /// By start offset.
    pub segments: Vec<SegmentMetadata>,
    /// Segments before a missing one. The new cluster does not learn of them, so it does not delete them.
    pub segments_before_gap: usize,
    pub epochs: Epochs,
    /// The highest epoch in any segment.
    pub epoch_max: LeaderEpoch,
    pub producer_snapshot: Vec<u8>,
    pub producer_id_max: i64,
    /// Their markers were never uploaded, so their outcome is unknown. Each has its coordinator epoch.
    pub open_transactions: Vec<(ProducerId, ProducerEpoch, i32)>,
}

/// The segment with which the log ends. After an unclean election that is not the one with the highest offset.
pub(super) fn last_segment(segments: &[SegmentMetadata]) -> Option<&SegmentMetadata> {
    segments
        .iter()
        .max_by_key(|segment| (epoch_at(segment, segment.end_offset), segment.end_offset, segment.segment.id))
}

fn epoch_at(segment: &SegmentMetadata, offset: Offset) -> Option<LeaderEpoch> {
    segment.leader_epochs.iter().rev().find(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
}

impl RemoteLog {
    /// `history` and `producer_snapshot` are the indexes of the [`last_segment`]. `log_start` is from the catalog.
    pub fn new(
        mut segments: Vec<SegmentMetadata>,
        history: &[u8],
        producer_snapshot: Vec<u8>,
        log_start: Offset,
    ) -> Result<Self, String> {
        let last = last_segment(&segments).ok_or("a partition has no segments")?;
        let damaged = |what: &str| format!("The {what} of {} cannot be read", last.segment);
        let end = last.end_offset.plus(1);
        let mut epochs = Epochs::decode(&String::from_utf8_lossy(history)).ok_or_else(|| damaged("epoch history"))?;
        epochs.truncate_from_end(end);
        let producers = snapshot::entries(&producer_snapshot).ok_or_else(|| damaged("producer snapshot"))?;
        // The history begins at the log start of its time, and the catalog may be older or newer.
        let log_start = log_start.max(epochs.entries().first().map_or(Offset::ZERO, |first| first.start));

        segments.sort_by_key(|segment| (segment.segment.start_offset, segment.end_offset, segment.segment.id));
        let mut covered_from = end;
        for segment in segments.iter().rev() {
            let before = covered_from.plus(-1);
            let agrees = epochs.epoch_at(before).is_none_or(|epoch| epoch_at(segment, before) == Some(epoch));
            if agrees && (segment.segment.start_offset..=segment.end_offset).contains(&before) {
                covered_from = segment.segment.start_offset;
            }
        }
        let start = covered_from.max(log_start).min(end);
        let count = segments.len();
        segments.retain(|segment| segment.end_offset >= covered_from || segment.end_offset < log_start);
        epochs.truncate_from_start(start);
        let open = producers.iter().filter(|(_, producer)| producer.txn_first_offset.is_some());
        let all_epochs = segments.iter().flat_map(|segment| &segment.leader_epochs).map(|(epoch, _)| *epoch);
        Ok(Self {
            start,
            end,
            segments_before_gap: count - segments.len(),
            epoch_max: all_epochs.chain(epochs.latest().map(|latest| latest.epoch)).max().unwrap_or_default(),
            producer_id_max: producers.iter().map(|(id, _)| id.0).max().unwrap_or(0),
            open_transactions: open
                .map(|(id, producer)| (*id, producer.epoch, producer.coordinator_epoch.max(0)))
                .collect(),
            segments,
            epochs,
            producer_snapshot,
        })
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

    fn restored(segments: &[(i64, i64, i32)], history: &str, log_start: i64) -> (i64, i64, usize) {
        let segments = segments.iter().map(|(start, end, epoch)| segment(*start, *end, *epoch)).collect();
        let log =
            RemoteLog::new(segments, history.as_bytes(), snapshot::encode(&Default::default()), Offset(log_start));
        log.map(|log| (log.start.0, log.end.0, log.segments_before_gap)).unwrap()
    }

    #[test]
    fn overlapping_segments_join_and_deleted_records_stay_deleted() {
        let segments = [(0, 9, 0), (5, 19, 0), (20, 29, 0)];
        assert_eq!(restored(&segments, "0\n1\n0 0\n", 0), (0, 30, 0));
        assert_eq!(restored(&segments, "0\n1\n0 0\n", 12), (12, 30, 0));
        assert_eq!(restored(&segments, "0\n1\n0 7\n", 0), (7, 30, 0));
        assert_eq!(restored(&segments, "0\n1\n0 0\n", 45), (30, 30, 0));
    }

    #[test]
    fn the_log_starts_after_a_missing_segment() {
        assert_eq!(restored(&[(0, 9, 0), (20, 29, 0), (30, 39, 0)], "0\n1\n0 0\n", 0), (20, 40, 1));
    }

    #[test]
    fn the_newest_epoch_wins_after_an_unclean_election() {
        assert_eq!(restored(&[(0, 9, 0), (10, 49, 0), (15, 24, 1)], "0\n2\n0 0\n1 15\n", 0), (0, 25, 0));
    }
}
