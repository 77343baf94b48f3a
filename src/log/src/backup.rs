//! A log's part in a backup: its state at one instant, as hard links in a staging directory (docs/operate/BACKUP.md).

use crate::core::Log;
use crate::format::checkpoint::{CLEANED, HIGH_WATERMARKS, LOG_STARTS, OffsetCheckpoint, RECOVERY_POINTS};
use crate::format::files::{CLEANED_SUFFIX, FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};
use crate::format::scan::Scanner;
use crate::format::txn_index;
use crate::gaps::{GAPS_FILE, GapHistory};
use crate::removal::disk;
use crate::removal::replace::with_suffix;
use corelog_base::{Offset, TopicPartition, Uuid};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::{copy, fs};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The pseudo-topic of staging directories. They are named like deleted partitions, which Apache Kafka removes too.
pub const STAGING_TOPIC: &str = "__corelog_backup";
/// In a staging directory: JSON with the valid length of each file that the node still appends to. Written last.
pub const LENGTHS: &str = "lengths.json";

/// The staging directory of backup `id`. It has the layout of a log directory.
pub fn staging_dir(log_dir: &Path, id: Uuid) -> PathBuf {
    log_dir.join(crate::format::names::suffixed(
        &TopicPartition::new(STAGING_TOPIC, 0),
        id,
        crate::format::names::DELETE,
    ))
}

/// What a backup keeps a log from doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupHold {
    /// Nothing.
    None,
    /// Retention and compaction remove no segment.
    Segments,
    /// In addition no write starts; batches are accepted and wait.
    SegmentsAndWrites,
}

/// What was written to a log at one instant.
#[derive(Debug)]
pub struct LogState {
    partition: TopicPartition,
    dir: Arc<Path>,
    closed: Vec<Offset>,
    active: Offset,
    active_bytes: u64,
    txn_index_bytes: u64,
    start: Offset,
    end: Offset,
    high_watermark: Offset,
    cleaned: Option<Offset>,
    epochs: String,
    gaps: Option<Arc<GapHistory>>,
}

impl Log {
    /// Sets the hold and returns the previous one. Whoever releases writes must start the next write.
    pub fn hold_for_backup(&mut self, hold: BackupHold) -> BackupHold {
        std::mem::replace(&mut self.backup_hold, hold)
    }

    /// The current state; `cleaned` is the cleaner's checkpoint.
    pub fn state_for_backup(&self, high_watermark: Offset, cleaned: Option<Offset>) -> LogState {
        let (active, end) = (self.active(), self.written_offset());
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(end);
        LogState {
            partition: self.partition.clone(),
            dir: self.dir.clone(),
            closed: self.segments.iter().map(|segment| segment.base).filter(|base| *base < active.base).collect(),
            active: active.base,
            active_bytes: u64::from(active.written.size),
            txn_index_bytes: u64::from(active.txn_entries()) * txn_index::ENTRY_LEN as u64,
            start: self.start,
            end,
            high_watermark: high_watermark.min(end),
            // A first round leaves offset gaps before it writes its checkpoint.
            cleaned: cleaned.or(self.config.compact.then_some(self.start)),
            epochs: epochs.encode(),
            gaps: self.gaps.clone(),
        }
    }
}

/// A staging directory being filled. Blocking; nothing in it is made durable.
pub struct Staging {
    log_dir: PathBuf,
    dir: PathBuf,
    lengths: BTreeMap<String, u64>,
    checkpoints: BTreeMap<&'static str, OffsetCheckpoint>,
}

impl Staging {
    /// Creates it empty, replacing an earlier attempt.
    pub fn create(log_dir: &Path, id: Uuid) -> io::Result<Self> {
        let dir = staging_dir(log_dir, id);
        disk::delete_auxiliary_dir(&dir)?;
        fs::create_dir(&dir)?;
        copy::make_private(&dir)?;
        Ok(Self { log_dir: log_dir.to_owned(), dir, lengths: BTreeMap::new(), checkpoints: BTreeMap::new() })
    }

    /// Copies a small file of the log directory. If root formatted it, this user may not link it.
    pub fn copy(&self, name: &str) -> io::Result<()> {
        fs::write_replacing(&self.dir.join(name), &fs::read(&self.log_dir.join(name))?)
    }

    /// Links a file of the log directory, given by its relative path.
    fn link(&self, path: &str) -> io::Result<()> {
        copy::hard_link(&self.log_dir.join(path), &self.dir.join(path))
    }

