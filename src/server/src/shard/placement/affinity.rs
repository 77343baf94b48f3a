//! Decides on which core a connection is served. Pure.
//!
//! A connection follows its partitions, which saves a hop per request. Receiving and sending are most of a request's work,
//! so it does not go to a busy core, and a crowded core sends it back to the core that accepted it.

use super::planner::OVERLOADED;
use crate::shard::ShardIndex;
use corelog_base::Instant;
use std::time::Duration;

/// A connection's core is reconsidered after so many requests.
pub const REQUESTS_PER_DECISION: u32 = 64;
/// A core above this load, as a part of one CPU, takes connections only from busier cores.
const TAKES_UP_TO: f64 = 0.5;
/// From this load on a core also sends back connections that use only its own partitions.
const CROWDED_FROM: f64 = 0.85;
/// A connection that uses several cores goes back if that core has so much less load.
const IMBALANCE_MIN: f64 = 0.2;
/// The least time between two moves. It doubles while moves follow each other closely.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A connection that stayed for so many pauses starts again with the shortest.
const PAUSES_TO_SETTLE: u32 = 4;

/// The cores that own the partitions of a connection's latest requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreUsage {
    /// Uses of the connection's own core.
    local: u32,
    /// The other core with the majority of the remaining uses, or else any of them (Boyer-Moore).
    remote: Option<ShardIndex>,
    /// By how many uses that core leads.
    lead: u32,
}

impl CoreUsage {
    /// Counts a use of `owner` by a connection on core `here`.
    pub fn add(&mut self, owner: ShardIndex, here: ShardIndex) {
        if owner == here {
            self.local = self.local.saturating_add(1);
        } else if self.lead == 0 || self.remote == Some(owner) {
            (self.remote, self.lead) = (Some(owner), self.lead.saturating_add(1));
        } else {
            self.lead -= 1;
        }
    }
}

/// Where a connection is and has been.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoreAffinity {
    /// The core that accepted it.
    home: ShardIndex,
    here: ShardIndex,
    moved_at: Instant,
    pause: Duration,
}

impl CoreAffinity {
    /// A connection accepted on `home`.
    pub const fn connection(home: ShardIndex) -> Self {
        Self { home, here: home, moved_at: Instant(0), pause: Duration::ZERO }
    }

    /// After a move to `to`.
    pub fn at(self, to: ShardIndex, now: Instant) -> Self {
        let has_settled = now.since(self.moved_at) >= self.pause * PAUSES_TO_SETTLE;
        let pause = if has_settled { PAUSE_MIN } else { (self.pause * 2).min(PAUSE_MAX) };
        Self { here: to, moved_at: now, pause, ..self }
    }

    /// The core to move to, if any. `load` is `None` for a core whose load is unknown.
    pub fn next(self, usage: CoreUsage, now: Instant, load: impl Fn(ShardIndex) -> Option<f64>) -> Option<ShardIndex> {
        if now.since(self.moved_at) < self.pause || (usage.remote.is_none() && self.home == self.here) {
            return None;
        }
        let here = load(self.here)?;
        if let Some(owner) = usage.remote.filter(|_| usage.local == 0 || usage.lead / 2 > usage.local)
            && load(owner)? <= here.max(TAKES_UP_TO)
        {
            return Some(owner);
        }
        let home = load(self.home).filter(|_| self.home != self.here)?;
        let goes_back = match usage.remote {
            Some(_) => here > OVERLOADED && home + IMBALANCE_MIN < here,
            None => here >= CROWDED_FROM && home <= TAKES_UP_TO,
        };
        goes_back.then_some(self.home)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ShardIndex = ShardIndex(0);
    const B: ShardIndex = ShardIndex(1);
    const START: Instant = Instant(1 << 40);
    const LATER: Instant = Instant(1 << 41);

    fn loads(a: f64, others: f64) -> impl Fn(ShardIndex) -> Option<f64> {
        move |core| Some(if core == A { a } else { others })
    }

    fn usage(here: ShardIndex, owners: &[usize]) -> CoreUsage {
        let mut usage = CoreUsage::default();
        owners.repeat(16).into_iter().for_each(|owner| usage.add(ShardIndex(owner), here));
        usage
    }

    #[test]
    fn a_connection_follows_its_partitions_to_a_core_that_has_time() {
        let next = |owners, a, others| CoreAffinity::connection(A).next(usage(A, owners), START, loads(a, others));
        assert_eq!(next(&[1], 0.1, 0.1), Some(B));
        assert_eq!(next(&[1], 0.1, 0.6), None, "no time there");
        assert_eq!(next(&[1], 0.7, 0.6), Some(B), "less time here");
        assert_eq!(next(&[0], 0.1, 0.1), None);
        assert_eq!(next(&[1, 1, 1, 0], 0.1, 0.1), Some(B), "most are there");
        assert_eq!(next(&[0, 1, 2, 3], 0.1, 0.1), None, "as many are here");
        assert!(next(&[1, 2, 3], 0.1, 0.1).is_some(), "none is here");
        assert_eq!(CoreAffinity::connection(A).next(usage(A, &[1]), START, |_| None), None);
    }

    #[test]
    fn frequent_moves_lengthen_the_pause_until_the_connection_has_stayed() {
        let moved = CoreAffinity::connection(A).at(B, START);
        let next = |affinity: CoreAffinity, now| affinity.next(usage(B, &[0]), now, loads(0.0, 0.0));
        assert_eq!((next(moved, START.plus_ms(49)), next(moved, START.plus_ms(50))), (None, Some(A)));
        let often = (0..100).fold(moved, |affinity, _| affinity.at(B, START));
        assert_eq!((next(often, START.plus_ms(9_999)), next(often, START.plus(PAUSE_MAX))), (None, Some(A)));
        assert_eq!(next(often.at(B, LATER), LATER.plus(PAUSE_MIN)), Some(A));
    }

    #[test]
    fn a_crowded_core_sends_connections_back() {
        let moved = CoreAffinity::connection(A).at(B, START);
        let next = |owners, home, here| moved.next(usage(B, owners), LATER, loads(home, here));
        assert_eq!(next(&[1], 0.2, 0.9), Some(A));
        assert_eq!(next(&[1], 0.2, 0.8), None, "not crowded");
        assert_eq!(next(&[1], 0.7, 0.9), None, "a hop would cost more than it gains");
        assert_eq!(next(&[0, 1], 0.4, 0.7), Some(A), "it hops anyway");
        assert_eq!(next(&[0, 1], 0.8, 0.9), None);
    }
}
