//! A partition with two replicas, in both roles.

use super::*;
use crate::partition::{FollowerError, LeaderOffsets};
use bytes::Bytes;
use corelog_base::{ProducerEpoch, ProducerId};
use corelog_log::gaps::Compaction;
use corelog_log::removal::{Cause, Disposal};
use corelog_log::test_support::idempotent;
use corelog_log::{AppendOrigin, EpochEnd, Truncation};
use corelog_protocol::messages::PartitionChangeRecord;
use corelog_record::control::EndTxnMarker;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::time::Duration;

fn elect(partition: &Partition, leader: i32, leader_epoch: i32) {
    let (replicas, isr, partition_epoch) = (vec![1, 2], vec![1, 2], leader_epoch);
    let record = PartitionRecord { replicas, isr, leader, leader_epoch, partition_epoch, ..Default::default() };
    partition.apply(Arc::new(PartitionRegistration::of(&record)), NODE, now().mono);
}

/// Runs `test` on an empty follower in leader epoch 5.
fn with_follower(flush_messages: i64, test: impl AsyncFnOnce(Rc<Partition>)) {
    block_on_test(async {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path(), flush_messages);
        elect(&partition, 2, 5);
        test(partition).await;
    });
}

/// A batch of one record for each offset and leader epoch.
fn batches(of: &[(i64, i32)]) -> Bytes {
    let batch = |&(offset, epoch)| {
        let mut batch = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(epoch));
        batch.append(now().wall, None, Some(b"value"), &[]);
        batch.build()
    };
    of.iter().flat_map(batch).collect()
}

async fn replicate(partition: &Rc<Partition>, records: Bytes, high_watermark: i64) -> Result<usize, FollowerError> {
    let leader = LeaderOffsets { high_watermark: Offset(high_watermark), log_start: Offset(0), compaction: None };
    let appended = partition.append_fetched(&records, leader, now());
    partition.clone().write_accepted().await.unwrap();
    appended
}

#[test]
fn a_follower_confirms_only_what_is_flushed_where_the_topic_asks_for_that() {
    with_follower(1, async |follower| {
        replicate(&follower, batches(&[(0, 5)]), 9).await.unwrap();
        assert_eq!((follower.fetch_position(), follower.high_watermark()), (None, Offset(0)));
        follower.clone().flush_written(|| {}).await.unwrap();
        assert_eq!((follower.fetch_position().unwrap().offset, follower.high_watermark()), (Offset(1), Offset(1)));
    });
}

#[test]
fn a_follower_serves_consumers_before_its_new_leader_answers_unless_an_election_was_unclean() {
    let refused = Err(ErrorCode::NotLeaderOrFollower);
    for (clean_since, isr, expected) in [(5, vec![1, 2], Ok(())), (6, vec![1, 2], refused), (5, vec![2], refused)] {
        with_follower(i64::MAX, async |follower| {
            replicate(&follower, batches(&[(0, 5)]), 1).await.unwrap();
            let record = PartitionRecord {
                replicas: vec![1, 2],
                isr,
                leader: 2,
                leader_epoch: 6,
                partition_epoch: 6,
                ..Default::default()
            };
            let mut registration = PartitionRegistration::of(&record);
            registration.clean_since.0 = LeaderEpoch(clean_since);
            follower.apply(Arc::new(registration), NODE, now().mono);
            assert_eq!(follower.state.borrow().check_reader(LeaderEpoch(6), true), expected);
        });
    }
}

#[test]
fn batches_that_are_cut_off_or_of_a_later_leader_are_left_out() {
    with_follower(i64::MAX, async |follower| {
        let first = batches(&[(0, 5)]);
        for len in 0..first.len() {
            assert_eq!(replicate(&follower, first.slice(..len), 0).await.unwrap(), 0);
        }
        assert_eq!(replicate(&follower, batches(&[(0, 5), (1, 6)]), 0).await.unwrap(), first.len());
    });
}

#[test]
fn a_damaged_batch_is_never_appended() {
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    with_follower(i64::MAX, async |follower| {
        for _ in 0..2_000 {
            let mut bytes = batches(&[(0, 5)]).to_vec();
            // The checksum covers neither the base offset nor the leader epoch.
            let at = [random.random_range(8..12), random.random_range(16..bytes.len())][random.random_range(0..2)];
            bytes[at] ^= random.random_range(1..=255u8);
            let _ = replicate(&follower, bytes.into(), 0).await;
            assert_eq!(follower.end_offset(), Offset(0), "byte {at}");
        }
    });
}

