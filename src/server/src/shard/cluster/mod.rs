//! A core's part in a cluster: the broker epoch, the active controller, and connections to other nodes.

mod connections;
mod forwarding;
pub mod membership;
mod producer_ids;

pub use connections::ControllerChannel;

use super::{Shard, ShardIndex};
use corelog_base::{Instant, TopicIdPartition};
use corelog_cluster::peer::{ActiveController, Node};
use corelog_config::Role;
use corelog_protocol::messages::ApiVersionsResponse;
use corelog_ring::runtime;
use futures_lite::future;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// One core's copy of what a member knows beyond the metadata image.
#[derive(Default)]
pub(super) struct Cluster {
    broker_epoch: Cell<Option<i64>>,
    /// When the last heartbeat was sent that found this broker unfenced.
    session_renewed: Cell<Instant>,
    controller: Rc<ActiveController>,
    controller_versions: RefCell<Option<Arc<ApiVersionsResponse>>>,
    follows_controller_versions: Cell<bool>,
    pools: connections::Pools,
    producer_ids: producer_ids::ProducerIdBlocks,
}

impl Cluster {
    pub(super) fn session_renewed(&self) -> Instant {
        self.session_renewed.get()
    }
}

impl Shard {
    /// True for a broker under a quorum of controllers, false for a standalone node.
    pub fn is_member(&self) -> bool {
        self.shared.config.is_member()
    }

    /// True for the shard that serves the controller listeners. It holds no partitions.
    pub fn is_controller(&self) -> bool {
        self.shared.config.role == Role::Controller
    }

    /// The epoch of a member's registration; -1 until it has one.
    pub fn broker_epoch(&self) -> i64 {
        self.cluster.broker_epoch.get().unwrap_or(-1)
    }

    /// Sets the broker epoch on all cores.
    pub fn set_broker_epoch(&self, epoch: i64) {
        self.update_all_cores(move |cluster| cluster.broker_epoch.set(Some(epoch)));
    }

    /// Tells all cores that the heartbeat sent at `sent` found this broker unfenced.
    pub fn renew_session(&self, sent: Instant) {
        self.update_all_cores(move |cluster| cluster.session_renewed.set(sent));
    }

    /// True where the controller may have fenced this broker, and the partition's followers do not vouch for it either.
    pub(super) fn may_be_deposed(&self, id: &TopicIdPartition, now: Instant) -> bool {
        let Some(timeout) = self.shared.config.member.as_ref().map(|member| member.session_timeout) else {
            return false;
        };
        now.since(self.cluster.session_renewed.get()) >= timeout
            && !self.partition(id).is_some_and(|partition| partition.is_followed(timeout / 2, now))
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
        if self.is_member() && !self.cluster.follows_controller_versions.replace(true) {
            self.post(self.index, |shard| {
                let shard = shard.clone();
                let follow = shard.clone().follow_controller_versions();
                runtime::spawn(async move { future::or(shard.until_stopping(), follow).await }).detach();
            });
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
