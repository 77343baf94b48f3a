//! Stray logs: bytes that had to leave a log without a [`Reason`] to delete them. They are kept in `-stray` directories. Blocking.
//!
//! Apache Kafka recovers the segments in such a directory, and cuts them at their first damage. So the files are one level deeper,
//! in a directory with the partition's name.

use super::{Reason, disk};
use crate::backup::unshare;
use crate::directories::dir::random_id;
use crate::format::files::{FileKind, copy_bytes, read_partition_metadata, write_partition_metadata};
use crate::format::intact::IntactBatches;
use crate::format::names::{self, DirKind};
use corelog_base::{Offset, TopicPartition, Uuid};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::{errno, fs};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// An empty file with this prefix names the cause. It is created last, and a stray log without one is never deleted
/// automatically.
const CAUSE_PREFIX: &str = "corelog-stray.";
/// On a disk with little room, the end of a segment moves in parts of at least this size.
const PART_BYTES_MIN: u64 = 16 << 10;

/// Why bytes were set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The metadata does not know the log, or another program has set it aside.
    Unknown,
    /// They are damaged, or follow damage or a gap that recovery could not pass.
    Damage,
    /// They may be committed, and the leader lacks them.
    Truncation,
    /// The replica was reassigned before it could compare its log with that of an uncleanly elected leader.
    Reassignment,
    /// The log was unusable, and is copied from the leader.
    Rebuild,
    /// Only in format 4: the log may have missed tombstones, and was copied from the leader.
    MissedTombstones,
    /// A copy for a move between log directories, whose original failed or differs.
    Move,
    /// A damaged journal file.
    Journal,
}

impl Cause {
    const KNOWN: [Self; 7] = [
        Self::Damage,
        Self::Truncation,
        Self::Reassignment,
        Self::Rebuild,
        Self::MissedTombstones,
        Self::Move,
        Self::Journal,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Damage => "damage",
            Self::Truncation => "truncation",
            Self::Reassignment => "reassignment",
            Self::Rebuild => "rebuild",
            Self::MissedTombstones => "missed_tombstones",
            Self::Move => "move",
            Self::Journal => "journal",
        }
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{CAUSE_PREFIX}{}", self.name()))
    }

    /// On a full disk the cause stays unknown.
    fn write(self, dir: &Path) {
        if self != Self::Unknown {
            drop(File::open(&self.path(dir), OpenMode::Create));
        }
    }
}

/// One `-stray` directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrayLog {
    pub path: PathBuf,
    /// The directory with the segments. It is `path` itself for an unknown cause, and up to format 4.
    pub files: PathBuf,
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    pub cause: Cause,
    pub bytes: u64,
}

impl StrayLog {
    /// `None` for a directory with another kind of name.
    pub fn read(path: PathBuf) -> io::Result<Option<Self>> {
        let parsed = path.file_name().and_then(|name| names::parse(name.to_str()?));
        let Some((DirKind::Stray, partition)) = parsed else { return Ok(None) };
        Self::at(path, partition).map(Some)
    }

    /// The log in `path`, whatever the directory is called.
    pub fn at(path: PathBuf, partition: TopicPartition) -> io::Result<Self> {
        let mut dirs = fs::list_dir(&path, |_| false)?.into_iter().filter(|entry| entry.is_dir);
        let inner = dirs.find_map(|entry| Some((path.join(&entry.name), names::parse(&entry.name)?.1)));
        let (files, partition) = inner.unwrap_or((path.clone(), partition));
        let cause = Cause::KNOWN.into_iter().find(|cause| fs::exists(&cause.path(&files))).unwrap_or(Cause::Unknown);
        let (topic_id, bytes) = (topic_id_in(&files)?, disk::log_bytes(&files)?);
        Ok(Self { path, files, partition, topic_id, cause, bytes })
    }

