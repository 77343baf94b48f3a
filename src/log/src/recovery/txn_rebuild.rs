//! Loads transaction indexes at startup, and rebuilds those of recovered segments. Blocking.

use crate::appending::append::{marker_of, replay_producer};
use crate::format::files::FileKind;
use crate::format::scan::Scanner;
use crate::format::txn_index::{self, AbortedTxn};
use crate::recovery::rebuild::replay_producers;
use crate::removal::disk;
use crate::segment::{Segment, TxnIndexState};
use corelog_base::Offset;
use corelog_ring::fs;
use std::io;
use std::path::Path;

/// Learns how many entries the active segment's index has. `snapshots` are the producer snapshots, ascending.
pub(crate) fn restore(dir: &Path, segments: &mut [Segment], snapshots: &[Offset]) -> io::Result<()> {
    let Some((active, before)) = segments.split_last_mut() else { return Ok(()) };
    if active.txn_index != TxnIndexState::AsFound {
        return Ok(());
    }
    match as_found(dir, active)? {
        Some(entries) => active.txn_index = TxnIndexState::Entries(entries),
        None => rebuild(dir, active, before, snapshots, Some(Offset::ZERO), None)?,
    }
    Ok(())
}

/// How many entries the file has; `None` when it is no index of this segment.
fn as_found(dir: &Path, segment: &Segment) -> io::Result<Option<u32>> {
    match txn_index::read(&FileKind::TxnIndex.path(dir, segment.base), segment.base) {
        Ok(entries) if entries.last().is_some_and(|txn| txn.last >= segment.written.next) => Ok(None),
        Ok(entries) => Ok(u32::try_from(entries.len()).ok()),
        Err(e) if e.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(dir = %dir.display(), error = %e, "rebuilding a transaction index");
            Ok(None)
        }
        Err(e) => Err(e),
    }
}

/// Writes the index of `segment` from its batches. With `flushed_before` it is durable, and the old entries before that offset
/// stay: they know of markers that damage has taken. Before that offset, no transaction that spans `hole` is added.
pub(super) fn rebuild(
    dir: &Path,
    segment: &mut Segment,
    before: &[Segment],
    snapshots: &[Offset],
    flushed_before: Option<Offset>,
    hole: Option<Offset>,
) -> io::Result<()> {
    let path = FileKind::TxnIndex.path(dir, segment.base);
    let mut aborted = read_or_empty(dir, segment.base)?;
    aborted.retain(|txn| Some(txn.last) < flushed_before);
    let scanner = Scanner::open(&segment.path(dir), segment.written.size)?;
    let replayed = aborted_in(scanner, dir, before, snapshots, segment.base)?;
    aborted.extend(replayed.into_iter().filter(|txn| Some(txn.first) >= hole || Some(txn.last) >= flushed_before));
    aborted.sort_by_key(|txn| txn.last);
    aborted.dedup_by_key(|txn| txn.last);
    segment.txn_index = TxnIndexState::Entries(u32::try_from(aborted.len()).unwrap_or(u32::MAX));
    match flushed_before {
        _ if aborted.is_empty() => disk::delete_auxiliary(&path),
        Some(_) => fs::write_atomic(&path, &txn_index::encode(&aborted)),
        None => fs::write_replacing(&path, &txn_index::encode(&aborted)),
    }
}

pub(super) fn has_abort_marker(dir: &Path, segment: &Segment) -> io::Result<bool> {
    let mut scanner = Scanner::open(&segment.path(dir), segment.written.size)?;
    while let Some(Ok(batch)) = scanner.next()? {
        if batch.whole.as_ref().and_then(marker_of).is_some_and(|(marker, _)| !marker.commit) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A malformed index has no entries.
pub(super) fn read_or_empty(dir: &Path, base: Offset) -> io::Result<Vec<AbortedTxn>> {
    match txn_index::read(&FileKind::TxnIndex.path(dir, base), base) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(Vec::new()),
        read => read,
    }
}

/// The transactions that are aborted in the segment `base`, which `scanner` reads. It follows the segments `before`.
pub(crate) fn aborted_in(
    mut scanner: Scanner,
    dir: &Path,
    before: &[Segment],
    snapshots: &[Offset],
    base: Offset,
) -> io::Result<Vec<AbortedTxn>> {
    let (mut producers, mut aborted) = (replay_producers(dir, before, snapshots, base)?, Vec::new());
    while let Some(Ok(batch)) = scanner.next()? {
        aborted.extend(replay_producer(&mut producers, &batch));
    }
    Ok(aborted)
}

/// After the segment was cut: entries of markers that are gone go. Gives how many are left.
pub(crate) fn cut(dir: &Path, segment: &Segment) -> io::Result<u32> {
    let path = FileKind::TxnIndex.path(dir, segment.base);
    let entries = read_or_empty(dir, segment.base)?;
    let kept: Vec<AbortedTxn> = entries.iter().copied().filter(|txn| txn.last < segment.written.next).collect();
    if kept.is_empty() {
        disk::delete_auxiliary(&path)?;
    } else if kept.len() < entries.len() {
        fs::write_replacing(&path, &txn_index::encode(&kept))?;
    }
    Ok(u32::try_from(kept.len()).unwrap_or(u32::MAX))
}
