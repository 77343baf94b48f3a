//! The memory for sessions, which all cores charge.

use corelog_base::state_budget::Budget;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};

/// What a subscription takes, and each level of its filter in the trie.
const SUBSCRIPTION_BYTES: usize = 200;
const LEVEL_BYTES: usize = 220;
/// An eighth of the memory, and of each user's share, is reserved for sessions that are not persistent.
const RESERVE_PARTS: usize = 8;
const COUNTERS_PER_ROW: usize = 4096;

/// The memory for sessions, of which one user may take only a share. `None` for a user charges only the total.
pub struct SessionUsage {
    pub total: Budget,
    /// A user has one counter in each of two rows, and the lower one counts (a count-min sketch). That needs no lock,
    /// and no memory for each user. Empty if there are no shares.
    counters: Box<[AtomicUsize]>,
    seed: u64,
    share: usize,
}

/// Bytes of a [`SessionUsage`], which are given back on drop.
pub struct Reservation<'a>(&'a SessionUsage, Option<&'a str>, usize);

/// What a subscription is charged.
pub fn subscription_bytes(filter: &str) -> usize {
    SUBSCRIPTION_BYTES + 2 * filter.len() + LEVEL_BYTES * filter.split('/').count()
}

impl SessionUsage {
    pub fn new(total: Budget, share_percent: u8, seed: u64) -> Self {
        let count = if share_percent < 100 { 2 * COUNTERS_PER_ROW } else { 0 };
        let counters = (0..count).map(|_| AtomicUsize::new(0)).collect();
        Self { share: total.limit() / 100 * usize::from(share_percent), total, counters, seed }
    }

    pub fn has_room(&self, user: Option<&str>, bytes: usize) -> bool {
        self.total.has_room(bytes) && self.is_within_share(user, bytes)
    }

    /// The same for a new persistent session.
    pub fn has_room_beside_reserve(&self, user: Option<&str>, bytes: usize) -> bool {
        self.total.has_room(bytes + self.total.limit() / RESERVE_PARTS)
            && self.is_within_share(user, bytes + self.share / RESERVE_PARTS)
    }

    /// Counts `bytes` for a while, whatever the limit.
    pub fn reserve<'a>(&'a self, user: Option<&'a str>, bytes: usize) -> Reservation<'a> {
        self.replace(user, 0, bytes);
        Reservation(self, user, bytes)
    }

    /// Something of `old` bytes now has `new` bytes, whatever the limit.
    pub fn replace(&self, user: Option<&str>, old: usize, new: usize) {
        self.total.replace(old, new);
        self.replace_in_share(user, old, new);
    }

    /// The same without a change of the total.
    pub fn replace_in_share(&self, user: Option<&str>, old: usize, new: usize) {
        for counter in self.counters_of(user).into_iter().flatten() {
            // Wraps around to a subtraction where it shrinks.
            counter.fetch_add(new.wrapping_sub(old), Ordering::Relaxed);
        }
    }

    fn is_within_share(&self, user: Option<&str>, bytes: usize) -> bool {
        let fits = |counter: &&AtomicUsize| counter.load(Ordering::Relaxed).saturating_add(bytes) <= self.share;
        self.counters_of(user).is_none_or(|counters| counters.iter().any(fits))
    }

    fn counters_of(&self, user: Option<&str>) -> Option<[&AtomicUsize; 2]> {
        let mut hasher = DefaultHasher::new();
        (self.seed, user.filter(|_| !self.counters.is_empty())?).hash(&mut hasher);
        let column = |row: usize| (hasher.finish() >> (32 * row)) as usize % COUNTERS_PER_ROW;
        Some([0, 1].map(|row| &self.counters[row * COUNTERS_PER_ROW + column(row)]))
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.0.replace(self.1, self.2, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_that_has_its_share_leaves_the_rest_to_others() {
        let total = || Budget::default().part("sessions", 1600);
        let (usage, alice, bob) = (SessionUsage::new(total(), 50, 7), Some("alice"), Some("bob"));
        let reservation = usage.reserve(alice, 700);
        assert!(usage.has_room(alice, 100) && !usage.has_room(alice, 101));
        assert!(!usage.has_room_beside_reserve(alice, 1) && usage.has_room_beside_reserve(bob, 700));
        assert!(usage.has_room(None, 900) && !usage.has_room(None, 901));
        drop(reservation);
        assert!(usage.has_room(alice, 800));
        assert!(SessionUsage::new(total(), 100, 7).has_room(alice, 1600));
    }
}