#[test]
fn messages_of_format_0_are_replicated() {
    let body = [0, 0, 255, 255, 255, 255, 0, 0, 0, 1, b'v'];
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    let message = [&0i64.to_be_bytes()[..], &15i32.to_be_bytes(), &crc.sum().to_be_bytes(), &body].concat();
    let records = [&message[..], &batches(&[(1, 5)])].concat();
    with_follower(i64::MAX, async |follower| {
        replicate(&follower, records.clone().into(), 2).await.unwrap();
        assert_eq!(follower.high_watermark(), Offset(2));
        assert!(std::fs::read(follower.file_of(Offset(0))).unwrap().starts_with(&records));
    });
}

#[test]
fn gaps_of_compaction_do_not_stay_in_the_active_segment() {
    with_follower(i64::MAX, async |follower| {
        replicate(&follower, batches(&[(0, 5), (7, 5)]), 9).await.unwrap();
        replicate(&follower, batches(&[(8, 5)]), 9).await.unwrap();
        replicate(&follower, batches(&[(9, 5)]), 9).await.unwrap();
        assert_eq!(follower.with_log(|log| (log.segment_count(), log.active_base())), (2, Offset(9)));
    });
}

#[test]
fn an_election_waits_for_the_truncation_under_way() {
    with_follower(i64::MAX, async |follower| {
        replicate(&follower, batches(&[(0, 1), (1, 3), (2, 3)]), 0).await.unwrap();
        let truncation = follower.divergence(EpochEnd { epoch: LeaderEpoch(2), end_offset: Offset(2) });
        assert_eq!(truncation, Truncation::To(Offset(1)), "the leader never had epoch 3");
        follower.begin_truncation();
        elect(&follower, 1, 6);
        follower.truncate(truncation, Disposal::Keep(Cause::Truncation)).await.unwrap();
        assert_eq!((follower.leads(), follower.fetch_position()), (None, None));
        follower.apply(follower.end_truncation().unwrap(), NODE, now().mono);
        assert_eq!(follower.with_isr(|isr| isr.epoch_start()), Some(Offset(1)));
    });
}

#[test]
fn records_above_the_high_watermark_are_deleted_only_after_clean_elections() {
    for (leader_recovery_state, is_kept) in [(0, false), (1, true)] {
        with_follower(i64::MAX, async |follower| {
            replicate(&follower, batches(&[(0, 5), (1, 5)]), 1).await.unwrap();
            let change =
                PartitionChangeRecord { leader: 2, isr: Some(vec![2]), leader_recovery_state, ..Default::default() };
            let registration = Arc::new(follower.state.borrow().registration().unwrap().merged(&change));
            follower.apply(registration.clone(), NODE, now().mono);
            assert_eq!(follower.disposal_for(&Truncation::To(Offset(1))) == Disposal::Keep(Cause::Truncation), is_kept);
            assert_eq!(follower.may_have_only_copy(registration.clean_since), is_kept);
            replicate(&follower, Bytes::new(), 2).await.unwrap();
            assert!(!follower.may_have_only_copy(registration.clean_since), "the leader has found no divergence");
        });
    }
}

#[test]
fn an_epoch_in_which_nothing_was_written_leaves_no_trace() {
    with_follower(i64::MAX, async |follower| {
        replicate(&follower, batches(&[(0, 5)]), 0).await.unwrap();
        elect(&follower, 1, 6);
        elect(&follower, 2, 7);
        replicate(&follower, batches(&[(1, 5)]), 0).await.unwrap();
        assert_eq!(follower.with_log(|log| log.epochs().encode()), "0\n1\n5 0\n");
    });
}

#[test]
fn a_transaction_is_forgotten_once_its_marker_is_committed() {
    block_on_test(async {
        let dir = tempfile::tempdir().unwrap();
        let (partition, id, epoch) = (partition(dir.path(), i64::MAX), ProducerId(1), ProducerEpoch(0));
        let mut data = BatchBuilder::new(Offset(0)).producer(id, epoch, 0).transactional();
        data.append(now().wall, None, Some(b"value"), &[]);
        let marker = BatchBuilder::marker(id, epoch, EndTxnMarker { commit: true, coordinator_epoch: 0 }, now().wall);
        for batch in [data, marker] {
            let terms = (AppendOrigin::Coordinator, Verification::Off);
            assert!(partition.append_internal(batch.build(), terms, Instant(u64::MAX), now()).is_accepted());
        }
        let remembered = || partition.with_log(|log| log.first_unstable_offset(Offset(0)));
        assert_eq!(remembered(), Some(Offset(0)));
        partition.clone().write_accepted().await.unwrap();
        assert_eq!(remembered(), None);
    });
}

#[test]
fn a_new_leader_waits_briefly_for_the_first_batch_of_an_unknown_producer() {
    with_follower(i64::MAX, async |partition| {
        replicate(&partition, idempotent(7, 0, 0, 1), 1).await.unwrap();
        elect(&partition, 1, 6);
        for (producer, sequence, after_ms, waits) in
            [(8, 1, 0, true), (8, 0, 0, false), (7, 1, 0, false), (8, 1, 2_000, false)]
        {
            let batch = idempotent(producer, 0, sequence, 1);
            assert_eq!(partition.may_overtake_first_batch(&batch, now().mono.plus_ms(after_ms)), waits);
        }
    });
}

