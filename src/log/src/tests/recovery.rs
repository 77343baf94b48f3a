use crate::format::epochs::Epochs;
use crate::format::scan::Unsound;
use crate::recovery::rebuild::check_segment;
use crate::test_support::*;
use crate::{AppendError, AppendOrigin, LogConfig, Recovery};
use corelog_base::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use std::fs;
use std::path::Path;

fn small() -> LogConfig {
    LogConfig { segment_bytes: 1500, index_interval_bytes: 200, ..LogConfig::default() }
}

/// Ten batches of an idempotent producer over several segments; epochs 3 and 5.
fn fill(dir: &Path) -> Vec<(i64, i64)> {
    let mut log = open(dir, &small(), CLEAN);
    for i in 0..40 {
        let epoch = if i < 25 { 3 } else { 5 };
        let batch = idempotent(7, 0, i * 3, 3);
        log.append_as_leader(batch, AppendOrigin::Client, LeaderEpoch(epoch), now()).unwrap();
        write(&mut log);
    }
    assert!(log.segment_count() >= 3, "{}", log.segment_count());
    all(&mut log)
}

fn last_log(dir: &Path) -> std::path::PathBuf {
    let dir = dir.join("t-0");
    dir.join(names(&dir).into_iter().filter(|n| n.ends_with(".log")).next_back().unwrap())
}

#[test]
fn a_clean_close_leaves_kafkas_files_and_the_next_start_scans_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let expected = fill(dir.path());
    let log = open(dir.path(), &small(), UNCLEAN);
    let closed = log.close().unwrap();
    assert_eq!((closed.recovery_point, closed.start_offset), (Offset(120), Offset(0)));
    let files = names(&dir.path().join("t-0"));
    let count = |suffix: &str| files.iter().filter(|n| n.ends_with(suffix)).count();
    assert_eq!((count(".log"), count(".index"), count(".timeindex")), (count(".log"), count(".log"), count(".log")));
    assert!(files.contains(&"00000000000000000120.snapshot".into()), "{files:?}");
    let before: Vec<_> =
        files.iter().map(|n| fs::metadata(dir.path().join("t-0").join(n)).unwrap().modified().unwrap()).collect();
    let mut log = open(dir.path(), &small(), Recovery { recovery_point: Offset(120), ..CLEAN });
    assert_eq!(log.flushed_offset(), Offset(120));
    assert_eq!(all(&mut log), expected);
    assert_eq!(log.producers().get(ProducerId(7)).unwrap().last_sequence(), 119);
    assert_eq!(log.end_of_epoch(LeaderEpoch(3)).end_offset, Offset(75));
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(5)));
    log.close().unwrap();
    assert_eq!(names(&dir.path().join("t-0")), files);
    let after: Vec<_> =
        files.iter().map(|n| fs::metadata(dir.path().join("t-0").join(n)).unwrap().modified().unwrap()).collect();
    assert_eq!(before, after, "an idle log is not written to");
}

#[test]
fn an_unclean_stop_loses_nothing_that_was_written_and_rebuilds_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let expected = fill(dir.path());
    let files = dir.path().join("t-0");
    for name in names(&files) {
        if !name.ends_with(".log") {
            fs::remove_file(files.join(name)).unwrap();
        }
    }
    let mut log = open(dir.path(), &small(), UNCLEAN);
    assert_eq!(all(&mut log), expected);
    assert_eq!(log.producers().get(ProducerId(7)).unwrap().last_sequence(), 119);
    assert_eq!(log.end_of_epoch(LeaderEpoch(3)).end_offset, Offset(75));
    let out_of_order = accept(&mut log, idempotent(7, 0, 119, 1)).unwrap_err();
    assert!(matches!(out_of_order, AppendError::OutOfOrderSequence { .. }), "{out_of_order}");
    let next = log.append_as_leader(idempotent(7, 0, 120, 1), AppendOrigin::Client, LeaderEpoch(5), now()).unwrap();
    assert_eq!(next.first_offset, Offset(120));
    write(&mut log);
    assert_eq!(all(&mut log).len(), 41);
}

#[test]
fn a_tail_torn_at_any_byte_is_cut_back_to_whole_batches() {
    let dir = tempfile::tempdir().unwrap();
    let expected = fill(dir.path());
    let path = last_log(dir.path());
    let whole = fs::read(&path).unwrap();
    let base: i64 = path.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    let size = idempotent(7, 0, 0, 3).len();
    let before = expected.iter().filter(|(b, _)| *b < base).count();
    for len in 0..whole.len() {
        fs::write(&path, &whole[..len]).unwrap();
        let log = open(dir.path(), &small(), UNCLEAN);
        assert_eq!(log.written_offset(), Offset(((before + len / size) * 3) as i64), "torn at {len}");
        assert_eq!(fs::metadata(&path).unwrap().len() as usize, len / size * size);
        let last = log.producers().get(ProducerId(7)).unwrap().last_sequence();
        assert_eq!(i64::from(last) + 1, log.written_offset().0);
        assert!(log.epochs().entries().iter().all(|e| e.start < log.written_offset()));
    }
}

