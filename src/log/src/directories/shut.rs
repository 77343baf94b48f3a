//! Closes logs in parallel at shutdown (`num.recovery.threads.per.data.dir`). Blocking.

use crate::appending::flush::SYNCS_ONE_BY_ONE_MAX;
use crate::close::{Closed, Loose};
use crate::core::Log;
use crate::directories::dir::{CheckpointEntry, LogDir};
use crate::directories::dirs::{LogDirs, locked};
use crate::removal::disk;
use corelog_base::{Offset, TopicPartition};
use corelog_ring::parallel;
use std::io;
use std::path::PathBuf;
use std::sync::Mutex;

/// An open log and its high watermark. Boxed, so that its memory is freed when it is closed.
type Open = (Box<Log>, Offset);

impl LogDirs {
    /// Closes logs cleanly, each with its high watermark, and notes their offsets. A directory of which any could not
    /// be closed will not be marked as cleanly closed.
    pub fn close_all(&self, logs: Vec<(impl Into<Box<Log>>, Offset)>, threads: usize) {
        let mut by_dir: Vec<(&LogDir, Vec<Open>)> = self.dirs().iter().map(|dir| (dir, Vec::new())).collect();
        for (log, high_watermark) in logs {
            let log: Box<Log> = log.into();
            let of_dir = by_dir.iter_mut().find(|(dir, _)| log.dir().parent() == Some(dir.path()));
            if let Some((_, of_dir)) = of_dir {
                of_dir.push((log, high_watermark));
            }
        }
        parallel::for_each(by_dir.len(), by_dir, |(dir, logs)| {
            let pending = Mutex::default();
            let entries = parallel::for_each(threads, logs, |log| finish(dir, log, &pending));
            match locked(&pending).sync(dir, threads) {
                Ok(()) => entries.into_iter().flatten().for_each(|entry| dir.set_checkpoint(entry)),
                Err(e) => {
                    tracing::error!(
                        dir = %dir.path().display(), error = %e,
                        "cannot flush the closed logs; the next start recovers them"
                    );
                    dir.note_failed_final_sync(&e);
                }
            }
        });
    }
}

fn finish(dir: &LogDir, (log, high_watermark): Open, pending: &Mutex<PendingSyncs>) -> Option<CheckpointEntry> {
    let name: TopicPartition = log.partition().clone();
    match log.finish() {
        Ok((Closed { recovery_point, start_offset }, loose)) => {
            locked(pending).add(loose);
            Some(CheckpointEntry { partition: name, recovery_point, log_start: start_offset, high_watermark })
        }
        Err(e) => {
            tracing::error!(
                topic = %name.topic, partition = %name, error = %e,
                "closing the log failed; the next start recovers it"
            );
            dir.leave_unclean();
            None
        }
    }
}

/// The files to sync and the journal markers to remove after a directory's logs are closed.
#[derive(Default)]
struct PendingSyncs {
    count: usize,
    /// Empty once the whole file system will be synced: the paths of all logs would take as much memory as the logs.
    files: Vec<Loose>,
    journal_markers: Vec<PathBuf>,
}

impl PendingSyncs {
    fn add(&mut self, mut files: Loose) {
        self.count += files.count();
        self.journal_markers.extend(files.journal_marker.take());
        if self.count > SYNCS_ONE_BY_ONE_MAX {
            self.files.clear();
        } else if files.count() > 0 {
            self.files.push(files);
        }
    }

    fn sync(&self, dir: &LogDir, threads: usize) -> io::Result<()> {
        if self.count > SYNCS_ONE_BY_ONE_MAX {
            dir.sync_file_system()?;
        }
        parallel::for_each(threads, self.files.iter().collect(), Loose::sync)
            .into_iter()
            .collect::<io::Result<()>>()?;
        self.journal_markers.iter().try_for_each(|marker| disk::delete_auxiliary(marker))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{append, batch, now};
    use crate::tests::many::{dirs, wanted};

    #[test]
    fn paths_are_kept_only_while_files_are_synced_one_by_one() {
        let path = tempfile::tempdir().unwrap();
        let (dirs, mut pending) = (dirs(&[path.path()]), PendingSyncs::default());
        for closed in 1..=SYNCS_ONE_BY_ONE_MAX / 2 {
            let mut log = dirs.open_or_create(&wanted(closed as i32), now()).unwrap();
            append(&mut log, batch(1, 10, 0));
            let (_, mut files) = log.finish().unwrap();
            files.journal_marker = Some(path.path().join(closed.to_string()));
            pending.add(files);
            let kept = if pending.count <= SYNCS_ONE_BY_ONE_MAX { closed } else { 0 };
            assert_eq!((pending.files.len(), pending.journal_markers.len()), (kept, closed));
        }
        assert!(pending.files.is_empty());
    }
}
