//! No index, checkpoint or missing file costs a record by itself.

use super::aborted::abort;
use super::many::{dirs, wanted};
use super::removal::{batch_len, filled, flip, intact_in};
use crate::cleaner::tests::support as cleaner;
use crate::format::checkpoint::{CLEANED, HIGH_WATERMARKS, LOG_STARTS, LOG_STARTS_COPY, RECOVERY_POINTS};
use crate::format::files::{FileKind, LEADER_EPOCH_CHECKPOINT};
use crate::gaps::GapHistory;
use crate::recovery::loss::Loss;
use crate::removal::comparison::delete_copied_segment;
use crate::removal::replace::SEGMENT_FILES;
use crate::removal::stray::StrayLog;
use crate::test_support::*;
use crate::{Log, LogConfig, Read, Recovery, UnrecoveredLog, Wanted};
use corelog_base::{Now, Offset, TimestampMs, TopicPartition};
use std::fs;
use std::path::Path;

/// How many segments a retention of one second deletes, so long after `NOW_MS`.
fn expired_after(log: &mut Log, ms: i64) -> usize {
    let now = Now { wall: TimestampMs(NOW_MS + ms), ..now() };
    log.set_config(LogConfig { retention_ms: 1000, ..LogConfig::default() });
    let ages = log.look_at_ages(now).map_or_else(Vec::new, |look| look.run().unwrap());
    log.note_ages(&ages);
    log.expired(log.end_offset(), now).map_or(0, |expired| expired.segments)
}

#[test]
fn retention_goes_by_the_batches_whatever_the_time_index_says() {
    let damages: [fn(&mut Vec<u8>); 5] = [
        |index| index.resize(1200, 0),
        |index| index.truncate(12),
        |index| index.clear(),
        |index| *index.iter_mut().nth_back(9).unwrap() = 0,
        |index| *index.iter_mut().nth_back(10).unwrap() = 1,
    ];
    for damage in damages {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        for at in [0, 10, 20, 500, 30, 40] {
            append(&mut log, batch(1, 5000, at));
        }
        log.roll(now());
        append(&mut log, batch(1, 10, 9000));
        let path = FileKind::TimeIndex.path(log.dir(), Offset::ZERO);
        log.close().unwrap();
        let mut index = fs::read(&path).unwrap();
        damage(&mut index);
        fs::write(path, index).unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        assert_eq!([1500, 1501].map(|ms| expired_after(&mut log, ms)), [0, 1]);
    }
}

#[test]
fn a_segment_that_is_emptied_after_the_start_expires_with_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    for at in [500, 600] {
        append(&mut log, batch(1, 10, at));
        log.roll(now());
    }
    append(&mut log, batch(1, 10, 9000));
    let path = log.file_of(Offset::ZERO);
    log.close().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    fs::write(path, "").unwrap();
    assert_eq!(expired_after(&mut log, 1601), 2);
}

#[test]
fn a_segment_that_has_lost_its_youngest_records_expires_with_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    append(&mut log, batch(1, 10, 0));
    let kept = log.size_bytes();
    for at in [500, 600] {
        append(&mut log, batch(1, 10, at));
        log.roll(now());
    }
    append(&mut log, batch(1, 10, 9000));
    let [path, index] = [FileKind::Log, FileKind::OffsetIndex].map(|kind| kind.path(log.dir(), Offset::ZERO));
    log.close().unwrap();
    fs::File::options().write(true).open(path).unwrap().set_len(kept).unwrap();
    fs::remove_file(index).unwrap();
    // The first start rebuilds the time index, and the second trusts it.
    for _ in 0..2 {
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        assert_eq!([1500, 1601].map(|ms| expired_after(&mut log, ms)), [0, 2]);
        log.close().unwrap();
    }
}

#[test]
fn the_time_index_ends_with_the_largest_timestamp_after_a_flush_and_after_a_start_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let reopen = || open(dir.path(), &LogConfig::default(), CLEAN);
    for at in [0, 50] {
        let mut log = reopen();
        append(&mut log, batch(1, 10, at));
        flush(&mut log);
        log.close().unwrap();
    }
    let path = FileKind::TimeIndex.path(&dir.path().join("t-0"), Offset::ZERO);
    let index = fs::read(&path).unwrap();
    assert_eq!(index[12..20], (NOW_MS + 50).to_be_bytes());
    fs::write(&path, &index[..12]).unwrap();
    let mut log = reopen();
    log.roll(now());
    append(&mut log, batch(1, 10, 10));
    log.close().unwrap();
    assert_eq!(fs::read(&path).unwrap(), index);

    fs::write(&path, &index[..12]).unwrap();
    let mut log = reopen();
    assert_eq!(expired_after(&mut log, 0), 0);
    assert_eq!(look(log.max_timestamp()).map(|found| found.offset), Some(Offset(1)));
}

