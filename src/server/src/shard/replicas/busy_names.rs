//! Orders the jobs on a log's directory that may outlast their metadata change. A name can pass to another topic, on another core.
//!
//! Invariant: no log is opened under a busy name, and the jobs on one name run in the order of their turns.

use corelog_base::TopicPartition;
use corelog_ring::runtime;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The turns of each name that have not ended. Shared by all cores.
#[derive(Default)]
pub struct BusyNames(Mutex<HashMap<TopicPartition, Range<u64>>>);

#[must_use]
pub(in crate::shard) struct Turn(TopicPartition, u64);

impl BusyNames {
    fn turns(&self) -> MutexGuard<'_, HashMap<TopicPartition, Range<u64>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn contains(&self, name: &TopicPartition) -> bool {
        self.turns().contains_key(name)
    }

    pub(in crate::shard) fn enqueue(&self, name: &TopicPartition) -> Turn {
        let mut all = self.turns();
        let turns = all.entry(name.clone()).or_default();
        turns.end += 1;
        Turn(name.clone(), turns.end - 1)
    }

    pub(in crate::shard) fn end(&self, Turn(name, number): Turn) {
        let mut all = self.turns();
        if let Some(turns) = all.remove(&name).filter(|turns| number + 1 < turns.end) {
            all.insert(name, number + 1..turns.end);
        }
    }

    pub(in crate::shard) async fn until_turn(&self, Turn(name, number): &Turn) {
        until(|| self.turns().get(name).is_none_or(|turns| turns.start == *number)).await;
    }

    pub(in crate::shard) async fn until_free(&self, name: &TopicPartition) {
        until(|| !self.contains(name)).await;
    }

    /// For the stop.
    pub async fn until_all_free(&self, is_excepted: impl Fn(&TopicPartition) -> bool) {
        until(|| self.turns().keys().all(&is_excepted)).await;
    }
}

async fn until(is_done: impl Fn() -> bool) {
    while !is_done() {
        runtime::sleep(POLL_INTERVAL).await;
    }
}
