//! Copies the files of an open log to a `-future` directory, and lets the log go on in them. The copy parses nothing, so gaps, a
//! start inside a batch and damage all stay as they are. Blocking, except for the methods of [`Log`].
//!
//! Invariants:
//! - The copy gets the partition's name only when it is durable and equals the log, whose writes are held.
//! - A segment of the copy has indexes only while it is complete, so Apache Kafka recovers the others.
//! - What an earlier process has copied is compared, and kept as a stray log if the log lacks any of it.

use super::dir::{CheckpointEntry, LogDir, random_id};
use crate::backup::BackupHold;
use crate::core::{Log, Unsynced};
use crate::format::files::{self, FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, segment_bases};
use crate::format::intact::IntactBatches;
use crate::format::names;
use crate::gaps::{GAPS_FILE, GapHistory};
use crate::recovery::loss::DAMAGE_MARKER;
use crate::removal::stray::set_aside_log;
use crate::removal::{Cause, Reason, disk};
use corelog_base::{Offset, TopicPartition};
use corelog_ring::file::{File, OpenMode};
use corelog_ring::fs;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What one step reads at most.
pub const CHUNK_BYTES: u32 = 1 << 20;
const BESIDE_A_SEGMENT: [FileKind; 4] =
    [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex, FileKind::Snapshot];

/// The files of a log at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFiles {
    dir: Arc<Path>,
    /// Base offsets and sizes.
    segments: Vec<(Offset, u64)>,
    start: Offset,
    end: Offset,
    generation: u64,
    gaps: Option<Arc<GapHistory>>,
}

/// Says which disk has the problem.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("cannot read the log: {0}")]
    Source(io::Error),
    #[error("cannot write the copy: {0}")]
    Target(#[from] io::Error),
}

#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// These bytes equal the log's.
    bytes: u64,
    /// The segment is closed, and durable with its indexes.
    is_final: bool,
}

#[derive(Debug)]
pub struct LogCopy {
    partition: TopicPartition,
    path: PathBuf,
    /// `None` until the directory is prepared.
    segments: Option<BTreeMap<Offset, Progress>>,
    /// The copy's segment that was written last. Only this descriptor is certain to report a failed write-back.
    open: Option<(Offset, File)>,
    /// The copy is from before a restart and not yet compared to its end, so it may have records that the log has lost.
    is_unchecked: bool,
}

impl LogCopy {
    /// Goes on in `unfinished`, or begins a new directory in `target`. It touches no file.
    pub fn new(partition: TopicPartition, target: &LogDir, unfinished: Option<PathBuf>) -> Self {
        let is_unchecked = unfinished.is_some();
        let path =
            unfinished.unwrap_or_else(|| target.path().join(names::suffixed(&partition, random_id(), names::FUTURE)));
        Self { partition, path, segments: None, open: None, is_unchecked }
    }

    fn progress(&self, base: Offset) -> Progress {
        self.segments.as_ref().and_then(|all| all.get(&base).copied()).unwrap_or_default()
    }

    /// The index of the first segment with work left, or of the active one.
    fn current(&self, log: &LogFiles) -> usize {
        log.segments.partition_point(|(base, _)| self.progress(*base).is_final).min(log.segments.len() - 1)
    }

    /// The bytes that are copied, and an estimate of the offset that they reach.
    pub fn position(&self, log: &LogFiles) -> (u64, Offset) {
        let (done, rest) = log.segments.split_at(self.current(log));
        let ((base, size), bytes) = (rest[0], self.progress(rest[0].0).bytes);
        let offsets = rest.get(1).map_or(log.end, |(next, _)| *next).since(base);
        let part = i128::from(offsets) * i128::from(bytes) / i128::from(size.max(1));
        (done.iter().map(|(_, size)| size).sum::<u64>() + bytes, base.plus(part as i64))
    }

    pub fn has_reached_end(&self, log: &LogFiles) -> bool {
        matches!(log.segments[self.current(log)..], [(base, size)] if size <= self.progress(base).bytes)
    }

