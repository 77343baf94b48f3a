//! A replica's log, read from its machine's disk without the broker's help.

use corelog::base::Uuid;
use corelog::log::format::files::read_partition_metadata;
use corelog::log::format::names::{self, DirKind};
use corelog::log::gaps::GapHistory;
use corelog::metadata::store::METADATA_PARTITION_DIR;
use corelog::record::BatchView;
use corelog::record::header::MAGIC_AT;
use corelog::ring::fs;
use corelog::ring::sim::Machine;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// A broker uses the first or both.
pub const LOG_DIRS: [&str; 2] = ["/a", "/b"];
/// The metadata log is here, or in the first log dir.
pub const METADATA_DIR: &str = "/m";
pub const MOUNTS: [&str; 3] = [LOG_DIRS[0], LOG_DIRS[1], METADATA_DIR];

/// The place and identity of a record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Batch {
    pub offset: i64,
    pub end_offset: i64,
    pub crc: u32,
}

impl Batch {
    pub fn of(view: &BatchView<'_>) -> Self {
        let header = view.header();
        Self { offset: header.base_offset().0, end_offset: header.next_offset().0, crc: header.crc() }
    }
}

/// The name and topic id of every partition directory in use, sorted.
pub fn directories(machine: Machine) -> Vec<(String, Option<Uuid>)> {
    let is_log =
        |name: &String| name != METADATA_PARTITION_DIR && matches!(names::parse(name), Some((DirKind::Live, _)));
    let mut found = Vec::new();
    machine.with_disk(|| {
        for dir in LOG_DIRS.map(Path::new) {
            for name in fs::read_dir(dir).unwrap_or_default().into_iter().map(|entry| entry.name).filter(is_log) {
                let topic_id = read_partition_metadata(&dir.join(&name)).ok().flatten();
                found.push((name, topic_id));
            }
        }
    });
    found.sort();
    found
}

/// The segments of `partition` (`topic-0`) with their base offsets, in order.
pub fn segments(partition: &str) -> Vec<(i64, PathBuf)> {
    // At the end of a move two directories have the name.
    let bytes = |segments: &Vec<(i64, PathBuf)>| {
        segments.iter().map(|(_, path)| fs::read(path).map_or(0, |it| it.len())).sum::<usize>()
    };
    let found = MOUNTS.iter().map(|dir| segments_in(&Path::new(dir).join(partition))).filter(|it| !it.is_empty());
    found.reduce(|first, second| std::cmp::max_by_key(first, second, bytes)).unwrap_or_default()
}

pub fn segments_in(dir: &Path) -> Vec<(i64, PathBuf)> {
    let entries = fs::read_dir(dir).unwrap_or_default().into_iter();
    entries.filter_map(|entry| Some((entry.name.strip_suffix(".log")?.parse().ok()?, dir.join(&entry.name)))).collect()
}

/// Searches every position, so it needs no help from the broker's recovery.
pub fn intact_batches(bytes: &[u8]) -> Vec<(Batch, Range<usize>)> {
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(skipped) = bytes.get(at + MAGIC_AT..).and_then(|rest| rest.iter().position(|magic| *magic == 2)) {
        at += skipped;
        let view = BatchView::parse_checked(&bytes[at..]).ok();
        found.extend(view.map(|view| (Batch::of(&view), at..at + view.size())));
        at += view.map_or(1, |view| view.size());
    }
    found
}

/// The intact batches, each with its leader epoch.
pub fn read_segment(path: &Path) -> Vec<(Batch, i32)> {
    let bytes = fs::read(path).expect("a listed file");
    let epoch = |at: usize| BatchView::parse(&bytes[at..]).expect("an intact batch").header().leader_epoch().0;
    intact_batches(&bytes).into_iter().map(|(batch, place)| (batch, epoch(place.start))).collect()
}

pub fn compacted_before(machine: Machine, partition: &str) -> i64 {
    let of = |dir: &str| GapHistory::read(&Path::new(dir).join(partition)).map_or(0, |it| it.compacted_before.0);
    machine.with_disk(|| LOG_DIRS.map(of).into_iter().max().unwrap_or(0))
}

/// All batches, each with its leader epoch.
pub fn read(machine: Machine, partition: &str) -> Vec<(Batch, i32)> {
    machine.with_disk(|| segments(partition).iter().flat_map(|(_, path)| read_segment(path)).collect())
}

/// The base offset of the first segment.
pub fn start(machine: Machine, partition: &str) -> i64 {
    machine.with_disk(|| segments(partition).first().map_or(0, |(base, _)| *base))
}

/// All segments in one piece.
pub fn bytes(machine: Machine, partition: &str) -> Vec<u8> {
    let read = |(_, path): &(i64, PathBuf)| fs::read(path).expect("a listed file");
    machine.with_disk(|| Vec::from_iter(segments(partition).iter().map(read)).concat())
}

pub fn contains(machine: Machine, partition: &str, batch: Batch) -> bool {
    machine.with_disk(|| {
        let segment = segments(partition).into_iter().rfind(|(base, _)| *base <= batch.offset);
        segment.is_some_and(|(_, path)| read_segment(&path).iter().any(|(stored, _)| *stored == batch))
    })
}
