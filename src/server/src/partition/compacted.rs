//! What replication does about compaction. `replication::compaction` has the rules.

use super::Partition;
use super::follower::{FollowerError, LeaderOffsets};
use super::state::{Role, State};
use corelog_base::{BrokerId, Instant, Now, Offset};
use corelog_cluster::replication::{is_within_delete_retention, tombstone_hold};
use corelog_log::Truncation;
use corelog_record::BatchHeader;

impl Partition {
    /// From this offset on, the cleaner has to keep tombstones and transaction markers for a follower.
    pub fn tombstones_needed_from(&self, now: Instant) -> Option<Offset> {
        let state = self.state.borrow();
        state.isr()?.catching_up_from(tombstone_hold(state.log.config()), now)
    }

    /// After [`FollowerError::MayLackTombstones`]: true where the log of `node` is to be discarded now.
    pub fn start_copy_again(&self, node: BrokerId, now: Instant) -> bool {
        let mut state = self.state.borrow_mut();
        let (epoch, electable) = (state.leader_epoch(), is_electable(&state, node));
        state.copy.start_again(epoch, electable, now)
    }

    /// Makes a truncation of committed records discard the whole log, where compaction may have removed earlier records in
    /// their favour. The leader still has those. `cleaned` is the cleaner's checkpoint.
    pub fn widen_truncation(&self, truncation: Truncation, cleaned: Option<Offset>, node: BrokerId) -> Truncation {
        let state = self.state.borrow();
        let Truncation::To(offset) = truncation else { return truncation };
        let (log, start) = (&state.log, state.log.start_offset());
        let is_committed = offset < state.high_watermark || Some(offset) < cleaned;
        // An abort marker in the active segment also lets the cleaner remove records, and the policy may have changed since.
        let may_be_compacted =
            state.has_gaps || cleaned > Some(start) || (log.config().compact && offset < log.active_base());
        let discards = is_committed && may_be_compacted && offset > start && !is_electable(&state, node);
        if discards { Truncation::StartAt(start) } else { truncation }
    }
}

fn is_electable(state: &State, node: BrokerId) -> bool {
    state.registration().is_some_and(|it| it.isr.contains(&node) || it.elr.contains(&node))
}

pub(super) fn is_empty(state: &State) -> bool {
    state.log.end_offset() <= state.log.local_start_offset()
}

/// Whether `records`, from which compaction has removed offsets, may be appended.
pub(super) fn check_gap(state: &State, records: &[u8], leader: LeaderOffsets, now: Now) -> Result<(), FollowerError> {
    let (log, config) = (&state.log, state.log.config());
    if is_empty(state) || state.copy.may_pass_gap(state.leader_epoch(), config, now.mono) {
        return Ok(());
    }
    if !is_within_delete_retention(log.newest_segment_timestamp(), config, now) {
        return Err(FollowerError::MayLackTombstones(leader.log_start.max(Offset::ZERO)));
    }
    // A leader that copied a compacted log does not know where in a gap an epoch began, and misses a divergence there.
    let end = log.end_offset();
    let hides_epoch_start = BatchHeader::of(records)
        .is_some_and(|first| first.base_offset() > end && Some(first.leader_epoch()) != log.epoch_at(end.plus(-1)));
    if hides_epoch_start && matches!(state.role, Role::Follower(None)) && state.high_watermark < end {
        return Err(FollowerError::Truncate(Truncation::To(state.high_watermark)));
    }
    Ok(())
}
