//! What tiered storage asks of a partition.

use super::Partition;
use corelog_base::Offset;

impl Partition {
    /// Whether the topic has `remote.storage.enable=true`.
    pub fn is_tiered(&self) -> bool {
        self.state.borrow().log.config().tiered.is_some()
    }

    /// The first offset on this broker's disk.
    pub fn local_start_offset(&self) -> Offset {
        self.state.borrow().log.local_start_offset()
    }

    /// Below this, no transaction is open.
    pub fn last_stable_offset(&self) -> Offset {
        self.state.borrow().last_stable_offset()
    }

    /// On the leader: gives up the committed records before `offset`, and tells the followers. True if there were any.
    pub fn raise_start_offset(&self, offset: Offset) -> bool {
        let offset = offset.min(self.high_watermark());
        let has_moved = self.with_log(|log| log.increment_start_offset(offset));
        if has_moved {
            self.watches.fire();
            self.write_watches.fire();
        }
        has_moved
    }
}
