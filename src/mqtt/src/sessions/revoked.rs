//! The holders that were revoked. Pure.
//!
//! Their writes to the sessions' partition are not fenced. One that arrives after the holder's tombstone would bring an old
//! state back, and the next connection would publish its will again.

use super::record::Holder;
use std::collections::{BTreeMap, VecDeque};

/// About 6 MB. Holders are revoked only when their broker fails.
const HOLDERS_MAX: usize = 100_000;

#[derive(Default)]
pub(super) struct RevokedHolders {
    has_tombstone: BTreeMap<Holder, bool>,
    oldest_first: VecDeque<Holder>,
}

impl RevokedHolders {
    pub fn insert(&mut self, holder: Holder) {
        self.has_tombstone.entry(holder).or_insert_with(|| {
            self.oldest_first.push_back(holder);
            false
        });
        if self.oldest_first.len() > HOLDERS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.has_tombstone.remove(&oldest);
        }
    }

    pub fn note_tombstone(&mut self, holder: Holder) {
        self.has_tombstone.entry(holder).and_modify(|it| *it = true);
    }

    /// Whether further records of the holder are void.
    pub fn is_removed(&self, holder: Holder) -> bool {
        self.has_tombstone.get(&holder) == Some(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(id: usize) -> Holder {
        Holder { process: 1, id: id as u64 }
    }

    #[test]
    fn a_revoked_holders_records_count_until_its_tombstone() {
        let mut revoked = RevokedHolders::default();
        revoked.insert(holder(1));
        assert!(!revoked.is_removed(holder(1)), "a janitor stores its offline session under that key");
        revoked.note_tombstone(holder(1));
        revoked.insert(holder(1));
        assert!(revoked.is_removed(holder(1)));
    }

    #[test]
    fn only_the_oldest_holders_are_forgotten() {
        let mut revoked = RevokedHolders::default();
        (0..=HOLDERS_MAX).for_each(|id| revoked.insert(holder(id)));
        (0..2 * HOLDERS_MAX).for_each(|id| revoked.note_tombstone(holder(id)));
        assert_eq!(revoked.has_tombstone.len(), HOLDERS_MAX);
        assert_eq!([0, 1, HOLDERS_MAX].map(|id| revoked.is_removed(holder(id))), [false, true, true]);
    }
}
