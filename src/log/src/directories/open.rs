//! Opens logs: singly for new partitions, or in parallel at startup (`num.recovery.threads.per.data.dir`). Blocking.

use crate::core::Log;
use crate::directories::dir::LogDir;
use crate::directories::dirs::{LogDirs, Wanted, locked};
use crate::directories::health::DirHealth;
use crate::format::files::{
    PARTITION_METADATA, is_partition_metadata_lost, restore_partition_metadata, write_partition_metadata,
};
use crate::journal::Marker;
use crate::recovery::found::start_after_deletion;
use crate::recovery::loss::{Expected, Loss, confirmed_log_start, find_lost_compacted_segments, has_emptied_topic_id};
use crate::recovery::progress::Progress;
use crate::recovery::recover::{Recovery, UnrecoveredLog};
use crate::removal::stray::{Cause, set_aside_log};
use corelog_base::{Instant, Now, Offset, TimestampMs, TopicIdPartition, TopicPartition, Uuid};
use corelog_ring::parallel;
use std::cell::Cell;
use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Recovery threads report each time they have read so much.
const REPORT_BYTES: u64 = 4 << 20;

/// A log whose directory was looked into.
struct Prepared {
    id: TopicIdPartition,
    log: UnrecoveredLog,
    recovery: Recovery,
    bytes_to_check: u64,
    expected: Expected,
    /// Of its directory.
    health: DirHealth,
}

/// The logs of one directory that a start opens.
enum Pending {
    /// After a clean shutdown. Each is listed when its turn comes: keeping all listings would take 1.5 KB per log.
    Clean(Vec<Wanted>),
    /// The longest first, so that no thread begins a long one when the others are done.
    Unclean(Vec<Prepared>),
}

impl Pending {
    fn logs(&self) -> usize {
        match self {
            Self::Clean(logs) => logs.len(),
            Self::Unclean(logs) => logs.len(),
        }
    }

    fn bytes_to_check(&self) -> u64 {
        match self {
            Self::Clean(_) => 0,
            Self::Unclean(logs) => logs.iter().map(|log| log.bytes_to_check).sum(),
        }
    }
}

impl LogDirs {
    /// A log that [`Self::open_ahead`] opened. Not blocking.
    pub fn take_opened(&self, id: &TopicIdPartition) -> Option<Log> {
        locked(&self.ready).remove(id)
    }

    /// Opens and recovers the log of a partition, or creates it: in the directory it is in, else in the assigned
    /// one, else in that with the fewest partitions. A directory of the same name with another topic id, or none,
    /// is renamed to a stray and kept.
    pub fn open_or_create(&self, wanted: &Wanted, now: Now) -> io::Result<Log> {
        self.open_prepared(self.prepare(wanted, false)?, now)
    }

    /// The same for a log that this process may have written without closing it.
    pub fn reopen(&self, wanted: &Wanted, now: Now) -> io::Result<Log> {
        let mut prepared = self.prepare(wanted, false)?;
        prepared.recovery.clean = false;
        self.open_prepared(prepared, now)
    }

    fn open_prepared(&self, prepared: Prepared, now: Now) -> io::Result<Log> {
        let mut log = prepared.log.recover(prepared.recovery, now)?;
        log.belongs_to(&prepared.health);
        self.compare_with_expected(prepared.id, &mut log, prepared.expected);
        self.opened_or_deleted.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }

