//! What tiered storage asks of a partition.

use super::Partition;
use corelog_base::{Instant, LeaderEpoch, Offset};
use corelog_remote_log::LogEnd;

impl Partition {
    /// Whether the topic has `remote.storage.enable=true`.
    pub fn is_tiered(&self) -> bool {
        self.state.borrow().log.config().tiered.is_some()
    }

    /// Before the first registration: the log may be from a backup.
    pub fn set_restored(&self) {
        self.state.borrow_mut().is_restored = true;
    }

    pub fn is_restored(&self) -> bool {
        self.state.borrow().is_restored
    }

    /// The epoch in which this replica was elected, while it waits for the comparison with the remote tier.
    pub fn awaits_remote_tier(&self) -> Option<LeaderEpoch> {
        let state = self.state.borrow();
        state.awaits_remote_tier.then(|| state.leader_epoch())
    }

    pub fn is_truncating(&self) -> bool {
        self.state.borrow().truncating
    }

    /// Ends that wait.
    pub fn resume(&self, now: Instant) {
        self.state.borrow_mut().resume(now);
        self.counts.skip_to(self.end_offset());
        self.stored();
        self.watches.fire();
    }

    pub fn log_end(&self) -> LogEnd {
        let log = &self.state.borrow().log;
        LogEnd { epoch: log.epoch_at(log.end_offset().plus(-1)), offset: log.end_offset() }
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