#[test]
fn a_segment_that_has_vanished_expires_with_the_next() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).close().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    SEGMENT_FILES.iter().for_each(|kind| _ = fs::remove_file(kind.path(log.dir(), Offset::ZERO)));
    assert_eq!([1000, 1001].map(|ms| expired_after(&mut log, ms)), [0, 3]);
}

/// Writes three segments of five records, stops, lets `damage` change the log directory, and starts as a member.
fn restarted(dir: &Path, wanted: &Wanted, is_clean: bool, damage: impl FnOnce()) -> (Log, Option<Loss>) {
    let before = dirs(&[dir]);
    let mut log = before.open_or_create(wanted, now()).unwrap();
    for _ in 0..3 {
        log.roll(now());
        append(&mut log, batch(5, 100, 0));
    }
    flush(&mut log);
    before.close_all(vec![(log, Offset(15))], 1);
    before.dirs()[0].write_checkpoints().unwrap();
    if is_clean {
        before.dirs()[0].write_clean_shutdown(1).unwrap();
    }
    drop(before);
    damage();
    let after = dirs(&[dir]);
    after.mark_damaged_logs();
    after.open_ahead(vec![wanted.clone()], 1, now(), || now().mono);
    (after.take_opened(&wanted.id).unwrap(), after.take_loss(&wanted.id))
}

#[test]
fn a_missing_first_segment_is_damage_also_after_a_crash_and_without_the_leader_epochs() {
    for (compact, has_epochs) in [(true, true), (true, false), (false, false)] {
        let (dir, config) =
            (tempfile::tempdir().unwrap(), LogConfig { compact, delete: !compact, ..LogConfig::default() });
        let (log, loss) = restarted(dir.path(), &Wanted { config: config.into(), ..wanted(0) }, false, || {
            let path = dir.path().join("t-0");
            SEGMENT_FILES.iter().for_each(|kind| _ = fs::remove_file(kind.path(&path, Offset::ZERO)));
            if !has_epochs {
                fs::remove_file(path.join(LEADER_EPOCH_CHECKPOINT)).unwrap();
            }
        });
        assert_eq!((log.start_offset(), loss), (Offset::ZERO, Some(Loss::Segment(Offset::ZERO))));
    }
}

#[test]
fn a_standalone_node_keeps_the_start_and_the_later_records_of_a_log_without_its_first_segment() {
    let (dir, wanted) = (tempfile::tempdir().unwrap(), Wanted { is_replicated: false, ..wanted(0) });
    let mut log = dirs(&[dir.path()]).open_or_create(&wanted, now()).unwrap();
    append(&mut log, batch(1, 100, 0));
    log.roll(now());
    abort(&mut log, 1);
    fs::remove_file(FileKind::Log.path(log.dir(), Offset::ZERO)).unwrap();
    drop(log);
    let log = dirs(&[dir.path()]).open_or_create(&wanted, now()).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (Offset::ZERO, Offset(3)));
}

#[test]
fn a_wrong_checkpoint_of_the_log_start_offset_deletes_nothing() {
    for (start, is_clean, served) in [(12, true, 3), (99, true, 3), (12, false, 3), (99, false, 3), (99, false, 0)] {
        let dir = tempfile::tempdir().unwrap();
        let damage = || {
            fs::write(dir.path().join(LOG_STARTS), format!("0\n1\nt 0 {start}\n")).unwrap();
            if served == 0 {
                fs::remove_file(dir.path().join(LOG_STARTS_COPY)).unwrap();
            }
        };
        let (mut log, _) = restarted(dir.path(), &wanted(0), is_clean, damage);
        let kept = StrayLog::list(dir.path()).unwrap().iter().flat_map(|stray| intact_in(&stray.files)).count();
        assert_eq!((log.start_offset(), all(&mut log).len(), kept), (Offset::ZERO, served, 3 - served));
    }
}

