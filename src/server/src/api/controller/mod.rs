//! What brokers and other controllers ask of the active controller.

pub(super) mod allocate_producer_ids;
pub(super) mod alter_partition;
pub(super) mod assign_replicas_to_dirs;
pub(super) mod broker_heartbeat;
pub(super) mod broker_registration;
pub(super) mod controller_registration;

use super::RequestContext;
use corelog_cluster::controller::{LocalNode, Mode, QuorumView};

impl RequestContext {
    /// Where the controller that decides this request runs.
    pub(super) fn controller_mode(&self) -> Mode {
        if self.shard.is_controller() { Mode::Quorum } else { Mode::Standalone }
    }

    /// `None` except on the controller of a quorum.
    pub(super) fn quorum_view(&self) -> Option<QuorumView> {
        let status = self.shard.control.quorum()?.status();
        let voters = status.voters.iter().map(|voter| voter.key.id).collect();
        Some(QuorumView { voters, kraft_version: status.kraft_version })
    }

    /// This node, as the controller's decisions need it.
    pub(super) fn local_node(&self) -> LocalNode {
        LocalNode::of(&self.shard.shared.config, self.controller_mode())
    }
}
