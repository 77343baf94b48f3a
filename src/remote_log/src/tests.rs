//! The index against Kafka's records, and lookups and retention over segments that overlap or diverge.

use crate::SegmentState::*;
use crate::*;
use corelog_base::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_log::format::epochs::Epochs;
use corelog_record::BatchBuilder;
use corelog_remote_storage::{RemoteSegment, SegmentMetadata};
use rand::{RngExt, SeedableRng};

const ID: TopicIdPartition = TopicIdPartition { topic_id: Uuid([7; 16]), partition: 0 };
const SOURCE: TopicIdPartition = TopicIdPartition { topic_id: Uuid([9; 16]), partition: 0 };

/// The partition of the metadata topic and the value of each record.
fn kafkas_records() -> Vec<(i32, Vec<u8>)> {
    let rows = include_str!("../../../tests/vectors/remote_log_metadata.txt").lines().skip(1);
    let bytes =
        |hex: &str| (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
    rows.map(|row| row.split_once(' ').unwrap())
        .map(|(partition, hex)| (partition.parse().unwrap(), bytes(hex)))
        .collect()
}

fn empty_index() -> RemoteIndex {
    let mut index = RemoteIndex::default();
    index.follow(SOURCE.topic_id, 1);
    index.update_position(SOURCE, |position| position.is_ready = true);
    index
}

fn push(index: &mut RemoteIndex, record: &MetadataRecord) {
    index.apply(SOURCE, index.positions()[0].next, record);
}

fn id_of(number: i64) -> Uuid {
    Uuid(i128::from(number).to_be_bytes())
}

/// 100 bytes, whose largest timestamp is its end offset. It starts where its first epoch does.
fn started(number: i64, epochs: &[(i32, i64)], end: i64) -> MetadataRecord {
    let start_offset = Offset(epochs[0].1);
    let metadata = SegmentMetadata {
        segment: RemoteSegment {
            topic: "t".into(),
            partition: ID,
            id: id_of(number),
            start_offset,
            custom_metadata: None,
        },
        end_offset: Offset(end - 1),
        max_timestamp: TimestampMs(end),
        broker_id: BrokerId(1),
        event_timestamp: TimestampMs(0),
        leader_epochs: epochs.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect(),
        size_bytes: 100,
        txn_index_empty: true,
    };
    MetadataRecord::Segment(metadata, CopyStarted)
}

fn update(number: i64, state: SegmentState) -> MetadataRecord {
    MetadataRecord::Update { partition: ID, id: id_of(number), state, custom_metadata: None }
}

/// Finished segments, numbered from 0.
fn index_of(segments: &[(&[(i32, i64)], i64)]) -> RemoteIndex {
    let mut index = empty_index();
    for (number, (epochs, end)) in (0..).zip(segments) {
        push(&mut index, &started(number, epochs, *end));
        push(&mut index, &update(number, CopyFinished));
    }
    index
}

fn history(entries: &[(i32, i64)]) -> Epochs {
    let mut epochs = Epochs::default();
    entries.iter().for_each(|&(epoch, start)| _ = epochs.note(LeaderEpoch(epoch), Offset(start)));
    epochs
}

fn lineage<'a>(index: &'a RemoteIndex, epochs: &'a Epochs) -> Lineage<'a> {
    Lineage { segments: index.segments(ID).unwrap(), epochs }
}

fn deletable(index: &RemoteIndex, epochs: &Epochs, log_start: i64) -> Vec<Uuid> {
    lineage(index, epochs).deletable(Offset(log_start)).map(|segment| segment.id).collect()
}

#[test]
fn kafkas_records_are_written_again_byte_for_byte_to_the_same_partition() {
    let mut segments = Vec::new();
    for (source, value) in kafkas_records() {
        let (partition, encoded) = match MetadataRecord::decode(&value).unwrap() {
            MetadataRecord::Segment(metadata, _) => {
                segments.push(metadata.segment.clone());
                (metadata.segment.partition, encode_segment(&metadata))
            }
            MetadataRecord::Update { partition, id, state, custom_metadata } => {
                let segment = segments.iter().find(|segment| segment.id == id).unwrap().clone();
                let at = 3 + 1 + segment.topic.len() + 16 + 4 + 1 + 16 + 1 + 4;
                let time = TimestampMs(i64::from_be_bytes(value[at..at + 8].try_into().unwrap()));
                (partition, encode_update(&RemoteSegment { custom_metadata, ..segment }, state, BrokerId(1), time))
            }
        };
        assert_eq!((metadata_partition(partition, 7), &encoded.unwrap()[..]), (source, &value[..]));
    }
    assert_eq!(segments.len(), 11);
}

#[test]
fn damaged_records_and_snapshots_cause_no_panic() {
    let seed = corelog_base::test_support::seed();
    let mut random = rand::rngs::StdRng::seed_from_u64(seed);
    let (records, mut index, epochs) = (kafkas_records(), empty_index(), history(&[(0, 0), (2, 120)]));
    for _ in 0..3000 {
        let mut value = records[random.random_range(0..records.len())].1.clone();
        let at = random.random_range(0..value.len());
        if random.random_bool(0.2) {
            value.truncate(at)
        } else {
            value[at] = random.random()
        }
        MetadataRecord::decode(&value).iter().for_each(|record| push(&mut index, record));
    }
    let topics = std::iter::successors(index.topic_after(None), |topic| index.topic_after(Some(*topic)));
    let known = Vec::from_iter(topics.flat_map(|topic| index.partitions_of(topic)).filter_map(|id| index.segments(id)));
    assert_eq!(known.iter().map(|segments| segments.iter().len()).sum::<usize>(), index.segment_count());
    for segments in known {
        let lineage = Lineage { segments, epochs: &epochs };
        let limits = RetentionLimits { oldest_kept: None, bytes_max: Some(1), bytes: 1000 };
        assert!(lineage.retained_from(Offset(0), limits) >= Offset(0) && lineage.covered_end(Offset(5)) >= Offset(5));
        assert!(lineage.deletable(Offset(9)).count() <= segments.iter().len());
    }
    let snapshot = index.encode();
    for _ in 0..100 {
        let mut damaged = snapshot.clone();
        damaged[random.random_range(0..snapshot.len())] ^= 1 << random.random_range(0..8);
        assert_eq!(RemoteIndex::decode(&damaged), Err(SnapshotError::Corrupt));
        // With a checksum that fits, the parser itself is tried.
        damaged.truncate(random.random_range(0..snapshot.len() - 4));
        damaged.extend(crc32c::crc32c(&damaged).to_be_bytes());
        drop(RemoteIndex::decode(&damaged));
    }
}

#[test]
fn unknown_records_are_skipped_and_a_corrupt_batch_is_an_error() {
    let (mut batch, known) = (BatchBuilder::new(Offset(10)), kafkas_records().remove(0).1);
    for value in [None, Some(&[1, 9, 0, 0][..]), Some(&known[..])] {
        batch.append(TimestampMs(0), Some(b"a key of a later Kafka"), value, &[]);
    }
    let mut bytes = batch.build().to_vec();
    let (records, next) = decode_batches(bytes.clone().into()).unwrap();
    assert_eq!((records.len(), records[0].0, next), (1, Offset(12), Offset(13)));
    bytes[70] ^= 1;
    assert!(decode_batches(bytes.into()).is_err());
}

#[test]
fn a_snapshot_restores_the_index_but_not_its_readiness() {
    let mut index = empty_index();
    kafkas_records().iter().for_each(|(_, value)| push(&mut index, &MetadataRecord::decode(value).unwrap()));
    let mut restored = RemoteIndex::decode(&index.encode()).unwrap();
    assert!(restored.segments(ID).is_none());
    restored.update_position(SOURCE, |position| position.is_ready = true);
    assert_eq!((restored.segment_count(), restored.encode()), (10, index.encode()));
    assert_eq!(size_of::<Segment>(), 64);
}

#[test]
fn only_kafkas_steps_between_states_count_and_no_record_counts_twice() {
    let mut index = index_of(&[(&[(0, 0)], 10)]);
    let state = |index: &RemoteIndex| index.segments(ID).unwrap().get(id_of(0)).map(|segment| segment.state);
    for ignored in
        [started(0, &[(0, 0)], 10), update(0, CopyStarted), update(0, DeleteFinished), update(5, DeleteStarted)]
    {
        push(&mut index, &ignored);
    }
    index.apply(SOURCE, Offset(1), &update(0, DeleteStarted));
    assert_eq!((state(&index), index.segment_count()), (Some(CopyFinished), 1));
    push(&mut index, &update(0, DeleteStarted));
    push(&mut index, &update(0, CopyFinished));
    assert_eq!(state(&index), Some(DeleteStarted));
    push(&mut index, &update(0, DeleteFinished));
    assert_eq!((index.segment_count(), index.partitions_of(ID.topic_id).count()), (0, 0));
}

#[test]
fn a_segment_serves_only_the_offsets_on_whose_epoch_it_agrees_with_the_replica() {
    let index = index_of(&[(&[(0, 0)], 100), (&[(0, 100)], 200), (&[(0, 120), (3, 150)], 180)]);
    let (former, unclean) = (history(&[(0, 0)]), history(&[(0, 0), (3, 150)]));
    let found = |epochs, offset| lineage(&index, epochs).find(Offset(offset)).map(|span| (span.segment.id, span.end.0));
    assert_eq!(found(&unclean, 110), Some((id_of(1), 150)));
    assert_eq!(found(&unclean, 150), Some((id_of(2), 180)));
    assert_eq!(found(&unclean, 180), None);
    assert_eq!(found(&former, 160), Some((id_of(1), 200)));
    assert_eq!(lineage(&index, &unclean).covered_end(Offset(0)), Offset(180));
    assert_eq!(
        lineage(&index, &unclean).first_since(TimestampMs(190), Offset(150), Offset(500)).map(|it| it.end),
        None
    );
}

#[test]
fn lost_epochs_are_found_in_the_segments_and_cost_none_of_them() {
    let index = index_of(&[(&[(0, 0)], 50), (&[(0, 50), (2, 70)], 100), (&[(0, 50)], 100), (&[(2, 100)], 150)]);
    let rebuilt = history(&[(4, 150)]);
    let missing = lineage(&index, &rebuilt).missing_epochs(Offset(0), Offset(200));
    assert_eq!(missing, history(&[(0, 0), (2, 70)]).entries());
    assert_eq!(lineage(&index, &rebuilt).first_existing(Offset(0), Offset(150)), Offset(0));
    assert_eq!(deletable(&index, &rebuilt, 0), []);
}

#[test]
fn retention_takes_whole_segments_from_the_start_and_stops_at_a_gap() {
    let index = index_of(&[(&[(0, 0)], 10), (&[(0, 10)], 20), (&[(0, 20)], 30), (&[(0, 40)], 50)]);
    let epochs = history(&[(0, 0)]);
    let start = |log_start, oldest_kept: Option<i64>, bytes_max| {
        let bytes = lineage(&index, &epochs).summarize(Offset(log_start), Offset(50), None).bytes + 50;
        let limits = RetentionLimits { oldest_kept: oldest_kept.map(TimestampMs), bytes_max, bytes };
        lineage(&index, &epochs).retained_from(Offset(log_start), limits).0
    };
    assert_eq!([start(0, None, None), start(0, Some(20), None), start(0, Some(99), None)], [0, 10, 30]);
    assert_eq!([start(0, None, Some(351)), start(0, None, Some(350)), start(10, None, Some(350))], [0, 10, 10]);
    assert_eq!(deletable(&index, &epochs, 25), [id_of(0), id_of(1)]);
    assert_eq!(lineage(&index, &epochs).first_gap(Offset(5), Offset(50)), Some(Offset(30)..Offset(40)));
    assert_eq!(lineage(&index, &epochs).first_gap(Offset(5), Offset(30)), None);
}

#[test]
fn a_log_start_offset_is_raised_over_missing_segments_only_with_evidence_of_their_deletion() {
    let (mut index, epochs) = (index_of(&[(&[(0, 0)], 10)]), history(&[(0, 0)]));
    let first = |index: &RemoteIndex, epochs: &Epochs| lineage(index, epochs).first_existing(Offset(0), Offset(30)).0;
    assert_eq!((first(&empty_index(), &epochs), first(&empty_index(), &history(&[(0, 20)]))), (0, 20));
    push(&mut index, &update(0, DeleteStarted));
    push(&mut index, &update(0, DeleteFinished));
    let mut restored = RemoteIndex::decode(&index.encode()).unwrap();
    restored.update_position(SOURCE, |position| position.is_ready = true);
    assert_eq!(first(&restored, &epochs), 10);
    restored.forget_deleted(|_| false);
    assert_eq!(first(&restored, &epochs), 0);
}

#[test]
fn an_unfinished_upload_is_deleted_only_when_other_segments_hold_its_offsets() {
    let (mut index, epochs) = (index_of(&[(&[(0, 0)], 10)]), history(&[(0, 0)]));
    for record in [started(1, &[(0, 10)], 30), started(2, &[(0, 10)], 20), update(2, CopyFinished)] {
        push(&mut index, &record);
    }
    assert_eq!(deletable(&index, &epochs, 0), []);
    push(&mut index, &started(3, &[(0, 20)], 35));
    push(&mut index, &update(3, CopyFinished));
    assert_eq!(deletable(&index, &epochs, 0), [id_of(1)]);
}

#[test]
fn a_summary_is_kept_until_a_segment_an_epoch_or_a_start_changes() {
    let (mut index, epochs) = (index_of(&[(&[(0, 0)], 10), (&[(0, 10)], 20)]), history(&[(0, 0)]));
    let mut marked = lineage(&index, &epochs).summarize(Offset(0), Offset(20), None);
    marked.bytes = 7;
    let again = |index: &RemoteIndex, epochs: &Epochs, start, local_start| {
        let summary = lineage(index, epochs).summarize(Offset(start), Offset(local_start), Some(marked.clone()));
        (summary.bytes, summary.first_gap.map(|gap| gap.start.0))
    };
    assert_eq!(again(&index, &epochs, 0, 20), (7, None));
    assert_eq!(again(&index, &epochs, 10, 20), (100, None));
    assert_eq!(again(&index, &epochs, 0, 25), (200, Some(20)));
    assert_eq!(again(&index, &history(&[(0, 0), (1, 10)]), 0, 20), (100, Some(10)));
    push(&mut index, &update(0, DeleteStarted));
    assert_eq!(again(&index, &epochs, 0, 20), (100, Some(0)));
}

#[test]
fn the_memory_of_a_partition_follows_its_segments() {
    let mut index = empty_index();
    let room = |index: &RemoteIndex| index.segments(ID).unwrap().segments.capacity();
    (0..1025).for_each(|number| push(&mut index, &started(number, &[(0, number)], number + 1)));
    assert!(room(&index) < 1200, "{}", room(&index));
    for number in 0..1000 {
        [DeleteStarted, DeleteFinished].into_iter().for_each(|state| push(&mut index, &update(number, state)));
    }
    assert!(room(&index) <= 51, "{}", room(&index));
}

#[test]
fn an_unreadable_segment_is_replaced_only_by_one_of_the_same_history() {
    let (index, epochs) = (index_of(&[(&[(1, 0)], 20), (&[(0, 0)], 30), (&[(1, 5)], 15)]), history(&[(1, 0)]));
    let lineage = lineage(&index, &epochs);
    for (failed, expected) in [(&[][..], 2), (&[2], 0), (&[2, 0], 2), (&[0, 2], 0)] {
        let span =
            lineage.avoiding(lineage.find(Offset(7)).unwrap(), &Vec::from_iter(failed.iter().copied().map(id_of)));
        assert_eq!((span.segment.id, span.from), (id_of(expected), Offset(7)));
    }
}

#[test]
fn an_unreadable_segment_is_uploaded_again_a_few_times_and_counts_once() {
    let (mut index, epochs) = (index_of(&[(&[(0, 0)], 10), (&[(0, 10)], 20), (&[(0, 20)], 30)]), history(&[(0, 0)]));
    let end = |index: &RemoteIndex, failed: &[Uuid]| {
        lineage(index, &epochs).readable_chain(Offset::ZERO, failed).last().map(|span| span.end.0)
    };
    let mut failed = vec![id_of(1)];
    for copy in 3..6 {
        assert_eq!(end(&index, &failed), Some(10));
        push(&mut index, &started(copy, &[(0, 10)], 20));
        push(&mut index, &update(copy, CopyFinished));
        assert_eq!(end(&index, &failed), Some(30));
        failed.push(id_of(copy));
    }
    assert_eq!(end(&index, &failed), Some(30));
    assert_eq!(lineage(&index, &epochs).summarize(Offset::ZERO, Offset(30), None).bytes, 300);
}
