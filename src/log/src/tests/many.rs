//! All logs of a start opened at once, all of a stop closed at once.

use crate::directories::dir::{LogDir, format};
use crate::directories::dirs::{LogDirs, Wanted};
use crate::test_support::{append, batch, now};
use crate::{Log, LogConfig};
use corelog_base::{Instant, Offset, TopicIdPartition, TopicPartition, Uuid};
use corelog_config::meta_properties::MetaProperties;
use std::path::Path;

pub(super) const TOPIC: Uuid = Uuid([3; 16]);

pub(crate) fn dirs(paths: &[&Path]) -> LogDirs {
    let open = |(i, path): (usize, &&Path)| {
        let id = Some(Uuid([i as u8 + 1; 16]));
        let meta = MetaProperties { cluster_id: "MkU3OEVBNTcwNTJENDM2Qg".into(), node_id: 1, directory_id: id };
        if !path.join("meta.properties").exists() {
            format(path, &meta).unwrap();
        }
        LogDir::open(path).unwrap()
    };
    LogDirs::new(paths.iter().enumerate().map(open).collect(), Vec::new()).unwrap()
}

pub(crate) fn wanted(partition: i32) -> Wanted {
    Wanted {
        id: TopicIdPartition { topic_id: TOPIC, partition },
        name: TopicPartition::new("t", partition),
        directory: Uuid::ZERO,
        is_replicated: true,
        config: LogConfig { segment_bytes: 100_000, ..LogConfig::default() }.into(),
    }
}

fn create(dirs: &LogDirs, count: i32) -> Vec<Log> {
    (0..count).map(|n| dirs.open_or_create(&wanted(n), now()).unwrap()).collect()
}

fn open_all(dirs: &LogDirs, count: i32) -> Vec<Log> {
    dirs.open_ahead((0..count).map(wanted).collect(), 2, now(), || Instant(0));
    (0..count).map(|n| dirs.take_opened(&wanted(n).id).unwrap_or_else(|| panic!("t-{n} is not open"))).collect()
}

fn finish(dirs: &LogDirs) {
    for dir in dirs.dirs() {
        dir.write_checkpoints().unwrap();
        dir.write_clean_shutdown(7).unwrap();
    }
}

#[test]
fn logs_closed_together_are_clean_and_opened_together() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let paths = [a.path(), b.path()];
    // Few are synced one by one, many by the file system.
    for count in [5, 150] {
        let open = dirs(&paths);
        let mut logs = create(&open, count);
        for log in &mut logs {
            append(log, batch(3, 100, 0));
        }
        let ends: Vec<_> = logs.iter().map(Log::end_offset).collect();
        open.close_all(logs.into_iter().map(|log| (log, Offset(3))).collect(), 3);
        finish(&open);
        drop(open);

        let open = dirs(&paths);
        assert!(open.dirs().iter().all(|dir| dir.was_clean() && !dir.is_left_unclean()));
        let logs = open_all(&open, count);
        assert_eq!(logs.iter().map(Log::end_offset).collect::<Vec<_>>(), ends);
        assert!(logs.iter().all(|log| log.flushed_offset() == log.end_offset()));
        assert_eq!(open.dirs()[0].checkpoint(&wanted(0).name).high_watermark, Offset(3));
        assert!(open.take_opened(&wanted(0).id).is_none(), "each is given once");
    }
}

#[test]
fn idle_logs_are_not_touched_by_a_stop_although_each_start_begins_an_epoch() {
    let a = tempfile::tempdir().unwrap();
    let open = dirs(&[a.path()]);
    let mut logs = create(&open, 1);
    append(&mut logs[0], batch(3, 100, 0));
    open.close_all(logs.into_iter().map(|log| (log, Offset(3))).collect(), 1);
    finish(&open);
    drop(open);
    let modified = || {
        let entries = std::fs::read_dir(a.path().join("t-0")).unwrap();
        let mut all: Vec<_> =
            entries.map(|e| e.unwrap()).map(|e| (e.path(), e.metadata().unwrap().modified())).collect();
        all.sort_by(|a, b| a.0.cmp(&b.0));
        format!("{all:?} {:?}", std::fs::metadata(a.path().join("t-0")).unwrap().modified())
    };
    let before = modified();
    for epoch in 1..4 {
        let open = dirs(&[a.path()]);
        let mut logs = open_all(&open, 1);
        let end = logs[0].end_offset();
        logs[0].note_epoch(corelog_base::LeaderEpoch(epoch), end);
        open.close_all(logs.into_iter().map(|log| (log, end)).collect(), 1);
        finish(&open);
    }
    assert_eq!(modified(), before);
}

