//! A hash trie whose copies share their nodes: a clone is one reference count, and a change copies one path.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;
use twox_hash::XxHash3_64;

const BITS_PER_LEVEL: u32 = 5;
const FANOUT: usize = 1 << BITS_PER_LEVEL;
/// A leaf with more entries is split, as long as the hash has bits left. Large leaves keep the branches few enough
/// to stay in the processor's cache.
const LEAF_ENTRIES_MAX: usize = 256;
/// The bits of a hash that choose branches. A leaf's table uses the lowest and the highest ones.
const BRANCH_BITS: std::ops::Range<u32> = 16..56;

type Table<K, V> = HashMap<K, V, BuildHasherDefault<ChainedHasher>>;

/// The hash is not keyed: only administrators choose what is inserted.
#[derive(Clone, Debug, Default)]
pub enum SharedMap<K, V> {
    #[default]
    Empty,
    Leaf(Arc<Table<K, V>>),
    Branch(Arc<[SharedMap<K, V>; FANOUT]>),
}

impl<K: Clone + Eq + Hash, V: Clone> SharedMap<K, V> {
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (mut node, mut hash, mut shift) = (self, None, BRANCH_BITS.start);
        loop {
            match node {
                Self::Empty => return None,
                Self::Leaf(table) => return table.get(key),
                Self::Branch(children) => node = &children[slot(*hash.get_or_insert_with(|| hash_of(key)), shift)],
            }
            shift += BITS_PER_LEVEL;
        }
    }

    /// Replaces the value of `key` with what `change` makes of it; `None` is no value.
    pub fn update(&mut self, key: K, change: impl FnOnce(Option<V>) -> Option<V>) {
        self.update_at(hash_of(&key), BRANCH_BITS.start, key, change);
    }

    fn update_at(&mut self, hash: u64, shift: u32, key: K, change: impl FnOnce(Option<V>) -> Option<V>) {
        if let Self::Branch(children) = self {
            Arc::make_mut(children)[slot(hash, shift)].update_at(hash, shift + BITS_PER_LEVEL, key, change);
            if children.iter().all(Self::is_empty) {
                *self = Self::Empty;
            }
            return;
        }
        let mut table = match std::mem::take(self) {
            Self::Leaf(table) => Arc::unwrap_or_clone(table),
            Self::Empty | Self::Branch(_) => Table::default(),
        };
        if let Some(value) = change(table.remove(&key)) {
            table.insert(key, value);
        }
        *self = Self::of_table(table, shift);
    }

    fn of_table(table: Table<K, V>, shift: u32) -> Self {
        if table.is_empty() {
            return Self::Empty;
        }
        if table.len() <= LEAF_ENTRIES_MAX || shift >= BRANCH_BITS.end {
            return Self::Leaf(Arc::new(table));
        }
        let mut children: [Table<K, V>; FANOUT] = Default::default();
        for (key, value) in table {
            children[slot(hash_of(&key), shift)].insert(key, value);
        }
        Self::Branch(Arc::new(children.map(|table| Self::of_table(table, shift + BITS_PER_LEVEL))))
    }

    /// All entries, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let mut pending = vec![self];
        let nodes = std::iter::from_fn(move || {
            let node = pending.pop()?;
            if let Self::Branch(children) = node {
                pending.extend(children.iter());
            }
            Some(node)
        });
        nodes.filter_map(|node| if let Self::Leaf(table) = node { Some(&**table) } else { None }).flatten()
    }
}

fn slot(hash: u64, shift: u32) -> usize {
    (hash >> shift) as usize % FANOUT
}

fn hash_of<Q: Hash + ?Sized>(key: &Q) -> u64 {
    let mut hasher = ChainedHasher(0);
    key.hash(&mut hasher);
    hasher.finish()
}

/// XXH3 of each piece; XXH3's own streaming hasher allocates.
#[derive(Default)]
pub struct ChainedHasher(u64);

impl Hasher for ChainedHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = self.0.rotate_left(23) ^ XxHash3_64::oneshot(bytes);
    }

    fn write_usize(&mut self, length: usize) {
        self.0 = self.0.rotate_left(8) ^ length as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;

    #[test]
    fn a_change_copies_one_leaf_and_leaves_older_copies_as_they_were() {
        let value = Rc::new(());
        let mut map = SharedMap::default();
        (0..20_000).for_each(|key| map.update(key, |_| Some(value.clone())));
        let (before, references) = (map.clone(), Rc::strong_count(&value));
        map.update(20_000, |_| Some(value.clone()));
        assert!(Rc::strong_count(&value) - references <= LEAF_ENTRIES_MAX + 1);
        assert!(map.get(&20_000).is_some() && before.get(&20_000).is_none());
        (0..=20_000).for_each(|key| map.update(key, |_| None));
        assert!(map.is_empty());
        assert!((0..20_000).all(|key| before.get(&key).is_some()));
        assert_eq!(before.iter().count(), 20_000);
    }

    #[test]
    fn keys_with_equal_hashes_stay_apart() {
        #[derive(Clone, PartialEq, Eq)]
        struct Colliding(u32);
        impl Hash for Colliding {
            fn hash<H: Hasher>(&self, _: &mut H) {}
        }
        let mut map = SharedMap::default();
        (0..300).for_each(|key| map.update(Colliding(key), |_| Some(key)));
        assert!((0..300).all(|key| map.get(&Colliding(key)) == Some(&key)));
    }
}
