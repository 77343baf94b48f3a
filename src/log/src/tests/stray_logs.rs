//! The layout of stray logs, and their comparison by key.

use super::removal::{filled, intact_in};
use crate::format::files::{FileKind, segment_bases};
use crate::removal::Cause;
use crate::removal::comparison::{ComparedLog, Comparison};
use crate::removal::stray::{StrayLog, set_aside_log};
use crate::test_support::now;
use corelog_base::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use corelog_record::BatchBuilder;
use corelog_record::control::EndTxnMarker;
use std::fs;
use tempfile::TempDir;

#[test]
fn a_stray_log_of_format_4_keeps_its_path_and_records_and_leaves_kafka_no_segment() {
    let dir = tempfile::tempdir().unwrap();
    let path = set_aside_log(&filled(dir.path()).shared_dir(), &TopicPartition::new("t", 0), Cause::Unknown).unwrap();
    fs::write(path.join("corelog-stray.damage"), []).unwrap();
    let mut stray = StrayLog::list(dir.path()).unwrap().remove(0);
    assert_eq!((stray.cause, intact_in(&stray.files).len()), (Cause::Damage, 30));
    stray.migrate().unwrap();
    assert_eq!((&stray.path, segment_bases(&path).unwrap(), intact_in(&stray.files).len()), (&path, vec![], 30));
    // Apache Kafka creates this at its start.
    fs::write(FileKind::Log.path(&path, Offset::ZERO), []).unwrap();
    assert_eq!(StrayLog::list(dir.path()).unwrap(), [stray]);
}

/// A word for each offset: a value of the one key, `+value` in a transaction, `null`, `commit`, `abort`, or `-` for a gap.
fn log_of(words: &str) -> TempDir {
    let (dir, mut bytes) = (tempfile::tempdir().unwrap(), Vec::new());
    for (offset, word) in (0i64..).zip(words.split(' ')).filter(|(_, word)| *word != "-") {
        let (id, epoch, mut batch) = (ProducerId(1), ProducerEpoch(0), BatchBuilder::new(Offset::ZERO));
        if word.starts_with('+') {
            batch = batch.producer(id, epoch, 0).transactional();
        }
        batch.append(now().wall, Some(b"key"), (word != "null").then_some(word.as_bytes()), &[]);
        if ["commit", "abort"].contains(&word) {
            batch = BatchBuilder::marker(
                id,
                epoch,
                EndTxnMarker { commit: word == "commit", coordinator_epoch: 0 },
                now().wall,
            );
        }
        bytes.extend([&offset.to_be_bytes(), &batch.build()[8..]].concat());
    }
    fs::write(FileKind::Log.path(dir.path(), Offset::ZERO), bytes).unwrap();
    dir
}

/// Whether the log lacks a record, and the offsets that a restore would produce.
fn compare(stray: &str, log: &str, tombstones_removed_before: i64) -> (bool, Vec<i64>) {
    let (stray, log) = (log_of(stray), log_of(log));
    let compared = ComparedLog { dir: log.path().into(), is_compacted: true, ..Default::default() };
    let mut comparison = Comparison::open(stray.path(), compared).unwrap();
    let is_missing = comparison.step(u64::MAX).unwrap().unwrap().has_missing_records();
    (
        is_missing,
        (0..9).filter(|at| comparison.keys.is_latest(b"key", Offset(*at), Offset(tombstones_removed_before))).collect(),
    )
}

#[test]
fn a_record_of_a_compacted_topic_is_missing_unless_a_committed_one_supersedes_it() {
    for (stray, log, missing) in [
        ("a", "- b", None),
        ("a", "- null", None),
        ("a", "- +b commit", None),
        ("a null", "-", None),
        ("+a abort", "-", None),
        ("a", "-", Some(0)),
        ("a", "- +b abort", Some(0)),
        ("a", "- +b", Some(0)),
        ("a b", "a", Some(1)),
        ("a null", "a", Some(1)),
        ("+a commit", "- commit", Some(0)),
    ] {
        assert_eq!(compare(stray, log, 0), (missing.is_some(), Vec::from_iter(missing)), "{stray} / {log}");
    }
}

#[test]
fn a_restore_leaves_out_a_key_that_may_have_been_deleted_or_written_at_a_reused_offset() {
    assert_eq!(compare("a", "-", 5), (true, vec![]));
    assert_eq!(compare("a b c", "- new", 0), (true, vec![]));
    // Compaction has removed the stray log's first records.
    assert_eq!(compare("- - - a", "-", 2), (true, vec![]));
}