#[test]
fn a_log_start_offset_holds_after_a_crash_with_its_copy_or_with_the_epochs_that_apache_kafka_writes() {
    for (file, text) in [(LOG_STARTS_COPY, "0\n1\nt 0 12\n"), ("t-0/leader-epoch-checkpoint", "0\n1\n0 12\n")] {
        let dir = tempfile::tempdir().unwrap();
        let (log, loss) = restarted(dir.path(), &wanted(0), false, || {
            fs::write(dir.path().join(LOG_STARTS), "0\n1\nt 0 12\n").unwrap();
            fs::write(dir.path().join(file), text).unwrap();
        });
        assert_eq!((log.start_offset(), loss), (Offset(12), None));
    }
}

#[test]
fn earlier_segments_lower_a_log_start_offset_only_if_the_log_was_without_them() {
    for (was_without, expected) in [(true, 0), (false, 5)] {
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = restarted(dir.path(), &wanted(0), true, || {
            let path = dir.path().join("t-0");
            let first = fs::read(FileKind::Log.path(&path, Offset::ZERO)).unwrap();
            fs::write(dir.path().join(LOG_STARTS), "0\n1\nt 0 5\n").unwrap();
            fs::write(path.join(LEADER_EPOCH_CHECKPOINT), "0\n1\n0 5\n").unwrap();
            if was_without {
                SEGMENT_FILES.iter().for_each(|kind| _ = fs::remove_file(kind.path(&path, Offset::ZERO)));
            }
            let between = dirs(&[dir.path()]);
            between.close_all(vec![(between.open_or_create(&wanted(0), now()).unwrap(), Offset(15))], 1);
            between.dirs()[0].write_checkpoints().unwrap();
            between.dirs()[0].write_clean_shutdown(1).unwrap();
            fs::write(FileKind::Log.path(&path, Offset::ZERO), first).unwrap();
        });
        assert_eq!((log.start_offset(), log.epochs().entries()[0].start), (Offset(expected), Offset(expected)));
    }
}

#[test]
fn a_compacted_segment_that_is_gone_with_its_indexes_is_damage_unless_another_program_has_merged_it() {
    for (listed, cleaned, expected) in [(5, 10, Some(Loss::Segment(Offset(5)))), (5, 11, None), (3, 10, None)] {
        let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { compact: true, ..LogConfig::default() });
        let (_, loss) = restarted(dir.path(), &Wanted { config: config.into(), ..wanted(0) }, true, || {
            let (path, mut gaps) = (dir.path().join("t-0"), GapHistory::default());
            (gaps.compacted_before, gaps.segments) = (Offset(10), vec![(Offset::ZERO, None), (Offset(listed), None)]);
            gaps.write(&path).unwrap();
            fs::write(dir.path().join(CLEANED), format!("0\n1\nt 0 {cleaned}\n")).unwrap();
            SEGMENT_FILES.iter().for_each(|kind| _ = fs::remove_file(kind.path(&path, Offset(5))));
        });
        assert_eq!(loss, expected);
    }
}

#[test]
fn one_wrong_checkpoint_does_not_make_an_intact_log_incomplete() {
    for file in [HIGH_WATERMARKS, RECOVERY_POINTS] {
        let dir = tempfile::tempdir().unwrap();
        let damage = || fs::write(dir.path().join(file), "0\n1\nt 0 900\n").unwrap();
        let (log, loss) = restarted(dir.path(), &wanted(0), true, damage);
        assert_eq!((log.end_offset(), loss), (Offset(15), None));
    }
}

/// Recovers a segment that has a batch for each offset and leader epoch, and returns the offsets that it serves.
fn recovered(batches: &[(i64, i32)], is_only_copy: bool) -> Vec<i64> {
    let dir = tempfile::tempdir().unwrap();
    let (path, one) = (dir.path().join("t-0"), batch(1, 100, 0));
    let bytes = batches
        .iter()
        .flat_map(|(offset, epoch)| [&offset.to_be_bytes(), &one[8..12], &epoch.to_be_bytes(), &one[16..]].concat());
    fs::create_dir(&path)
        .and_then(|()| fs::write(FileKind::Log.path(&path, Offset::ZERO), Vec::from_iter(bytes)))
        .unwrap();
    let mut log = UnrecoveredLog::open(path, TopicPartition::new("t", 0), LogConfig::default()).unwrap();
    log.is_only_copy = is_only_copy;
    all(&mut log.recover(UNCLEAN, now()).unwrap()).into_iter().map(|(base, _)| base).collect()
}

