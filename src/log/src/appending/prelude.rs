//! Writes the files beside a segment: indexes, producer snapshots and leader epochs.

use crate::format::files::{FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};
use crate::format::index::{OffsetEntry, TimeEntry};
use crate::removal::disk;
use crate::segment::Segment;
use corelog_ring::file::{File, OpenMode};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An index page to write.
#[derive(Clone, Debug)]
pub(super) struct IndexWrite {
    pub(super) path: PathBuf,
    pub(super) at: u64,
    pub(super) bytes: Vec<u8>,
}

/// The files to prepare before the data: done on the blocking pool, and seldom.
#[derive(Debug)]
pub(super) struct Prelude {
    pub(super) dir: Arc<Path>,
    /// The segment file the data goes to, if it is not open yet.
    pub(super) open: Option<(PathBuf, OpenMode)>,
    pub(super) indexes: Vec<IndexWrite>,
    /// The entries for the job's abort markers.
    pub(super) txn_index: Option<IndexWrite>,
    pub(super) snapshot: Option<(PathBuf, Vec<u8>)>,
    pub(super) epochs: Option<String>,
    pub(super) syncs_topic_id: bool,
}

impl Prelude {
    /// Blocking. The epoch file comes before the first batch of its epoch.
    pub(super) fn perform(self) -> io::Result<Option<File>> {
        if self.syncs_topic_id {
            corelog_ring::fs::sync_file(&self.dir.join(PARTITION_METADATA))?;
        }
        self.indexes.iter().try_for_each(|write| write_end(&write.path, &write.bytes, write.at))?;
        if let Some((path, bytes)) = self.snapshot {
            write_snapshot(&path, &bytes)?;
        }
        if let Some(text) = self.epochs {
            corelog_ring::fs::write_replacing(&self.dir.join(LEADER_EPOCH_CHECKPOINT), text.as_bytes())?;
        }
        let segment = self.open.map(|(path, mode)| File::open(&path, mode)).transpose()?;
        // Last, so that no lack of descriptors follows it: cutting the entries again takes one too.
        self.txn_index.iter().try_for_each(|write| write_end(&write.path, &write.bytes, write.at))?;
        Ok(segment)
    }
}

/// The pages of both indexes that are not in their files; `all`: also when there is nothing, so that both files
/// exist.
pub(super) fn index_writes(segment: &Segment, dir: &Path, all: bool) -> Vec<IndexWrite> {
    let write = |kind: FileKind, entries: u32, size: usize, tail: &[u8]| IndexWrite {
        path: kind.path(dir, segment.base),
        at: u64::from(entries) * size as u64,
        bytes: tail.to_vec(),
    };
    let (offset, time) = (&segment.offset_index, &segment.time_index);
    let mut writes = vec![
        write(FileKind::OffsetIndex, offset.entries_on_disk(), 8, offset.tail()),
        write(FileKind::TimeIndex, time.entries_on_disk(), 12, time.tail()),
    ];
    writes.retain(|w| all || !w.bytes.is_empty());
    writes
}

/// Writes an index page or a snapshot, and cuts what stood behind it: nothing valid does.
fn write_end(path: &Path, bytes: &[u8], at: u64) -> io::Result<()> {
    let file = File::open(path, OpenMode::Create)?;
    file.write_at(bytes, at)?;
    let end = at + bytes.len() as u64;
    // Cutting a file that ends there already would be a change of its inode.
    if file.len()? == end { Ok(()) } else { disk::cut_auxiliary(&file, path, end) }
}

/// Writes a producer snapshot. A crash may leave a part of it: its checksum tells. Blocking.
pub(crate) fn write_snapshot(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_end(path, bytes, 0)
}

/// Writes what is missing in a segment's index files. Blocking.
pub(crate) fn write_index_tails(segment: &mut Segment, dir: &Path) -> io::Result<()> {
    for write in index_writes(segment, dir, true) {
        write_end(&write.path, &write.bytes, write.at)?;
    }
    let lens = (segment.offset_index.tail().len(), segment.time_index.tail().len());
    segment.offset_index.tail_written::<OffsetEntry>(lens.0);
    segment.time_index.tail_written::<TimeEntry>(lens.1);
    Ok(())
}