    fn prepare(&mut self, log: &LogFiles) -> Result<(), CopyError> {
        let mut found = Vec::new();
        if fs::exists(&self.path) {
            found = segment_bases(&self.path)?;
            let sizes = BTreeMap::from_iter(log.segments.iter().copied());
            let len = |base| fs::len(&FileKind::Log.path(&self.path, base)).unwrap_or(u64::MAX);
            if found.iter().any(|base| *base >= log.segments[0].0 && len(*base) > sizes.get(base).copied().unwrap_or(0))
                || self.reaches_across(&found, log.segments[0].0)?
            {
                self.set_aside()?;
                found.clear();
            }
        }
        self.is_unchecked &= !found.is_empty();
        let needed = log
            .segments
            .iter()
            .map(|(_, size)| size)
            .sum::<u64>()
            .saturating_sub(disk::log_bytes(&self.path).unwrap_or(0));
        if fs::free_and_total_bytes(self.path.parent().unwrap_or(&self.path))?.0 <= needed {
            return Err(corelog_ring::errno::disk_full().into());
        }
        fs::create_dir(&self.path)?;
        for offset in files::offsets_of(&self.path, FileKind::Snapshot)? {
            disk::delete_auxiliary(&FileKind::Snapshot.path(&self.path, offset))?;
        }
        self.copy_file(&log.dir.join(PARTITION_METADATA))?;
        self.segments = Some(found.into_iter().map(|base| (base, Progress::default())).collect());
        Ok(())
    }