#[test]
fn an_unclean_start_checks_only_what_lies_behind_the_recovery_point() {
    let a = tempfile::tempdir().unwrap();
    let open = dirs(&[a.path()]);
    let mut logs = create(&open, 1);
    let log = &mut logs[0];
    while log.segment_count() < 4 {
        append(log, batch(10, 1000, 0));
    }
    crate::test_support::flush(log);
    append(log, batch(10, 1000, 0));
    open.set_checkpoint(log, log.end_offset());
    open.dirs()[0].write_checkpoints().unwrap();
    let (end, segments) = (log.end_offset(), log.segment_count());
    drop(logs);
    drop(open);
    // A flipped bit in a closed segment is not seen: it was not read. In the active one it is.
    let first = a.path().join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&first).unwrap();
    bytes[200] ^= 1;
    std::fs::write(&first, &bytes).unwrap();
    let open = dirs(&[a.path()]);
    let logs = open_all(&open, 1);
    assert_eq!((logs[0].end_offset(), logs[0].segment_count()), (end, segments));
}

#[test]
fn an_interrupted_recovery_keeps_what_it_has_done_and_leaves_the_directory_unclean() {
    let a = tempfile::tempdir().unwrap();
    let open = dirs(&[a.path()]);
    let mut logs = create(&open, 3);
    logs.iter_mut().for_each(|log| _ = append(log, batch(3, 100, 0)));
    let ends: Vec<_> = logs.iter().map(Log::end_offset).collect();
    drop((logs, open));

    let open = dirs(&[a.path()]);
    let recover = |wanted| open.open_ahead(wanted, 1, now(), || Instant(0));
    recover(vec![wanted(0)]);
    open.interrupt();
    recover(vec![wanted(1), wanted(2)]);
    assert!(open.take_opened(&wanted(1).id).is_none() && open.take_opened(&wanted(2).id).is_none());
    open.leave_unrecovered();
    open.close_recovered(1);
    assert!(open.dirs()[0].is_left_unclean());
    open.dirs()[0].write_checkpoints().unwrap();
    drop(open);

    let open = dirs(&[a.path()]);
    let recovered = |n: i32| open.dirs()[0].checkpoint(&wanted(n).name).recovery_point;
    assert_eq!((recovered(0), recovered(1)), (ends[0], Offset::ZERO));
    assert_eq!(open_all(&open, 3).iter().map(Log::end_offset).collect::<Vec<_>>(), ends);
}

#[test]
fn a_clean_start_looks_at_each_file_of_a_log_once_and_keeps_no_spare_memory() {
    use corelog_ring::fs::LOOKUPS;
    let dir = tempfile::tempdir().unwrap();
    let open = dirs(&[dir.path()]);
    let mut logs = create(&open, 1);
    append(&mut logs[0], batch(3, 100, 0));
    logs[0].close_files();
    assert_eq!(logs[0].queue.capacity(), 0);
    open.close_all(logs.into_iter().map(|log| (log, Offset(3))).collect(), 1);
    finish(&open);
    drop(open);

    let open = dirs(&[dir.path()]);
    LOOKUPS.set(0);
    // A single log is opened on the calling thread.
    let logs = open_all(&open, 1);
    // The listing; the lengths of the segment and its two indexes; the topic id, the epochs and the producer snapshot.
    assert_eq!(LOOKUPS.get(), 7);
    assert_eq!((logs[0].segments.capacity(), open.ready.lock().unwrap().capacity()), (1, 0));
}

#[test]
fn a_clean_start_finds_the_first_timestamp_of_short_and_indexed_segments() {
    let dir = tempfile::tempdir().unwrap();
    let open = dirs(&[dir.path()]);
    let mut logs = create(&open, 2);
    for (log, batches) in logs.iter_mut().zip([2, 20]) {
        (0..batches).for_each(|n| _ = append(log, batch(1, 1000, n)));
    }
    let first_timestamps =
        |logs: &[Log]| logs.iter().map(|log| log.active().written.first_timestamp).collect::<Vec<_>>();
    let before = first_timestamps(&logs);
    open.close_all(logs.into_iter().map(|log| (log, Offset::ZERO)).collect(), 1);
    finish(&open);
    drop(open);
    assert_eq!(first_timestamps(&open_all(&dirs(&[dir.path()]), 2)), before);
}