    /// Opens the logs that are there and will be asked for, `threads` at a time in each directory. One that fails is
    /// left to whoever asks for it, who is told why. Tells about the progress of an unclean start by `clock`.
    pub fn open_ahead(&self, wanted: Vec<Wanted>, threads: usize, now: Now, clock: fn() -> Instant) {
        let mut by_dir: Vec<Vec<Wanted>> = self.dirs().iter().map(|_| Vec::new()).collect();
        // A new partition's directory may be lost in a crash with all that it held.
        let may_be_lost = self.are_all_online() && self.dirs().iter().any(|dir| !dir.was_clean());
        let known: HashSet<&TopicPartition> = wanted.iter().map(|one| &one.name).collect();
        self.dirs().iter().for_each(LogDir::begin_log_starts_copy);
        self.set_aside_nobodys(&known);
        self.forget_deleted(&known);
        for one in wanted {
            match self.number_of_partition(&one.name).and_then(|at| by_dir.get_mut(at)) {
                Some(of_dir) => of_dir.push(one),
                None if may_be_lost && !self.is_missing(&one.id) => {
                    self.found_after_crash(&one.name, one.id.topic_id, Offset::ZERO)
                }
                None => {}
            }
        }
        let prepare = |one: Wanted| if self.is_interrupted() { None } else { self.prepare(&one, true).ok() };
        let pending = parallel::for_each(by_dir.len(), self.dirs().iter().zip(by_dir).collect(), |(dir, wanted)| {
            if dir.was_clean() {
                return Pending::Clean(wanted);
            }
            checkpoint_deletions(dir, &wanted, threads);
            let mut found: Vec<Prepared> = parallel::for_each(threads, wanted, prepare).into_iter().flatten().collect();
            found.sort_by_key(|p| std::cmp::Reverse(p.bytes_to_check));
            Pending::Unclean(found)
        });
        let (logs, bytes) =
            (pending.iter().map(Pending::logs).sum(), pending.iter().map(Pending::bytes_to_check).sum());
        let progress = Arc::new(Progress::new(logs, bytes, clock));
        *locked(&self.recovery) = Some(progress.clone());
        locked(&self.ready).reserve(logs);
        let recover = |one| self.recover_one(one, now, &progress);
        parallel::for_each(pending.len(), pending, |of_dir| match of_dir {
            Pending::Clean(logs) => parallel::for_each(threads, logs, |one| prepare(one).map_or((), recover)),
            Pending::Unclean(logs) => parallel::for_each(threads, logs, recover),
        });
        locked(&self.recovery).take();
        if self.is_interrupted() {
            tracing::info!("the recovery was interrupted: {}", progress.summary());
        } else if bytes > 0 {
            tracing::info!("recovered: {}", progress.summary());
        }
    }

    /// [`Self::open_ahead`] ends soon, with the logs that are open by then: the broker stops.
    pub fn interrupt(&self) {
        self.interrupted.store(true, Ordering::Relaxed);
    }

    /// Whether [`Self::interrupt`] was called: logs may be missing.
    pub fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    /// After an interrupted start: the directories that were being recovered are not marked clean. None is if a log has lost its
    /// end: the next start may find no evidence, and the replica would still be eligible. Not blocking.
    pub fn leave_unrecovered(&self) {
        let has_loss = locked(&self.losses).values().any(|loss| matches!(loss, Loss::All | Loss::End(_)));
        self.dirs().iter().filter(|dir| has_loss || !dir.was_clean()).for_each(LogDir::leave_unclean);
    }

    /// After an interrupted start: what was recovered is flushed, so that the next start does not check it again.
    pub fn close_recovered(&self, threads: usize) {
        let opened = std::mem::take(&mut *locked(&self.ready));
        let recovered = opened.into_values().filter_map(|log| {
            let dir = self.dir_of(log.dir()).filter(|dir| !dir.was_clean())?;
            let high_watermark = dir.checkpoint(log.partition()).high_watermark;
            Some((log, high_watermark))
        });
        self.close_all(recovered.collect(), threads);
    }

    fn recover_one(&self, one: Prepared, now: Now, progress: &Progress) {
        if self.is_interrupted() {
            return;
        }
        let unreported = Cell::new(0);
        let checked = |bytes| {
            unreported.set(unreported.get() + bytes);
            if unreported.get() >= REPORT_BYTES {
                progress.checked(unreported.take());
            }
            if self.is_interrupted() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
        };
        if let Ok(mut log) = one.log.recover_telling(one.recovery, now, &checked) {
            log.belongs_to(&one.health);
            self.compare_with_expected(one.id, &mut log, one.expected);
            if !one.recovery.clean {
                self.found_after_crash(log.partition(), one.id.topic_id, log.end_offset());
            }
            locked(&self.ready).insert(one.id, log);
        }
        progress.checked(unreported.take());
        progress.opened();
    }

    fn found_after_crash(&self, partition: &TopicPartition, topic: Uuid, end: Offset) {
        locked(&self.crash_ends).insert(partition.clone(), (topic, end));
    }

    /// A power cut may have left directories that do not say whose they are (`partition.metadata` was not flushed). Where
    /// the metadata does not know their partitions, they must not pass for those of topics that come.
    fn set_aside_nobodys(&self, known: &HashSet<&TopicPartition>) {
        for name in self.on_disk().into_iter().filter(|name| !known.contains(name)) {
            let Some(dir) = self.of_partition(&name).filter(|dir| !dir.was_clean()) else { continue };
            let path = dir.path().join(name.to_string());
            let done = is_partition_metadata_lost(&path).and_then(|lost| {
                if lost {
                    set_aside(dir, &path, &name, None)?;
                    self.places().remove(&name);
                }
                Ok(())
            });
            if let Err(e) = done {
                tracing::warn!(dir = %path.display(), error = %e, "cannot rename the partition directory to -stray");
            }
        }
    }

