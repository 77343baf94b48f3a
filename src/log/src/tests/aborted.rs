//! What read_committed consumers are told of aborted transactions.

use crate::format::files::FileKind;
use crate::format::txn_index::ENTRY_LEN;
use crate::test_support::*;
use crate::{AppendOrigin, Log, LogConfig, Recovery};
use corelog_base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use corelog_record::control::EndTxnMarker;
use corelog_record::{BatchBuilder, batches};
use corelog_ring::fault::{self, Op};

/// A record and its abort marker.
pub(super) fn abort(log: &mut Log, producer: i64) {
    accept_abort(log, producer);
    write(log);
}

fn accept_abort(log: &mut Log, producer: i64) {
    let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
    let mut data = BatchBuilder::new(Offset(0)).producer(id, epoch, 0).transactional();
    data.append(now().wall, None, Some(b"value"), &[]);
    let marker = BatchBuilder::marker(id, epoch, EndTxnMarker { commit: false, coordinator_epoch: 0 }, now().wall);
    for batch in [data, marker] {
        log.append_as_leader(batch.build(), AppendOrigin::Coordinator, LeaderEpoch(0), now()).unwrap();
    }
}

/// The first offsets of the transactional batches in a fetch, and of the aborted transactions that come with it.
fn fetch_committed(log: &mut Log, from: i64, max_bytes: u32) -> (Vec<i64>, Vec<i64>) {
    let end = log.written_offset();
    let plan = wait(plan(log, from, max_bytes, end.0, true)).unwrap();
    let aborted = log.aborted(&plan, Offset(from), end).map_or_else(Vec::new, |lookup| wait(lookup.run()).unwrap());
    let bytes = read(log, from, max_bytes, end.0, true).unwrap();
    let data = batches(&bytes).map_while(Result::ok).filter(|batch| !batch.header().is_control());
    (data.map(|batch| batch.header().base_offset().0).collect(), aborted.into_iter().map(|(_, first)| first).collect())
}

#[test]
fn a_damaged_commit_marker_adds_no_entry_to_a_whole_index() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
    let mut data = BatchBuilder::new(Offset(0)).producer(id, epoch, 0).transactional();
    data.append(now().wall, None, Some(b"value"), &[]);
    let marker = |commit| BatchBuilder::marker(id, epoch, EndTxnMarker { commit, coordinator_epoch: 0 }, now().wall);
    // The aborted transaction has no records, as after a compaction.
    for batch in [data, marker(true), marker(false)] {
        log.append_as_leader(batch.build(), AppendOrigin::Coordinator, LeaderEpoch(0), now()).unwrap();
    }
    abort(&mut log, 8);
    log.roll(now());
    append(&mut log, batch(1, 10, 0));
    let [path, index] = [FileKind::Log, FileKind::OffsetIndex].map(|kind| kind.path(log.dir(), Offset::ZERO));
    log.close().unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    let commit_end: usize = batches(&bytes).take(2).map(|it| it.unwrap().bytes().len()).sum();
    bytes[commit_end - 1] ^= 1;
    std::fs::write(path, bytes).and_then(|()| std::fs::remove_file(index)).unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    assert_eq!(fetch_committed(&mut log, 2, u32::MAX).1, [3]);
}

#[test]
fn a_repair_writes_an_abort_marker_again_that_no_replica_has() {
    for marker in [1, 3] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        (0..2).for_each(|producer| abort(&mut log, producer));
        log.roll(now());
        append(&mut log, batch(1, 10, 0));
        flush(&mut log);
        let path = FileKind::Log.path(log.dir(), Offset::ZERO);
        let whole = std::fs::read(&path).unwrap();
        let end: usize = batches(&whole).take(marker + 1).map(|it| it.unwrap().bytes().len()).sum();
        let mut damaged = whole.clone();
        damaged[end - 1] ^= 1;
        std::fs::write(&path, damaged).unwrap();

        let mut repair = log.repair_segment(Offset::ZERO);
        while !repair.survey().unwrap() {}
        let hole = repair.holes[0].clone();
        assert!(repair.copy_until(Some(&hole)).unwrap() && repair.copy_until(None).unwrap());
        repair.finish(&log.segments_before(&repair)).unwrap().unwrap().swap().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), whole);
    }
}

#[test]
fn a_fetch_lists_the_aborts_of_its_own_records_and_not_those_of_the_whole_segment() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    (0..1000).for_each(|producer| abort(&mut log, producer));
    for (from, max_bytes) in [(0, 1), (0, 8000), (1000, 8000)] {
        let (records, aborted) = fetch_committed(&mut log, from, max_bytes);
        assert!((1..100).contains(&records.len()), "{records:?}");
        assert_eq!(aborted, records);
    }
}

#[test]
fn a_segment_that_ends_at_the_recovery_point_gets_its_transaction_index_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    abort(&mut log, 1);
    flush(&mut log);
    let recovery = Recovery { recovery_point: log.flushed_offset(), ..UNCLEAN };
    log.roll(now());
    append(&mut log, batch(1, 10, 0));
    // Release 0.2.0 synced the index only after the roll, so a power failure could take it.
    std::fs::remove_file(FileKind::TxnIndex.path(log.dir(), Offset(0))).unwrap();
    drop(log);
    let mut log = open(dir.path(), &LogConfig::default(), recovery);
    assert_eq!(fetch_committed(&mut log, 0, 1 << 20), (vec![0], vec![0]));
}

