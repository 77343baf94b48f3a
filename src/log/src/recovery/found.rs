//! Lists a partition's files after cleaning up interrupted operations (`LogLoader`). Blocking.

use crate::format::files::{CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX};
use crate::format::scan::Scanner;
use crate::gaps::GAPS_FILE;
use crate::recovery::loss::DAMAGE_MARKER;
use crate::removal::Reason;
use crate::removal::disk;
use corelog_base::Offset;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

/// One segment's files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundSegment {
    /// Bytes of `.log`.
    pub size: u64,
    /// When it was last written, in ms since 1970.
    pub mtime_ms: i64,
    /// Bytes of `.index`, if there is one.
    pub offset_index: Option<u64>,
    /// Bytes of `.timeindex`, if there is one.
    pub time_index: Option<u64>,
    /// Bytes of `.txnindex`, if there is one.
    pub txn_index: Option<u64>,
}

/// The files of a partition.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// By base offset.
    pub segments: BTreeMap<Offset, FoundSegment>,
    /// Producer snapshots.
    pub snapshots: BTreeSet<Offset>,
    /// The base offsets that two indexes or the gap history name, without a segment, not even one that was being deleted.
    pub lost_segments: BTreeSet<Offset>,
    /// The base offsets of the segments that were being deleted, and whether their offset index was renamed already.
    pub deleted_segments: BTreeMap<Offset, bool>,
    /// An earlier start found a segment missing.
    pub has_damage_marker: bool,
    pub has_gaps_file: bool,
}

/// KRaft snapshots on their way out are the metadata log's to delete.
const CHECKPOINT_DELETED: &str = ".checkpoint.deleted";

/// Cleans up and lists.
pub fn find(dir: &Path) -> io::Result<Found> {
    let mut found = Found::default();
    let mut entries = list(dir)?;
    if entries.iter().any(|entry| is_leftover(&entry.name)) {
        if tidy(dir, &entries, &mut found.deleted_segments)? {
            finish_swaps(dir)?;
        }
        entries = list(dir)?;
    }
    found.has_damage_marker = entries.iter().any(|entry| entry.name == DAMAGE_MARKER);
    found.has_gaps_file = entries.iter().any(|entry| entry.name == GAPS_FILE);
    let mut indexes = Vec::new();
    for entry in entries.into_iter().filter(|e| !e.is_dir) {
        match FileKind::parse(&entry.name) {
            Some((FileKind::Log, base)) => {
                let segment = found.segments.entry(base).or_default();
                segment.size = entry.len;
                segment.mtime_ms = entry.mtime_ms;
            }
            Some((FileKind::Snapshot, offset)) => {
                found.snapshots.insert(offset);
            }
            Some((kind, base)) => indexes.push((kind, base, entry.len)),
            None => {}
        }
    }
    let mut orphans = BTreeSet::new();
    for (kind, base, len) in indexes {
        match (found.segments.get_mut(&base), kind) {
            (Some(segment), FileKind::OffsetIndex) => segment.offset_index = Some(len),
            (Some(segment), FileKind::TimeIndex) => segment.time_index = Some(len),
            (Some(segment), FileKind::TxnIndex) => segment.txn_index = Some(len),
            (Some(_), _) => {}
            (None, _) => {
                tracing::warn!(file = %kind.path(dir, base).display(), "deleting an index file that has no segment");
                disk::delete_auxiliary(&kind.path(dir, base))?;
                let is_index = matches!(kind, FileKind::OffsetIndex | FileKind::TimeIndex);
                // The files that a compacted segment has replaced have its name, and do not explain its loss.
                let was_being_deleted = found.deleted_segments.get(&base) == Some(&false);
                if is_index && !orphans.insert(base) && !was_being_deleted {
                    found.lost_segments.insert(base);
                }
            }
        }
    }
    Ok(found)
}

/// Where a log begins, if the segments before that were being deleted. Changes nothing.
pub(crate) fn start_after_deletion(dir: &Path) -> io::Result<Option<Offset>> {
    let (mut deleted, mut kept) = (BTreeMap::new(), Vec::new());
    for entry in fs::list_dir(dir, |_| false)? {
        note_deleted(&entry.name, &mut deleted);
        kept.extend(FileKind::parse(entry.name.trim_end_matches(SWAP_SUFFIX)));
    }
    // An index that no deletion explains stands for a lost segment.
    kept.retain(|(kind, base)| {
        *kind == FileKind::Log || (*kind == FileKind::OffsetIndex && deleted.get(base) != Some(&false))
    });
    let first = kept.into_iter().map(|(_, base)| base).min();
    Ok(first.filter(|first| deleted.range(..*first).next().is_some()))
}

/// Adds a file to [`Found::deleted_segments`] if it belongs there.
fn note_deleted(name: &str, deleted_segments: &mut BTreeMap<Offset, bool>) {
    let deleted = name.strip_suffix(DELETED_SUFFIX).and_then(FileKind::parse);
    if let Some((kind @ (FileKind::Log | FileKind::OffsetIndex), base)) = deleted {
        *deleted_segments.entry(base).or_default() |= kind == FileKind::OffsetIndex;
    }
}

/// Only segments and their indexes get a length.
fn list(dir: &Path) -> io::Result<Vec<fs::DirEntry>> {
    fs::list_dir(dir, |name| FileKind::parse(name).is_some_and(|(kind, _)| kind != FileKind::Snapshot))
}

