//! What is done now and then: records that newer snapshots make useless are deleted, and states nobody touched for a
//! while are written again, so that they do not keep the old records (`ShareCoordinatorService.setupPeriodicJobs`).

use super::state::{Change, Entry};
use super::{ShareState, ShareStates, Step};
use corelog_base::{Instant, Offset};
use std::time::Duration;

/// `share.coordinator.state.topic.prune.interval.ms` and `share.coordinator.cold.partition.snapshot.interval.ms`.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(300);
/// Snapshots that one step writes.
pub(super) const SNAPSHOTS_PER_STEP: usize = 100;
const TOMBSTONES_PER_STEP: usize = 100;

/// What the shell is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Delete the records before this offset.
    DeleteBefore(Offset),
}

impl ShareStates {
    /// Looks again later; nothing is planned while nothing changes.
    pub(super) fn plan_upkeep(&mut self, now: Instant) {
        self.upkeep_at.get_or_insert(now.plus(UPKEEP_INTERVAL));
    }

    pub(super) fn upkeep(&mut self, step: &mut Step) {
        if self.upkeep_at.is_none_or(|at| at > step.now.mono) {
            return;
        }
        self.upkeep_at = None;
        self.snapshot_cold(step);
        if !self.cold.is_empty() {
            self.upkeep_at = Some(step.now.mono);
            return;
        }
        if let Some(useless) = self.useless_before().filter(|offset| *offset > self.pruned) {
            self.pruned = useless;
            step.fx.work.push(Work::DeleteBefore(useless));
        }
    }

    /// Writes the next tombstones for states of deleted topics.
    pub(super) fn delete_next(&mut self, step: &mut Step) {
        for _ in 0..TOMBSTONES_PER_STEP {
            let Some(key) = self.deleted.pop() else {
                (self.deleted, self.delete_at) = Default::default();
                return;
            };
            if self.tail(&key).is_some() {
                self.write(key, Change::Delete, None, step.fx);
                self.plan_upkeep(step.now.mono);
            }
        }
        self.delete_at = Some(step.now.mono);
    }

    /// Everything before the oldest snapshot that still counts.
    pub(super) fn useless_before(&self) -> Option<Offset> {
        let oldest = self.entries.values().filter_map(|entry| entry.snapshot_at).min();
        oldest.or(self.last_snapshot)
    }

    /// Copies states whose snapshot is old. A copy of a copy is not made: once all are copies nothing is planned.
    fn snapshot_cold(&mut self, step: &mut Step) {
        let now = step.now;
        let age = i64::try_from(UPKEEP_INTERVAL.as_millis()).unwrap_or(i64::MAX);
        let originals = |state: &ShareState| state.created == state.written.wall;
        let is_cold = |entry: &Entry| {
            entry.in_flight == 0 && entry.tail.as_ref().is_some_and(|state| now.ms_since(state.written) >= age)
        };
        if self.cold.is_empty() {
            if !self.entries.values().filter_map(|e| e.tail.as_ref()).any(originals) {
                return;
            }
            self.cold = self.entries.iter().filter(|(_, entry)| is_cold(entry)).map(|(key, _)| key.clone()).collect();
        }
        for _ in 0..SNAPSHOTS_PER_STEP {
            let Some(key) = self.cold.pop() else { break };
            // It may have been written or deleted since the first step.
            let Some(state) = self.entries.get(&key).filter(|it| is_cold(it)).and_then(|it| it.tail.clone()) else {
                continue;
            };
            let copy = ShareState { snapshot_epoch: state.snapshot_epoch + 1, written: now, ..state };
            self.write(key, Change::Snapshot(copy), None, step.fx);
        }
        if self.cold.is_empty() {
            self.cold.shrink_to_fit();
            self.plan_upkeep(now.mono);
        }
    }
}