#[test]
fn a_leader_epoch_costs_a_batch_only_if_its_neighbours_differ_and_another_replica_exists() {
    let (falling, lone) = ([(0, 7), (1, 7), (2, 0), (3, 0)], [(0, 1), (1, 1), (2, 0), (3, 2)]);
    assert_eq!([recovered(&falling, true), recovered(&falling, false), recovered(&lone, true)], [[0, 1, 2, 3]; 3]);
    assert_eq!(recovered(&lone, false), [0, 1]);
    assert_eq!([0, 9].map(|wrong| recovered(&[(0, 1), (1, 1), (2, wrong), (3, 1)], false)), [[0, 1, 2, 3]; 2]);
}

#[test]
fn an_unflushed_gap_ends_a_log_unless_it_is_the_only_replica_and_has_no_transactions() {
    for (is_only_copy, has_transaction, emptied, end) in
        [(true, false, &[10][..], 30), (true, false, &[10, 20], 10), (true, true, &[10], 10), (false, false, &[10], 10)]
    {
        let dir = tempfile::tempdir().unwrap();
        let mut log = filled(dir.path());
        if has_transaction {
            abort(&mut log, 1);
        }
        let path = log.dir().to_owned();
        drop(log);
        emptied.iter().for_each(|base| fs::write(FileKind::Log.path(&path, Offset(*base)), []).unwrap());
        let mut log = UnrecoveredLog::open(path, TopicPartition::new("t", 0), LogConfig::default()).unwrap();
        log.is_only_copy = is_only_copy;
        let mut log = log.recover(UNCLEAN, now()).unwrap();
        let served = Vec::from_iter(all(&mut log).into_iter().map(|(base, _)| base));
        assert_eq!((log.end_offset(), served), (Offset(end), Vec::from_iter((0..10).chain(20..end))));
    }
}

#[test]
fn a_repair_does_not_replace_a_lost_segment_that_was_put_back_meanwhile() {
    for is_put_back in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        filled(dir.path()).close().unwrap();
        let log = open(dir.path(), &LogConfig::default(), CLEAN);
        let (path, saved) = (FileKind::Log.path(log.dir(), Offset(10)), dir.path().join("saved"));
        fs::rename(&path, &saved).unwrap();
        let mut repair = log.repair_segment(Offset(10));
        while !repair.survey().unwrap() {}
        if is_put_back {
            fs::rename(&saved, &path).unwrap();
        }
        let earlier = log.segments_before(&repair);
        assert_eq!(repair.finish(&earlier).unwrap().is_none(), is_put_back);
        assert_eq!(names(log.dir()).iter().any(|name| name.ends_with(".cleaned")), !is_put_back);
    }
}

#[test]
fn compaction_does_not_replace_a_segment_that_was_put_back_in_place_of_an_empty_one() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).close().unwrap();
    let path = FileKind::Log.path(&dir.path().join("t-0"), Offset::ZERO);
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, []).unwrap();
    let mut log = open(dir.path(), &cleaner::config(1 << 20), CLEAN);
    fs::write(&path, &bytes).unwrap();
    let plan = cleaner::plan(&log, None, NOW_MS);
    assert!(cleaner::run(&mut log, plan).is_err_and(|error| error.to_string().contains("has grown")));
    assert_eq!(fs::read(&path).unwrap(), bytes);
}

#[test]
fn a_reader_may_pass_a_closed_segment_that_is_cut_anywhere_in_a_batch() {
    for rest in [1, 30, 60, 61, 100] {
        let dir = tempfile::tempdir().unwrap();
        filled(dir.path()).close().unwrap();
        let file = fs::File::options().write(true).open(FileKind::Log.path(&dir.path().join("t-0"), Offset::ZERO));
        file.unwrap().set_len((9 * batch_len() + rest) as u64).unwrap();
        let log = open(dir.path(), &LogConfig::default(), CLEAN);
        let first_offsets = [false, true].map(|skips| {
            let Ok(Read::Lookup(lookup)) = log.read(Offset(9), 1000, Offset(30), true) else { panic!("no look-up") };
            wait(lookup.skipping_torn_end(skips).run()).ok().map(|plan| plan.first_offset)
        });
        assert_eq!(first_offsets, [None, Some(Offset(10))], "{rest}");
    }
}

#[test]
fn a_stray_log_loses_only_whole_segments_that_the_log_has_durably() {
    let (stray, log) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    drop([&stray, &log].map(|dir| filled(dir.path())));
    flip(stray.path(), 9, batch_len() - 1, 0);
    let [stray, log] = [&stray, &log].map(|dir| dir.path().join("t-0"));
    while delete_copied_segment(&stray, &log, Offset(29)).unwrap() {}
    assert_eq!(intact_in(&stray), Vec::from_iter((0..9).chain(20..30)));
}