#[test]
fn uncommitted_records_before_a_gap_stay_and_are_reported_if_the_leader_cannot_confirm_them() {
    for (copied_before, may_differ) in [(2, false), (5, true)] {
        with_follower(i64::MAX, async |follower| {
            replicate(&follower, batches(&[(0, 1), (1, 1)]), 1).await.unwrap();
            elect(&follower, 2, 6);
            let compaction =
                Compaction { started_before: Offset(5), copied_before: Offset(copied_before), ..Default::default() };
            let leader =
                LeaderOffsets { high_watermark: Offset(9), log_start: Offset(0), compaction: Some(compaction) };
            let fetch = || follower.append_fetched(&batches(&[(5, 6)]), leader, now());
            let Err(FollowerError::UnrecordedGap(gap)) = fetch() else { panic!("the gap was not reported") };
            follower.update_gaps(|gaps| gaps.note_fetch(&gap)).await.unwrap();
            assert_eq!((fetch().is_ok(), follower.with_log(|log| log.gaps().may_differ)), (true, may_differ));
        });
    }
}

#[test]
fn a_log_that_diverges_below_the_leaders_start_offset_starts_again() {
    with_follower(i64::MAX, async |follower| {
        replicate(&follower, batches(&[(0, 1), (1, 1)]), 0).await.unwrap();
        let mut batch = BatchBuilder::new(Offset(1)).leader_epoch(LeaderEpoch(5));
        for _ in 0..2 {
            batch.append(now().wall, None, Some(b"value"), &[]);
        }
        let leader = LeaderOffsets { high_watermark: Offset(3), log_start: Offset(2), compaction: None };
        let appended = follower.append_fetched(&batch.build(), leader, now());
        assert!(matches!(appended, Err(FollowerError::StartsInsideBatch(Offset(1)))), "{appended:?}");
    });
}

#[test]
fn uncommitted_records_that_a_new_leader_has_deleted_are_not_taken_as_matching() {
    for (high_watermark, log_start, expected) in [(1, 2, Some(Offset(2))), (2, 2, None), (1, 1, None)] {
        with_follower(i64::MAX, async |follower| {
            replicate(&follower, batches(&[(0, 5), (1, 5)]), high_watermark).await.unwrap();
            elect(&follower, 2, 6);
            let leader = LeaderOffsets { high_watermark: Offset(2), log_start: Offset(log_start), compaction: None };
            let restart = match follower.append_fetched(&Bytes::new(), leader, now()) {
                Err(FollowerError::Truncate(Truncation::StartAt(offset))) => Some(offset),
                other => other.map(|_| None).unwrap(),
            };
            assert_eq!(restart, expected);
        });
    }
}

#[test]
fn a_follower_that_stays_behind_is_removed_although_the_partition_no_longer_changes() {
    with_follower(i64::MAX, async |partition| {
        elect(&partition, 1, 6);
        drop(produce(&partition, RequiredAcks::Leader));
        partition.clone().write_accepted().await.unwrap();
        let check = |second: i64| partition.check_readers(Duration::from_secs(30), now().mono.plus_ms(second * 1000));
        assert_eq!([1, 10, 20, 31].map(check), [false, false, false, true]);
    });
}

#[test]
fn a_follower_with_an_open_transaction_stops_where_a_marker_may_have_been_removed() {
    with_follower(i64::MAX, async |follower| {
        let open = BatchBuilder::new(Offset(1)).leader_epoch(LeaderEpoch(5));
        let mut open = open.producer(ProducerId(7), ProducerEpoch(0), 0).transactional();
        open.append(now().wall, None, Some(b"aborted"), &[]);
        replicate(&follower, batches(&[(0, 5)]), 2).await.unwrap();
        replicate(&follower, Bytes::from_iter(open.build()), 2).await.unwrap();
        let compaction = Compaction {
            started_before: Offset(8),
            finished_before: Offset(8),
            tombstones_removed_before: Offset(4),
            ..Default::default()
        };
        let leader = LeaderOffsets { high_watermark: Offset(9), log_start: Offset(0), compaction: Some(compaction) };
        let fetch = |offsets: &[_]| follower.append_fetched(&batches(offsets), leader, now());

        assert!(matches!(fetch(&[(2, 5), (8, 5)]), Err(FollowerError::MayMissMarker(_, None))));
        follower.update_gaps(|gaps| gaps.may_differ = true).await.unwrap();
        assert_eq!((fetch(&[(2, 5), (8, 5)]).is_ok(), follower.end_offset()), (true, Offset(3)));
        assert!(matches!(fetch(&[(8, 5)]), Err(FollowerError::MayMissMarker(_, Some(LeaderEpoch(5))))));
    });
}
