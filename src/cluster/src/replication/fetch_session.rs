//! A follower's side of an incremental fetch session (KIP-227). The work for a request depends on the partitions that
//! changed, not on how many there are.

use corelog_base::{IdMap, Instant, LeaderEpoch, Offset, TopicIdPartition};
use std::collections::BTreeSet;
use std::time::Duration;

/// Most errors only mean that the leader has not applied the latest metadata yet, so the first retry comes soon.
const FIRST_BACKOFF: Duration = Duration::from_millis(5);

/// Where a follower's log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The epoch of the leader it follows.
    pub leader_epoch: LeaderEpoch,
    /// Its log end offset.
    pub offset: Offset,
    /// The epoch of its last record; -1 where there is none.
    pub last_fetched_epoch: LeaderEpoch,
    /// Its log start offset.
    pub log_start: Offset,
}

/// The content of the next request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NextFetch {
    /// In a full request: the session to close.
    pub session_id: i32,
    /// 0 in a full request.
    pub session_epoch: i32,
    /// Partitions that are new in the session or have moved on.
    pub updated: Vec<(TopicIdPartition, FetchPosition)>,
    /// Partitions that leave it.
    pub forgotten: Vec<TopicIdPartition>,
}

#[derive(Default)]
struct Retry {
    failures: u32,
    at: Instant,
}

/// See the module.
#[derive(Default)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    assigned: IdMap<TopicIdPartition, Retry>,
    /// What the leader has in its session.
    sent: IdMap<TopicIdPartition, FetchPosition>,
    /// Partitions in which the two may differ.
    stale: BTreeSet<TopicIdPartition>,
    full_requests: usize,
}

impl FetchSession {
    /// Fetches a partition from the next request on.
    pub fn add(&mut self, id: TopicIdPartition) {
        self.assigned.insert(id, Retry::default());
        self.stale.insert(id);
    }

    /// Stops fetching a partition.
    pub fn remove(&mut self, id: TopicIdPartition) {
        self.assigned.remove(&id);
        self.stale.insert(id);
    }

    /// True where no partition is left.
    pub fn is_empty(&self) -> bool {
        self.assigned.is_empty()
    }

    /// The position that a response for this partition refers to; `None` where it is no longer fetched.
    pub fn requested(&self, id: &TopicIdPartition) -> Option<FetchPosition> {
        self.sent.get(id).copied().filter(|_| self.assigned.contains_key(id))
    }

    /// The response for a partition was taken, so its position may have changed.
    pub fn partition_fetched(&mut self, id: TopicIdPartition) {
        if self.assigned.contains_key(&id) {
            self.add(id);
        }
    }

    /// Leaves a partition out for a time that doubles up to `backoff_max`. Returns its failures in a row.
    pub fn partition_failed(&mut self, id: TopicIdPartition, backoff_max: Duration, now: Instant) -> u32 {
        let Some(retry) = self.assigned.get_mut(&id) else { return 0 };
        let backoff = FIRST_BACKOFF.saturating_mul(2u32.saturating_pow(retry.failures));
        retry.at = now.plus(backoff.min(backoff_max).max(FIRST_BACKOFF));
        retry.failures = retry.failures.saturating_add(1);
        self.stale.insert(id);
        retry.failures
    }

    /// `position` tells where a partition's log ends, or how long to leave it out. `None` where all are left out.
    pub fn next_request(
        &mut self,
        now: Instant,
        position: impl Fn(&TopicIdPartition) -> Result<FetchPosition, Duration>,
    ) -> Option<NextFetch> {
        let mut next = NextFetch { session_id: self.id, session_epoch: self.epoch, ..NextFetch::default() };
        self.stale.retain(|id| {
            let due = self.assigned.get_mut(id).filter(|retry| retry.at <= now);
            let Some(position) = due.and_then(|retry| position(id).map_err(|wait| retry.at = now.plus(wait)).ok())
            else {
                next.forgotten.extend(self.sent.remove(id).map(|_| *id));
                return self.assigned.contains_key(id);
            };
            if self.sent.insert(*id, position) != Some(position) {
                next.updated.push((*id, position));
            }
            false
        });
        if self.sent.is_empty() {
            self.request_failed();
            return None;
        }
        if self.epoch == 0 {
            next.forgotten.clear();
            next.updated = self.sent.iter().map(|(id, position)| (*id, *position)).collect();
            next.updated.sort_unstable_by_key(|(id, _)| *id);
            // A leader without a free session slot serves partitions in the request's order.
            next.updated.rotate_left(self.full_requests % self.sent.len());
            self.full_requests += 1;
        }
        Some(next)
    }

    /// When the first of the partitions that were left out is due again.
    pub fn next_retry(&self) -> Option<Instant> {
        self.stale.iter().filter_map(|id| self.assigned.get(id)).map(|retry| retry.at).min()
    }

    /// The request was answered in this session; 0 where the leader keeps none.
    pub fn request_succeeded(&mut self, session_id: i32) {
        self.id = session_id;
        self.epoch = if session_id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    /// The leader's session is lost or in an unknown state: the next request is a full one.
    pub fn request_failed(&mut self) {
        self.epoch = 0;
    }
}