    /// A crash during a deletion, and a move by hand, leave checkpoint entries behind. The next log of that name must not get them.
    fn forget_deleted(&self, known: &HashSet<&TopicPartition>) {
        for (at, dir) in self.dirs().iter().enumerate() {
            let is_double = |name: &TopicPartition| locked(&self.doubles).contains_key(name);
            let deleted = dir.checkpointed_except(|name| {
                self.number_of_partition(name)
                    .map_or_else(|| known.contains(name), |place| place == at || is_double(name))
            });
            deleted.iter().for_each(|name| dir.forget(name));
            if !deleted.is_empty()
                && let Err(e) = dir.write_checkpoints()
            {
                tracing::warn!(dir = %dir.path().display(), error = %e, "cannot write the checkpoint files");
            }
        }
    }

    /// Whether a directory without an id is that of the partition nevertheless: it lies where the metadata of this start
    /// says, and the file is there but empty. No deleted topic can have left it: its directories are renamed, durably,
    /// before another of its name may come.
    fn is_lost_id(dir: &LogDir, path: &Path, wanted: &Wanted) -> io::Result<bool> {
        let assigned = dir.meta().directory_id == Some(wanted.directory);
        Ok(assigned && is_partition_metadata_lost(path)?)
    }

    /// Looks into the directory of a partition, or creates it.
    fn prepare(&self, wanted: &Wanted, at_start: bool) -> io::Result<Prepared> {
        let double = locked(&self.doubles).get(&wanted.name).copied();
        if let (Some(other), Some(place)) = (double, self.number_of_partition(&wanted.name)) {
            self.choose(wanted, place, other)?;
        }
        let dir = self.place(wanted).and_then(|at| self.dirs().get(at));
        let dir = dir.ok_or_else(|| io::Error::other("its log directory is offline"))?;
        let path = dir.path().join(wanted.name.to_string());
        if !at_start {
            // A replica that was offline may still have entries in the journal. At the start there is no journal.
            Marker::revoke_in(&path, |_| true)?;
        }
        let mut known = dir.checkpoint(&wanted.name);
        let mut log = UnrecoveredLog::open(path.clone(), wanted.name.clone(), wanted.config.clone())?;
        if known.end_reached() > Offset::ZERO && log.is_new() {
            tracing::error!(
                topic = %wanted.name.topic, partition = %wanted.name, dir = %dir.path().display(),
                "the partition directory is missing; recreating it empty, without the records up to offset {}",
                known.end_reached()
            );
        }
        if log.topic_id().is_none()
            && !log.is_blank()
            && self.marks_damage.load(Ordering::Relaxed)
            && has_emptied_topic_id(&path)
        {
            let file = path.join(PARTITION_METADATA);
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is empty", file.display())));
        }
        if at_start && log.topic_id().is_none() && Self::is_lost_id(dir, &path, wanted)? {
            tracing::warn!(
                topic = %wanted.name.topic, partition = %wanted.name, dir = %path.display(),
                "{PARTITION_METADATA} is empty; rewriting it"
            );
            restore_partition_metadata(&path, wanted.id.topic_id)?;
        } else if log.topic_id() != Some(wanted.id.topic_id) {
            // A directory without id and data is one whose creation was interrupted.
            if log.topic_id().is_some() || !log.is_blank() {
                set_aside(dir, &path, &wanted.name, log.topic_id())?;
                if at_start && log.topic_id().is_none() && known.end_reached() > Offset::ZERO {
                    self.note_loss(wanted.id, Loss::All);
                }
                known = dir.checkpoint(&wanted.name);
                log = UnrecoveredLog::open(path.clone(), wanted.name.clone(), wanted.config.clone())?;
            }
            write_partition_metadata(&path, wanted.id.topic_id)?;
        }
        // As in Apache Kafka, segments that an operator has put back move the start down to them.
        let first = log.found.segments.keys().next().copied().filter(|_| wanted.config.tiered.is_none());
        let put_back = first.filter(|first| *first < known.log_start && dir.is_log_start_implied(&wanted.name));
        let log_start =
            put_back.unwrap_or_else(|| confirmed_log_start(&log, known.log_start, dir.log_start_copy(&wanted.name)));
        if known.log_start > Offset::ZERO {
            dir.set_log_start(&wanted.name, log_start);
        }
        if std::mem::replace(&mut known.log_start, log_start) != log_start {
            dir.write_checkpoints()?;
        }
        // Only recovery restores the leader epochs of those segments.
        let clean = dir.was_clean() && put_back.is_none();
        let recovery = Recovery { clean, recovery_point: known.recovery_point, log_start };
        if wanted.config.tiered.is_some() {
            dir.list_log_start(&wanted.name);
        }
        let bytes_to_check = log.bytes_to_check(recovery);
        log.cleaned = dir.cleaned(&wanted.name);
        find_lost_compacted_segments(&mut log)?;
        let expected = Expected::of(&path, &log.found, &known, dir.was_clean(), wanted);
        log.is_only_copy = !wanted.is_replicated;
        if self.marks_damage.load(Ordering::Relaxed) {
            log.can_be_repaired = true;
            log.is_contiguous_after_recovery_point =
                dir.has_recovery_point(&wanted.name) && !(dir.had_foreign_crash && wanted.config.compact);
        }
        expected.hold_missing_segments(&mut log, known.log_start)?;
        // A power cut can still undo a deletion that has left files, and a repair can give an empty segment earlier offsets.
        if let Some((first, segment)) = log.found.segments.first_key_value()
            && (*first >= log_start && segment.size > 0 && log.found.deleted_segments.is_empty())
        {
            dir.note_first_segment(&wanted.name, *first);
        }
        Ok(Prepared { id: wanted.id, log, recovery, bytes_to_check, expected, health: dir.health().clone() })
    }
}

