use crate::test_support::*;
use crate::{LogConfig, Read, ReadError};
use corelog_base::{Offset, TimestampMs};
use corelog_record::batches;

fn filled(dir: &std::path::Path, config: &LogConfig) -> crate::Log {
    let mut log = open(dir, config, CLEAN);
    for i in 0..20 {
        append(&mut log, batch(5, 100, i * 5));
    }
    log
}

#[test]
fn a_read_begins_with_the_batch_that_holds_the_offset_and_obeys_its_limits() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path(), &LogConfig { index_interval_bytes: 1000, ..LogConfig::default() });
    let size = batch(5, 100, 0).len() as u32;
    let first = |bytes: &[u8]| batches(bytes).next().unwrap().unwrap().header().base_offset();
    for from in [0, 3, 7, 52, 99] {
        let bytes = read(&mut log, from, 2 * size, 100, false).unwrap();
        assert_eq!(first(&bytes), Offset(from / 5 * 5), "{from}");
    }
    assert_eq!(read(&mut log, 7, 2 * size + 10, 100, false).unwrap().len(), 2 * size as usize + 10, "may end inside");
    assert_eq!(read(&mut log, 7, 10, 100, true).unwrap().len(), size as usize, "at least one whole batch");
    assert_eq!(read(&mut log, 7, 10, 100, false).unwrap().len(), 10);
    assert_eq!(read(&mut log, 7, 0, 100, false).unwrap().len(), 0);
    assert_eq!(read(&mut log, 10, u32::MAX, 25, false).unwrap().len(), 3 * size as usize, "not past upto");
    assert_eq!(read(&mut log, 25, u32::MAX, 25, true).unwrap().len(), 0);
    assert_eq!(read(&mut log, 100, u32::MAX, 100, true).unwrap().len(), 0);
    assert!(matches!(read(&mut log, 101, 1, 100, true), Err(ReadError::OutOfRange { .. })));
    assert!(log.increment_start_offset(Offset(12)));
    assert!(matches!(read(&mut log, 11, 1, 100, true), Err(ReadError::OutOfRange { .. })));
    assert_eq!(first(&read(&mut log, 12, size, 100, true).unwrap()), Offset(10), "whole batches, as Kafka");
    assert!(!log.increment_start_offset(Offset(5)));
}

#[test]
fn a_recent_read_takes_only_whole_batches_of_the_open_active_segment() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path(), &LogConfig::default());
    let size = batch(5, 100, 0).len() as u32;
    let recent = |log: &mut crate::Log, from, max, upto| {
        log.read_recent(Offset(from), max, Offset(upto)).map(|range| (range.position as u32 / size, range.len / size))
    };
    assert_eq!(recent(&mut log, 90, 2 * size, 100), Some((18, 2)));
    assert_eq!(recent(&mut log, 90, 2 * size, 95), Some((18, 1)));
    assert_eq!(recent(&mut log, 90, 2 * size - 1, 100), None, "more than the limit");
    assert_eq!(recent(&mut log, 91, u32::MAX, 100), None, "inside a batch");
    assert_eq!(recent(&mut log, 100, u32::MAX, 100), None);
    assert!(log.increment_start_offset(Offset(92)));
    assert_eq!(recent(&mut log, 90, u32::MAX, 100), None, "deleted");
    assert_eq!(recent(&mut log, 95, u32::MAX, 100), Some((19, 1)));
    log.close_files();
    assert_eq!(recent(&mut log, 95, u32::MAX, 100), None);
}

#[test]
fn a_reader_at_the_end_needs_no_look_up() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
    append(&mut log, batch(5, 100, 0));
    for i in 1..50 {
        append(&mut log, batch(5, 100, 0));
        let read = log.read(Offset(i * 5), 1 << 20, log.written_offset(), true).unwrap();
        let Read::Ready(plan) = read else { panic!("looked up at {i}") };
        assert_eq!(plan.first_offset, Offset(i * 5));
        log.remember(&plan);
    }
    // One that lags remembers where it was.
    wait(async {
        let first = plan(&mut log, 50, 1 << 20, 100, true).await.unwrap();
        assert_eq!(first.next_offset, Some(Offset(100)));
        assert!(matches!(log.read(Offset(100), 1 << 20, Offset(250), true).unwrap(), Read::Ready(_)));
    });
}

