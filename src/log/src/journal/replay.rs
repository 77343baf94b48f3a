//! Reads the journal files that a crash left in a log directory. Blocking.

use super::commit::{BLOCK_BYTES, COMMIT_BYTES_MAX, Entry, HEADER_BYTES, Header, VERSION};
use super::{Marker, is_journal_file};
use crate::appending::flush::{SYNCS_ONE_BY_ONE_MAX, sync_if_there};
use crate::directories::reserve;
use corelog_base::topic::validate_topic_name;
use corelog_ring::file::{File, OpenMode};
use corelog_ring::{errno, fs};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// Segments that a replay keeps open.
const OPEN_SEGMENTS_MAX: usize = 256;

/// What the journal of a log directory holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// Journal files.
    pub files: usize,
    /// The segments that lack a part of it.
    pub incomplete_segments: BTreeSet<PathBuf>,
    /// Bytes of the entries that those segments lack in whole or in part.
    pub missing_bytes: u64,
}

impl Replayed {
    /// For an operator, if the segments lack acknowledged records.
    pub fn describe_missing(&self) -> Option<String> {
        let (bytes, segments) = (self.missing_bytes, self.incomplete_segments.len());
        (bytes > 0).then(|| format!("{bytes} bytes of records for {segments} segments are only in the journal"))
    }
}

/// Compares the journal with the segments, and changes nothing.
pub fn find_missing(log_dir: &Path) -> io::Result<Replayed> {
    let mut replay = Replay::new(log_dir, OpenMode::Read);
    replay.read(&journal_files(log_dir)?)?;
    Ok(replay.result)
}

/// Writes the journal's entries to their segments, syncs those, and removes the journal. It can be interrupted at any
/// point and run again. `lock` is the directory's.
///
/// # Errors
/// `InvalidData` for the journal of a later release, and `StorageFull` if even the reserve is too little space.
pub fn replay(log_dir: &Path, lock: &fs::Lock) -> io::Result<Replayed> {
    let files = journal_files(log_dir)?;
    let mut replay = Replay::new(log_dir, OpenMode::ReadWrite);
    reserve::release_if_needed(log_dir, || replay.read(&files)).map_err(|error| explain_full_disk(log_dir, error))?;
    if replay.segments.len() > SYNCS_ONE_BY_ONE_MAX {
        lock.sync_file_system()?;
    } else {
        replay.segments.iter().try_for_each(|path| sync_if_there(path))?;
    }
    remove(log_dir, &files)?;
    Ok(replay.result)
}

fn explain_full_disk(log_dir: &Path, error: io::Error) -> io::Error {
    if !errno::is_disk_full(&error) {
        return error;
    }
    // Each segment may need a further block for its end.
    let needed = find_missing(log_dir).map(|it| it.missing_bytes + (it.incomplete_segments.len() * BLOCK_BYTES) as u64);
    let space = needed.map_or_else(|_| "some space".into(), |bytes| format!("{} MiB", bytes.div_ceil(1 << 20) + 1));
    let advice = format!(
        "{error} while replaying the journal, which is kept; free at least {space} on this file system and try again. \
         Do not delete files with `corelog-journal` in their names: acknowledged records would be lost"
    );
    io::Error::new(io::ErrorKind::StorageFull, advice)
}

/// Removes the journal at a clean shutdown. A replica that went offline was not synced with the open logs.
pub fn discard(log_dir: &Path, lock: &fs::Lock) -> io::Result<()> {
    let files = journal_files(log_dir)?;
    if !files.is_empty() {
        lock.sync_file_system()?;
    }
    remove(log_dir, &files)
}

fn journal_files(log_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let files = fs::list_dir(log_dir, |_| false)?.into_iter().filter(|it| !it.is_dir && is_journal_file(&it.name));
    Ok(files.map(|entry| log_dir.join(entry.name)).collect())
}

fn remove(log_dir: &Path, files: &[PathBuf]) -> io::Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    files.iter().try_for_each(|path| fs::remove_file(path))?;
    fs::sync_dir(log_dir)
}

struct Replay<'a> {
    log_dir: &'a Path,
    mode: OpenMode,
    /// `None` where the marker or the segment is gone.
    open: BTreeMap<Marker, Option<(PathBuf, File)>>,
    /// Those with valid entries.
    segments: BTreeSet<PathBuf>,
    found: Vec<u8>,
    result: Replayed,
}

impl<'a> Replay<'a> {
    fn new(log_dir: &'a Path, mode: OpenMode) -> Self {
        let (open, segments) = (BTreeMap::new(), BTreeSet::new());
        Self { log_dir, mode, open, segments, found: Vec::new(), result: Replayed::default() }
    }

    fn read(&mut self, files: &[PathBuf]) -> io::Result<()> {
        self.result.files = files.len();
        files.iter().try_for_each(|path| self.read_file(path))
    }

    /// Each commit is synced before the next is written, so the first one that is not whole is the end.
    fn read_file(&mut self, path: &Path) -> io::Result<()> {
        let file = File::open(path, OpenMode::Read)?;
        let (mut position, mut expected, mut commit) = (0, None, Vec::new());
        loop {
            let mut header = [0; HEADER_BYTES];
            file.read_at(&mut header, position)?;
            let Some(header) = Header::parse(&header) else { return Ok(()) };
            // Anywhere else these bytes may be a part of an old record.
            if position == 0 && header.version != VERSION {
                let why = format!(
                    "{} has version {}; replay it with the release that wrote it",
                    path.display(),
                    header.version
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
            if header.len > COMMIT_BYTES_MAX || expected.is_some_and(|sequence| sequence != header.sequence) {
                return Ok(());
            }
            commit.resize(header.len, 0);
            let len = file.read_at(&mut commit, position)?;
            let Some(entries) = header.entries(&commit[..len]) else { return Ok(()) };
            entries.iter().try_for_each(|entry| self.apply(entry))?;
            position += header.len.next_multiple_of(BLOCK_BYTES) as u64;
            expected = Some(header.sequence.wrapping_add(1));
        }
    }

    fn apply(&mut self, entry: &Entry<'_>) -> io::Result<()> {
        if !self.open.contains_key(&entry.marker) {
            if self.open.len() == OPEN_SEGMENTS_MAX {
                self.open.pop_first();
            }
            let segment = self.open_segment(entry)?;
            self.segments.extend(segment.as_ref().map(|(path, _)| path.clone()));
            self.open.insert(entry.marker, segment);
        }
        let Some(Some((path, file))) = self.open.get(&entry.marker) else { return Ok(()) };
        self.found.resize(entry.bytes.len(), 0);
        let len = file.read_at(&mut self.found, entry.position.into())?;
        if self.found[..len] != *entry.bytes {
            self.result.missing_bytes += entry.bytes.len() as u64;
            self.result.incomplete_segments.insert(path.clone());
        }
        if self.mode == OpenMode::Read {
            return Ok(());
        }
        // Also if they are equal: after a failed write-back the page cache has bytes that no sync writes.
        file.write_at(entry.bytes, entry.position.into())
    }

    fn open_segment(&self, entry: &Entry<'_>) -> io::Result<Option<(PathBuf, File)>> {
        if validate_topic_name(entry.topic).is_err() {
            return Ok(None);
        }
        let dir = self.log_dir.join(format!("{}-{}", entry.topic, entry.partition));
        let path = entry.marker.segment_path(&dir);
        // Only a file that is not there makes an entry invalid. Any other error must keep the journal.
        match File::open(&entry.marker.path(&dir), OpenMode::Read).and_then(|_| File::open(&path, self.mode)) {
            Ok(file) => Ok(Some((path, file))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
        }
    }
}
