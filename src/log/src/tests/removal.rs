//! Intact batches stay in the log or in a stray log.

use super::many::{TOPIC, dirs, wanted};
use crate::cleaner::tests::support::clean;
use crate::directories::dirs::Wanted;
use crate::format::epochs::Epochs;
use crate::format::files::{FileKind, write_partition_metadata};
use crate::recovery::found::find;
use crate::recovery::loss::Loss;
use crate::recovery::stray_source::StraySearch;
use crate::removal::comparison::{ComparedLog, Comparison, LogBatches};
use crate::removal::deleted::{rename_segments, take_deletion_evidence};
use crate::removal::stray::{StrayLog, set_aside_log};
use crate::removal::{Cause, Reason, disk};
use crate::test_support::*;
use crate::{Log, LogConfig, Recovery};
use corelog_base::{LeaderEpoch, Offset, TopicPartition, Uuid};
use corelog_record::BatchHeader;
use corelog_record::header::MAGIC_AT;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;

const BATCHES: i64 = 30;
const PER_SEGMENT: i64 = 10;

pub(super) fn batch_len() -> usize {
    batch(1, 100, 0).len()
}

pub(super) fn filled(dir: &Path) -> Log {
    let mut log = open(dir, &LogConfig::default(), CLEAN);
    for offset in 0..BATCHES {
        if offset > 0 && offset % PER_SEGMENT == 0 {
            log.roll(now());
        }
        append(&mut log, batch(1, 100, 0));
    }
    log
}

pub(super) fn flip(log_dir: &Path, offset: i64, byte: usize, bit: u8) {
    let path = FileKind::Log.path(&log_dir.join("t-0"), Offset(offset - offset % PER_SEGMENT));
    let mut bytes = fs::read(&path).unwrap();
    bytes[(offset % PER_SEGMENT) as usize * batch_len() + byte] ^= 1 << bit;
    fs::write(path, bytes).unwrap();
}

pub(super) fn intact_in(dir: &Path) -> Vec<i64> {
    let mut batches = LogBatches::open(dir).unwrap();
    std::iter::from_fn(|| batches.next_from(Offset::ZERO).unwrap()).map(|batch| batch.offsets.start.0).collect()
}

#[test]
fn recovery_keeps_every_intact_batch_whatever_is_damaged() {
    let first: u64 = std::env::var("LOG_MODEL_SEED")
        .map_or_else(|_| corelog_base::test_support::seed(), |seed| seed.parse().unwrap());
    for seed in (0..100).map(|run| first.wrapping_add(run)) {
        println!("LOG_MODEL_SEED={seed}");
        let (mut random, dir) = (StdRng::seed_from_u64(seed), tempfile::tempdir().unwrap());
        drop(filled(dir.path()));
        let damaged = BTreeSet::from_iter((0..3).map(|_| random.random_range(0..BATCHES)));
        for &offset in &damaged {
            // The length, or what the checksum covers.
            let field = if random.random() { 8..12 } else { MAGIC_AT..batch_len() };
            flip(dir.path(), offset, random.random_range(field), random.random_range(0..8));
        }
        let recovery = Recovery { recovery_point: Offset(random.random_range(0..=BATCHES)), ..UNCLEAN };
        let log = open(dir.path(), &LogConfig::default(), recovery);
        let mut found = intact_in(log.dir());
        let intact = Vec::from_iter((0..BATCHES).filter(|offset| !damaged.contains(offset)));
        assert!(intact.iter().all(|offset| Offset(*offset) >= recovery.recovery_point || found.contains(offset)));
        found.extend(StrayLog::list(dir.path()).unwrap().iter().flat_map(|stray| intact_in(&stray.files)));
        found.sort_unstable();
        assert_eq!(found, intact);
    }
}

#[test]
fn a_torn_end_is_deleted_only_above_the_recovery_point() {
    for (recovery_point, kept) in [(BATCHES - 1, vec![]), (BATCHES, vec![(Cause::Damage, batch_len() as u64)])] {
        let dir = tempfile::tempdir().unwrap();
        drop(filled(dir.path()));
        flip(dir.path(), BATCHES - 1, 100, 0);
        open(dir.path(), &LogConfig::default(), Recovery { recovery_point: Offset(recovery_point), ..UNCLEAN });
        assert_eq!(Vec::from_iter(StrayLog::list(dir.path()).unwrap().iter().map(|it| (it.cause, it.bytes))), kept);
    }
}

