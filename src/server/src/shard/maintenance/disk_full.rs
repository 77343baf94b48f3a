//! A full disk: writes are refused, reads go on, retention runs at once and as often as there is no space, and writes
//! resume by themselves.

use super::retention::delete_all_old;
use crate::partition::Partition;
use crate::shard::failure::dir_failed;
use crate::shard::opening::reopen_logs;
use crate::shard::{CONTROLLER, Shard, SharedServices, call_all, post_all};
use corelog_base::TopicIdPartition;
use corelog_log::directories::dir::LogDir;
use corelog_log::directories::reserve;
use corelog_ring::runtime::Disk;
use corelog_ring::{errno, runtime};
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// How often a full directory is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The logs of one core that wait for disk space.
#[derive(Default)]
pub(in crate::shard) struct FullDisks {
    /// The offline partitions whose logs could not be opened for lack of space.
    waiting: RefCell<HashSet<TopicIdPartition>>,
    is_retry_planned: Cell<bool>,
}

impl FullDisks {
    /// Removes and returns all partitions that wait.
    pub(in crate::shard) fn take_waiting(&self) -> HashSet<TopicIdPartition> {
        self.waiting.take()
    }

    /// Whether `holds` for every partition that waits.
    pub(in crate::shard) fn are_all_waiting(&self, holds: impl Fn(&TopicIdPartition) -> bool) -> bool {
        self.waiting.borrow().iter().all(holds)
    }

    /// The partition was opened or removed.
    pub(in crate::shard) fn forget(&self, id: &TopicIdPartition) {
        self.waiting.borrow_mut().remove(id);
    }

    /// The same as [`Self::wait_for_space`], for a log that found no descriptor or a slow disk. The directory goes on taking writes.
    pub(in crate::shard) fn retry_later(&self, shard: &Rc<Shard>, id: TopicIdPartition) {
        self.waiting.borrow_mut().insert(id);
        if self.is_retry_planned.replace(true) {
            return;
        }
        let shard = shard.clone();
        runtime::spawn_background(async move {
            runtime::sleep(LOOK_EVERY).await;
            shard.maintenance.full_disks.is_retry_planned.set(false);
            if !shard.is_stopping() {
                _ = shard.call(CONTROLLER, reopen_everywhere).await;
            }
        })
        .detach();
    }

    /// A log could not be made or opened for want of space: it is as soon as there is some.
    pub(in crate::shard) fn wait_for_space(&self, shard: &Rc<Shard>, id: TopicIdPartition, dir: &LogDir) {
        self.waiting.borrow_mut().insert(id);
        mark_full(shard, dir);
    }
}

fn mark_full(shard: &Rc<Shard>, dir: &LogDir) {
    dir.health().set_full();
    if dir.health().takes_care() {
        recover_space(shard, dir.path());
    }
}

/// After a write: sees to the directory, if the write found no space in it.
pub(in crate::shard) fn handle_disk_full(shard: &Rc<Shard>, partition: &Partition) {
    let full = partition.with_log(|log| log.health().takes_care().then(|| log.shared_dir()));
    if let Some(dir) = full.as_deref().and_then(Path::parent) {
        recover_space(shard, dir);
    }
}

/// The metadata log found no space: what it may need is given up for it.
pub(in crate::shard) fn metadata_dir_full(shard: &Rc<Shard>) {
    let dir = &shard.shared.config.metadata_log_dir;
    if let Some(known) = shard.shared.log_dirs.dirs().iter().find(|one| one.path() == dir) {
        mark_full(shard, known);
    }
}

/// Opens the logs that waited for space, on every core. True when none waits any more.
async fn reopen_everywhere(shard: Rc<Shard>) -> bool {
    // No image is taken meanwhile: that opens and deletes logs as well.
    let _turn = shard.metadata_writer.change_lock().lock().await;
    let _publishing = shard.metadata_writer.publishing_lock().lock().await;
    call_all(&shard, reopen_logs).await.into_iter().all(|done| done.unwrap_or(false))
}

fn recover_space(shard: &Rc<Shard>, dir: &Path) {
    tracing::error!(
        dir = %dir.display(),
        "log dir is full: writes are refused until there is space; lower retention, delete topics or enlarge \
         the disk"
    );
    shard.post(CONTROLLER, |first| first.membership.log_dir_full.notify());
    let (shard, dir) = (shard.clone(), dir.to_path_buf());
    runtime::spawn_background(async move {
        let path = dir.clone();
        let mut released = Disk::of(&path).run(move || reserve::release(&path)).await;
        while released.is_ok() && !shard.is_stopping() {
            post_all(&shard, |shard| {
                shard.maintenance.journals.wake();
                runtime::spawn_background(delete_all_old(shard.clone())).detach();
            });
            runtime::sleep(LOOK_EVERY).await;
            let path = dir.clone();
            match Disk::of(&path).run(move || reserve::hold_proved(&path)).await {
                Ok(()) if shard.call(CONTROLLER, reopen_everywhere).await.unwrap_or(true) => {
                    return has_space(&shard.shared, &dir);
                }
                // Inodes may be what is wanting.
                Ok(()) => {}
                Err(e) if errno::is_lack_of_resources(&e) => {}
                Err(e) => released = Err(e),
            }
        }
        if let Err(e) = released {
            dir_failed(&shard, &dir, "writing the reserve file", &e);
        }
    })
    .detach();
}

fn has_space(shared: &SharedServices, dir: &Path) {
    if let Some(known) = shared.log_dirs.dirs().iter().find(|one| one.path() == dir) {
        known.health().set_space();
        tracing::info!(dir = %dir.display(), "log dir has space again; accepting writes");
    }
}

/// At the start: holds a small reserve in each log dir, for the time when it is full.
pub async fn hold_reserves(shard: Rc<Shard>) {
    let dirs = shard.shared.log_dirs.clone();
    let hold = move || {
        for dir in dirs.dirs().iter().filter(|dir| !dir.health().has_failed()) {
            if let Err(e) = reserve::hold(dir.path()) {
                tracing::warn!(
                    dir = %dir.path().display(), error = %e,
                    "cannot create the reserve file that keeps space for recovering from a full disk"
                );
            }
        }
    };
    runtime::blocking(hold).await;
}

/// Gives the reserves up: for a start or a stop on a full disk, and for who takes the directories over.
pub async fn release_reserves(shared: &SharedServices) {
    let dirs = shared.log_dirs.clone();
    let release = move || {
        dirs.dirs().iter().filter(|dir| !dir.health().is_hung()).try_for_each(|dir| reserve::release(dir.path()))
    };
    let released: io::Result<()> = runtime::blocking(release).await;
    if let Err(e) = released {
        tracing::warn!(error = %e, "cannot remove the reserve file of a log dir");
    }
}
