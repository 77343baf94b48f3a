//! The only calls that delete, cut or rename the files of logs and journals; `tests/lint/structure` checks that. A call either takes a
//! [`Reason`], or refuses a file that holds records. Blocking.

use super::Reason;
use super::replace::with_suffix;
use crate::format::files::{DELETED_SUFFIX, FileKind};
use crate::format::names::{self, DirKind};
use crate::journal::is_journal_file;
use corelog_base::Offset;
use corelog_ring::file::{DurableFile, File};
use corelog_ring::{errno, fs};
use std::io;
use std::path::{Path, PathBuf};

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn holds_records(name: &str) -> bool {
    matches!(FileKind::parse(name), Some((FileKind::Log, _)))
        || is_journal_file(name)
        || names::parse(name).is_some_and(|(kind, _)| kind != DirKind::Delete)
}

fn refuse_records(path: &Path) -> io::Result<()> {
    if holds_records(name_of(path)) && fs::exists(path) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("refusing to remove {} without a reason", path.display()),
        ));
    }
    Ok(())
}

fn record_bytes(path: &Path) -> u64 {
    if holds_records(name_of(path)) { fs::len(path).unwrap_or(0) } else { 0 }
}

/// The bytes of the segments and journal files in a partition's directory.
pub fn log_bytes(dir: &Path) -> io::Result<u64> {
    Ok(fs::list_dir(dir, holds_records)?.iter().filter(|entry| holds_records(&entry.name)).map(|entry| entry.len).sum())
}

/// Deletes a segment's or the journal's file, if it exists.
pub(crate) fn delete_file(path: &Path, reason: Reason) -> io::Result<()> {
    let bytes = record_bytes(path);
    fs::remove_file(path).inspect(|()| reason.record(path, bytes))
}

/// Deletes a segment and its indexes. Its producer snapshot stays.
pub(crate) fn delete_segment(dir: &Path, base: Offset, reason: Reason) -> io::Result<()> {
    delete_file(&FileKind::Log.path(dir, base), reason)?;
    delete_indexes(dir, base)
}

pub(crate) fn delete_indexes(dir: &Path, base: Offset) -> io::Result<()> {
    [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex]
        .iter()
        .try_for_each(|kind| delete_auxiliary(&kind.path(dir, base)))
}

/// Deletes a partition's directory at once.
pub(crate) fn delete_log(dir: &Path, reason: Reason) -> io::Result<()> {
    delete_stray_log(dir, dir, reason)
}

/// The same for a directory whose segments are in `files`.
pub(super) fn delete_stray_log(dir: &Path, files: &Path, reason: Reason) -> io::Result<()> {
    let bytes = log_bytes(files).unwrap_or(0);
    fs::remove_dir_all(dir).inspect(|()| reason.record(dir, bytes))
}

/// Shortens a segment to `len`. `path` is for the log line.
pub(crate) fn cut(file: &File, path: &Path, len: u64, reason: Reason) -> io::Result<()> {
    let bytes = file.len()?.saturating_sub(len);
    file.set_len(len).inspect(|()| reason.record(path, bytes))
}

/// Renames a file to `.deleted`, so that reads in progress can finish. `None` if it is gone: on a disk that is too full for a
/// rename it is deleted at once.
pub(crate) fn mark_deleted(path: &Path, reason: Reason) -> io::Result<Option<PathBuf>> {
    let (to, bytes) = (with_suffix(path.to_owned(), DELETED_SUFFIX), record_bytes(path));
    match fs::rename_unsynced(path, &to) {
        Ok(()) => reason.record(path, bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if errno::is_disk_full(&error) => return delete_file(path, reason).map(|()| None),
        Err(error) => return Err(error),
    }
    Ok(Some(to))
}

/// Gives a partition's directory its `-delete` name `to`. The caller syncs the log directory.
pub(crate) fn mark_log_deleted(dir: &Path, to: &Path, reason: Reason) -> io::Result<()> {
    let bytes = log_bytes(dir).unwrap_or(0);
    fs::rename_unsynced(dir, to).inspect(|()| reason.record(dir, bytes))
}

/// Durably replaces a file by its synced copy.
pub(crate) fn replace_by_copy(copy: &Path, path: &Path) -> io::Result<()> {
    let bytes = record_bytes(path);
    fs::rename(copy, path).inspect(|()| Reason::Copied.record(path, bytes))
}

/// Empties a journal file after its segments were synced, and shortens it to `len`.
pub(crate) fn recycle_journal(file: &DurableFile, len: Option<u64>) -> io::Result<()> {
    len.map_or(Ok(()), |len| file.set_len(len))?;
    // This only shortens a replay, so it needs no sync.
    file.clear_first_block()
}

/// Renames a file or a partition's directory, but not over records and not into deletion. The caller syncs.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    refuse_records(if holds_records(name_of(to)) { to } else { from })?;
    fs::rename_unsynced(from, to)
}

/// Deletes an index, a snapshot, a marker, a temporary file, or a file that is marked as deleted.
pub fn delete_auxiliary(path: &Path) -> io::Result<()> {
    refuse_records(path)?;
    fs::remove_file(path)
}

/// The same for a directory, such as one that is marked as deleted.
pub fn delete_auxiliary_dir(path: &Path) -> io::Result<()> {
    refuse_records(path)?;
    fs::remove_dir_all(path)
}

/// Shortens an index or a snapshot.
pub(crate) fn cut_auxiliary(file: &File, path: &Path, len: u64) -> io::Result<()> {
    refuse_records(path)?;
    file.set_len(len)
}
