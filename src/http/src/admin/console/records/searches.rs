//! The searches that can be continued (pure).

use corelog_base::Instant;
use corelog_security::Principal;
use std::collections::VecDeque;
use std::time::Duration;

const SEARCHES_MAX: usize = 64;
const SEARCHES_PER_USER_MAX: usize = 16;
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);

/// The least recently used comes first, and gives way to a new one.
pub struct Searches<T>(VecDeque<Entry<T>>);

struct Entry<T> {
    id: u64,
    owner: Principal,
    used: Instant,
    search: T,
}

impl<T> Default for Searches<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Searches<T> {
    /// A search is out of the table while a request works on it.
    pub fn take(&mut self, id: u64, owner: &Principal) -> Option<T> {
        let at = self.0.iter().position(|it| it.id == id && it.owner == *owner)?;
        self.0.remove(at).map(|entry| entry.search)
    }

    pub fn put(&mut self, id: u64, owner: Principal, search: T, now: Instant) {
        let own: Vec<_> = (0..self.0.len()).filter(|at| self.0[*at].owner == owner).collect();
        if own.len() >= SEARCHES_PER_USER_MAX {
            self.0.remove(own[0]);
        } else if self.0.len() >= SEARCHES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Entry { id, owner, used: now, search });
    }

    pub fn expire(&mut self, now: Instant) {
        self.0.retain(|entry| now.since(entry.used) < IDLE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_belong_to_their_user_and_are_bounded_in_number_and_time() {
        let (mut searches, alice, start) = (Searches::default(), Principal::user("alice"), Instant(0));
        searches.put(100, Principal::user("bob"), (), start);
        (0..20).for_each(|id| searches.put(id, alice.clone(), (), start));
        assert_eq!([3, 4, 4, 100].map(|id| searches.take(id, &alice).is_some()), [false, true, false, false]);
        assert!(searches.take(100, &Principal::user("bob")).is_some());
        (0..100).for_each(|id| searches.put(id, Principal::user(&id.to_string()), (), start.plus_ms(id as i64)));
        assert_eq!(searches.0.len(), SEARCHES_MAX);
        searches.expire(start.plus(IDLE_MAX).plus_ms(89));
        assert_eq!(searches.0.len(), 10);
    }
}
