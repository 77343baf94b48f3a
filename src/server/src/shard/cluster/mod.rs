//! A core's part in a cluster: the broker epoch, the active controller, and connections to other nodes.

mod connections;
mod forwarding;
pub mod membership;
mod producer_ids;

pub use connections::{ControllerChannel, broker_connection, broker_node, controller_connection, heartbeat_pool};

pub(super) use producer_ids::until_image_is_current;

use super::{Shard, all_cores};
use corelog_base::{Instant, TopicIdPartition};
use corelog_cluster::peer::{ActiveController, Node};
use corelog_protocol::messages::ApiVersionsResponse;
use corelog_ring::runtime;
use forwarding::follow_controller_versions;
use futures_lite::future;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// One core's copy of what a member knows beyond the metadata image.
#[derive(Default)]
pub struct Cluster {
    broker_epoch: Cell<Option<i64>>,
    controller: Rc<ActiveController>,
    controller_versions: RefCell<Option<Arc<ApiVersionsResponse>>>,
    follows_controller_versions: Cell<bool>,
    pools: connections::Pools,
    pub(super) producer_ids: producer_ids::ProducerIdBlocks,
}

impl Cluster {
    /// The epoch of a member's registration; -1 until it has one.
    pub fn broker_epoch(&self) -> i64 {
        self.broker_epoch.get().unwrap_or(-1)
    }

    /// Sets the broker epoch on all cores.
    pub fn set_broker_epoch(&self, shard: &Shard, epoch: i64) {
        self.update_all_cores(shard, move |cluster| cluster.broker_epoch.set(Some(epoch)));
    }

    /// True where the controller may have fenced this broker, and the partition's followers do not vouch for it either.
    pub(super) fn may_be_deposed(&self, shard: &Shard, id: &TopicIdPartition, now: Instant) -> bool {
        let Some(timeout) = shard.shared.config.member.as_ref().map(|member| member.session_timeout) else {
            return false;
        };
        now.since(shard.shared.session_renewed.get()) >= timeout
            && !shard.partition(id).is_some_and(|partition| partition.is_followed(timeout / 2, now))
    }

    /// False on a member that has not been found unfenced for `broker.session.timeout.ms`.
    pub fn has_session(&self, shard: &Shard) -> bool {
        let age = shard.now().mono.since(shard.shared.session_renewed.get());
        shard.shared.config.member.as_ref().is_none_or(|member| age < member.session_timeout)
    }

    /// The leader of the metadata quorum, if one is known.
    pub fn active_controller(&self) -> Option<Node> {
        self.controller.get()
    }

    /// Sets the active controller on all cores.
    pub fn set_active_controller(&self, shard: &Shard, node: Option<Node>) {
        if node != self.active_controller() {
            self.update_all_cores(shard, move |cluster| cluster.controller.set(node.clone()));
        }
        if shard.is_member() && !self.follows_controller_versions.replace(true) {
            shard.post(shard.index, |shard| {
                let shard = shard.clone();
                let follow = follow_controller_versions(shard.clone());
                runtime::spawn(async move { future::or(shard.until_stopping(), follow).await }).detach();
            });
        }
    }

    /// Here at once; on another core before any job that this core sends there later.
    fn update_all_cores(&self, shard: &Shard, update: impl Fn(&Cluster) + Clone + Send + 'static) {
        update(self);
        for core in all_cores(shard).filter(|core| *core != shard.index) {
            let update = update.clone();
            shard.post(core, move |shard| update(&shard.cluster));
        }
    }
}
