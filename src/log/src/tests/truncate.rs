use crate::test_support::*;
use crate::{AppendOrigin, LogConfig};
use corelog_base::{LeaderEpoch, Offset, ProducerId};

fn filled(dir: &std::path::Path) -> (crate::Log, LogConfig) {
    let config = LogConfig { segment_bytes: 1000, index_interval_bytes: 200, ..LogConfig::default() };
    let mut log = open(dir, &config, CLEAN);
    for i in 0..30 {
        let batch = idempotent(7, 0, i * 3, 3);
        log.append_as_leader(batch, AppendOrigin::Client, LeaderEpoch(i / 10), now()).unwrap();
        write(&mut log);
    }
    flush(&mut log);
    (log, config)
}

#[test]
fn truncation_takes_whole_batches_epochs_and_producer_state_back() {
    for target in [89, 88, 87, 60, 31, 30, 4, 3, 2, 0] {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, config) = filled(dir.path());
        assert!(log.truncate_to(Offset(target)).unwrap());
        let end = target / 3 * 3;
        assert_eq!((log.end_offset(), log.flushed_offset()), (Offset(end), Offset(end)), "to {target}");
        assert_eq!(all(&mut log).len() as i64, end / 3);
        assert!(log.epochs().entries().iter().all(|e| e.start.0 < end));
        let last = log.producers().get(ProducerId(7)).map_or(-1, |p| p.last_sequence());
        assert_eq!(i64::from(last) + 1, end);
        let next = log.append_as_leader(idempotent(7, 0, end as i32, 3), AppendOrigin::Client, LeaderEpoch(9), now());
        assert_eq!(next.unwrap().first_offset, Offset(end));
        write(&mut log);
        let seen = all(&mut log);
        log.close().unwrap();
        assert_eq!(all(&mut open(dir.path(), &config, CLEAN)), seen);
        assert_eq!(all(&mut open(dir.path(), &config, UNCLEAN)), seen);
    }
}

#[test]
fn truncation_reads_the_segment_once() {
    let bytes_read = || {
        let io = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        io.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap()
    };
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    for _ in 0..200 {
        append(&mut log, batch(1, 10_000, 0));
    }
    let (size, before) = (log.size_bytes(), bytes_read());
    assert!(log.truncate_to(Offset(199)).unwrap());
    let read = bytes_read() - before;
    assert!(read < size * 5 / 4, "{read} bytes read from a segment of {size}");
}

#[test]
fn truncation_beyond_the_end_drops_only_what_was_not_written() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = filled(dir.path());
    accept(&mut log, batch(1, 5, 0)).unwrap();
    assert!(!log.truncate_to(Offset(200)).unwrap());
    assert_eq!(log.end_offset(), Offset(90));
}

#[test]
fn a_log_begins_anew_where_it_is_told_also_for_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, config) = filled(dir.path());
    log.truncate_fully_and_start_at(Offset(1000)).unwrap();
    assert_eq!(
        (log.start_offset(), log.end_offset(), log.flushed_offset()),
        (Offset(1000), Offset(1000), Offset(1000))
    );
    assert!(log.producers().is_empty() && log.epochs().entries().is_empty());
    drop(log);
    let mut log = open(dir.path(), &config, UNCLEAN);
    assert_eq!(log.start_offset(), Offset(1000));
    assert_eq!(append(&mut log, batch(1, 5, 0)).first_offset, Offset(1000));
}

#[test]
fn nothing_is_truncated_while_a_job_is_out() {
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = filled(dir.path());
    accept(&mut log, batch(1, 5, 0)).unwrap();
    let job = log.take_write().unwrap();
    assert!(log.truncate_to(Offset(3)).is_err());
    drop(job);
}

#[test]
fn the_epochs_of_flushed_segments_outlive_an_epoch_file_that_a_power_cut_emptied() {
    let dir = tempfile::tempdir().unwrap();
    let (log, config) = filled(dir.path());
    std::fs::write(log.dir().join("leader-epoch-checkpoint"), "").unwrap();
    let recovery = crate::Recovery { recovery_point: log.flushed_offset(), ..UNCLEAN };
    assert_eq!(open(dir.path(), &config, recovery).epochs().encode(), "0\n3\n0 0\n1 30\n2 60\n");
}