#[test]
fn a_segment_with_more_offsets_than_an_index_can_name_is_split() {
    let far = 1 << 32;
    assert_eq!(recovered(&[(0, 0), (far, 0), (far + 1, 0)], true), [0, far, far + 1]);
    assert_eq!(recovered(&[(0, 0), (far + 1, 0), (2, 0)], true), [0, 1, 2], "a wrong bit");
    assert_eq!(recovered(&[(0, 0), (far + 5, 0), (2, 0)], true), [0], "two wrong bits");
}

#[test]
fn a_damaged_batch_is_kept_once() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path()));
    flip(dir.path(), 23, 100, 0);
    let mut log = open(dir.path(), &LogConfig::default(), Recovery { recovery_point: Offset(30), ..UNCLEAN });
    assert_eq!((all(&mut log).len(), StrayLog::list(dir.path()).unwrap()[0].bytes), (29, batch_len() as u64));
}

#[test]
fn lookups_go_on_when_the_indexes_of_a_segment_have_vanished() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    (0..5).for_each(|at| _ = append(&mut log, batch(1, 5000, at)));
    log.roll(now());
    append(&mut log, batch(1, 10, 0));
    log.close().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
        fs::remove_file(kind.path(log.dir(), Offset::ZERO)).unwrap();
    }
    assert_eq!(look(log.max_timestamp()).map(|found| found.offset), Some(Offset(4)));
    assert_eq!(read(&mut log, 3, 1, 6, true).unwrap()[..8], 3i64.to_be_bytes());
    assert!(log.has_suspects());
}

#[test]
fn the_only_replica_misses_flushed_records_also_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let damage = || fs::remove_file(FileKind::Log.path(&dir.path().join("t-0"), Offset(10))).unwrap();
    let (_, loss) = restarted(dir.path(), &Wanted { is_replicated: false, ..wanted(0) }, false, damage);
    assert_eq!(loss, Some(Loss::End(Offset(15))));
}

#[test]
fn a_gap_after_the_recovery_point_ends_a_compacted_log_only_after_a_crash_of_this_release() {
    for (is_foreign, end) in [(true, 15), (false, 5)] {
        let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { compact: true, ..LogConfig::default() });
        let (log, _) = restarted(dir.path(), &Wanted { config: config.into(), ..wanted(0) }, false, || {
            SEGMENT_FILES.iter().for_each(|kind| _ = fs::remove_file(kind.path(&dir.path().join("t-0"), Offset(5))));
            fs::write(dir.path().join(RECOVERY_POINTS), "0\n1\nt 0 0\n").unwrap();
            if is_foreign {
                fs::remove_file(dir.path().join(LOG_STARTS_COPY)).unwrap();
            }
        });
        assert_eq!(log.end_offset(), Offset(end));
    }
}

#[test]
fn a_wrong_time_index_does_not_end_the_compaction_lag() {
    use crate::cleaner::{FileTimes, range::SegmentTimes};
    let dir = tempfile::tempdir().unwrap();
    let log = filled(dir.path());
    fs::write(FileKind::TimeIndex.path(log.dir(), Offset::ZERO), [0; 12]).unwrap();
    let largest = FileTimes(log.shared_dir()).largest(&log.closed_segments()[0], TimestampMs(1));
    assert_eq!(largest.unwrap(), TimestampMs(NOW_MS));
}

#[test]
fn a_compacted_segment_that_cannot_be_finished_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let log = filled(dir.path());
    let output =
        crate::cleaner::output::Output::create(log.shared_dir(), Offset::ZERO, 4096, now().wall, false).unwrap();
    fs::remove_file(FileKind::Log.path(log.dir(), Offset::ZERO)).unwrap();
    assert!(output.finish(log.closed_segments()[..1].into(), Offset(10)).is_err());
    assert!(fs::read_dir(log.dir()).unwrap().all(|it| !it.unwrap().path().to_string_lossy().ends_with(".cleaned")));
}

