//! A core's journals, one per log directory: the partitions that sync each write share one sync.
//!
//! A journal has two files. While commits fill one, a checkpoint syncs the segments that the other covers.

use super::cohort::Cohorts;
use super::flush::flush;
use crate::partition::Partition;
use crate::shard::Shard;
use crate::shard::failure::dir_failed;
use corelog_base::Instant;
use corelog_base::local::Event;
use corelog_base::topic::REMOTE_LOG_METADATA_TOPIC;
use corelog_log::Log;
use corelog_log::directories::dir::LogDir;
use corelog_log::journal::{Commit, FILE_BYTES_MIN, JournalError, JournalFile, JournalFlush};
use corelog_ring::runtime;
use futures_lite::future;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// A larger file makes checkpoints rarer, and a replay longer.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The kernel has written most pages back by then. A journal that is idle for so long is removed.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);
/// When both files are full for so long, partitions sync their own segments until the checkpoint ends.
const CHECKPOINT_WAIT_MAX: Duration = Duration::from_millis(200);
/// A checkpoint spares the commits for at most so long, and only if its file took longer to fill. Otherwise it has no time to spare.
const WRITE_BACK_TIME_MAX: Duration = Duration::from_secs(1);
/// A busy journal has several checkpoints in a second, and each check looks up one file for each partition.
const MARKER_CHECK_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// Whether the flushes of a log go to the journal where they can.
pub(in crate::shard) fn uses_journal(shard: &Shard, log: &Log) -> bool {
    // That topic has few writes, and should not give every broker with tiered storage a journal to replay.
    log.flushes_every_write()
        && shard.shared.config.flush_journal_bytes > 0
        && &*log.partition().topic != REMOTE_LOG_METADATA_TOPIC
}

/// The journals of one core.
#[derive(Default)]
pub(super) struct Journals {
    used: RefCell<Vec<Rc<Journal>>>,
    commits: Cohorts,
}

struct Journal {
    /// The index of its log directory.
    dir: usize,
    next_commit: RefCell<Commit>,
    /// The partitions in that commit.
    waiting: RefCell<Vec<(Rc<Partition>, JournalFlush)>>,
    submitted: Event,
    /// The other file, unless its checkpoint is running.
    spare: RefCell<Option<JournalFile>>,
    checkpointed: Event,
}

/// The task that commits.
struct Writer {
    shard: Rc<Shard>,
    journal: Rc<Journal>,
    file: JournalFile,
    /// `None` while the journal has no files.
    checkpoint_at: Option<Instant>,
    /// When `file` got its first commit.
    begun_at: Instant,
    /// The running checkpoint has taken too long, so no commit waits for it.
    is_checkpoint_late: bool,
    next_marker_check: Instant,
}

impl Journals {
    /// Lets the next commit make the partition durable. False where it has to flush its own segments.
    pub(super) fn submit(&self, shard: &Rc<Shard>, partition: &Rc<Partition>) -> bool {
        let dirs = shard.shared.log_dirs.dirs();
        let dir = partition.with_log(|log| {
            (uses_journal(shard, log) && !log.health().is_full())
                .then(|| dirs.iter().position(|dir| dir.health().is_same(log.health())))?
        });
        let Some(journal) = dir.map(|dir| self.of_dir(shard, dir)) else { return false };
        let Some(flush) = partition.begin_journal_flush(&mut journal.next_commit.borrow_mut()) else { return false };
        let mut waiting = journal.waiting.borrow_mut();
        waiting.push((partition.clone(), flush));
        if waiting.len() == 1 {
            journal.submitted.notify();
        }
        true
    }

    /// A log directory is full, so its journal gives its space back.
    pub(super) fn wake(&self) {
        self.used.borrow().iter().for_each(|journal| journal.submitted.notify());
    }

    fn of_dir(&self, shard: &Rc<Shard>, dir: usize) -> Rc<Journal> {
        let mut journals = self.used.borrow_mut();
        if let Some(journal) = journals.iter().find(|journal| journal.dir == dir) {
            return journal.clone();
        }
        let files = 2 * shard.shard_count() as u64;
        let share = shard.shared.config.flush_journal_bytes / files;
        let file_bytes = share.clamp(FILE_BYTES_MIN, FILE_BYTES_MAX);
        let path = shard.shared.log_dirs.dirs()[dir].path();
        let [file, spare] =
            [0, 1].map(|number| JournalFile::new(path, shard.index.0, number, file_bytes).one_of(files));
        let journal = Rc::new(Journal {
            dir,
            next_commit: RefCell::new(Commit::new(file_bytes)),
            waiting: RefCell::default(),
            submitted: Event::default(),
            spare: RefCell::new(Some(spare)),
            checkpointed: Event::default(),
        });
        journals.push(journal.clone());
        let writer = Writer {
            shard: shard.clone(),
            journal: journal.clone(),
            file,
            checkpoint_at: None,
            begun_at: Instant(0),
            is_checkpoint_late: false,
            next_marker_check: Instant(0),
        };
        runtime::spawn(writer.run()).detach();
        journal
    }
}

impl Journal {
    fn log_dir<'a>(&self, shard: &'a Shard) -> &'a LogDir {
        &shard.shared.log_dirs.dirs()[self.dir]
    }

    fn fail(&self, shard: &Shard, error: &io::Error) {
        dir_failed(shard, self.log_dir(shard).path(), "journal", error);
    }
}