impl LogDirs {
    /// A move between directories was cut off when both had the partition's name: the longer log is the one to which was
    /// written last. The other is kept as a stray; so is one of another topic, whatever its length.
    fn choose(&self, wanted: &Wanted, first: usize, second: usize) -> io::Result<()> {
        let end_in = |at: usize| {
            let dir = self.dirs().get(at).ok_or_else(|| io::Error::other("its log directory is offline"))?;
            let path = dir.path().join(wanted.name.to_string());
            let mut log = UnrecoveredLog::open(path.clone(), wanted.name.clone(), wanted.config.clone())?;
            (log.cleaned, log.is_only_copy) = (dir.cleaned(&wanted.name), !wanted.is_replicated);
            let of_this_topic = log.topic_id() == Some(wanted.id.topic_id);
            let recovery_point = dir.checkpoint(&wanted.name).recovery_point;
            let recovery = Recovery { clean: false, recovery_point, log_start: Offset::ZERO };
            let now = Now { mono: Instant(0), wall: TimestampMs::NONE };
            Ok::<_, io::Error>(((of_this_topic, log.recover(recovery, now)?.end_offset()), dir, path))
        };
        let (ours, theirs) = (end_in(first)?, end_in(second)?);
        let (taken, left) = if theirs.0 > ours.0 { (second, ours) } else { (first, theirs) };
        let left_in = left.1.path().display();
        tracing::warn!(
            topic = %wanted.name.topic, partition = %wanted.name, dir = %left_in,
            "the partition is in two log directories; setting this copy aside because it is shorter or has another \
             topic id"
        );
        locked(&self.doubles).remove(&wanted.name);
        self.places().insert(wanted.name.clone(), taken);
        set_aside_log(&left.2, &wanted.name, Cause::Move)?;
        left.1.forget(&wanted.name);
        left.1.write_checkpoints()
    }
}

/// Opening a log removes the files that show a deletion which the checkpoint has missed. After a second crash, the deleted
/// segments would then count as lost.
fn checkpoint_deletions(dir: &LogDir, wanted: &[Wanted], threads: usize) {
    // The other logs may start before their first segment.
    let logs = wanted.iter().filter(|one| one.config.tiered.is_none() && !one.config.compact);
    let raised = parallel::for_each(threads, logs.collect(), |one| {
        // Opening the log reports an error.
        let start = start_after_deletion(&dir.path().join(one.name.to_string())).ok().flatten();
        start.is_some_and(|start| dir.raise_log_start(&one.name, start))
    });
    if raised.contains(&true)
        && let Err(error) = dir.write_checkpoints()
    {
        tracing::warn!(dir = %dir.path().display(), %error, "cannot write the checkpoint files");
    }
}

/// Renames a directory that belongs to another topic of the same name.
pub(crate) fn set_aside(dir: &LogDir, path: &Path, partition: &TopicPartition, found: Option<Uuid>) -> io::Result<()> {
    let to = set_aside_log(path, partition, Cause::Unknown)?;
    let id = found
        .map_or_else(|| format!("no topic id in {PARTITION_METADATA}"), |id| format!("the unexpected topic id {id}"));
    tracing::warn!(topic = %partition.topic, %partition, "{} has {id}: kept as {}", path.display(), to.display());
    dir.forget(partition);
    dir.write_checkpoints()
}
