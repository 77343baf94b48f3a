//! A log whose older records are in the remote tier.

use crate::format::files::FileKind;
use crate::format::snapshot;
use crate::removal::Reason;
use crate::removal::deleted::rename_segments;
use crate::test_support::*;
use crate::tiered::RemotePrefix;
use crate::{AppendOrigin, Log, LogConfig, TieredConfig};
use corelog_base::{Instant, Now, Offset, ProducerEpoch, ProducerId, TimestampMs};
use corelog_record::BatchBuilder;
use corelog_record::control::EndTxnMarker;
use std::path::Path;

const LATER: Now = Now { mono: Instant(0), wall: TimestampMs(NOW_MS + 60_000) };

/// Each batch is a segment of its own, and has expired locally at [`LATER`].
fn config() -> LogConfig {
    let tiered =
        Some(TieredConfig { copies: true, copy_lag_ms: 0, copy_lag_bytes: -1, retention_ms: -1, retention_bytes: -1 });
    LogConfig { segment_bytes: 140, retention_ms: 1000, tiered, ..LogConfig::default() }
}

/// Four segments with one record each, of producer 7.
fn filled(dir: &Path) -> Log {
    let mut log = open(dir, &config(), CLEAN);
    for sequence in 0..4 {
        append(&mut log, idempotent(7, 0, sequence, 1));
        log.roll(now());
        write(&mut log);
    }
    assert_eq!(log.segment_count(), 5);
    log
}

fn enforce_retention(log: &mut Log) -> usize {
    let count = log.expired(log.written_offset(), LATER).map_or(0, |expired| expired.segments);
    let bases = log.remove_oldest(count);
    rename_segments(log.dir(), &bases, Reason::Uploaded(log.end_offset())).unwrap();
    bases.len()
}

fn with_two_remote_segments(dir: &Path) -> Log {
    let mut log = filled(dir);
    flush(&mut log);
    log.set_tiered_end(Offset(2));
    log.set_verified_end(Offset(2));
    assert_eq!(enforce_retention(&mut log), 2);
    log
}

fn starts(log: &Log) -> (i64, i64) {
    (log.start_offset().0, log.local_start_offset().0)
}

#[test]
fn retention_deletes_only_segments_that_are_uploaded_flushed_and_verified() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path());
    assert_eq!(enforce_retention(&mut log), 0);
    log.set_tiered_end(Offset(3));
    log.set_verified_end(Offset(1));
    assert!(enforce_retention(&mut log) == 0 && log.awaits_flush_for_tiering() && !log.has_upload(Offset(4)));
    flush(&mut log);
    assert_eq!(enforce_retention(&mut log), 1);
    assert_eq!(log.expired_unverified(Offset(4), LATER), Some(Offset(1)..Offset(3)));
    log.set_verified_end(Offset(9));
    assert_eq!((enforce_retention(&mut log), log.expired_unverified(Offset(4), LATER)), (2, None));
    assert_eq!((starts(&log), log.copy_lag().0), ((0, 3), 1));
    assert!(log.is_remote(Offset(2)) && read(&mut log, 2, 1000, 4, true).is_err());
}

#[test]
fn a_quiet_log_is_due_for_upload_by_the_clock_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &config(), CLEAN);
    let (start, limit) = (now().wall.0, config().segment_ms);
    let is_due = |log: &mut Log, after: i64| {
        log.set_tiered_end(Offset(0));
        log.reset_age_if_empty(TimestampMs(start + after));
        log.is_due_for_upload(TimestampMs(start + after))
    };
    assert!(!is_due(&mut log, 2 * limit), "it is empty");
    append(&mut log, batch(1, 10, 0));
    assert!(!is_due(&mut log, 3 * limit) && is_due(&mut log, 3 * limit + 1));
    let segment = FileKind::Log.path(log.dir(), Offset(0));
    log.close().unwrap();
    corelog_ring::fs::set_mtime_ms(&segment, start - limit).unwrap();
    let mut log = open(dir.path(), &config(), CLEAN);
    assert!(!is_due(&mut log, 0) && is_due(&mut log, 1));
}

#[test]
fn a_start_keeps_the_log_start_offset_and_the_epochs_of_the_remote_records() {
    let dir = tempfile::tempdir().unwrap();
    drop(with_two_remote_segments(dir.path()));
    let log = open(dir.path(), &config(), UNCLEAN);
    assert_eq!(starts(&log), (0, 2));
    assert!(log.epoch_at(Offset(0)).is_some() && log.tiered_offsets().is_none());
}

#[test]
fn turning_tiered_storage_off_gives_up_the_remote_records() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = with_two_remote_segments(dir.path());
    log.set_config(LogConfig { tiered: None, ..config() });
    assert_eq!(starts(&log), (2, 2));
}

#[test]
fn a_truncation_below_the_local_segments_does_not_raise_the_log_start_offset() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = with_two_remote_segments(dir.path());
    log.truncate_to(Offset(1)).unwrap();
    assert_eq!((starts(&log), log.end_offset(), log.tiered_offsets()), ((0, 0), Offset(0), None));
}

#[test]
fn a_lost_producer_snapshot_is_rebuilt_for_the_upload() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path());
    flush(&mut log);
    log.set_tiered_end(Offset(1));
    assert!(log.next_upload(Offset(1)).is_none(), "the segment is not stable");
    let source = log.next_upload(Offset(2)).unwrap();
    let written = source.read().unwrap().producer_snapshot;
    std::fs::remove_file(FileKind::Snapshot.path(log.dir(), Offset(2))).unwrap();
    assert_eq!(source.read().unwrap().producer_snapshot, written);
    assert_eq!(snapshot::entries(&written).unwrap()[0].1.last_sequence(), 1);
}