#[test]
fn recovery_keeps_batches_whose_epoch_is_older_than_all_in_the_epoch_file() {
    let dir = tempfile::tempdir().unwrap();
    let (log, config) = filled(dir.path());
    std::fs::write(log.dir().join("leader-epoch-checkpoint"), "0\n2\n1 0\n2 60\n").unwrap();
    assert_eq!(open(dir.path(), &config, UNCLEAN).end_offset(), log.end_offset());
}

#[test]
fn a_log_whose_records_are_all_deleted_still_reports_its_last_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let (log, config) = filled(dir.path());
    let recovery = crate::Recovery { log_start: log.end_offset(), ..UNCLEAN };
    assert_eq!(open(dir.path(), &config, recovery).end_epoch().0, 2);
}

#[test]
fn an_epoch_without_records_leaves_the_file_before_the_previous_epoch_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let (log, config) = filled(dir.path());
    let file = log.dir().join("leader-epoch-checkpoint");
    log.close().unwrap();
    std::fs::write(&file, "0\n4\n0 0\n1 30\n2 60\n3 90\n").unwrap();
    let mut log = open(dir.path(), &config, CLEAN);
    log.append_as_leader(idempotent(7, 0, 90, 3), AppendOrigin::Client, LeaderEpoch(2), now()).unwrap();
    write(&mut log);
    assert_eq!(std::fs::read_to_string(file).unwrap(), "0\n3\n0 0\n1 30\n2 60\n");
    assert_eq!(open(dir.path(), &config, UNCLEAN).end_offset(), Offset(93));
}

#[test]
fn recovery_corrects_an_epoch_file_that_the_batches_contradict() {
    for wrong in ["0 0\n1 20\n2 60", "0 0\n1 45\n2 60", "0 0\n1 30\n2 70", "0 0\n1 30\n3 60"] {
        let dir = tempfile::tempdir().unwrap();
        let (log, config) = filled(dir.path());
        std::fs::write(log.dir().join("leader-epoch-checkpoint"), format!("0\n3\n{wrong}\n")).unwrap();
        let recovered = open(dir.path(), &config, UNCLEAN);
        assert_eq!((recovered.end_offset(), recovered.epochs()), (log.end_offset(), log.epochs()), "{wrong}");
    }
}

#[test]
fn truncation_and_recovery_leave_hard_linked_segments_unchanged() {
    for by_recovery in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (mut log, config) = filled(dir.path());
        let backup = dir.path().join("backup");
        std::fs::hard_link(log.file_of(Offset::ZERO), &backup).unwrap();
        let mut bytes = std::fs::read(&backup).unwrap();
        if by_recovery {
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(&backup, &bytes).unwrap();
            log = open(dir.path(), &config, UNCLEAN);
        } else {
            log.truncate_to(Offset(3)).unwrap();
        }
        assert_eq!(log.segment_count(), 1);
        log.append_as_leader(batch(1, 5, 0), AppendOrigin::Client, LeaderEpoch(9), now()).unwrap();
        write(&mut log);
        assert_eq!(all(&mut log).last().unwrap().1 + 1, log.end_offset().0);
        assert_eq!(std::fs::read(&backup).unwrap(), bytes);
    }
}

#[test]
fn a_backup_hold_delays_writes_and_retention() {
    use crate::backup::BackupHold;
    let dir = tempfile::tempdir().unwrap();
    let (mut log, _) = filled(dir.path());
    log.hold_for_backup(BackupHold::SegmentsAndWrites);
    log.append_as_leader(batch(1, 5, 0), AppendOrigin::Client, LeaderEpoch(9), now()).unwrap();
    assert!(log.take_write().is_none());
    log.hold_for_backup(BackupHold::Segments);
    write(&mut log);
    assert_eq!((log.written_offset(), log.remove_oldest(1)), (Offset(91), vec![]));
    log.hold_for_backup(BackupHold::None);
    assert_eq!(log.remove_oldest(1), [Offset::ZERO]);
}
