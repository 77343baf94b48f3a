//! The searches that can be continued (pure).

use corelog_base::Instant;
use corelog_base::state_budget::{Budget, Charge};
use corelog_security::Principal;
use std::collections::VecDeque;
use std::time::Duration;

const SEARCHES_MAX: usize = 64;
const SEARCHES_PER_USER_MAX: usize = 16;
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);

/// The least recently used comes first, and gives way to a new one.
pub struct Searches<T> {
    entries: VecDeque<Entry<T>>,
    memory: Budget,
}

struct Entry<T> {
    id: u64,
    owner: Principal,
    used: Instant,
    search: T,
}

impl<T> Searches<T> {
    /// They leave half of the console's `share` to batches and responses.
    pub fn new(share: &Budget) -> Self {
        Self { entries: VecDeque::new(), memory: share.part("searches", share.limit() / 2) }
    }

    /// The memory for a new search, which holds the charge. Others end to make room, first those of the same user.
    pub fn reserve(&mut self, owner: &Principal, bytes: usize) -> Option<Charge> {
        while bytes <= self.memory.limit() && !self.memory.has_room(bytes) && !self.entries.is_empty() {
            self.entries.remove(self.entries.iter().position(|it| it.owner == *owner).unwrap_or(0));
        }
        self.memory.try_charge(bytes)
    }

    /// A search is out of the table while a request works on it.
    pub fn take(&mut self, id: u64, owner: &Principal) -> Option<T> {
        let at = self.entries.iter().position(|it| it.id == id && it.owner == *owner)?;
        self.entries.remove(at).map(|entry| entry.search)
    }

    pub fn put(&mut self, id: u64, owner: Principal, search: T, now: Instant) {
        let own: Vec<_> = (0..self.entries.len()).filter(|at| self.entries[*at].owner == owner).collect();
        if own.len() >= SEARCHES_PER_USER_MAX {
            self.entries.remove(own[0]);
        } else if self.entries.len() >= SEARCHES_MAX {
            self.entries.pop_front();
        }
        self.entries.push_back(Entry { id, owner, used: now, search });
    }

    pub fn expire(&mut self, now: Instant) {
        self.entries.retain(|entry| now.since(entry.used) < IDLE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_are_charged_and_the_users_oldest_makes_room() {
        let share = Budget::default().part("console", 600);
        let mut searches = Searches::new(&share);
        for (id, user) in (0..).zip(["bob", "alice", "alice", "alice"].map(Principal::user)) {
            let charge = searches.reserve(&user, 100).unwrap();
            searches.put(id, user, charge, Instant(0));
        }
        assert!(searches.reserve(&Principal::user("bob"), 301).is_none());
        assert_eq!((Vec::from_iter(searches.entries.iter().map(|it| it.id)), share.used()), (vec![0, 2, 3], 300));
        searches.expire(Instant(0).plus(IDLE_MAX));
        assert_eq!(share.used(), 0);
    }

    #[test]
    fn searches_belong_to_their_user_and_are_bounded_in_number_and_time() {
        let (mut searches, alice, start) = (Searches::new(&Budget::default()), Principal::user("alice"), Instant(0));
        searches.put(100, Principal::user("bob"), (), start);
        (0..20).for_each(|id| searches.put(id, alice.clone(), (), start));
        assert_eq!([3, 4, 4, 100].map(|id| searches.take(id, &alice).is_some()), [false, true, false, false]);
        assert!(searches.take(100, &Principal::user("bob")).is_some());
        (0..100).for_each(|id| searches.put(id, Principal::user(&id.to_string()), (), start.plus_ms(id as i64)));
        assert_eq!(searches.entries.len(), SEARCHES_MAX);
        searches.expire(start.plus(IDLE_MAX).plus_ms(89));
        assert_eq!(searches.entries.len(), 10);
    }
}