fn is_leftover(name: &str) -> bool {
    [DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX].iter().any(|suffix| name.ends_with(suffix))
}

/// Deletes `.deleted` and `.cleaned` files, and `.swap` files of a split that was not finished. True when `.swap`
/// files are left.
fn tidy(dir: &Path, entries: &[fs::DirEntry], deleted_segments: &mut BTreeMap<Offset, bool>) -> io::Result<bool> {
    let base = |name: &str| name.get(..20).and_then(|d| d.parse::<i64>().ok());
    let is = |name: &str, suffix: &str| name.ends_with(suffix);
    let min_cleaned = entries.iter().filter(|e| is(&e.name, CLEANED_SUFFIX)).filter_map(|e| base(&e.name)).min();
    let mut swaps = false;
    for entry in entries.iter().filter(|e| !e.is_dir) {
        let name = entry.name.as_str();
        note_deleted(name, deleted_segments);
        let unfinished = is(name, SWAP_SUFFIX) && min_cleaned.is_some_and(|min| base(name).is_none_or(|b| b >= min));
        if is(name, DELETED_SUFFIX) && !is(name, CHECKPOINT_DELETED) || is(name, CLEANED_SUFFIX) || unfinished {
            disk::delete_auxiliary(&dir.join(name))?;
        } else if is(name, SWAP_SUFFIX) {
            swaps = true;
        }
    }
    Ok(swaps)
}

/// Lets finished compactions take the place of the segments they were made from.
fn finish_swaps(dir: &Path) -> io::Result<()> {
    let entries = fs::read_dir(dir)?;
    let swaps: Vec<&str> = entries.iter().filter_map(|e| e.name.strip_suffix(SWAP_SUFFIX)).collect();
    let (mut from, mut to) = (Offset(i64::MAX), Offset(i64::MIN));
    for name in &swaps {
        if let Some((FileKind::Log, base)) = FileKind::parse(name) {
            from = from.min(base);
            // An empty segment replaces that of its name too.
            to = to.max(base.plus(1)).max(next_offset_of(&dir.join(format!("{name}{SWAP_SUFFIX}")), base)?);
        }
    }
    for entry in entries.iter().filter(|e| !e.is_dir) {
        if FileKind::parse(&entry.name).is_some_and(|(_, offset)| offset >= from && offset < to) {
            tracing::info!(dir = %dir.display(), "deleting {}: a compacted segment replaces it", entry.name);
            disk::delete_file(&dir.join(&entry.name), Reason::Compacted)?;
        }
    }
    for name in swaps {
        disk::rename(&dir.join(format!("{name}{SWAP_SUFFIX}")), &dir.join(name))?;
    }
    fs::sync_dir(dir)
}

pub(super) fn next_offset_of(path: &Path, base: Offset) -> io::Result<Offset> {
    let file = File::open(path, OpenMode::Read)?;
    let len = file.len()?;
    Ok(Scanner::new(file, 0, len, false).last_offset()?.map_or(base, |last| last.plus(1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::TimestampMs;
    use corelog_record::BatchBuilder;

    fn touch(dir: &Path, name: &str, content: &[u8]) {
        std::fs::write(dir.join(name), content).unwrap();
    }

    fn names(dir: &Path) -> Vec<String> {
        fs::read_dir(dir).unwrap().into_iter().map(|e| e.name).collect()
    }

    #[test]
    fn leftovers_go_and_orphan_indexes_too() {
        let dir = tempfile::tempdir().unwrap();
        for name in [
            "00000000000000000000.log.deleted",
            "00000000000000000005.log.cleaned",
            "00000000000000000007.log.swap",
            "00000000000000000009.index",
            "00000000000000000010.log",
            "00000000000000000010.timeindex",
            "00000000000000000020-0000000001.checkpoint.deleted",
            "leader-epoch-checkpoint",
        ] {
            touch(dir.path(), name, b"");
        }
        let found = find(dir.path()).unwrap();
        assert_eq!(found.segments.keys().collect::<Vec<_>>(), [&Offset(10)]);
        assert_eq!(
            names(dir.path()),
            [
                "00000000000000000010.log",
                "00000000000000000010.timeindex",
                "00000000000000000020-0000000001.checkpoint.deleted",
                "leader-epoch-checkpoint"
            ]
        );
    }

    #[test]
    fn a_finished_compaction_replaces_what_it_was_made_from() {
        let dir = tempfile::tempdir().unwrap();
        let mut builder = BatchBuilder::new(Offset(3));
        for _ in 0..7 {
            builder.append(TimestampMs(1), None, None, &[]);
        }
        let batch = builder.build();
        touch(dir.path(), "00000000000000000000.log.swap", &batch);
        touch(dir.path(), "00000000000000000000.index.swap", b"");
        for old in ["00000000000000000000.log", "00000000000000000005.log", "00000000000000000005.index"] {
            touch(dir.path(), old, b"old");
        }
        touch(dir.path(), "00000000000000000010.log", b"");
        let found = find(dir.path()).unwrap();
        assert_eq!(found.segments.keys().collect::<Vec<_>>(), [&Offset(0), &Offset(10)]);
        assert_eq!(found.segments[&Offset(0)].size, batch.len() as u64);
        assert_eq!(
            names(dir.path()),
            ["00000000000000000000.index", "00000000000000000000.log", "00000000000000000010.log"]
        );
    }
}
