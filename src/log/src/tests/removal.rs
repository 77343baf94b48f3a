//! Intact batches stay in the log or in a stray log.

use crate::cleaner::tests::support::clean;
use crate::format::files::FileKind;
use crate::removal::comparison::{Comparison, LogBatches};
use crate::removal::stray::{StrayLog, set_aside_log};
use crate::removal::{Cause, disk};
use crate::test_support::*;
use crate::{Log, LogConfig, Recovery};
use corelog_base::{Offset, TopicPartition};
use corelog_record::header::MAGIC_AT;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const BATCHES: i64 = 30;
const PER_SEGMENT: i64 = 10;

fn batch_len() -> usize {
    batch(1, 100, 0).len()
}

fn filled(dir: &Path) -> Log {
    let mut log = open(dir, &LogConfig::default(), CLEAN);
    for offset in 0..BATCHES {
        if offset > 0 && offset % PER_SEGMENT == 0 {
            log.roll(now());
        }
        append(&mut log, batch(1, 100, 0));
    }
    log
}

fn flip(log_dir: &Path, offset: i64, byte: usize, bit: u8) {
    let path = FileKind::Log.path(&log_dir.join("t-0"), Offset(offset - offset % PER_SEGMENT));
    let mut bytes = fs::read(&path).unwrap();
    bytes[(offset % PER_SEGMENT) as usize * batch_len() + byte] ^= 1 << bit;
    fs::write(path, bytes).unwrap();
}

fn intact_in(dir: &Path) -> Vec<i64> {
    let mut batches = LogBatches::open(dir).unwrap();
    std::iter::from_fn(|| batches.next_from(Offset::ZERO).unwrap()).map(|batch| batch.offsets.start.0).collect()
}

#[test]
fn recovery_keeps_every_intact_batch_whatever_is_damaged() {
    let first: u64 = std::env::var("LOG_MODEL_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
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
        found.extend(StrayLog::list(dir.path()).unwrap().iter().flat_map(|stray| intact_in(&stray.path)));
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
fn a_stray_log_is_needed_until_the_log_has_its_batches_or_starts_after_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path()).shared_dir();
    let stray = set_aside_log(&path, &TopicPartition::new("t", 0), Cause::Rebuild).unwrap();
    let needed_until = |start| {
        let mut comparison = Comparison::open(&stray, &path, Offset(start), true).unwrap();
        while !comparison.step(1000).unwrap() {}
        comparison.needed_until.0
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
fn the_calls_without_a_reason_refuse_records() {
    let dir = tempfile::tempdir().unwrap();
    let path = filled(dir.path()).shared_dir();
    let [first, second] = [0, PER_SEGMENT].map(|base| FileKind::Log.path(&path, Offset(base)));
    assert!(disk::delete_auxiliary(&first).is_err() && disk::delete_auxiliary_dir(&path).is_err());
    assert!(disk::rename(&first, &second).is_err() && disk::rename(&first, &first.with_extension("deleted")).is_err());
    assert_eq!(intact_in(&path), Vec::from_iter(0..BATCHES));
}