impl Writer {
    async fn run(mut self) {
        let journal = self.journal.clone();
        loop {
            let submitted = journal.submitted.listen();
            if self.checkpoint_at.is_some_and(|at| at <= self.shard.now().mono) {
                self.checkpoint_or_remove().await;
            } else if !journal.waiting.borrow().is_empty() {
                // The partitions that are written in this turn join the commit.
                runtime::let_others_run().await;
                self.commit().await;
            } else if self.must_give_way() {
                self.checkpoint_or_remove().await;
            } else if let Some(at) = self.checkpoint_at {
                future::or(submitted, runtime::sleep_until(at)).await;
            } else {
                submitted.await;
            }
        }
    }

    fn must_give_way(&self) -> bool {
        self.checkpoint_at.is_some()
            && self.journal.log_dir(&self.shard).health().is_full()
            && self.journal.spare.borrow().is_some()
    }

    async fn commit(&mut self) {
        let (shard, journal) = (self.shard.clone(), self.journal.clone());
        let counted = journal.log_dir(&shard).health().begin_sync();
        if !self.file.has_room_for(&journal.next_commit.borrow()) {
            self.wait_for_spare().await;
            self.switch_files();
        }
        let (commit, waiting) = (journal.next_commit.borrow_mut().take(), journal.waiting.take());
        let cohort = shard.maintenance.journals.commits.join();
        let is_durable = self.append(commit).await;
        drop(counted);
        cohort.finish().await;
        for (partition, journal_flush) in waiting {
            if partition.complete_journal_flush(journal_flush, is_durable) {
                runtime::spawn(flush(shard.clone(), partition)).detach();
            } else {
                shard.maintenance.flusher.flush_as_asked(&shard, &partition);
            }
        }
    }

    /// True if the commit is durable.
    async fn append(&mut self, commit: Commit) -> bool {
        if !self.file.has_room_for(&commit) || self.has_failed() {
            return false;
        }
        if self.file.is_empty() {
            self.begun_at = self.shard.now().mono;
        }
        self.checkpoint_at.get_or_insert_with(|| self.shard.now().mono.plus(CHECKPOINT_INTERVAL));
        match self.file.append(commit).await {
            Ok(()) => {
                self.shard.stats.flushes.update(|n| n + 1);
                return true;
            }
            Err(JournalError::Failed(error)) => self.journal.fail(&self.shard, &error),
            Err(error @ JournalError::Unavailable(_)) => tracing::debug!("{error}; flushing the segments instead"),
        }
        false
    }

    /// The journal of a failed directory stays as it is, for the next start.
    fn has_failed(&self) -> bool {
        self.journal.log_dir(&self.shard).health().has_failed()
    }

    async fn wait_for_spare(&mut self) {
        let checkpointed = self.journal.checkpointed.listen();
        if self.journal.spare.borrow().is_none() && !self.is_checkpoint_late {
            future::or(checkpointed, runtime::sleep(CHECKPOINT_WAIT_MAX)).await;
            self.is_checkpoint_late = true;
        }
    }

    /// Goes on in the spare file, if there is one, and starts the checkpoint of the other.
    fn switch_files(&mut self) {
        let Some(spare) = self.journal.spare.take() else { return };
        let mut used = std::mem::replace(&mut self.file, spare);
        self.is_checkpoint_late = false;
        self.checkpoint_at = Some(self.shard.now().mono.plus(CHECKPOINT_INTERVAL));
        let (shard, journal) = (self.shard.clone(), self.journal.clone());
        let now = shard.now().mono;
        let spare_time = now.since(self.begun_at).saturating_sub(WRITE_BACK_TIME_MAX) / 2;
        let is_full = journal.log_dir(&shard).health().is_full();
        let deadline = if is_full { now } else { now.plus(spare_time.min(WRITE_BACK_TIME_MAX)) };
        let checks_markers = self.next_marker_check <= now;
        if checks_markers {
            self.next_marker_check = now.plus(MARKER_CHECK_INTERVAL_MIN);
        }
        runtime::spawn(async move {
            let missing = if checks_markers { Some(used.missing_markers().await) } else { None };
            if let Some(missing) = missing.filter(|it| !it.is_empty() && !shard.is_stopping()) {
                for partition in shard.open_partitions().into_iter().filter(|it| it.forget_missing_marker(&missing)) {
                    runtime::spawn(flush(shard.clone(), partition)).detach();
                }
            }
            let checkpoint = async {
                used.write_back(deadline).await?;
                used.checkpoint(&shard.shared.log_dirs, journal.dir).await
            };
            match checkpoint.await {
                Ok(()) => *journal.spare.borrow_mut() = Some(used),
                Err(error) => journal.fail(&shard, &error),
            }
            journal.checkpointed.notify();
            journal.submitted.notify();
        })
        .detach();
    }

    async fn checkpoint_or_remove(&mut self) {
        self.checkpoint_at = (!self.has_failed()).then(|| self.shard.now().mono.plus(CHECKPOINT_INTERVAL));
        if self.has_failed() {
            return;
        }
        if !self.file.is_empty() {
            return self.switch_files();
        }
        let Some(mut spare) = self.journal.spare.take() else { return };
        self.checkpoint_at = None;
        for file in [&mut self.file, &mut spare] {
            if let Err(error) = file.remove().await {
                self.journal.fail(&self.shard, &error);
            }
        }
        *self.journal.spare.borrow_mut() = Some(spare);
    }
}