#[test]
fn the_gaps_of_a_topic_that_is_no_longer_compacted_are_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled(dir.path());
    log.set_config(LogConfig { compact: true, ..LogConfig::default() });
    clean(&mut log, None, NOW_MS);
    let compacted = all(&mut log);
    assert_eq!(compacted.len() as i64, 1 + PER_SEGMENT);
    drop(log);
    assert_eq!(all(&mut open(dir.path(), &LogConfig::default(), UNCLEAN)), compacted);
    assert_eq!(StrayLog::list(dir.path()).unwrap(), []);
}

#[test]
fn a_compacted_log_does_not_end_in_a_gap_that_a_power_cut_has_left() {
    let (dir, config) = (tempfile::tempdir().unwrap(), LogConfig { compact: true, ..LogConfig::default() });
    let mut log = open(dir.path(), &config, CLEAN);
    for _ in 0..2 {
        append(&mut log, batch(1, 100, 0));
        log.roll(now());
        write(&mut log);
    }
    fs::write(FileKind::Log.path(log.dir(), Offset(1)), []).unwrap();
    drop(log);
    assert_eq!(open(dir.path(), &config, UNCLEAN).end_offset(), Offset(1));
}

#[test]
fn a_member_ends_a_compacted_log_at_a_lost_end_and_not_at_a_gap_that_it_has_fetched() {
    let config = LogConfig { compact: true, segment_bytes: 2 * batch_len() as u32, ..LogConfig::default() };
    let wanted = Wanted { config: config.into(), ..wanted(0) };
    let fetched = [0, 1, 5, 6, 9];
    // Without a recovery point, as after a deletion of the checkpoint files, all gaps may be the cleaner's.
    for (loses_end, has_checkpoint, kept) in
        [(false, true, &fetched[..]), (true, true, &[0, 1, 5]), (true, false, &[0, 1, 5, 9])]
    {
        let dir = tempfile::tempdir().unwrap();
        let before = dirs(&[dir.path()]);
        let mut log = before.open_or_create(&wanted, now()).unwrap();
        if has_checkpoint {
            before.set_checkpoint(&log, Offset::ZERO);
            before.dirs()[0].write_checkpoints().unwrap();
        }
        for offset in fetched {
            let bytes = [&i64::to_be_bytes(offset), &batch(1, 100, 0)[8..]].concat();
            log.append_as_follower(bytes.into(), now()).unwrap();
            write(&mut log);
        }
        if loses_end {
            let second = fs::File::options().write(true).open(FileKind::Log.path(log.dir(), Offset(2))).unwrap();
            second.set_len(batch_len() as u64).unwrap();
        }
        drop((log, before));
        let after = dirs(&[dir.path()]);
        after.mark_damaged_logs();
        assert_eq!(intact_in(after.open_or_create(&wanted, now()).unwrap().dir()), kept);
    }
}

#[test]
fn a_member_has_a_gap_in_a_compacted_log_without_checkpoints_repaired() {
    let wanted = Wanted { config: LogConfig { compact: true, ..LogConfig::default() }.into(), ..wanted(0) };
    let dir = tempfile::tempdir().unwrap();
    let before = dirs(&[dir.path()]);
    let mut log = before.open_or_create(&wanted, now()).unwrap();
    for _ in 0..2 {
        log.roll(now());
        append(&mut log, batch(1, 100, 0));
    }
    fs::write(FileKind::Log.path(log.dir(), Offset(0)), []).unwrap();
    drop((log, before));
    let after = dirs(&[dir.path()]);
    after.mark_damaged_logs();
    let log = after.open_or_create(&wanted, now()).unwrap();
    assert_eq!((intact_in(log.dir()), log.is_damaged()), (vec![1], true));
}

