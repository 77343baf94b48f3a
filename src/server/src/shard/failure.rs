//! Handles log directory failures and fatal errors.

use super::changes::change_metadata;
use super::replicas::{Retirement, retire};
use super::{CONTROLLER, Shard, post_all};
use crate::partition::Partition;
use corelog_cluster::controller::change_log_dirs;
use corelog_ring::runtime;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Why the broker ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It was asked to (SIGINT, SIGTERM).
    Asked,
    /// It was asked to restart in place (`corelog restart`).
    Restart,
    /// It cannot go on, for this reason.
    Failed(String),
}

impl Shard {
    /// Makes the broker end; the first reason counts.
    pub fn end(&self, why: Ending) {
        self.post(CONTROLLER, move |first| {
            if let Ending::Failed(reason) = &why {
                tracing::error!("shutting down after a fatal error: {reason}");
            }
            first.stop.ending.borrow_mut().get_or_insert(why);
            first.stop.ended.notify();
        });
    }

    /// On the first core: whether the broker has to end.
    pub fn is_ending(&self) -> bool {
        self.stop.ending.borrow().is_some()
    }

    /// On the first core: waits until the broker has to end.
    pub async fn until_end(&self) -> Ending {
        loop {
            let ended = self.stop.ended.listen();
            let ending = self.stop.ending.borrow().clone();
            if let Some(why) = ending {
                return why;
            }
            ended.await;
        }
    }
}

/// A write or fsync failed: the log dir goes offline for good, on all cores. fsync may report
/// success the second time over lost pages, so nothing is tried again.
pub fn disk_failed(shard: &Rc<Shard>, partition: &Rc<Partition>, error: &io::Error) {
    if super::repair::close_broken(shard, partition, error) {
        return;
    }
    let Some(dir) = dir_of(partition) else { return };
    dir_failed(shard, &dir, &partition.name.to_string(), error);
}

/// Takes a replica offline whose log has violated an invariant. Its disk and the other replicas go on.
#[inline]
pub fn close_if_inconsistent(shard: &Rc<Shard>, partition: &Rc<Partition>) {
    if partition.with_log(|log| log.is_inconsistent()) {
        super::repair::close_inconsistent(shard, partition);
    }
}

/// Fails a log dir. `what` names what could not be written.
pub fn dir_failed(shard: &Shard, dir: &Path, what: &str, error: &io::Error) {
    let mut known = shard.shared.log_dirs.dirs().iter().filter(|one| one.path() == dir);
    if known.any(|one| !one.health().fails_first()) {
        return;
    }
    tracing::error!(
        dir = %dir.display(), %error,
        "log dir failed ({what}); its partitions are offline until the disk is repaired and the broker restarted"
    );
    if shard.shared.config.metadata_log_dir == dir {
        shard.end(Ending::Failed(format!("the log dir {}, which holds the metadata, failed: {error}", dir.display())));
    } else if shard.shared.log_dirs.online_ids().is_empty() {
        shard.end(Ending::Failed(format!("all log dirs have failed, the last was {}: {error}", dir.display())));
    } else {
        shard.post(CONTROLLER, tell_online_dirs);
    }
    let dir = dir.to_path_buf();
    post_all(shard, move |shard| take_dir_offline(shard, &dir));
}

/// On the first core: new partitions go to the directories that are left.
fn tell_online_dirs(shard: &Rc<Shard>) {
    if shard.shared.config.is_member() {
        return shard.membership.heartbeat_wanted.notify();
    }
    let (node, online) = (shard.shared.identity.node_id, shard.shared.log_dirs.online_ids());
    let telling = change_metadata(shard, move |image, _| change_log_dirs(image, node, online));
    runtime::spawn(async move { _ = telling.await }).detach();
}

pub(super) fn take_dir_offline(shard: &Rc<Shard>, dir: &PathBuf) {
    for partition in shard.open_partitions() {
        let inside = partition.with_log(|log| log.dir().parent() == Some(dir));
        if inside {
            partition.with_log(|log| log.set_offline());
            drop(retire(shard, partition.id, Retirement::Offline));
        }
    }
    shard.coordinators.follow_leadership(shard);
}

/// The log dir that a partition is in.
pub(super) fn dir_of(partition: &Partition) -> Option<PathBuf> {
    partition.with_log(|log| log.dir().parent().map(Path::to_path_buf))
}