#[test]
fn zeros_behind_the_last_batch_are_preallocated_space_and_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    append(&mut log, batch(3, 100, 0));
    drop(log);
    let path = last_log(dir.path());
    let written = fs::metadata(&path).unwrap().len();
    for (behind, why) in [(vec![0; 100_000], true), ([vec![0; 5000], vec![1]].concat(), false), (vec![0; 7], true)] {
        let file = fs::OpenOptions::new().append(true).open(&path).unwrap();
        std::io::Write::write_all(&mut &file, &behind).unwrap();
        let segment = (Offset(0), written + behind.len() as u64);
        let (mut epochs, config) = (Epochs::default(), LogConfig::default());
        let partition = corelog_base::TopicPartition::new("t", 0);
        let log = crate::UnrecoveredLog::open(dir.path().join("t-0"), partition, config.clone()).unwrap();
        let checked = check_segment(&log, segment, &mut epochs, &|_| false, now().wall, &|_| Ok(()));
        let cut = checked.unwrap().cut.unwrap();
        open(dir.path(), &config, UNCLEAN);
        assert_eq!((cut.bytes, cut.why == Unsound::Zeros), (behind.len() as u64, why));
        assert_eq!(fs::metadata(&path).unwrap().len(), written);
    }
}

#[test]
fn every_flipped_byte_in_the_tail_is_cut_off_or_corrected_also_outside_the_checksum() {
    let dir = tempfile::tempdir().unwrap();
    let expected = fill(dir.path());
    let path = last_log(dir.path());
    let whole = fs::read(&path).unwrap();
    let epochs = fs::read(dir.path().join("t-0/leader-epoch-checkpoint")).unwrap();
    let size = idempotent(7, 0, 0, 3).len();
    let base: i64 = path.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    let before = expected.iter().filter(|(b, _)| *b < base).count();
    let batches = whole.len() / size;
    for at in 0..whole.len() {
        let mut bent = whole.clone();
        bent[at] ^= 0x01;
        fs::write(&path, &bent).unwrap();
        fs::write(dir.path().join("t-0/leader-epoch-checkpoint"), &epochs).unwrap();
        let log = open(dir.path(), &small(), UNCLEAN);
        let field = at % size;
        let end = Offset(((before + at / size) * 3) as i64);
        // A raised epoch in the last batch may be a new leader's: nothing determines it.
        let undetermined = (12..16).contains(&field) && at / size == batches - 1;
        let is_determined_offset = field < 8 && at / size < batches - 1;
        if is_determined_offset || (12..16).contains(&field) && (1..batches - 1).contains(&(at / size)) {
            assert!(fs::read(&path).unwrap() == whole, "the neighbours determine byte {at}");
            assert_eq!(log.written_offset(), Offset(((before + batches) * 3) as i64));
        } else if !undetermined {
            assert_eq!(log.written_offset(), end, "byte {at}, byte {field} of its batch");
        }
    }
}

#[test]
fn a_log_is_not_scanned_below_its_recovery_point() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path());
    open(dir.path(), &small(), UNCLEAN).close().unwrap();
    let files = dir.path().join("t-0");
    let first = files.join("00000000000000000000.log");
    let mut bytes = fs::read(&first).unwrap();
    bytes[70] ^= 1;
    fs::write(&first, &bytes).unwrap();
    let log = open(dir.path(), &small(), Recovery { recovery_point: Offset(119), ..UNCLEAN });
    assert_eq!((log.written_offset(), log.flushed_offset()), (Offset(120), Offset(119)));
    let log = open(dir.path(), &small(), UNCLEAN);
    assert_eq!(log.written_offset(), Offset(0), "from the beginning, the damage is met");
    assert_eq!(log.segment_count(), 1);
}

