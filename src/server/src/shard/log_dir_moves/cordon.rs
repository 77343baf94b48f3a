//! Cordoned log directories (`cordoned.log.dirs`, KIP-1066): nothing new comes into them, what is there stays.

use crate::shard::changes::change_metadata;
use crate::shard::{CONTROLLER, Shard};
use corelog_base::Uuid;
use corelog_cluster::controller::change_cordoned_dirs;
use corelog_config::LiveSettings;
use corelog_ring::runtime;
use std::path::Path;
use std::rc::Rc;

/// Whether no log may be moved into the directory.
pub fn is_cordoned(live: &LiveSettings, dir: &Path) -> bool {
    live.log_dirs.cordoned.iter().any(|cordoned| cordoned == dir)
}

/// Keeps new logs out of the cordoned directories. Every core does so before it opens the logs of the same image; the
/// first one also tells the controller.
pub(in crate::shard) fn cordon_log_dirs(shard: &Rc<Shard>) {
    let dirs = shard.shared.log_dirs.dirs();
    let mut cordoned: Vec<Uuid> = Vec::new();
    for dir in dirs {
        dir.set_cordoned(is_cordoned(&shard.live(), dir.path()));
        cordoned.extend(dir.meta().directory_id.filter(|_| dir.is_cordoned()));
    }
    if shard.index != CONTROLLER {
        return;
    }
    if shard.shared.config.is_member() {
        return shard.membership.heartbeat_wanted.notify();
    }
    let node = shard.shared.identity.node_id;
    let telling = change_metadata(shard, move |image, _| change_cordoned_dirs(image, node, cordoned));
    runtime::spawn(async move { _ = telling.await }).detach();
}

/// At the start, once this broker is registered.
pub fn cordon_at_start(shard: &Rc<Shard>) {
    if !shard.live().log_dirs.cordoned.is_empty() {
        cordon_log_dirs(shard);
    }
}
