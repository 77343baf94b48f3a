//! What tiered storage asks of a partition.

use super::Partition;
use corelog_base::{Instant, LeaderEpoch, Now, Offset};
use corelog_log::{AppendOrigin, Verification};
use corelog_record::BatchBuilder;
use corelog_record::control::EndTxnMarker;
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

    /// True for an only replica that waits after it was opened. No peer can tell whether its disk is a snapshot.
    pub fn is_snapshot_check_due(&self) -> bool {
        let state = self.state.borrow();
        state.is_unchecked
            && !state.is_restored
            && self.is_tiered()
            && state.registration().is_some_and(|it| it.replicas.len() == 1)
    }

    pub fn end_snapshot_check(&self) {
        self.state.borrow_mut().is_unchecked = false;
    }

    pub fn is_uncompared(&self) -> bool {
        self.state.borrow().is_uncompared
    }

    pub fn set_uncompared(&self, is_uncompared: bool) {
        self.state.borrow_mut().is_uncompared = is_uncompared;
    }

    /// Whether the log is restored, empty, from another recovery, or was elected uncleanly.
    pub fn has_sign_of_loss(&self) -> bool {
        let state = self.state.borrow();
        state.registration().is_some_and(|registration| state.has_sign_of_loss(registration))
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

    /// On a leader that has just resumed without local records. Only ended transactions are uploaded, so the marker of one
    /// that is open here is lost, and its producer's next commit would cover it. Returns how many were aborted.
    pub fn abort_transactions_without_marker(&self, now: Now) -> usize {
        let mut state = self.state.borrow_mut();
        let (epoch, is_leader, log) = (state.leader_epoch(), state.isr().is_some(), &mut state.log);
        if !is_leader || log.config().tiered.is_none() || log.local_start_offset() < log.end_offset() {
            return 0;
        }
        let open = log.producers().iter().filter(|(_, entry)| entry.txn_first_offset.is_some());
        let markers = Vec::from_iter(open.map(|(id, entry)| {
            let marker = EndTxnMarker { commit: false, coordinator_epoch: entry.coordinator_epoch.max(0) };
            BatchBuilder::marker(id, entry.epoch, marker, now.wall).build()
        }));
        // Also below the minimum ISR, so that no record comes first.
        let append = |marker| log.append_verified(marker, AppendOrigin::Coordinator, Verification::Off, epoch, now);
        markers.into_iter().map(append).filter(Result::is_ok).count()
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

    /// Gives up the committed records before `offset`, and tells any followers. True if there were any.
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