#[test]
fn a_flush_after_an_abort_syncs_the_transaction_index() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    abort(&mut log, 1);
    fault::inject(&FileKind::TxnIndex.path(log.dir(), Offset(0)), Op::Sync, libc::EIO, 1);
    assert!(wait(log.begin_flush().unwrap().run()).is_err(), "the index was not synced");
}

#[test]
fn a_failed_write_leaves_no_entry_in_a_transaction_index() {
    for (aborts_before, rolls) in [(0, false), (1, false), (1, true)] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        (0..aborts_before).for_each(|producer| abort(&mut log, producer));
        let base = if rolls { log.end_offset() } else { Offset(0) };
        if rolls {
            log.accept_roll(base, now().wall);
        }
        accept_abort(&mut log, 9);
        fault::inject(&FileKind::Log.path(log.dir(), base), Op::Write, libc::ENOSPC, 1);
        let mut job = log.take_write().unwrap();
        let result = wait(job.run());
        assert!(log.complete_write(job, result).failed.is_some());
        let indexes = names(log.dir()).into_iter().filter(|name| name.ends_with(".txnindex"));
        let bytes: usize = indexes.map(|name| std::fs::read(log.dir().join(name)).unwrap().len()).sum();
        assert_eq!(bytes / ENTRY_LEN, aborts_before as usize, "rolls: {rolls}");
    }
}

#[test]
fn aborted_records_stay_aborted_whichever_batch_of_a_closed_segment_is_damaged() {
    for damaged in 0..6 {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        (0..3).for_each(|producer| abort(&mut log, producer));
        log.roll(now());
        append(&mut log, batch(1, 10, 0));
        let [path, index] = [FileKind::Log, FileKind::OffsetIndex].map(|kind| kind.path(log.dir(), Offset::ZERO));
        log.close().unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        let end: usize = batches(&bytes).take(damaged + 1).map(|batch| batch.unwrap().bytes().len()).sum();
        bytes[end - 1] ^= 1;
        std::fs::write(path, bytes).and_then(|()| std::fs::remove_file(index)).unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        for offset in [0, 2, 4].into_iter().filter(|offset| *offset != damaged as i64) {
            let (records, aborted) = fetch_committed(&mut log, offset, 1 << 20);
            assert!(records.contains(&offset) && aborted.contains(&offset), "{damaged}: {records:?} {aborted:?}");
        }
    }
}

#[test]
fn a_transaction_index_that_is_rebuilt_across_a_hole_makes_the_log_differ() {
    for has_index in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        (0..2).for_each(|producer| abort(&mut log, producer));
        log.roll(now());
        append(&mut log, batch(1, 10, 0));
        let (home, name) = (log.dir().to_owned(), log.partition().clone());
        let path = |kind: FileKind| kind.path(&home, Offset::ZERO);
        log.close().unwrap();
        let mut bytes = std::fs::read(path(FileKind::Log)).unwrap();
        let end: usize = batches(&bytes).take(3).map(|batch| batch.unwrap().bytes().len()).sum();
        bytes[end - 1] ^= 1;
        std::fs::write(path(FileKind::Log), bytes).unwrap();
        std::fs::remove_file(path(FileKind::OffsetIndex)).unwrap();
        if !has_index {
            std::fs::remove_file(path(FileKind::TxnIndex)).unwrap();
        }
        for _ in 0..2 {
            let mut found = crate::UnrecoveredLog::open(home.clone(), name.clone(), LogConfig::default()).unwrap();
            found.can_be_repaired = true;
            assert_eq!(found.recover(CLEAN, now()).unwrap().gaps().may_differ, !has_index);
        }
    }
}

#[test]
fn without_snapshots_a_damaged_marker_leaves_no_transaction_open() {
    let damages: [fn(&mut Vec<u8>, usize); 3] = [
        |bytes, marker| bytes.truncate(marker),
        |bytes, marker| bytes[marker + 16] = 9,
        |bytes, marker| bytes[marker + 76] ^= 1,
    ];
    for damage in damages {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        abort(&mut log, 1);
        log.roll(now());
        let mut unfinished = BatchBuilder::new(Offset(0)).producer(ProducerId(2), ProducerEpoch(0), 0).transactional();
        unfinished.append(now().wall, None, Some(b"value"), &[]);
        log.append_as_leader(unfinished.build(), AppendOrigin::Coordinator, LeaderEpoch(0), now()).unwrap();
        write(&mut log);
        let (file, snapshots) =
            (log.file_of(Offset(0)), [2, 3].map(|at| FileKind::Snapshot.path(log.dir(), Offset(at))));
        log.close().unwrap();
        snapshots.iter().try_for_each(std::fs::remove_file).unwrap();
        let mut bytes = std::fs::read(&file).unwrap();
        let marker = batches(&bytes).next().unwrap().unwrap().size();
        damage(&mut bytes, marker);
        std::fs::write(&file, bytes).unwrap();
        let log = open(dir.path(), &LogConfig::default(), CLEAN);
        assert_eq!(log.producers().first_open(), Some(Offset(2)));
        assert!(log.producers().get(ProducerId(1)).unwrap().coordinator_epoch <= 0);
    }
}