#[test]
fn a_stray_log_is_needed_if_the_uploaded_records_have_other_epochs() {
    let dir = tempfile::tempdir().unwrap();
    let log = filled(dir.path());
    let (path, same) = (log.shared_dir(), log.epochs().clone());
    drop(log);
    let stray = set_aside_log(&path, &TopicPartition::new("t", 0), Cause::Rebuild).unwrap();
    let _log = filled(dir.path());
    let mut other = same.clone();
    other.note(corelog_base::LeaderEpoch(9), Offset(10));
    for (epochs, log_start, needed_until) in [(&same, 0, None), (&other, 0, Some(Offset(15))), (&other, 15, None)] {
        let uploaded = Some((Offset(log_start), epochs.clone()));
        let log = ComparedLog { dir: path.to_path_buf(), start: Offset(15), uploaded, ..Default::default() };
        let mut comparison = Comparison::open(&stray.join("t-0"), log).unwrap();
        assert_eq!((0..).find_map(|_| comparison.step(1000).unwrap()).unwrap().needed_until, needed_until);
    }
}

#[test]
fn a_stray_log_is_needed_until_the_log_has_its_batches_or_starts_after_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path()).shared_dir();
    let stray = set_aside_log(&path, &TopicPartition::new("t", 0), Cause::Rebuild).unwrap();
    let needed_until = |start| {
        let log =
            ComparedLog { dir: path.to_path_buf(), start: Offset(start), is_replicated: true, ..Default::default() };
        let mut comparison = Comparison::open(&stray.join("t-0"), log).unwrap();
        let compared = (0..).find_map(|_| comparison.step(1000).unwrap()).unwrap();
        compared.needed_until.map_or(start, |end| end.0)
    };
    let mut log = filled(dir.path());
    assert_eq!(needed_until(0), 0);
    flip(dir.path(), 12, 100, 0);
    assert_eq!((needed_until(0), needed_until(15)), (13, 15));
    log.truncate_to(Offset(BATCHES - 1)).unwrap();
    append(&mut log, batch(1, 99, 0));
    assert_eq!(needed_until(15), BATCHES, "other records at the same offset");
}

#[test]
fn a_repair_gets_the_earliest_batches_of_this_topic_that_did_not_diverge() {
    let (dir, partition) = (tempfile::tempdir().unwrap(), TopicPartition::new("t", 0));
    let add_stray = |cause, topic_id, damaged: &[i64]| {
        let path = filled(dir.path()).shared_dir();
        write_partition_metadata(&path, topic_id).unwrap();
        damaged.iter().for_each(|offset| flip(dir.path(), *offset, 100, 0));
        set_aside_log(&path, &partition, cause).unwrap();
    };
    let first_found = |offsets: Range<i64>, epoch, log_end| {
        let (offsets, mut epochs) = (Offset(offsets.start)..Offset(offsets.end), Epochs::default());
        epochs.note(LeaderEpoch(epoch), Offset::ZERO);
        let (partition, log_end) = (partition.clone(), Offset(log_end));
        let search = StraySearch { partition, topic_id: TOPIC, offsets, epochs, log_end };
        let bytes = search.run([dir.path()].into_iter(), 1000).unwrap();
        assert!(bytes.len() < 1000 + batch_len());
        BatchHeader::of(&bytes).map(|header| header.base_offset().0)
    };
    add_stray(Cause::Truncation, TOPIC, &[]);
    add_stray(Cause::MissedTombstones, TOPIC, &[]);
    add_stray(Cause::Rebuild, Uuid([9; 16]), &[]);
    assert_eq!(first_found(12..15, 0, BATCHES), None);
    add_stray(Cause::Rebuild, TOPIC, &[12, 13]);
    assert_eq!((first_found(12..15, 0, BATCHES), first_found(12..14, 0, BATCHES)), (Some(14), None));
    add_stray(Cause::Damage, TOPIC, &[12]);
    assert_eq!(first_found(12..15, 0, BATCHES), Some(13));
    assert_eq!((first_found(12..15, 1, BATCHES), first_found(12..15, 1, 12)), (None, Some(13)));
}

