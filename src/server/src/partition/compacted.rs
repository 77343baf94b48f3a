//! What a follower does about the gaps that compaction leaves. `corelog_log::gaps` has the rules.

use super::Partition;
use super::follower::{FollowerError, LeaderOffsets};
use super::state::{Role, State};
use corelog_base::{Now, Offset};
use corelog_cluster::replication::assumed_compaction;
use corelog_log::gaps::{Fetch, GapHistory};
use corelog_record::{BatchHeader, BatchView};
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
                Some(dir) => self.disk().run(move || (gaps.write(&dir), gaps)).await,
                None => (Ok(()), gaps),
            };
        self.with_log(|log| log.end_gaps_update(result.is_ok().then_some(gaps)));
        self.replaced.notify();
        result
    }

    /// Whether a transaction is open here that has ended on the leader, which may have removed its marker. A copy of a compacted
    /// log cannot tell that at the gap, because it passes many others inside transactions.
    pub fn has_missed_marker(&self, leader: &LeaderOffsets, leader_last_stable: Offset) -> bool {
        let (Some(compaction), log) = (leader.compaction, &self.state.borrow().log) else { return false };
        let ended_before = leader_last_stable.min(compaction.tombstones_removed_before);
        log.producers().first_open().is_some_and(|first| first.max(leader.log_start) < ended_before)
            && log.end_offset() >= leader.high_watermark
            && !log.is_damaged()
            && !log.gaps().may_differ
    }
}

/// How many bytes of `records` may be appended. `has_gap` says that they lack offsets.
#[inline]
pub(super) fn check_gaps(
    state: &State,
    records: &[u8],
    has_gap: bool,
    leader: &LeaderOffsets,
    now: Now,
) -> Result<usize, FollowerError> {
    let is_log_empty = state.log.end_offset() <= state.log.local_start_offset();
    if !has_gap && !is_log_empty && leader.compaction.is_none() {
        return Ok(records.len());
    }
    let compaction = leader.compaction.unwrap_or_else(|| assumed_compaction(&state.log, leader.high_watermark, now));
    let log_end = state.log.end_offset();
    let hides_epoch_start = BatchHeader::of(records).is_some_and(|first| {
        first.base_offset() > log_end && Some(first.leader_epoch()) != state.log.epoch_at(log_end.plus(-1))
    });
    let is_end_unconfirmed =
        hides_epoch_start && matches!(state.role, Role::Follower(None)) && state.high_watermark < log_end;
    check(state, records, Fetch { log_end, is_log_empty, has_gap, is_end_unconfirmed, leader: compaction })
}

#[cold]
fn check(state: &State, records: &[u8], fetch: Fetch) -> Result<usize, FollowerError> {
    let (log, mut gaps) = (&state.log, state.log.gaps().clone());
    if !gaps.misses_tombstones(&fetch) || log.first_unstable_offset(fetch.log_end).is_none() {
        gaps.note_fetch(&fetch);
        return if gaps == *log.gaps() { Ok(records.len()) } else { Err(FollowerError::UnrecordedGap(fetch)) };
    }
    // The log stops before the first offset that may have held a marker: a gap, or an empty control batch.
    let (mut len, mut next) = (0, fetch.log_end);
    while let Ok(batch) = BatchView::parse(&records[len..])
        && batch.header().base_offset() <= next
        && (!batch.header().is_control() || batch.header().count() > 0)
    {
        (len, next) = (len + batch.bytes().len(), batch.header().next_offset());
    }
    let free_epoch = BatchHeader::of(records).filter(|_| len == 0).map(BatchHeader::leader_epoch);
    if len > 0 && gaps.may_differ { Ok(len) } else { Err(FollowerError::MayMissMarker(fetch, free_epoch)) }
}
