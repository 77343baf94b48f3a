//! Cordoned log directories (`cordoned.log.dirs`, KIP-1066): nothing new comes into them, what is there stays.

use crate::shard::changes::change_metadata;
use crate::shard::{CONTROLLER, Shard};
use corelog_base::Uuid;
use corelog_cluster::controller::change_cordoned_dirs;
use corelog_ring::runtime;
use std::path::Path;
use std::rc::Rc;

impl Shard {
    /// Whether no log may be moved into the directory.
    pub fn is_cordoned(&self, dir: &Path) -> bool {
        self.live().log_dirs.cordoned.iter().any(|cordoned| cordoned == dir)
    }

    /// Keeps new logs out of the cordoned directories. Every core does so before it opens the logs of the same image; the
    /// first one also tells the controller.
    pub(in crate::shard) fn cordon(self: &Rc<Self>) {
        let dirs = self.shared.log_dirs.dirs();
        let mut cordoned: Vec<Uuid> = Vec::new();
        for dir in dirs {
            dir.set_cordoned(self.is_cordoned(dir.path()));
            cordoned.extend(dir.meta().directory_id.filter(|_| dir.is_cordoned()));
        }
        if self.index != CONTROLLER {
            return;
        }
        if self.shared.config.is_member() {
            return self.membership.heartbeat_wanted.notify();
        }
        let node = self.shared.identity.node_id;
        let telling = change_metadata(self, move |image, _| change_cordoned_dirs(image, node, cordoned));
        runtime::spawn(async move { _ = telling.await }).detach();
    }

    /// At the start, once this broker is registered.
    pub fn cordon_at_start(self: &Rc<Self>) {
        if !self.live().log_dirs.cordoned.is_empty() {
            self.cordon();
        }
    }
}
