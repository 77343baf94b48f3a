//! Closes logs in parallel at shutdown (`num.recovery.threads.per.data.dir`). Blocking.

use super::close::{Closed, Loose};
use super::core::Log;
use super::dir::{CheckpointEntry, LogDir};
use super::dirs::LogDirs;
use super::flush::SYNCS_ONE_BY_ONE_MAX;
use corelog_base::{Offset, TopicPartition};
use corelog_ring::parallel;
use std::io;

/// An open log and its high watermark.
type Open = (Log, Offset);

impl LogDirs {
    /// Closes logs cleanly, each with its high watermark, and notes their offsets. A directory of which any could not
    /// be closed will not be marked as cleanly closed.
    pub fn close_all(&self, logs: Vec<Open>, threads: usize) {
        let mut by_dir: Vec<(&LogDir, Vec<Open>)> = self.dirs().iter().map(|dir| (dir, Vec::new())).collect();
        for (log, high_watermark) in logs {
            let of_dir = by_dir.iter_mut().find(|(dir, _)| log.dir().parent() == Some(dir.path()));
            if let Some((_, of_dir)) = of_dir {
                of_dir.push((log, high_watermark));
            }
        }
        parallel::for_each(by_dir.len(), by_dir, |(dir, logs)| {
            let finished = parallel::for_each(threads, logs, |log| finish(dir, log));
            let (entries, loose): (Vec<_>, Vec<_>) = finished.into_iter().flatten().unzip();
            match sync(dir, loose, threads) {
                Ok(()) => entries.into_iter().for_each(|entry| dir.set_checkpoint(entry)),
                Err(e) => {
                    tracing::error!(
                        dir = %dir.path().display(), error = %e,
                        "cannot flush the closed logs; the next start recovers them"
                    );
                    dir.leave_unclean();
                }
            }
        });
    }
}

fn finish(dir: &LogDir, (log, high_watermark): Open) -> Option<(CheckpointEntry, Loose)> {
    let name: TopicPartition = log.partition().clone();
    match log.finish() {
        Ok((Closed { recovery_point, start_offset }, loose)) => {
            let entry = CheckpointEntry { partition: name, recovery_point, log_start: start_offset, high_watermark };
            Some((entry, loose))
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

fn sync(dir: &LogDir, loose: Vec<Loose>, threads: usize) -> io::Result<()> {
    if loose.iter().map(Loose::count).sum::<usize>() > SYNCS_ONE_BY_ONE_MAX {
        dir.sync_file_system()?;
    } else {
        parallel::for_each(threads, loose.iter().collect(), Loose::sync).into_iter().collect::<io::Result<()>>()?;
    }
    loose.iter().try_for_each(Loose::remove_journal_marker)
}
