//! Lets the simulation read a shard's state. It sends no message and wakes no task, so it does not change the run.

use crate::shard::{Shard, ShardIndex, ShardStats};
use corelog_base::TopicIdPartition;
use corelog_cluster::raft::Quorum;
use corelog_metadata::MetadataImage;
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

    /// Calls `attach` on each shard of the same broker. This alone sends messages.
    pub fn probe_all(&self, attach: fn(Self)) {
        for core in (0..self.shard_count()).map(ShardIndex) {
            self.0.post(core, move |shard| attach(Self(shard.clone())));
        }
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
