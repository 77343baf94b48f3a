//! What brokers and other controllers ask of the active controller.

pub(super) mod allocate_producer_ids;
pub(super) mod alter_partition;
pub(super) mod assign_replicas_to_dirs;
pub(super) mod controller_registration;

use super::RequestContext;
use crate::controller::{LocalNode, Mode};

impl RequestContext {
    /// Where the controller that decides this request runs.
    pub(super) fn controller_mode(&self) -> Mode {
        if self.shard.is_controller() { Mode::Quorum } else { Mode::Standalone }
    }

    /// This node, as the controller's decisions need it.
    pub(super) fn local_node(&self) -> LocalNode {
        LocalNode::of(&self.shard.shared.config, self.controller_mode())
    }
}