#[test]
fn a_missing_or_broken_index_is_rebuilt_also_after_a_clean_stop() {
    let dir = tempfile::tempdir().unwrap();
    let expected = fill(dir.path());
    open(dir.path(), &small(), UNCLEAN).close().unwrap();
    let files = dir.path().join("t-0");
    let good: Vec<_> = names(&files)
        .into_iter()
        .filter(|n| n.ends_with("index"))
        .map(|n| (fs::read(files.join(&n)).unwrap(), n))
        .collect();
    for (i, (content, name)) in good.iter().enumerate() {
        let path = files.join(name);
        if i % 2 == 0 {
            fs::remove_file(&path).unwrap()
        } else {
            fs::write(&path, &content[..content.len().saturating_sub(3)]).unwrap()
        }
    }
    let mut log = open(dir.path(), &small(), CLEAN);
    assert_eq!(all(&mut log), expected);
    for (content, name) in &good {
        assert_eq!(&fs::read(files.join(name)).unwrap(), content, "{name}");
    }
}

#[test]
fn the_log_start_of_the_checkpoint_holds_and_a_log_that_ends_before_it_begins_anew() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path());
    let log = open(dir.path(), &small(), Recovery { log_start: Offset(10), ..UNCLEAN });
    assert_eq!(log.start_offset(), Offset(10));
    assert_eq!(log.epochs().entries()[0].start, Offset(10));
    drop(log);
    let mut log = open(dir.path(), &small(), Recovery { log_start: Offset(500), ..UNCLEAN });
    assert_eq!((log.start_offset(), log.end_offset(), log.segment_count()), (Offset(500), Offset(500), 1));
    assert_eq!(append(&mut log, batch(2, 5, 0)).first_offset, Offset(500));
}

#[test]
fn the_end_of_a_disk_page_full_of_zeros_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let expected = fill(dir.path());
    let path = last_log(dir.path());
    let mut bytes = fs::read(&path).unwrap();
    bytes.extend_from_slice(&[0; 8192]);
    fs::write(&path, &bytes).unwrap();
    for recovery in [CLEAN, UNCLEAN] {
        let mut log = open(dir.path(), &small(), recovery);
        assert_eq!(all(&mut log), expected);
    }
}

#[test]
fn time_based_rolls_go_on_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let config = LogConfig { segment_ms: 1000, ..LogConfig::default() };
    let mut log = open(dir.path(), &config, CLEAN);
    append(&mut log, batch(1, 5, 0));
    log.close().unwrap();
    let mut log = open(dir.path(), &config, CLEAN);
    append(&mut log, batch(1, 5, 1000));
    assert_eq!(log.segment_count(), 1);
    append(&mut log, batch(1, 5, 1001));
    assert_eq!(log.segment_count(), 2);
    assert_eq!(log.active().written.max_time.timestamp, TimestampMs(NOW_MS + 1001));
}

/// A device that fails, or loses its power, may keep a later segment and lose the end of an earlier one, or all of it.
#[test]
fn what_follows_the_lost_end_of_a_segment_is_deleted_and_no_hole_is_left() {
    for left in ["nothing", "a batch"] {
        let dir = tempfile::tempdir().unwrap();
        fill(dir.path());
        let first = dir.path().join("t-0").join(format!("{:020}.log", 0));
        let whole = fs::read(&first).unwrap();
        let size = 12 + u32::from_be_bytes(whole[8..12].try_into().unwrap()) as usize;
        fs::write(&first, &whole[..if left == "nothing" { 0 } else { size }]).unwrap();
        // A compacted log has gaps by right.
        let compacted = LogConfig { compact: true, ..small() };
        assert_eq!(open(dir.path(), &compacted, UNCLEAN).end_offset(), Offset(120), "{left}");
        let log = open(dir.path(), &small(), UNCLEAN);
        let end = Offset(if left == "nothing" { 0 } else { 3 });
        assert_eq!((log.end_offset(), log.segment_count()), (end, 1), "{left}");
    }
}

#[test]
fn a_malformed_epoch_file_is_replaced_also_where_no_record_is_left() {
    let dir = tempfile::tempdir().unwrap();
    let path = open(dir.path(), &small(), CLEAN).dir().join("leader-epoch-checkpoint");
    fs::write(&path, [0; 8]).unwrap();
    open(dir.path(), &small(), UNCLEAN).close().unwrap();
    assert_eq!(Epochs::decode(&fs::read_to_string(path).unwrap()), Some(Epochs::default()));
}

#[test]
fn records_get_their_epochs_back_when_a_crash_undoes_delete_records() {
    for checkpoint in ["0\n1\n5 90\n", "0\n1\n5 120\n", "0\n1\n6 120\n"] {
        let dir = tempfile::tempdir().unwrap();
        fill(dir.path());
        fs::write(dir.path().join("t-0/leader-epoch-checkpoint"), checkpoint).unwrap();
        assert_eq!(open(dir.path(), &small(), UNCLEAN).epochs().encode(), "0\n2\n3 0\n5 75\n", "{checkpoint}");
    }
}