    /// Adds a log if it lies in this log directory. `NotFound` if its files have changed since.
    pub fn add_log(&mut self, log: &LogState) -> io::Result<()> {
        if log.dir.parent() != Some(&self.log_dir) {
            return Ok(());
        }
        let name = log.partition.to_string();
        let staged = self.dir.join(&name);
        fs::create_dir(&staged)?;
        let path = |kind: FileKind, base| kind.path(Path::new(&name), base).display().to_string();
        self.link(&format!("{name}/{PARTITION_METADATA}"))?;
        log.closed.iter().try_for_each(|base| self.link(&path(FileKind::Log, *base)))?;
        for (kind, offset) in fs::read_dir(&log.dir)?.iter().filter_map(|entry| FileKind::parse(&entry.name)) {
            let is_closed = log.closed.binary_search(&offset).is_ok();
            let wanted = match kind {
                FileKind::Log => false,
                // A roll may be writing the snapshot at the end offset.
                FileKind::Snapshot => is_closed || offset == log.active || (log.active..log.end).contains(&offset),
                // Recovery rebuilds the active segment's indexes.
                FileKind::OffsetIndex | FileKind::TimeIndex | FileKind::TxnIndex => is_closed,
            };
            if wanted {
                self.link(&path(kind, offset))?;
            }
        }
        for (kind, len) in [(FileKind::Log, log.active_bytes), (FileKind::TxnIndex, log.txn_index_bytes)] {
            if len > 0 {
                self.link(&path(kind, log.active))?;
                self.lengths.insert(path(kind, log.active), len);
            }
        }
        if log.active_bytes == 0 {
            File::open(&FileKind::Log.path(&staged, log.active), OpenMode::CreateNew)?;
        }
        fs::write_replacing(&staged.join(LEADER_EPOCH_CHECKPOINT), log.epochs.as_bytes())?;
        log.gaps.iter().try_for_each(|gaps| fs::write_replacing(&staged.join(GAPS_FILE), gaps.encode().as_bytes()))?;
        let offsets = [(RECOVERY_POINTS, log.active), (LOG_STARTS, log.start), (HIGH_WATERMARKS, log.high_watermark)];
        for (file, offset) in offsets.into_iter().chain(log.cleaned.map(|offset| (CLEANED, offset))) {
            self.checkpoints.entry(file).or_default().set(log.partition.clone(), offset);
        }
        Ok(())
    }

    /// Adds the log in directory `name` up to its last whole batch, without its owner's help: for the metadata log.
    /// `also` selects the files that are not named after an offset.
    pub fn add_directory(&mut self, name: &str, also: impl Fn(&str) -> bool) -> io::Result<()> {
        let staged = self.dir.join(name);
        fs::create_dir(&staged)?;
        let entries = fs::read_dir(&self.log_dir.join(name))?;
        let files = entries.iter().filter_map(|entry| FileKind::parse(&entry.name));
        let active = files.filter(|(kind, _)| *kind == FileKind::Log).map(|(_, base)| base).max();
        for entry in &entries {
            let path = format!("{name}/{}", entry.name);
            match FileKind::parse(&entry.name) {
                Some((FileKind::Log, base)) if Some(base) == active => {
                    self.link(&path)?;
                    self.lengths.insert(path, whole_batches_len(&staged.join(&entry.name))?);
                }
                Some((_, base)) if Some(base) < active => self.link(&path)?,
                None if entry.name == PARTITION_METADATA || also(&entry.name) => self.link(&path)?,
                _ => {}
            }
        }
        // Last, so that it knows the epoch of every staged batch.
        let epochs = format!("{name}/{LEADER_EPOCH_CHECKPOINT}");
        if fs::exists(&self.log_dir.join(&epochs)) { self.link(&epochs) } else { Ok(()) }
    }

    /// Writes the checkpoints and [`LENGTHS`].
    pub fn finish(self) -> io::Result<()> {
        for (file, checkpoint) in &self.checkpoints {
            fs::write_replacing(&self.dir.join(file), checkpoint.encode().as_bytes())?;
        }
        fs::write_replacing(&self.dir.join(LENGTHS), &serde_json::to_vec(&self.lengths)?)
    }
}

fn whole_batches_len(path: &Path) -> io::Result<u64> {
    let file = File::open(path, OpenMode::Read)?;
    let (mut scanner, mut len) = (Scanner::new(file.clone(), 0, file.len()?, false), 0);
    while let Some(Ok(batch)) = scanner.next()? {
        len = batch.position + u64::from(batch.size);
    }
    Ok(len)
}

/// Replaces a hard-linked file by a private copy, so that changing it does not change a backup. Blocking.
pub(super) fn unshare(path: &Path) -> io::Result<()> {
    if !copy::is_hard_linked(path) {
        return Ok(());
    }
    // A start removes files with this suffix, and the cleaner never uses this name.
    let private = with_suffix(path.to_owned(), &format!(".private{CLEANED_SUFFIX}"));
    copy::duplicate(path, &private, File::open(path, OpenMode::Read)?.len()?, false)
        .and_then(|_| fs::sync_file(&private))
        .and_then(|()| disk::replace_by_copy(&private, path))
        .inspect_err(|_| _ = disk::delete_auxiliary(&private))
}
