//! Lets the simulation read a shard's state. Reading sends no message and wakes no task, so it does not change the run.

use crate::shard::maintenance::stage_backup;
use crate::shard::repair::{ReplicaOrder, perform_order};
use crate::shard::{Shard, ShardIndex, ShardStats};
use corelog_base::TopicIdPartition;
use corelog_base::TopicPartition;
use corelog_base::Uuid;
use corelog_base::invariants::{self, Violation};
use corelog_cluster::controller::crashes::Incarnation;
use corelog_cluster::raft::Quorum;
use corelog_metadata::MetadataImage;
use corelog_ring::runtime;
use std::rc::{Rc, Weak};
use std::sync::Arc;

/// A view of one shard, on its thread.
#[derive(Clone)]
pub struct ShardProbe(pub(super) Rc<Shard>);

/// A [`ShardProbe`] that does not keep its shard's files open.
pub struct WeakShardProbe(Weak<Shard>);

impl ShardProbe {
    pub fn downgrade(&self) -> WeakShardProbe {
        WeakShardProbe(Rc::downgrade(&self.0))
    }

    /// Calls `attach` on each shard of the same broker. This sends messages.
    pub fn probe_all(&self, attach: fn(Self)) {
        for core in (0..self.shard_count()).map(ShardIndex) {
            self.0.post(core, move |shard| attach(Self(shard.clone())));
        }
    }

    /// Has the first shard do the node's part of `corelog backup`, and call `staged` if that succeeds.
    pub fn stage_backup(&self, id: Uuid, staged: impl FnOnce() + Send + 'static) {
        self.0.post(ShardIndex(0), move |shard| {
            let shard = shard.clone();
            runtime::spawn(async move { _ = stage_backup(&shard, id).await.map(|_| staged()) }).detach();
        });
    }

    /// Has the partition's log find an invariant violated, as in production. This sends a message.
    pub fn violate_invariant(&self, id: TopicIdPartition) {
        self.0.post(self.0.placement.owner_of(&id), move |owner| {
            let (Some(partition), is_strict) = (owner.partition(&id), invariants::is_strict()) else { return };
            invariants::set_strict(false);
            partition.with_log(|log| log.set_inconsistent(Violation("a simulated one")));
            invariants::set_strict(is_strict);
        });
    }

    /// The partition, kind and cause of each warning that `/health` would list.
    pub fn log_warnings(&self) -> Vec<(TopicPartition, &'static str, String)> {
        self.0
            .shared
            .log_warnings
            .sample(usize::MAX)
            .into_iter()
            .map(|it| (it.name, it.kind.name(), it.cause))
            .collect()
    }

    /// `corelog replica --rebuild`. This sends a message.
    pub fn rebuild_replica(&self, name: TopicPartition) {
        self.order(name, ReplicaOrder::Rebuild);
    }

    /// `corelog replica --accept`. This sends a message.
    pub fn accept_replica(&self, name: TopicPartition) {
        self.order(name, ReplicaOrder::Accept);
    }

    fn order(&self, name: TopicPartition, order: ReplicaOrder) {
        self.0.post(ShardIndex(0), move |shard| {
            let shard = shard.clone();
            runtime::spawn(async move { _ = perform_order(&shard, name, order).await }).detach();
        });
    }

    pub fn shard_count(&self) -> usize {
        self.0.shard_count()
    }

    pub fn is_controller(&self) -> bool {
        self.0.is_controller()
    }

    /// `None` on a broker, and until a controller has opened its log.
    pub fn quorum(&self) -> Option<Rc<Quorum>> {
        self.0.control.quorum()
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.0.image()
    }

    pub fn pipelined_fetches(&self) -> u64 {
        self.0.replication.stats.pipelined_fetches.get()
    }

    pub fn crashed_brokers(&self) -> Vec<Incarnation> {
        self.0.control.crashed_brokers()
    }

    pub fn stats(&self) -> &ShardStats {
        &self.0.stats
    }

    /// The index of the shard that owns the partition.
    pub fn owner_of(&self, id: &TopicIdPartition) -> usize {
        self.0.placement.owner_of(id).0
    }
}

impl WeakShardProbe {
    /// `None` once the shard is gone.
    pub fn upgrade(&self) -> Option<ShardProbe> {
        self.0.upgrade().map(ShardProbe)
    }
}