    /// Moves the files of format 4 out of Apache Kafka's reach. Each step leaves a whole stray log.
    pub fn migrate(&mut self) -> io::Result<()> {
        if self.cause != Cause::Unknown && self.files == self.path {
            let (old, new) = (self.path.clone(), path_beside(&self.path, &self.partition));
            (self.files, self.path) = (move_into(&old, &new, &self.partition)?, new);
            disk::rename(&self.path, &old)?;
            (self.files, self.path) = (old.join(self.partition.to_string()), old);
        }
        Ok(())
    }

    pub fn delete(&self, reason: Reason) -> io::Result<()> {
        disk::delete_stray_log(&self.path, &self.files, reason)
    }

    /// For the operator's commands only.
    pub fn delete_as_ordered(&self) -> io::Result<()> {
        self.delete(Reason::Operator)
    }

    /// Those of one log directory.
    pub fn list(log_dir: &Path) -> io::Result<Vec<Self>> {
        Self::list_where(log_dir, |_| true)
    }

    pub(crate) fn list_where(log_dir: &Path, is_wanted: impl Fn(&TopicPartition) -> bool) -> io::Result<Vec<Self>> {
        let is_listed =
            |name: &str| name.ends_with(names::STRAY) && names::parse(name).is_some_and(|(_, it)| is_wanted(&it));
        let entries = fs::list_dir(log_dir, |_| false)?.into_iter().filter(|it| it.is_dir && is_listed(&it.name));
        entries.filter_map(|entry| Self::read(log_dir.join(entry.name)).transpose()).collect()
    }
}

fn topic_id_in(dir: &Path) -> io::Result<Option<Uuid>> {
    match read_partition_metadata(dir) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
        read => read,
    }
}

fn path_beside(dir: &Path, partition: &TopicPartition) -> PathBuf {
    dir.with_file_name(names::suffixed(partition, random_id(), names::STRAY))
}

/// Durably renames a closed log to `-stray`, and returns the new path.
pub fn set_aside_log(dir: &Path, partition: &TopicPartition, cause: Cause) -> io::Result<PathBuf> {
    let path = path_beside(dir, partition);
    match (cause != Cause::Unknown).then(|| move_into(dir, &path, partition)) {
        Some(Ok(files)) => cause.write(&files),
        Some(Err(error)) if !errno::is_disk_full(&error) => return Err(error),
        // A rename in place needs no room.
        _ => disk::rename(dir, &path).map(|()| cause.write(&path))?,
    }
    path.parent().map_or(Ok(()), fs::sync_dir).map(|()| path)
}

/// Moves `dir` into the new directory `stray`, and returns its new path.
fn move_into(dir: &Path, stray: &Path, partition: &TopicPartition) -> io::Result<PathBuf> {
    let files = stray.join(partition.to_string());
    fs::create_dir(stray)?;
    let moved = stray.parent().map_or(Ok(()), fs::sync_dir).and_then(|()| disk::rename(dir, &files));
    if moved.is_err() && !fs::exists(&files) {
        drop(disk::delete_log(stray, Reason::UnusedCopy));
    }
    moved.and_then(|()| fs::sync_dir(stray)).map(|()| files)
}

/// Splits the end of a segment in `dir` between batches, so that a copy of each part fits on the disk. Returns the position and
/// offset of each part, last first. Moving them in this order needs room for only one.
pub(crate) fn parts_that_fit(
    dir: &Path,
    file: &File,
    first: (u64, Offset),
    next_base: Option<Offset>,
) -> io::Result<Vec<(u64, Offset)>> {
    let (part_bytes, end) = (PART_BYTES_MIN.max(fs::free_and_total_bytes(dir)?.0 / 4), file.len()?);
    let (mut batches, mut parts, mut last) =
        (IntactBatches::new(file.clone(), first.0..end, first.1, next_base), vec![first], first);
    while end.saturating_sub(last.0) > part_bytes
        && let Some(batch) = batches.next_batch()?
    {
        if batch.bytes.end - last.0 > part_bytes && batch.bytes.start > last.0 && batch.offsets.start > last.1 {
            last = (batch.bytes.start, batch.offsets.start);
            parts.push(last);
        }
    }
    parts.reverse();
    Ok(parts)
}

