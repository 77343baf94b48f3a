//! A replica's log, read from its machine's disk without the broker's help.

use corelog::base::Uuid;
use corelog::log::format::files::read_partition_metadata;
use corelog::log::format::names::{self, DirKind};
use corelog::metadata::store::METADATA_PARTITION_DIR;
use corelog::record::{self, BatchView};
use corelog::ring::fs;
use corelog::ring::sim::Machine;
use std::path::{Path, PathBuf};

/// A broker uses the first or both.
pub const LOG_DIRS: [&str; 2] = ["/a", "/b"];
/// The metadata log is here, or in the first log dir.
pub const METADATA_DIR: &str = "/m";
pub const MOUNTS: [&str; 3] = [LOG_DIRS[0], LOG_DIRS[1], METADATA_DIR];

/// The place and identity of a record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    let mut segments = Vec::new();
    for dir in MOUNTS.map(|dir| Path::new(dir).join(partition)) {
        for entry in fs::read_dir(&dir).unwrap_or_default() {
            if let Some(base) = entry.name.strip_suffix(".log") {
                segments.push((base.parse().expect("a base offset"), dir.join(&entry.name)));
            }
        }
    }
    segments
}

/// The batches up to a torn tail, each with its leader epoch.
fn read_segment(path: &Path) -> Vec<(Batch, i32)> {
    let bytes = fs::read(path).expect("a listed file");
    let views = record::batches(&bytes).map_while(Result::ok);
    views.map(|view| (Batch::of(&view), view.header().leader_epoch().0)).collect()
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