#[test]
fn an_upload_takes_the_aborted_transactions_from_the_batches() {
    let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { segment_bytes: 1 << 20, ..config() });
    let mut log = open(dir.path(), &config, CLEAN);
    let builder =
        |sequence| BatchBuilder::new(Offset(0)).producer(ProducerId(7), ProducerEpoch(0), sequence).transactional();
    let (mut data, mut abort, marker) = (builder(0), builder(-1), EndTxnMarker { commit: false, coordinator_epoch: 0 });
    data.append(TimestampMs(NOW_MS), None, None, &[]);
    abort.append_control(TimestampMs(NOW_MS), marker.control_type(), &marker.value());
    append(&mut log, data.build());
    log.append_as_leader(abort.build(), AppendOrigin::Coordinator, log.epoch_at(Offset(0)).unwrap(), now()).unwrap();
    write(&mut log);
    log.roll(now());
    write(&mut log);
    let path = FileKind::TxnIndex.path(log.dir(), Offset(0));
    log.close().unwrap();
    let written = std::fs::read(&path).unwrap();
    let (mut wrong_first, mut wrong_last) = (written.clone(), written.clone());
    wrong_first[17] ^= 1;
    wrong_last[25] ^= 8;
    for index in [Some(wrong_first), Some(wrong_last), Some(vec![0xff; written.len()]), Some(Vec::new()), None] {
        index.map_or_else(|| std::fs::remove_file(&path), |bytes| std::fs::write(&path, bytes)).unwrap();
        let mut log = open(dir.path(), &config, CLEAN);
        log.set_tiered_end(Offset(0));
        assert_eq!(log.next_upload(Offset(2)).unwrap().read().unwrap().txn_index.as_ref(), Some(&written));
    }
}

#[test]
fn an_upload_shows_that_a_segment_is_missing_behind_it() {
    let dir = tempfile::tempdir().unwrap();
    let log = filled(dir.path());
    let missing = FileKind::Log.path(log.dir(), Offset(1));
    log.close().unwrap();
    std::fs::remove_file(missing).unwrap();
    let mut log = open(dir.path(), &config(), CLEAN);
    log.set_tiered_end(Offset(0));
    let source = log.next_upload(Offset(4)).unwrap();
    assert_eq!((source.read().unwrap().records_end, source.next), (Offset(1), Offset(2)));
}

#[test]
fn a_log_that_starts_after_the_remote_records_knows_their_producers_and_epochs() {
    let (source, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut leader = filled(source.path());
    flush(&mut leader);
    leader.set_tiered_end(Offset(2));
    let upload = leader.next_upload(Offset(4)).unwrap();
    let producer_snapshot = upload.read().unwrap().producer_snapshot;
    let mut log = filled(dir.path());
    let prefix = RemotePrefix { log_start: Offset(0), end: upload.next, epochs: upload.epochs, producer_snapshot };
    log.restart_after(&prefix, crate::removal::Disposal::Delete(Reason::Uploaded(prefix.end))).unwrap();
    for log in [log, open(dir.path(), &config(), UNCLEAN)] {
        assert_eq!((starts(&log), log.end_offset()), ((0, 3), Offset(3)));
        assert_eq!(log.epoch_at(Offset(0)), leader.epoch_at(Offset(0)));
        assert_eq!(log.producers().get(ProducerId(7)).unwrap().last_sequence(), 2);
    }
}

#[test]
fn an_upload_spreads_neither_a_wrong_index_nor_a_wrong_base_offset() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig { segment_bytes: 1 << 20, ..config() }, CLEAN);
    for count in [1, 5] {
        (0..count).for_each(|at| _ = append(&mut log, batch(1, 5000, at)));
        log.roll(now());
        write(&mut log);
    }
    flush(&mut log);
    log.set_tiered_end(Offset(1));
    let flip = |kind: FileKind, at: usize| {
        let path = kind.path(log.dir(), Offset(1));
        let (intact, mut bytes) = std::fs::read(&path).map(|it| (it.clone(), it)).unwrap();
        bytes[at] ^= 1;
        std::fs::write(path, bytes).map(|()| intact).unwrap()
    };
    let (source, intact) =
        (log.next_upload(Offset(6)).unwrap(), (flip(FileKind::OffsetIndex, 15), flip(FileKind::TimeIndex, 15)));
    assert_eq!(source.read().map(|it| (it.offset_index, it.time_index)).unwrap(), intact);
    flip(FileKind::Log, 7);
    assert_eq!(source.read().unwrap_err().to_string(), "a batch has a wrong base offset");
}

#[test]
fn an_upload_has_the_epochs_of_a_missing_file_and_the_offsets_of_an_empty_segment() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path());
    flush(&mut log);
    let (path, epochs) = (log.shared_dir(), log.epochs().clone());
    assert!(!epochs.entries().is_empty());
    drop(log);
    _ = std::fs::remove_file(path.join(crate::format::files::LEADER_EPOCH_CHECKPOINT));
    std::fs::write(FileKind::Log.path(&path, Offset(1)), "").unwrap();
    let mut log = open(dir.path(), &config(), CLEAN);
    log.set_tiered_end(Offset(1));
    let source = log.next_upload(Offset(4)).unwrap();
    assert_eq!([source.start, source.base, source.read().unwrap().records_end], [1, 2, 3].map(Offset));
    assert_eq!(source.epochs, epochs);
}
