//! What a follower does about the gaps that compaction leaves. `corelog_log::gaps` has the rules.

use super::Partition;
use super::follower::{FollowerError, LeaderOffsets};
use super::state::{Role, State};
use corelog_base::Now;
use corelog_cluster::replication::assumed_compaction;
use corelog_log::gaps::{Fetch, GapHistory};
use corelog_record::BatchHeader;
use corelog_ring::runtime;
use std::io;

impl Partition {
    /// Changes the history of the log's gaps, durably. Must not be dropped before it ends.
    pub async fn update_gaps(&self, change: impl FnOnce(&mut GapHistory)) -> io::Result<()> {
        let mut gaps = loop {
            match self.with_log(|log| log.begin_gaps_update()) {
                Some(gaps) => break gaps,
                None => self.replaced.listen().await,
            }
        };
        change(&mut gaps);
        let (result, gaps) =
            match self.with_log(|log| (*log.gaps() != gaps && !log.is_offline()).then(|| log.shared_dir())) {
                Some(dir) => runtime::blocking(move || (gaps.write(&dir), gaps)).await,
                None => (Ok(()), gaps),
            };
        self.with_log(|log| log.end_gaps_update(result.is_ok().then_some(gaps)));
        self.replaced.notify();
        result
    }
}

/// Whether `records` may be appended. `has_gap` says that they lack offsets.
#[inline]
pub(super) fn check_gaps(
    state: &mut State,
    records: &[u8],
    has_gap: bool,
    leader: &LeaderOffsets,
    now: Now,
) -> Result<(), FollowerError> {
    let is_log_empty = state.log.end_offset() <= state.log.local_start_offset();
    let has_gap = has_gap || std::mem::take(&mut state.is_before_gap);
    if !has_gap && !is_log_empty && leader.compaction.is_none() {
        return Ok(());
    }
    let compaction = leader.compaction.unwrap_or_else(|| assumed_compaction(&state.log, leader.high_watermark, now));
    let log_end = state.log.end_offset();
    let hides_epoch_start = BatchHeader::of(records).is_some_and(|first| {
        first.base_offset() > log_end && Some(first.leader_epoch()) != state.log.epoch_at(log_end.plus(-1))
    });
    let is_end_unconfirmed =
        hides_epoch_start && matches!(state.role, Role::Follower(None)) && state.high_watermark < log_end;
    check(state, Fetch { log_end, is_log_empty, has_gap, is_end_unconfirmed, leader: compaction })
}

#[cold]
fn check(state: &mut State, fetch: Fetch) -> Result<(), FollowerError> {
    let (log, end) = (&state.log, fetch.log_end);
    let open_from = log.first_unstable_offset(end).filter(|first| *first < end && log.gaps().misses_tombstones(&fetch));
    state.is_before_gap = open_from.is_some();
    let mut gaps = log.gaps().clone();
    gaps.note_fetch(&fetch);
    match open_from {
        Some(first) => Err(FollowerError::MayMissMarker(first)),
        None if gaps != *log.gaps() => Err(FollowerError::UnrecordedGap(fetch)),
        None => Ok(()),
    }
}
