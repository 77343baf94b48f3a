//! A hash trie whose copies share their nodes: a clone is one reference count, and a change copies one path.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use twox_hash::XxHash3_64;

const BITS_PER_LEVEL: u32 = 5;
const FANOUT: usize = 1 << BITS_PER_LEVEL;
/// A leaf with more entries is split, as long as the hash has bits left.
const LEAF_ENTRIES_MAX: usize = 8;

/// The hash is not keyed: only administrators choose what is inserted.
#[derive(Clone, Debug, Default)]
pub enum SharedMap<K, V> {
    #[default]
    Empty,
    Leaf(Arc<[(u64, K, V)]>),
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
        if self.is_empty() {
            return None;
        }
        let (hash, mut node, mut shift) = (hash_of(key), self, 0);
        while let Self::Branch(children) = node {
            node = &children[slot(hash, shift)];
            shift += BITS_PER_LEVEL;
        }
        node.entries().iter().find(|entry| entry.0 == hash && entry.1.borrow() == key).map(|entry| &entry.2)
    }

    /// Replaces the value of `key` with what `change` makes of it; `None` is no value.
    pub fn update(&mut self, key: K, change: impl FnOnce(Option<V>) -> Option<V>) {
        self.update_at(hash_of(&key), 0, key, change);
    }

    fn update_at(&mut self, hash: u64, shift: u32, key: K, change: impl FnOnce(Option<V>) -> Option<V>) {
        if let Self::Branch(children) = self {
            Arc::make_mut(children)[slot(hash, shift)].update_at(hash, shift + BITS_PER_LEVEL, key, change);
            if children.iter().all(Self::is_empty) {
                *self = Self::Empty;
            }
            return;
        }
        // The old leaf is dropped first, so that a map nested in the value is changed in place unless it is shared.
        let mut entries = std::mem::take(self).entries().to_vec();
        let old = entries.iter().position(|entry| entry.0 == hash && entry.1 == key);
        let old = old.map(|at| entries.swap_remove(at).2);
        entries.extend(change(old).map(|value| (hash, key, value)));
        *self = Self::of_entries(entries, shift);
    }

    fn of_entries(entries: Vec<(u64, K, V)>, shift: u32) -> Self {
        if entries.is_empty() {
            return Self::Empty;
        }
        if entries.len() <= LEAF_ENTRIES_MAX || shift >= u64::BITS {
            return Self::Leaf(entries.into());
        }
        let mut children: [Vec<_>; FANOUT] = Default::default();
        entries.into_iter().for_each(|entry| children[slot(entry.0, shift)].push(entry));
        Self::Branch(Arc::new(children.map(|entries| Self::of_entries(entries, shift + BITS_PER_LEVEL))))
    }

    fn entries(&self) -> &[(u64, K, V)] {
        match self {
            Self::Leaf(entries) => entries,
            Self::Empty | Self::Branch(_) => &[],
        }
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
        nodes.flat_map(Self::entries).map(|(_, key, value)| (key, value))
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
struct ChainedHasher(u64);

impl Hasher for ChainedHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = self.0.rotate_left(23) ^ XxHash3_64::oneshot(bytes);
    }

    fn write_u8(&mut self, byte: u8) {
        self.0 = self.0.rotate_left(8) ^ u64::from(byte);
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
        (0..50).for_each(|key| map.update(Colliding(key), |_| Some(key)));
        assert!((0..50).all(|key| map.get(&Colliding(key)) == Some(&key)));
    }
}