#[test]
fn one_index_tells_a_start_after_a_crash_that_retention_took_the_first_segment() {
    for keeps_evidence in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let mut log = dirs(&[dir.path()]).open_or_create(&wanted(0), now()).unwrap();
        append(&mut log, batch(1, 100, 0));
        log.roll(now());
        append(&mut log, batch(1, 100, 0));
        let mut renamed = rename_segments(log.dir(), &[Offset::ZERO], Reason::Retention(Offset(1))).unwrap();
        if keeps_evidence {
            assert_eq!(take_deletion_evidence(&mut renamed).len(), 1);
        }
        renamed.iter().for_each(|path| fs::remove_file(path).unwrap());
        drop(log);
        let restarted = dirs(&[dir.path()]);
        restarted.open_or_create(&wanted(0), now()).unwrap();
        assert_eq!(restarted.take_loss(&wanted(0).id), (!keeps_evidence).then_some(Loss::Segment(Offset::ZERO)));
    }
}

#[test]
fn an_earlier_deletion_does_not_explain_the_loss_of_the_segment_in_which_the_log_starts() {
    let dir = tempfile::tempdir().unwrap();
    let first = dirs(&[dir.path()]);
    let mut log = first.open_or_create(&wanted(0), now()).unwrap();
    for _ in 0..3 {
        log.roll(now());
        append(&mut log, batch(5, 100, 0));
    }
    flush(&mut log);
    log.increment_start_offset(Offset(7));
    first.set_checkpoint(&log, log.end_offset());
    first.dirs()[0].write_checkpoints().unwrap();
    rename_segments(log.dir(), &[Offset::ZERO], Reason::BelowLogStart(Offset(7))).unwrap();
    fs::remove_file(FileKind::Log.path(log.dir(), Offset(5))).unwrap();
    drop((log, first));
    let restarted = dirs(&[dir.path()]);
    restarted.mark_damaged_logs();
    assert_eq!(restarted.open_or_create(&wanted(0), now()).unwrap().start_offset(), Offset(7));
    assert_eq!(restarted.take_loss(&wanted(0).id), Some(Loss::Segment(Offset(7))));
}

#[test]
fn the_lost_end_of_a_compacted_segment_leaves_an_empty_segment_for_the_repair() {
    let config = LogConfig { compact: true, ..LogConfig::default() };
    let len = batch(1, 100, 0).len() as u64;
    let cases = [(0, Some(Offset(0))), (len, Some(Offset(1))), (len + 9, Some(Offset(1))), (2 * len, None)];
    for ((kept, hole), clean) in cases.into_iter().flat_map(|case| [(case, true), (case, false)]) {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open(dir.path(), &LogConfig::default(), CLEAN);
        append(&mut log, batch(1, 100, 0));
        append(&mut log, batch(1, 100, 1));
        log.roll(now());
        append(&mut log, batch(1, 100, 2));
        let file = fs::File::options().write(true).open(FileKind::Log.path(log.dir(), Offset::ZERO)).unwrap();
        file.set_len(kept).unwrap();
        let mut found = crate::UnrecoveredLog::open(log.dir().into(), log.partition().clone(), config.clone()).unwrap();
        (found.can_be_repaired, found.cleaned) = (true, Some(Offset(2)));
        let log = found.recover(crate::Recovery { clean, recovery_point: Offset(2), ..CLEAN }, now()).unwrap();
        let empty = log.segment_sizes().find(|(_, size)| *size == 0).map(|(base, _)| base);
        assert_eq!((log.is_damaged(), empty, log.end_offset()), (hole.is_some(), hole, Offset(3)), "{kept} bytes");
    }
}

