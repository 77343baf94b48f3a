//! A log that takes the name of a deleted one.

use super::many::{dirs, wanted};
use crate::directories::dir::CheckpointEntry;
use crate::directories::dirs::{LogDirs, Wanted};
use crate::test_support::{append, batch, now};
use corelog_base::{Instant, Offset, Uuid};
use std::path::Path;

fn successor() -> Wanted {
    let mut successor = wanted(0);
    successor.id.topic_id = Uuid([8; 16]);
    successor
}

/// Leaves a log with ten records, seven of them deleted.
fn trimmed_log(open: &LogDirs) {
    let mut log = open.open_or_create(&wanted(0), now()).unwrap();
    append(&mut log, batch(10, 100, 0));
    let (partition, end) = (wanted(0).name, Offset(10));
    let dir = open.of_partition(&partition).unwrap();
    dir.set_checkpoint(CheckpointEntry { partition, recovery_point: end, log_start: Offset(7), high_watermark: end });
    dir.write_checkpoints().unwrap();
}

fn assert_successor_starts_empty(open: &LogDirs) {
    let log = open.open_or_create(&successor(), now()).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (Offset::ZERO, Offset::ZERO));
}

fn count_with_suffix(dir: &Path, suffix: &str) -> usize {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(suffix)).count()
}

#[test]
fn it_does_not_inherit_the_offsets_of_a_stray() {
    let dir = tempfile::tempdir().unwrap();
    trimmed_log(&dirs(&[dir.path()]));
    assert_successor_starts_empty(&dirs(&[dir.path()]));
    assert_eq!(count_with_suffix(dir.path(), "-stray"), 1);
}

#[test]
fn it_does_not_inherit_the_offsets_of_a_deletion_that_a_crash_interrupted() {
    let dir = tempfile::tempdir().unwrap();
    let open = dirs(&[dir.path()]);
    trimmed_log(&open);
    open.delete(wanted(0).id.topic_id, &wanted(0).name).unwrap();
    drop(open);
    dirs(&[dir.path()]).open_ahead(Vec::new(), 1, now(), || Instant(0));
    assert_successor_starts_empty(&dirs(&[dir.path()]));
}

#[test]
fn an_offline_replica_is_deleted_if_it_has_the_topic_id_and_else_kept_as_a_stray() {
    for (is_damaged, suffix) in [(false, "-delete"), (true, "-stray")] {
        let dir = tempfile::tempdir().unwrap();
        let open = dirs(&[dir.path()]);
        trimmed_log(&open);
        if is_damaged {
            std::fs::write(dir.path().join("t-0/partition.metadata"), "damaged").unwrap();
        }
        open.delete_unopened(&wanted(0).id, &wanted(0).name).unwrap();
        assert_successor_starts_empty(&open);
        assert_eq!(count_with_suffix(dir.path(), suffix), 1);
    }
}

#[test]
fn an_offline_replica_without_a_topic_id_is_deleted_unless_it_has_records() {
    for (file, suffix) in [("partition.metadata.tmp", "-delete"), ("00000000000000000000.log", "-stray")] {
        let dir = tempfile::tempdir().unwrap();
        let open = dirs(&[dir.path()]);
        drop(open.open_or_create(&wanted(0), now()).unwrap());
        std::fs::rename(dir.path().join("t-0/partition.metadata"), dir.path().join("t-0").join(file)).unwrap();
        open.delete_unopened(&wanted(0).id, &wanted(0).name).unwrap();
        assert_eq!((count_with_suffix(dir.path(), suffix), open.on_disk()), (1, Vec::new()), "{file}");
    }
}

#[test]
fn a_removed_replica_of_a_failed_or_missing_disk_is_created_again_on_a_good_one() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let open = dirs(&[a.path(), b.path()]);
    trimmed_log(&open);
    assert!(open.dirs()[0].health().fails_first());
    open.set_missing([wanted(1).id].into());
    for replica in [wanted(0), wanted(1)] {
        assert_eq!(open.delete_unopened(&replica.id, &replica.name).unwrap(), None);
        assert_eq!(open.open_or_create(&replica, now()).unwrap().dir().parent(), Some(b.path()));
    }
}