/// What becomes of the records that leave a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposal {
    Delete(Reason),
    Keep(Cause),
}

/// Takes segments and their ends out of one log. All that it keeps goes to one stray log, which is complete when this is
/// dropped.
pub(crate) struct Remover<'a> {
    dir: &'a Path,
    partition: &'a TopicPartition,
    disposal: Disposal,
    stray: Option<PathBuf>,
}

impl<'a> Remover<'a> {
    pub fn new(dir: &'a Path, partition: &'a TopicPartition, disposal: Disposal) -> Self {
        Self { dir, partition, disposal, stray: None }
    }

    pub fn remove_segment(&mut self, base: Offset) -> io::Result<()> {
        let path = FileKind::Log.path(self.dir, base);
        match self.disposal {
            Disposal::Delete(reason) => disk::delete_file(&path, reason)?,
            Disposal::Keep(_) if !fs::exists(&path) || fs::len(&path)? == 0 => {
                disk::delete_file(&path, Reason::TornEnd)?
            }
            Disposal::Keep(_) => self.keep_file(&path)?,
        }
        disk::delete_indexes(self.dir, base)
    }

    /// Ends a segment at `position`, where the batch with `offset` begins.
    pub fn cut_segment(&mut self, base: Offset, position: u64, offset: Offset) -> io::Result<()> {
        let path = FileKind::Log.path(self.dir, base);
        unshare(&path)?;
        let file = File::open(&path, OpenMode::ReadWrite)?;
        if let Disposal::Delete(reason) = self.disposal {
            disk::cut(&file, &path, position, reason)?;
        } else {
            for (position, offset) in parts_that_fit(self.dir, &file, (position, offset), None)? {
                self.keep_bytes(&file, position..file.len()?, offset)?;
                disk::cut(&file, &path, position, Reason::Copied)?;
            }
        }
        // A later start may trust this segment, so a power cut must not bring the bytes back.
        file.sync_data()
    }

    /// Moves a file to the stray log.
    pub fn keep_file(&mut self, path: &Path) -> io::Result<()> {
        let stray = self.stray()?;
        disk::rename(path, &stray.join(path.file_name().unwrap_or_default()))?;
        fs::sync_dir(stray)
    }

    /// Durably copies a part of a segment to the stray log, as a segment with the base `offset` or the next free one below.
    pub fn keep_bytes(&mut self, from: &File, range: Range<u64>, mut offset: Offset) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        let stray = self.stray()?;
        while fs::exists(&FileKind::Log.path(stray, offset)) && offset > Offset::ZERO {
            offset = offset.plus(-1);
        }
        let path = FileKind::Log.path(stray, offset);
        let to = File::open(&path, OpenMode::CreateNew)?;
        let copied = copy_bytes(from, range, &to).and_then(|()| fs::sync_dir(stray));
        copied.inspect_err(|_| _ = disk::delete_file(&path, Reason::UnusedCopy))
    }

    fn stray(&mut self) -> io::Result<&Path> {
        if self.stray.is_none() {
            let path = path_beside(self.dir, self.partition);
            fs::create_dir(&path)?;
            let files = self.stray.insert(path.join(self.partition.to_string()));
            fs::create_dir(files)?;
            topic_id_in(self.dir)?.map_or(Ok(()), |id| write_partition_metadata(files, id))?;
            path.ancestors().take(2).try_for_each(fs::sync_dir)?;
        }
        Ok(self.stray.get_or_insert_default())
    }
}

impl Drop for Remover<'_> {
    fn drop(&mut self) {
        let (Some(files), Disposal::Keep(cause), partition) = (&self.stray, self.disposal, self.partition) else {
            return;
        };
        let path = files.parent().unwrap_or(files);
        if disk::log_bytes(files).map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |bytes| bytes == 0) {
            return drop(disk::delete_stray_log(path, files, Reason::UnusedCopy));
        }
        cause.write(files);
        tracing::warn!(topic = %partition.topic, %partition, cause = cause.name(), "bytes that left the log are kept in {}", path.display());
    }
}