#[test]
fn a_second_crash_does_not_turn_a_deleted_segment_into_a_lost_one() {
    let dir = tempfile::tempdir().unwrap();
    let first = dirs(&[dir.path()]);
    let mut log = first.open_or_create(&wanted(0), now()).unwrap();
    for _ in 0..2 {
        append(&mut log, batch(1, 100, 0));
        log.roll(now());
    }
    append(&mut log, batch(1, 100, 0));
    first.dirs()[0].raise_log_start(log.partition(), Offset(1));
    first.dirs()[0].write_checkpoints().unwrap();
    rename_segments(log.dir(), &[Offset::ZERO, Offset(1)], Reason::Retention(Offset(2))).unwrap();
    drop((log, first));
    for crash in 1..=2 {
        let restarted = dirs(&[dir.path()]);
        restarted.open_ahead(vec![wanted(0)], 1, now(), || corelog_base::Instant(0));
        assert_eq!(restarted.take_loss(&wanted(0).id), None, "after crash {crash}");
        assert_eq!(restarted.dirs()[0].checkpoint(&wanted(0).name).log_start, Offset(2));
    }
}

#[test]
fn the_files_that_compaction_has_replaced_do_not_explain_a_missing_segment() {
    for (renamed, is_lost) in [(&[FileKind::Log][..], false), (&[FileKind::Log, FileKind::OffsetIndex], true)] {
        let dir = tempfile::tempdir().unwrap();
        let path = filled(dir.path()).shared_dir();
        for kind in renamed {
            let file = kind.path(&path, Offset::ZERO);
            fs::copy(&file, format!("{}.deleted", file.display())).unwrap();
        }
        fs::remove_file(FileKind::Log.path(&path, Offset::ZERO)).unwrap();
        assert_eq!(find(&path).unwrap().lost_segments.contains(&Offset::ZERO), is_lost);
    }
}

#[test]
fn a_wrong_last_offset_delta_neither_moves_the_end_of_a_clean_log_nor_hides_a_batch() {
    const LAST_OFFSET_DELTA_AT: usize = 23;
    let dir = tempfile::tempdir().unwrap();
    let recovery = Recovery { recovery_point: filled(dir.path()).close().unwrap().recovery_point, ..CLEAN };
    flip(dir.path(), BATCHES - 1, LAST_OFFSET_DELTA_AT + 3, 6);
    flip(dir.path(), 5, LAST_OFFSET_DELTA_AT, 7);
    let mut log = open(dir.path(), &LogConfig::default(), recovery);
    assert_eq!(log.end_offset(), Offset(BATCHES - 1));
    // The damaged batch comes first: a read that continues from offset 4 gets its bytes, and the client checks the CRC.
    assert_eq!([5, 4, 6].map(|offset| read(&mut log, offset, 1, BATCHES - 1, true).is_ok()), [false, true, true]);
}

#[test]
fn the_calls_without_a_reason_refuse_records() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path()).shared_dir();
    let [first, second] = [0, PER_SEGMENT].map(|base| FileKind::Log.path(&path, Offset(base)));
    assert!(disk::delete_auxiliary(&first).is_err() && disk::delete_auxiliary_dir(&path).is_err());
    assert!(disk::rename(&first, &second).is_err() && disk::rename(&first, &first.with_extension("deleted")).is_err());
    assert_eq!(intact_in(&path), Vec::from_iter(0..BATCHES));
}

#[test]
fn recovery_keeps_the_evidence_of_a_hole_until_it_has_recorded_the_hole() {
    for compact in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let log = filled(dir.path());
        flip(dir.path(), PER_SEGMENT - 1, batch_len() - 1, 0);
        disk::delete_indexes(log.dir(), Offset::ZERO).unwrap();
        let recover = || {
            let config = LogConfig { compact, ..LogConfig::default() };
            let mut found = crate::UnrecoveredLog::open(log.dir().into(), log.partition().clone(), config).unwrap();
            found.can_be_repaired = true;
            found.recover(Recovery { recovery_point: Offset(BATCHES), ..CLEAN }, now())
        };
        // Makes the first start fail where it creates the marker.
        let obstacle = log.dir().join(crate::recovery::loss::DAMAGE_MARKER);
        fs::create_dir(&obstacle).unwrap();
        assert!(recover().is_err());
        fs::remove_dir(&obstacle).unwrap();
        assert!(recover().unwrap().is_damaged(), "compact: {compact}");
        assert_eq!(FileKind::Log.path(log.dir(), Offset(PER_SEGMENT - 1)).exists(), compact);
    }
}
