//! A core's part in a cluster: the broker epoch, the active controller, and connections to other nodes.

mod connections;

pub use connections::ControllerChannel;

use super::{Shard, ShardIndex};
use crate::peer::{ActiveController, Node};
use std::cell::Cell;
use std::rc::Rc;

/// One core's copy of what a member knows beyond the metadata image.
#[derive(Default)]
pub(super) struct Cluster {
    broker_epoch: Cell<Option<i64>>,
    controller: Rc<ActiveController>,
    pools: connections::Pools,
}

impl Shard {
    /// True for a broker under a quorum of controllers, false for a standalone node.
    pub fn is_member(&self) -> bool {
        self.shared.config.is_member()
    }

    /// The epoch of a member's registration; -1 until it has one.
    pub fn broker_epoch(&self) -> i64 {
        self.cluster.broker_epoch.get().unwrap_or(-1)
    }

    /// Sets the broker epoch on all cores.
    pub fn set_broker_epoch(&self, epoch: i64) {
        self.update_all_cores(move |cluster| cluster.broker_epoch.set(Some(epoch)));
    }

    /// The leader of the metadata quorum, if one is known.
    pub fn active_controller(&self) -> Option<Node> {
        self.cluster.controller.get()
    }

    /// Sets the active controller on all cores.
    pub fn set_active_controller(&self, node: Option<Node>) {
        if node != self.active_controller() {
            self.update_all_cores(move |cluster| cluster.controller.set(node.clone()));
        }
    }

    /// Here at once; on another core before any job that this core sends there later.
    fn update_all_cores(&self, update: impl Fn(&Cluster) + Clone + Send + 'static) {
        update(&self.cluster);
        for core in (0..self.shard_count()).map(ShardIndex).filter(|core| *core != self.index) {
            let update = update.clone();
            self.post(core, move |shard| update(&shard.cluster));
        }
    }
}
