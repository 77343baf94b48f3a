//! How a leader that could go on gives way without losing a record that it has acknowledged with acks=1.
//!
//! Invariant: from its answer to the controller's request until it knows the outcome, every in-sync follower has all such records.
//! Each has also fetched since the request, so an idle partition is not handed to a broker that has just died.
//! The first also holds from an offer to go offline until the next partition epoch, in which the controller declines that offer.

use super::{Isr, UNKNOWN_OFFSET};
use corelog_base::{BrokerId, Instant, Offset, PartitionEpoch};
use std::time::Duration;

/// Appends wait at most so long for the followers, and as long again for the election.
const HOLD_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    None,
    Requested,
    Answered,
}

#[derive(Debug)]
pub(super) struct Handover {
    stage: Stage,
    requested_at: Instant,
    /// The end of the last batch with acks=1.
    leader_acks_end: Offset,
    holds_appends_until: Instant,
    /// After an offer to go offline, batches with acks=1 are refused until this time.
    offer_expires_at: Instant,
    /// The controller may still accept that offer.
    is_offer_open: bool,
}

impl Default for Handover {
    fn default() -> Self {
        Self {
            stage: Stage::None,
            requested_at: Instant(0),
            leader_acks_end: UNKNOWN_OFFSET,
            holds_appends_until: Instant(0),
            offer_expires_at: Instant(0),
            is_offer_open: false,
        }
    }
}

impl Handover {
    pub fn end(&mut self) {
        (self.stage, self.holds_appends_until) = (Stage::None, Instant(0));
    }

    pub fn close_offer(&mut self) {
        self.is_offer_open = false;
    }

    pub fn log_rolled_back(&mut self, log_end: Offset) {
        self.leader_acks_end = self.leader_acks_end.min(log_end);
    }
}

impl Isr {
    /// A batch that ends at `end` is acknowledged without waiting for followers.
    #[inline]
    pub fn note_leader_ack(&mut self, end: Offset) {
        self.handover.leader_acks_end = self.handover.leader_acks_end.max(end);
    }

    pub(super) fn begin_handover(&mut self, now: Instant) {
        if self.handover.stage != Stage::None {
            return;
        }
        (self.handover.stage, self.handover.requested_at) = (Stage::Requested, now);
        // Producers would wait in vain for a follower that is far behind.
        let mut in_sync = self.followers.iter().filter(|it| self.committed.contains(&it.id));
        if in_sync.all(|it| it.log_end >= self.handover.leader_acks_end || now.since(it.caught_up_at) <= HOLD_MAX) {
            self.handover.holds_appends_until = now.plus(HOLD_MAX);
        }
    }

    /// Answers the controller's request with an unchanged ISR, once that is safe. That raises the partition epoch, so it also
    /// withdraws an offer that has expired. True if it proposed.
    #[inline]
    pub fn propose_handover(&mut self, now: Instant) -> bool {
        let is_due = self.handover.stage == Stage::Requested
            && self.proposed.is_none()
            && self.is_replicated(self.handover.leader_acks_end)
            && !self.committed.iter().any(|id| self.awaits_fetch_of(*id));
        if is_due {
            (self.handover.stage, self.handover.holds_appends_until) = (Stage::Answered, now.plus(HOLD_MAX));
        }
        let withdraws = self.handover.is_offer_open && self.proposed.is_none() && now >= self.handover.offer_expires_at;
        if is_due || withdraws {
            self.propose(self.committed.clone());
        }
        is_due || withdraws
    }

    /// Whether a handover waits for a fetch from this follower.
    #[inline]
    pub fn awaits_fetch_of(&self, id: BrokerId) -> bool {
        self.handover.stage == Stage::Requested
            && self.follower(id).is_some_and(|it| it.fetched_at < Some(self.handover.requested_at))
    }

    /// Whether a producer's batch has to wait before it is appended.
    #[inline]
    pub fn holds_appends(&self, now: Instant) -> bool {
        now < self.handover.holds_appends_until
    }

    /// Up to where batches with acks=1 may be acknowledged. While another replica may be elected, they wait for the followers.
    #[inline]
    pub fn acknowledgeable_offset(&self, written: Offset) -> Offset {
        let may_be_replaced = self.handover.stage == Stage::Answered || self.handover.is_offer_open;
        if may_be_replaced { self.replicated_offset(written) } else { written }
    }

    /// The partition epoch for the offer, if every in-sync follower has all acknowledged records. [`Self::has_offered_to_go_offline`]
    /// then holds up to `until`. Batches from `written` on are not acknowledged yet.
    pub fn offer_to_go_offline(&mut self, written: Offset, until: Instant) -> Option<PartitionEpoch> {
        let is_safe = self.is_replicated(self.handover.leader_acks_end.min(written));
        if is_safe {
            (self.handover.offer_expires_at, self.handover.is_offer_open) = (until, true);
        }
        is_safe.then_some(self.partition_epoch)
    }

    /// Whether to refuse a batch with acks=1. A leader that is left alone in the ISR stays.
    #[inline]
    pub fn has_offered_to_go_offline(&self, now: Instant) -> bool {
        now < self.handover.offer_expires_at && self.committed.len() > 1
    }

    fn is_replicated(&self, end: Offset) -> bool {
        self.replicated_offset(end) >= end
    }
}