#[test]
fn a_catch_up_reader_gets_every_batch_once_across_index_pages_and_segments() {
    let dir = tempfile::tempdir().unwrap();
    let config = LogConfig { segment_bytes: 700_000, index_interval_bytes: 1, ..LogConfig::default() };
    let mut log = open(dir.path(), &config, CLEAN);
    for i in 0..3000 {
        append(&mut log, batch(2, if i % 20 == 0 { 3000 } else { 100 }, 0));
    }
    for max_bytes in [1, 400, 1000, 7000] {
        let mut next = 0;
        while next < 6000 {
            let (bytes, before) = (read(&mut log, next, max_bytes, 6000, true).unwrap(), next);
            for batch in batches(&bytes).map_while(Result::ok) {
                assert_eq!(batch.header().base_offset(), Offset(next), "{max_bytes} bytes per read");
                next += 2;
            }
            assert!(next > before);
        }
    }
}

#[test]
fn a_large_partial_batch_is_known_and_a_small_one_is_not_looked_for() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path(), &LogConfig::default());
    let size = batch(5, 100, 0).len() as u32;
    let mut sent = |from, max_bytes, at_least_one| {
        let mut range = wait(plan(&mut log, from, max_bytes, 100, at_least_one)).unwrap().range.unwrap();
        range.drop_known_partial_batch();
        range.len
    };
    assert_eq!(sent(0, 2 * size + 10, true), 2 * size);
    assert_eq!(sent(10, 3 * size - 1, true), 2 * size, "from the batch at which the last read stopped");
    assert_eq!(sent(20, 3 * size, true), 3 * size);
    assert_eq!(sent(35, 10, true), size);
    assert_eq!(sent(40, 10, false), 0);
    assert_eq!(sent(0, 8 * size + 7, true), 8 * size);
    assert_eq!(sent(0, 8 * size + 8, true), 8 * size + 8);
}

#[test]
fn a_segment_can_be_read_after_the_log_was_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path(), &LogConfig::default());
    let plan = wait(plan(&mut log, 0, u32::MAX, 100, true)).unwrap();
    log.close_files();
    std::fs::remove_dir_all(log.dir()).unwrap();
    let range = plan.range.unwrap();
    let bytes = wait(range.file.read(range.position, range.len as usize)).unwrap();
    assert_eq!(batches(&bytes).filter(Result::is_ok).count(), 20);
}

#[test]
fn times_are_found_in_every_segment_and_across_falling_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let config = LogConfig { segment_bytes: 2000, index_interval_bytes: 300, ..LogConfig::default() };
    let mut log = filled(dir.path(), &config);
    append(&mut log, batch(2, 10, 50));
    let at = |log: &crate::Log, ms: i64| look(log.offset_for_timestamp(TimestampMs(NOW_MS + ms)));
    for ms in [0, 1, 33, 50, 98, 99] {
        assert_eq!(at(&log, ms).unwrap().offset, Offset(ms), "{ms}");
    }
    assert_eq!(at(&log, -1000).unwrap().offset, Offset(0));
    assert_eq!(at(&log, 100), None);
    let max = look(log.max_timestamp()).unwrap();
    assert_eq!((max.offset, max.timestamp), (Offset(99), TimestampMs(NOW_MS + 99)));
    log.increment_start_offset(Offset(42));
    assert_eq!(at(&log, 7).unwrap().offset, Offset(42), "nothing before the log start");
    let log = {
        log.close().unwrap();
        open(dir.path(), &config, CLEAN)
    };
    for ms in [0, 1, 33, 50, 98, 99] {
        assert_eq!(at(&log, ms).unwrap().offset, Offset(ms), "{ms} after a restart");
    }
    assert_eq!(look(log.max_timestamp()).unwrap(), max);
}