#[test]
fn a_compacted_segment_that_is_emptied_with_its_indexes_is_damage() {
    for (listed_size, expected) in [(500, Some(Loss::Hole)), (0, None)] {
        let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { compact: true, ..LogConfig::default() });
        let (_, loss) = restarted(dir.path(), &Wanted { config: config.into(), ..wanted(0) }, true, || {
            let (path, mut gaps) = (dir.path().join("t-0"), GapHistory::default());
            (gaps.compacted_before, gaps.segments) = (Offset(10), vec![(Offset(5), Some(listed_size))]);
            gaps.write(&path).unwrap();
            SEGMENT_FILES.iter().for_each(|kind| fs::write(kind.path(&path, Offset(5)), "").unwrap());
        });
        assert_eq!(loss, expected);
    }
}

#[test]
fn the_placeholder_of_a_hole_is_not_listed_as_an_empty_copy() {
    let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { compact: true, ..LogConfig::default() });
    let (log, _) = restarted(dir.path(), &Wanted { config: config.into(), ..wanted(0) }, true, || {
        let (path, mut gaps) = (dir.path().join("t-0"), GapHistory::default());
        (gaps.compacted_before, gaps.copied_before) = (Offset(10), Offset(10));
        gaps.segments = vec![(Offset::ZERO, None)];
        gaps.write(&path).unwrap();
        SEGMENT_FILES.iter().for_each(|kind| fs::write(kind.path(&path, Offset(5)), "").unwrap());
    });
    assert_eq!(log.unlisted_copied_segments(), [(Offset(5), None)]);
}

#[test]
fn a_repair_takes_an_empty_segment_for_a_missing_one_unless_compaction_emptied_it() {
    for (listed_size, is_missing) in [(Some(500), true), (None, true), (Some(0), false)] {
        let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { compact: true, ..LogConfig::default() });
        let (log, _) = restarted(dir.path(), &Wanted { config: config.into(), ..wanted(0) }, true, || {
            let (path, mut gaps) = (dir.path().join("t-0"), GapHistory::default());
            (gaps.compacted_before, gaps.segments) = (Offset(10), vec![(Offset(5), listed_size)]);
            gaps.write(&path).unwrap();
            SEGMENT_FILES.iter().for_each(|kind| fs::write(kind.path(&path, Offset(5)), "").unwrap());
        });
        let mut segment = log.repair_segment(Offset(5));
        assert!(segment.survey().unwrap());
        assert_eq!(segment.has_bad_file, is_missing, "{listed_size:?}");
        let mut gaps = log.gaps().clone();
        gaps.segments.insert(0, (Offset::ZERO, None));
        gaps.update_sizes(&log);
        let first_size = log.segment_sizes().next().map(|(_, size)| size);
        assert_eq!(gaps.segments, [(Offset::ZERO, first_size), (Offset(5), (!is_missing).then_some(0))]);
    }
}

#[test]
fn a_wrong_base_offset_is_corrected_between_two_batches_and_does_not_advance_the_confirmed_end() {
    let config = LogConfig { compact: true, index_interval_bytes: 200, ..LogConfig::default() };
    for (count, damaged, byte) in [(3, 2, 6), (100, 99, 6), (100, 10, 6), (100, 12, 7), (100, 0, 6)] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &config, CLEAN);
        for _ in 0..count {
            let mut builder = corelog_record::BatchBuilder::new(Offset::ZERO);
            builder.append(TimestampMs(NOW_MS), Some(b"key"), Some(b"value"), &[]);
            append(&mut log, builder.build());
        }
        let (path, end) = (log.file_of(Offset::ZERO), log.end_offset());
        log.close().unwrap();
        let intact = fs::read(&path).unwrap();
        let mut bytes = intact.clone();
        bytes[intact.len() / count * damaged + byte] ^= 4;
        fs::write(&path, bytes).unwrap();
        let log = open(dir.path(), &config, UNCLEAN);
        assert_eq!(log.end_check().unwrap().run().unwrap(), end, "batch {damaged} of {count}");
        assert_eq!(fs::read(path).unwrap() == intact, damaged + 1 < count, "batch {damaged} of {count}");
    }
}

#[test]
fn a_batch_with_too_high_an_offset_does_not_look_like_the_end_of_the_log() {
    // In the base offset, and in the last offset delta.
    for byte in [6, 25] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        (0..3).for_each(|at| _ = append(&mut log, batch(1, 10, at)));
        log.roll(now());
        append(&mut log, batch(1, 10, 3));
        let path = log.file_of(Offset::ZERO);
        log.close().unwrap();
        let mut bytes = fs::read(&path).unwrap();
        bytes[byte] ^= 1;
        fs::write(path, bytes).unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        assert!(read(&mut log, 0, 1 << 20, 2, true).is_err(), "byte {byte}");
    }
}
