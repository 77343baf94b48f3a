//! Limits and atomicity. Replication, truncation and power cuts are tested in `raft::quorum`.

use super::*;
use crate::store::bootstrap_records;
use corelog_base::{Instant, Uuid};
use corelog_config::Config;
use corelog_protocol::messages::{NoOpRecord, PartitionRecord, TopicRecord};
use corelog_ring::runtime::block_on_test;
use tempfile::TempDir;

const NOW: Now = Now { mono: Instant(0), wall: TimestampMs(1_795_300_000_000) };

fn open() -> (TempDir, VoterLog) {
    let dir = tempfile::tempdir().unwrap();
    let config = StoreConfig::of(&Config::from_overrides(&[("log.dirs", dir.path().to_str().unwrap())]).unwrap());
    let mut log = VoterLog::open(config, NOW, None).unwrap();
    append(&mut log, bootstrap_records(&[])).unwrap();
    (dir, log)
}

fn append(log: &mut VoterLog, records: Vec<MetadataRecord>) -> Result<Offset, StoreError> {
    log.append(records, LeaderEpoch(1), NOW.wall)
}

fn topic() -> MetadataRecord {
    TopicRecord { name: "t".into(), topic_id: Uuid::LOST }.into()
}

#[test]
fn a_change_that_does_not_apply_leaves_nothing() {
    let (_dir, mut log) = open();
    let huge = PartitionRecord { topic_id: Uuid::LOST, isr: vec![0; batch::BATCH_BYTES_MAX / 4], ..Default::default() };
    for wrong in [EndTransactionRecord::default().into(), huge.into()] {
        assert!(append(&mut log, vec![topic(), wrong]).is_err());
        assert_eq!((log.end, log.latest_image().topic_count()), (Offset(1), 0));
    }
}

#[test]
fn a_follower_shows_a_change_of_several_batches_only_when_all_are_committed() {
    let ((_a, mut leader), (_b, mut follower)) = (open(), open());
    let mut records = vec![topic()];
    records.resize(batch::BATCH_RECORDS_MAX + 1, NoOpRecord::default().into());
    append(&mut leader, records).unwrap();
    for topics in [0, 1] {
        let Ok(LogRead::Cached(batch)) = leader.read(follower.end, 1) else { panic!("not in memory") };
        follower.append_batches(&batch).unwrap();
        assert_eq!(follower.commit(follower.end).unwrap().topic_count(), topics);
    }
    assert_eq!(follower.latest_image(), leader.latest_image());
}

#[test]
fn images_and_batches_in_memory_are_bounded() {
    let (_dir, mut log) = open();
    while log.cached_bytes < 2 * CACHED_BYTES_MAX {
        append(&mut log, vec![NoOpRecord::default().into(); 20]).unwrap();
    }
    assert_eq!(log.uncommitted.len(), UNCOMMITTED_IMAGES_MAX);
    let end = log.end;
    assert!(log.commit(end.plus(-1)).unwrap().offset() < end.plus(-1));
    assert_eq!(log.commit(end).unwrap().offset(), end.plus(-1));
    let mut job = log.begin_write(NOW).unwrap().unwrap();
    let result = block_on_test(job.run());
    log.complete_write(job, result).unwrap();
    assert!(log.cached_bytes <= CACHED_BYTES_MAX && !log.is_backlogged());
    assert!(matches!(log.read(Offset(1), 1), Ok(LogRead::Stored(_))));
    log.push(vec![0; UNWRITTEN_BYTES_MAX].into(), end.plus(1));
    assert!(log.is_backlogged());
}

#[test]
fn records_whose_epochs_retention_has_dropped_get_them_back_at_a_restart() {
    let (_dir, mut log) = open();
    (log.store.config.snapshot_after_bytes, log.store.config.retention_bytes) = (1, 1);
    for epoch in 2..5 {
        let end = log.append(vec![NoOpRecord::default().into()], LeaderEpoch(epoch), NOW.wall).unwrap();
        let mut job = log.begin_write(NOW).unwrap().unwrap();
        let result = block_on_test(job.run());
        log.complete_write(job, result).unwrap();
        block_on_test(log.flush_recovered()).unwrap();
        log.commit(end);
        let written = log.due_snapshot(NOW).unwrap().run();
        log.snapshot_ended(written, NOW).map(Shortening::run).transpose().unwrap();
    }
    assert!(log.start().end_offset > Offset::ZERO);
    let config = log.store.config.clone();
    log.close().unwrap();
    let log = VoterLog::open(config, NOW, None).unwrap();
    assert_eq!(log.start().end_offset, Offset::ZERO);
    let ends = Vec::from_iter(log.epoch_ends().iter().map(|end| (end.epoch.0, end.offset.0)));
    assert_eq!(ends, [(1, 1), (2, 2), (3, 3), (4, 4)]);
}
