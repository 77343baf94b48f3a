//! Shutdown: every acknowledged record is written, and the log directories are marked clean for corelog and Apache
//! Kafka.

use super::stalled_dirs::find_hung_dirs;
use crate::shard::maintenance::release_reserves;
use crate::shard::placement::relocation;
use crate::shard::{Shard, all_cores, call_all};
use corelog_log::directories::dirs::LogDirs;
use corelog_ring::runtime;
use std::rc::Rc;

/// Closes the connections of all cores.
pub async fn stop_serving(shard: &Rc<Shard>) {
    tracing::info!("stopping");
    for core in all_cores(shard) {
        let _ = shard.call(core, |shard| async move { shard.stop_serving() }).await;
    }
    relocation::until_finished(shard).await;
    tell_served(shard).await;
}

/// Flushes and closes the logs of all cores. False if a core did not hand its logs over.
pub async fn close_logs(shard: &Rc<Shard>) -> bool {
    find_hung_dirs(&shard.shared).await;
    release_reserves(&shard.shared).await;
    let released = call_all(shard, |shard| async move { shard.release_logs().await }).await;
    let whole = released.iter().all(Result::is_ok);
    let logs = released.into_iter().flatten().flatten().collect();
    let dirs = shard.shared.log_dirs.clone();
    let threads = shard.live().settings.number("num.recovery.threads.per.data.dir");
    runtime::blocking(move || dirs.close_all(logs, threads)).await;
    let dirs = &shard.shared.log_dirs;
    let hung = Vec::from_iter(dirs.dirs().iter().filter(|dir| dir.health().is_hung() && dirs.dirs().len() > 1));
    hung.iter().for_each(|dir| dir.leave_unclean());
    // A log that is being deleted may already have no directory.
    let is_on_hung_disk =
        |name: &_| !hung.is_empty() && dirs.of_partition(name).is_none_or(|dir| dir.health().is_hung());
    shard.shared.busy_names.until_all_free(is_on_hung_disk).await;
    whole
}

/// What the cores did, in one line: the ratio of hops to requests shows how well clients and cores fit.
async fn tell_served(shard: &Rc<Shard>) {
    let mut sum = [0u64; 4];
    for core in all_cores(shard) {
        let counts = shard.call(core, |shard| async move {
            let s = &shard.stats;
            [s.requests.get(), s.hops.get(), s.batches_appended.get(), s.writes.get()]
        });
        for (total, count) in sum.iter_mut().zip(counts.await.unwrap_or_default()) {
            *total += count;
        }
    }
    let [requests, hops, batches, writes] = sum;
    tracing::info!("served {requests} requests with {hops} hops between cores; {batches} batches in {writes} writes");
}

/// Marks the log directories clean if there is a `clean_epoch`, and lets the threads of all cores end.
pub async fn finish(shard: &Rc<Shard>, clean_epoch: Option<i64>) {
    let dirs = shard.shared.log_dirs.clone();
    runtime::stats::stop_logging_stalls();
    let unclean = runtime::blocking(move || finish_dirs(&dirs, clean_epoch)).await;
    match unclean.as_slice() {
        [] => tracing::info!("stopped"),
        some => tracing::warn!("stopped; the next start recovers the logs in {}", some.join(", ")),
    }
    for core in all_cores(shard) {
        let _ = shard.call(core, |shard| async move { shard.leave() }).await;
    }
}

/// Writes the checkpoints and, last, when all the rest is on the device, the clean-shutdown files. Gives the directories
/// that the next start has to recover.
fn finish_dirs(dirs: &LogDirs, clean: Option<i64>) -> Vec<String> {
    let mut unclean = Vec::new();
    let (hung, working): (Vec<_>, Vec<_>) = dirs.dirs().iter().partition(|dir| dir.health().is_hung());
    for dir in working.into_iter().chain(hung) {
        // Logs that were not closed were not flushed either, and a power cut after the stop would take their records.
        let synced = if dir.is_left_unclean() && !dir.health().has_failed() { dir.sync_file_system() } else { Ok(()) };
        let finished = synced
            .inspect_err(|e| dir.note_failed_final_sync(e))
            .and_then(|()| dir.write_checkpoints())
            .and_then(|()| match clean.filter(|_| !dir.is_left_unclean()) {
                Some(epoch) => dir.write_clean_shutdown(epoch).map(|()| true),
                None => Ok(dir.has_clean_shutdown()),
            });
        let path = dir.path().display();
        match finished {
            Ok(true) => {}
            Ok(false) => unclean.push(path.to_string()),
            Err(e) => {
                tracing::error!(
                    dir = %path, error = %e,
                    "cannot write the checkpoint files or sync; the next start recovers this log directory"
                );
                unclean.push(path.to_string());
            }
        }
    }
    unclean
}
