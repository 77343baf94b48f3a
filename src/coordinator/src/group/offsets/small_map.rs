//! A sorted map without spare capacity while it is small. A `BTreeMap` allocates eleven entries for its first one, and
//! many topics have a single partition.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::iter::{Chain, Flatten, Map};
use std::ops::Bound::{Included, Unbounded};
use std::{mem, option, slice};

/// Bounds the entries that an insertion or a removal copies.
const SLICE_ENTRIES_MAX: usize = 32;

/// The methods behave like those of `BTreeMap`.
pub enum SmallMap<K, V> {
    Slice(Box<[(K, V)]>),
    #[expect(clippy::box_collection, reason = "the enum then takes two words")]
    Tree(Box<BTreeMap<K, V>>),
}

type SliceIter<'a, K, V> = Map<slice::Iter<'a, (K, V)>, fn(&'a (K, V)) -> (&'a K, &'a V)>;
type Iter<'a, K, V> = Chain<SliceIter<'a, K, V>, Flatten<option::IntoIter<&'a BTreeMap<K, V>>>>;

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self::Slice(Box::default())
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub fn len(&self) -> usize {
        match self {
            Self::Slice(entries) => entries.len(),
            Self::Tree(tree) => tree.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Slice(entries) => Some(&entries[search(entries, key).ok()?].1),
            Self::Tree(tree) => tree.get(key),
        }
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Self::Slice(entries) => search(entries, key).ok().map(|at| &mut entries[at].1),
            Self::Tree(tree) => tree.get_mut(key),
        }
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let entries = match self {
            Self::Slice(entries) => entries,
            Self::Tree(tree) => return tree.insert(key, value),
        };
        let at = match search(entries, &key) {
            Ok(at) => return Some(mem::replace(&mut entries[at].1, value)),
            Err(at) => at,
        };
        let mut entries = mem::take(entries).into_vec();
        entries.reserve_exact(1);
        entries.insert(at, (key, value));
        *self = match entries.len() {
            ..=SLICE_ENTRIES_MAX => Self::Slice(entries.into()),
            _ => Self::Tree(Box::new(entries.into_iter().collect())),
        };
        None
    }

    /// Changes the value of `key`, which starts as the default.
    pub fn update<R>(&mut self, key: &K, change: impl FnOnce(&mut V) -> R) -> R
    where
        K: Clone,
        V: Default,
    {
        if let Some(value) = self.get_mut(key) {
            return change(value);
        }
        let mut value = V::default();
        let result = change(&mut value);
        self.insert(key.clone(), value);
        result
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Slice(entries) => {
                let at = search(entries, key).ok()?;
                let mut left = mem::take(entries).into_vec();
                let (_, value) = left.remove(at);
                *entries = left.into();
                Some(value)
            }
            Self::Tree(tree) => {
                let value = tree.remove(key);
                if tree.len() <= SLICE_ENTRIES_MAX {
                    *self = Self::Slice(mem::take(&mut **tree).into_iter().collect());
                }
                value
            }
        }
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        let (entries, tree) = match self {
            Self::Slice(entries) => (entries.iter(), None),
            Self::Tree(tree) => (slice::Iter::default(), Some(&**tree)),
        };
        let entries: SliceIter<'_, K, V> = entries.map(|(key, value)| (key, value));
        entries.chain(tree.into_iter().flatten())
    }

    /// The entries from `first` on; all for `None`.
    pub fn iter_from<'a>(&'a self, first: Option<&K>) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let (entries, tree) = match self {
            Self::Slice(entries) => (&entries[entries.partition_point(|(key, _)| Some(key) < first)..], None),
            Self::Tree(tree) => (&[][..], Some(tree.range((first.map_or(Unbounded, Included), Unbounded)))),
        };
        entries.iter().map(|(key, value)| (key, value)).chain(tree.into_iter().flatten())
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<'a, K: Ord, V> IntoIterator for &'a SmallMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    impl<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized> std::ops::Index<&Q> for SmallMap<K, V> {
        type Output = V;

        fn index(&self, key: &Q) -> &V {
            self.get(key).unwrap()
        }
    }

    #[test]
    fn it_agrees_with_a_btree_map_in_both_forms() {
        let (mut map, mut model, mut rng) = (SmallMap::default(), BTreeMap::new(), StdRng::seed_from_u64(1));
        for value in 0..2_000 {
            let key = rng.random_range(0..2 * SLICE_ENTRIES_MAX);
            assert_eq!(map.get(&key), model.get(&key));
            assert_eq!(map.get_mut(&key), model.get_mut(&key));
            match rng.random_bool(0.5) {
                true => assert_eq!(map.insert(key, value), model.insert(key, value)),
                false => assert_eq!(map.remove(&key), model.remove(&key)),
            }
            assert!(map.iter().eq(&model));
            assert!(map.iter_from(Some(&key)).eq(model.range(key..)));
            assert_eq!(matches!(map, SmallMap::Tree(_)), model.len() > SLICE_ENTRIES_MAX);
        }
    }
}
