use super::*;
use crate::MetadataDelta;
use corelog_base::{Instant, TimestampMs, TopicIdPartition};
use corelog_config::Config;
use corelog_log::format::files::FileKind;
use corelog_protocol::messages::{ClearElrRecord, FeatureLevelRecord, NoOpRecord, PartitionRecord, TopicRecord};
use corelog_ring::runtime::block_on_test;
use tempfile::TempDir;

const NOW: Now = Now { mono: Instant(0), wall: TimestampMs(1_795_300_000_000) };

fn open(dir: &TempDir) -> ObservedLog {
    let config = StoreConfig::of(&Config::from_overrides(&[("log.dirs", dir.path().to_str().unwrap())]).unwrap());
    ObservedLog::open(StoreConfig { is_observer: true, ..config }, NOW, None).unwrap()
}

fn topic(name: &str) -> MetadataRecord {
    TopicRecord { name: name.into(), topic_id: Uuid([name.as_bytes()[0]; 16]) }.into()
}

fn encoded(offset: i64, epoch: i32, records: &[MetadataRecord]) -> Bytes {
    let stamp = batch::Stamp { base: Offset(offset), epoch: LeaderEpoch(epoch), now: NOW.wall };
    batch::encode(records, stamp, METADATA_VERSION_LATEST).unwrap().remove(0).1
}

/// The topics a and b in epoch 1, and c in epoch 2.
fn filled(dir: &TempDir, high_watermark: i64) -> ObservedLog {
    let batches = [encoded(0, 1, &[topic("a")]), encoded(1, 1, &[topic("b")]), encoded(2, 2, &[topic("c")])];
    let mut log = open(dir);
    log.append(&batches.concat(), Offset(high_watermark)).unwrap();
    block_on_test(log.write(NOW)).unwrap();
    log
}

fn topics(log: &ObservedLog) -> Option<String> {
    Some(log.committed_image()?.topics().map(|topic| &*topic.name).collect())
}

fn end(offset: i64, epoch: i32) -> LogEnd {
    LogEnd { offset: Offset(offset), epoch: LeaderEpoch(epoch) }
}

#[test]
fn uncommitted_records_are_neither_applied_nor_stored_and_only_they_can_be_truncated() {
    let dir = TempDir::new().unwrap();
    let log = filled(&dir, 1);
    assert_eq!((topics(&log).unwrap().as_str(), log.end()), ("a", end(3, 2)));
    assert_eq!(peek(dir.path()).unwrap().unwrap().image().topic_count(), 1);
    let mut log = log.truncate(end(5, 1), NOW).unwrap();
    log.append(&encoded(2, 1, &[topic("d")]), Offset(9)).unwrap();
    assert_eq!(topics(&log).unwrap(), "abd");
    assert!(log.truncate(end(2, 1), NOW).err().unwrap().to_string().contains("committed up to offset 3"));
}

#[test]
fn a_log_found_at_start_is_not_trusted_until_the_leader_confirms_it() {
    let dir = TempDir::new().unwrap();
    filled(&dir, 3).close(LeaderEpoch(2)).unwrap();
    let mut log = open(&dir);
    log.append(&[], Offset(1)).unwrap();
    assert_eq!((topics(&log), log.end()), (None, end(3, 2)));
    let mut log = log.truncate(end(7, 1), NOW).unwrap();
    log.append(&[], Offset(7)).unwrap();
    assert_eq!((topics(&log).unwrap().as_str(), log.end()), ("ab", end(2, 1)));
}

#[test]
fn the_next_process_gives_up_committed_no_ops_but_no_other_change() {
    let dir = TempDir::new().unwrap();
    let mut log = filled(&dir, 3);
    log.due_marker().unwrap()().unwrap();
    log.append(&encoded(3, 2, &[NoOpRecord::default().into()]), Offset(4)).unwrap();
    block_on_test(log.write(NOW)).unwrap();
    assert!(log.due_marker().is_none());
    drop(log);
    let log = open(&dir);
    assert!(log.check_truncation(end(3, 2)).is_ok() && log.check_truncation(end(7, 1)).is_err());
}

