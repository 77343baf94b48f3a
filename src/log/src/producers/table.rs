//! The entries of a log's producers, by producer id.

use std::collections::BTreeMap;

/// Many logs have one producer. It needs no tree node, which would double its memory and add a cache miss to each append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProducerTable<T> {
    /// The entry with the lowest id. `None` only if there is no other.
    first: Option<(i64, Box<T>)>,
    /// A tree, because clients choose the ids: a hash that resists them costs more than searching a few nodes.
    others: BTreeMap<i64, Box<T>>,
}

impl<T> Default for ProducerTable<T> {
    fn default() -> Self {
        Self { first: None, others: BTreeMap::new() }
    }
}

impl<T> ProducerTable<T> {
    #[inline]
    pub fn get(&self, id: i64) -> Option<&T> {
        match &self.first {
            Some((first, entry)) if *first == id => Some(entry),
            _ => self.others.get(&id).map(Box::as_ref),
        }
    }

    #[inline]
    pub fn get_mut(&mut self, id: i64) -> Option<&mut T> {
        match &mut self.first {
            Some((first, entry)) if *first == id => Some(entry),
            _ => self.others.get_mut(&id).map(Box::as_mut),
        }
    }

    pub fn get_or_insert_with(&mut self, id: i64, mut new: impl FnMut() -> T) -> &mut T {
        self.others.extend(self.first.take_if(|(first, _)| id < *first));
        match self.first.get_or_insert_with(|| (id, Box::new(new()))) {
            (first, entry) if *first == id => entry,
            _ => self.others.entry(id).or_insert_with(|| Box::new(new())),
        }
    }

    pub fn remove(&mut self, id: i64) {
        self.first.take_if(|(first, _)| *first == id);
        self.others.remove(&id);
        self.refill_first();
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&mut T) -> bool) {
        self.first.take_if(|(_, entry)| !keeps(entry));
        self.others.retain(|_, entry| keeps(entry));
        self.refill_first();
    }

    fn refill_first(&mut self) {
        if self.first.is_none() {
            self.first = self.others.pop_first();
        }
        if self.others.is_empty() {
            // A tree keeps its root after its last entry is removed.
            self.others.clear();
        }
    }

    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    /// In the order of the ids.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &T)> {
        self.first.iter().map(|(id, entry)| (id, entry)).chain(&self.others).map(|(id, entry)| (*id, &**entry))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.first.iter_mut().map(|(_, entry)| entry).chain(self.others.values_mut()).map(Box::as_mut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    #[test]
    fn it_behaves_like_a_tree_and_keeps_one_entry_outside_it() {
        let seed = corelog_base::test_support::seed();
        let mut random = StdRng::seed_from_u64(seed);
        let (mut table, mut model) = (ProducerTable::<u32>::default(), BTreeMap::new());
        for step in 0..10_000 {
            let id = random.random_range(-2..4);
            match random.random_range(0..8) {
                0..4 => assert_eq!(table.get_or_insert_with(id, || step), model.entry(id).or_insert(step)),
                4..6 => {
                    table.remove(id);
                    model.remove(&id);
                }
                6 => {
                    table.retain(|value| *value % 2 == 0);
                    model.retain(|_, value| *value % 2 == 0);
                }
                _ => table.values_mut().chain(model.values_mut()).for_each(|value| *value += 1),
            }
            assert_eq!(table.get(id), model.get(&id));
            assert_eq!(table.get_mut(id), model.get_mut(&id));
            assert!(table.iter().eq(model.iter().map(|(id, value)| (*id, value))));
            assert_eq!((table.len(), table.others.len()), (model.len(), model.len().saturating_sub(1)));
        }
    }
}