    /// Whether a segment of the copy begins before the log's `first` one and has records from there on. A log that has lost
    /// its end begins again at its log start offset.
    fn reaches_across(&self, found: &[Offset], first: Offset) -> io::Result<bool> {
        let Some(&base) = found.iter().filter(|base| **base <= first).max().filter(|base| **base < first) else {
            return Ok(false);
        };
        let file = File::open(&FileKind::Log.path(&self.path, base), OpenMode::Read)?;
        let mut batches = IntactBatches::new(file.clone(), 0..file.len()?, base, None);
        while let Some(batch) = batches.next_batch()? {
            if batch.offsets.end > first {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Copies up to `bytes_max`, or completes a closed segment. Returns the bytes that it has written.
    pub fn step(&mut self, log: &LogFiles, bytes_max: u32) -> Result<u64, CopyError> {
        if self.segments.is_none() {
            self.prepare(log)?;
        }
        self.delete_where(|base| base < log.segments[0].0)?;
        let at = self.current(log);
        let ((base, size), mut progress) = (log.segments[at], self.progress(log.segments[at].0));
        if self.open.as_ref().is_none_or(|(open, _)| *open != base) {
            disk::delete_indexes(&self.path, base)?;
            self.open = Some((base, File::open(&FileKind::Log.path(&self.path, base), OpenMode::Create)?));
            self.segments.get_or_insert_default().insert(base, progress);
        }
        let len = size.saturating_sub(progress.bytes).min(bytes_max.into());
        let Some(written) = self.copy_chunk(log, progress.bytes, len as usize)? else {
            self.set_aside()?;
            return Ok(0);
        };
        progress.bytes += len;
        self.is_unchecked = self.is_unchecked && self.has_bytes_after(base, progress.bytes)?;
        progress.is_final = progress.bytes == size && at + 1 < log.segments.len();
        if progress.is_final {
            self.finish_segment(log, base)?;
        }
        self.segments.get_or_insert_default().insert(base, progress);
        Ok(written)
    }

    fn has_bytes_after(&self, base: Offset, position: u64) -> io::Result<bool> {
        let last = self.segments.as_ref().and_then(|all| all.keys().next_back());
        Ok(last > Some(&base) || fs::len(&FileKind::Log.path(&self.path, base))? > position)
    }

    /// `None` where the copy has other bytes there. Zeros are what a power cut leaves.
    fn copy_chunk(&self, log: &LogFiles, position: u64, len: usize) -> Result<Option<u64>, CopyError> {
        let Some((base, file)) = self.open.as_ref().filter(|_| len > 0) else { return Ok(Some(0)) };
        let mut bytes = vec![0; len];
        let source = File::open(&FileKind::Log.path(&log.dir, *base), OpenMode::Read);
        if source.and_then(|source| source.read_at_passing(&mut bytes, position)).map_err(CopyError::Source)? < len {
            return Err(CopyError::Source(io::ErrorKind::UnexpectedEof.into()));
        }
        let mut found = vec![0; len.min(file.len()?.saturating_sub(position) as usize)];
        file.read_at(&mut found, position)?;
        if found == bytes {
            return Ok(Some(0));
        }
        if found.iter().zip(&bytes).any(|(found, wanted)| *found != 0 && found != wanted) {
            return Ok(None);
        }
        file.write_at(&bytes, position)?;
        Ok(Some(len as u64))
    }

    fn delete_where(&mut self, is_gone: impl Fn(Offset) -> bool) -> io::Result<()> {
        let Some(segments) = &mut self.segments else { return Ok(()) };
        for base in Vec::from_iter(segments.keys().copied().filter(|base| is_gone(*base))) {
            disk::delete_segment(&self.path, base, Reason::UnusedCopy)?;
            disk::delete_auxiliary(&FileKind::Snapshot.path(&self.path, base))?;
            segments.remove(&base);
        }
        Ok(())
    }

    /// Makes the bytes durable that are copied so far.
    pub fn sync(&self) -> io::Result<()> {
        self.open.as_ref().map_or(Ok(()), |(_, file)| file.sync_data())
    }

    fn finish_segment(&mut self, log: &LogFiles, base: Offset) -> Result<(), CopyError> {
        // Retention goes by this time where records have none.
        if let Ok(modified) = fs::mtime_ms(&FileKind::Log.path(&log.dir, base)) {
            fs::set_mtime_ms(&FileKind::Log.path(&self.path, base), modified)?;
        }
        self.sync()?;
        self.open.take().inspect(|(_, file)| file.forget_cached());
        BESIDE_A_SEGMENT.iter().try_for_each(|kind| self.copy_file(&kind.path(&log.dir, base)))
    }

    /// Copies a file that holds no records, if it exists.
    fn copy_file(&self, from: &Path) -> Result<(), CopyError> {
        let to = self.path.join(from.file_name().unwrap_or_default());
        disk::delete_auxiliary(&to)?;
        let Some(bytes) = files::if_found(fs::read(from)).map_err(CopyError::Source)? else { return Ok(()) };
        let file = File::open(&to, OpenMode::CreateNew)?;
        file.write_at(&bytes, 0)?;
        Ok(file.sync_data()?)
    }

    /// Makes the copy equal to `log` and durable. Nothing may be written to the log meanwhile.
    pub fn complete(&mut self, log: &LogFiles) -> Result<(), CopyError> {
        self.step(log, CHUNK_BYTES)?;
        while !self.has_reached_end(log) || self.open.is_none() {
            self.step(log, CHUNK_BYTES)?;
        }
        self.delete_where(|base| log.segments.binary_search_by_key(&base, |(base, _)| *base).is_err())?;
        let active = log.segments[log.segments.len() - 1].0;
        self.finish_segment(log, active)?;
        let snapshots = files::offsets_of(&log.dir, FileKind::Snapshot).map_err(CopyError::Source)?;
        let newest = snapshots
            .last()
            .filter(|offset| **offset > active)
            .map(|offset| FileKind::Snapshot.path(&log.dir, *offset));
        let others = [LEADER_EPOCH_CHECKPOINT, DAMAGE_MARKER, GAPS_FILE].map(|name| log.dir.join(name));
        newest.iter().chain(&others).try_for_each(|path| self.copy_file(path))?;
        Ok(fs::sync_dir(&self.path)?)
    }

    /// Writes the offsets of a complete copy to the checkpoints of its log directory.
    pub fn checkpoint(
        &self,
        log: &LogFiles,
        target: &LogDir,
        high_watermark: Offset,
        cleaned: Option<Offset>,
    ) -> io::Result<()> {
        let partition = self.partition.clone();
        target.forget(&partition);
        target.set_checkpoint(CheckpointEntry {
            partition,
            recovery_point: log.end,
            log_start: log.start,
            high_watermark,
        });
        cleaned.map_or_else(|| target.write_checkpoints(), |offset| target.set_cleaned(&self.partition, offset))
    }

    /// Gives the complete copy the partition's name, durably. After an error it is `-future` again, if its disk allows.
    pub fn promote(&self, target: &LogDir) -> io::Result<()> {
        let path = target.path().join(self.partition.to_string());
        disk::rename(&self.path, &path)?;
        fs::sync_dir(target.path()).inspect_err(|_| _ = disk::rename(&path, &self.path))
    }

    /// The name for [`retire`].
    pub fn retired_path(&self, log: &LogFiles) -> PathBuf {
        log.dir.with_file_name(names::suffixed(&self.partition, random_id(), names::DELETE))
    }

    /// Deletes the copy, or keeps an unchecked one as a stray log. The next step begins a new one.
    pub fn delete(&mut self) -> io::Result<()> {
        if self.is_unchecked {
            return self.set_aside();
        }
        (self.segments, self.open) = (None, None);
        disk::delete_log(&self.path, Reason::UnusedCopy)
    }

    /// Keeps the copy as a stray log. The next step begins a new one.
    pub fn set_aside(&mut self) -> io::Result<()> {
        (self.segments, self.open) = (None, None);
        if fs::exists(&self.path) {
            let (partition, path) = (&self.partition, set_aside_log(&self.path, &self.partition, Cause::Move)?);
            tracing::warn!(topic = %partition.topic, %partition, "the copy for a move may have records that the log lacks: kept as {}", path.display());
        }
        self.is_unchecked = false;
        Ok(())
    }
}

/// Marks the old files of a log as deleted, after [`LogCopy::promote`]. It may be repeated.
pub fn retire(log: &LogFiles, retired: &Path) -> io::Result<()> {
    if !fs::exists(retired) {
        disk::mark_log_deleted(&log.dir, retired, Reason::Copied)?;
    }
    retired.parent().map_or(Ok(()), fs::sync_dir)
}

impl Log {
    /// What is written now.
    pub fn files(&self) -> LogFiles {
        let (dir, segments) = (self.dir.clone(), self.segment_sizes().collect());
        LogFiles {
            dir,
            segments,
            start: self.start,
            end: self.written_offset(),
            generation: self.generation,
            gaps: self.gaps.clone(),
        }
    }

    /// False unless the log still is as `copied`. Otherwise no job starts and readers wait until [`Self::end_move`].
    pub fn begin_move(&mut self, copied: &LogFiles) -> bool {
        let begins =
            self.has_no_job() && self.backup_hold == BackupHold::None && !self.is_offline() && self.files() == *copied;
        if begins {
            (self.writing, self.flushing, self.replacing) = (true, true, true);
            self.generation += 1;
        }
        begins
    }

    /// Goes on in `target`, or without one in the old files.
    pub fn end_move(&mut self, target: Option<&LogDir>) {
        (self.writing, self.flushing, self.replacing) = (false, false, false);
        let Some(target) = target else { return };
        self.dir = target.path().join(self.partition.to_string()).into();
        self.belongs_to(target.health());
        self.close_files();
        (self.flushed, self.journal, self.unsynced) = (self.written_offset(), None, Unsynced::default());
        self.segments.iter_mut().rev().skip(1).for_each(|segment| segment.synced = true);
        self.check_invariants();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogConfig;
    use crate::test_support::{CLEAN, append, batch, open, write};

    fn log_of_six_records(dir: &Path) -> Log {
        let mut log = open(dir, &LogConfig::default(), CLEAN);
        append(&mut log, batch(6, 100, 0));
        write(&mut log);
        log
    }

    /// A copy of offsets 0 to 5 that an earlier process has left.
    fn unfinished_copy(dir: &Path) -> LogCopy {
        let log = log_of_six_records(dir);
        LogCopy {
            partition: log.partition.clone(),
            path: log.dir().into(),
            segments: None,
            open: None,
            is_unchecked: true,
        }
    }

    fn has_stray_log(dir: &Path) -> bool {
        fs::read_dir(dir).unwrap().iter().any(|entry| entry.name.ends_with("-stray"))
    }

    #[test]
    fn a_copy_is_kept_if_it_reaches_beyond_the_start_of_an_emptied_log() {
        for (start, is_kept) in [(Offset(5), true), (Offset(6), false)] {
            let dir = tempfile::tempdir().unwrap();
            let log = LogFiles {
                dir: dir.path().join("source").into(),
                segments: vec![(start, 0)],
                start,
                end: start,
                generation: 0,
                gaps: None,
            };
            unfinished_copy(dir.path()).step(&log, CHUNK_BYTES).unwrap();
            assert_eq!(has_stray_log(dir.path()), is_kept, "{start}");
        }
    }

    #[test]
    fn the_copy_of_a_cancelled_move_is_kept_unless_all_its_bytes_were_compared() {
        for (compared, is_kept) in [(None, true), (Some(100), true), (Some(CHUNK_BYTES), false)] {
            let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let mut copy = unfinished_copy(target.path());
            if let Some(bytes) = compared {
                copy.step(&log_of_six_records(source.path()).files(), bytes).unwrap();
            }
            copy.delete().unwrap();
            assert_eq!(has_stray_log(target.path()), is_kept, "{compared:?}");
        }
    }
}