#[test]
fn records_after_a_gap_are_dropped_on_disk_and_refused_from_the_leader() {
    let dir = TempDir::new().unwrap();
    let (log, later) = (filled(&dir, 1), encoded(5, 2, &[topic("x")]));
    std::fs::write(FileKind::Log.path(log.dir(), Offset(5)), &later).unwrap();
    drop(log);
    let mut log = open(&dir);
    assert_eq!(log.end(), end(1, 1));
    assert!(log.append(&later, Offset(9)).is_err());
}

#[test]
fn a_snapshot_replaces_the_log_and_gives_the_difference() {
    let dir = TempDir::new().unwrap();
    let log = filled(&dir, 2);
    let before = log.committed_image().unwrap().clone();
    let id = SnapshotId { end_offset: Offset(50), epoch: LeaderEpoch(4) };
    let content =
        checkpoint::Content { last_timestamp: NOW.wall, control: vec![], records: vec![topic("b"), topic("z")] };
    let bytes = checkpoint::encode(&content, id.epoch, NOW.wall, METADATA_VERSION_LATEST).unwrap();
    let log = log.install(id, &bytes, NOW).unwrap();
    let delta = MetadataDelta::between(&before, log.committed_image().unwrap());
    assert_eq!((log.end(), &*delta.deleted[0].name, delta.topics.len()), (end(50, 4), "a", 1));
    assert!(log.install(SnapshotId { end_offset: Offset(60), ..id }, &bytes[..bytes.len() - 1], NOW).is_err());
    assert_eq!(topics(&open(&dir)).unwrap(), "bz");
}

#[test]
fn a_response_cut_anywhere_gives_its_whole_batches_and_a_no_op_changes_nothing() {
    let dir = TempDir::new().unwrap();
    let mut log = filled(&dir, 3);
    let (before, batch) = (log.committed_image().unwrap().clone(), encoded(3, 2, &[NoOpRecord::default().into()]));
    for length in 0..=batch.len() {
        assert_eq!(log.end(), end(3, 2));
        log.append(&batch[..length], Offset(4)).unwrap();
    }
    let after = log.committed_image().unwrap();
    assert!(after.offset() == Offset(3) && after.shares_content_with(&before));
}

#[test]
fn clearing_eligible_leaders_raises_the_partition_epoch_once() {
    let dir = TempDir::new().unwrap();
    let (mut log, topic_id) = (filled(&dir, 3), Uuid([b'a'; 16]));
    let eligible_leader_replicas = Some(vec![2]);
    let partition = PartitionRecord {
        topic_id,
        partition_id: 0,
        partition_epoch: 4,
        eligible_leader_replicas,
        ..Default::default()
    };
    let clear = || ClearElrRecord::default().into();
    log.append(&encoded(3, 2, &[partition.into(), clear(), clear()]), Offset(6)).unwrap();
    let partition = log.committed_image().unwrap().partition(&TopicIdPartition { topic_id, partition: 0 }).unwrap();
    assert_eq!((partition.elr.len(), partition.partition_epoch.0), (0, 5));
}

#[test]
fn a_newer_metadata_version_and_too_many_buffered_bytes_are_errors() {
    let dir = TempDir::new().unwrap();
    let newer = FeatureLevelRecord { name: "metadata.version".into(), feature_level: METADATA_VERSION_LATEST + 1 };
    assert!(matches!(
        open(&dir).append(&encoded(0, 1, &[newer.into()]), Offset(1)),
        Err(StoreError::MetadataVersion(_))
    ));
    let mut log = filled(&dir, 3);
    assert_eq!(log.buffered_bytes, 0);
    log.buffered_bytes = BUFFERED_BYTES_MAX;
    assert!(log.append(&encoded(3, 2, &[topic("d")]), Offset(3)).is_err());
}

impl ObservedLog {
    async fn write(&mut self, now: Now) -> Result<(), StoreError> {
        while let Some(job) = self.next_job(now)? {
            self.complete(job.run().await)?;
        }
        Ok(())
    }
}
