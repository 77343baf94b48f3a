//! A B+ tree whose copies share their nodes: a clone is one reference count, and a change copies one path.

use std::borrow::Borrow;
use std::sync::Arc;

/// A node with more entries is split. Nodes are removed when they are empty, and never merged.
const NODE_ENTRIES_MAX: usize = 32;

/// An ordered map that is cheap to clone, and to compare with an earlier clone.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    /// Never empty.
    Branch(Vec<Child<K, V>>),
}

/// A subtree and a lower bound of its keys.
type Child<K, V> = (K, Arc<Node<K, V>>);

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = &self.root;
        loop {
            match &**node {
                Node::Branch(children) => node = &children[child_index(children, key)].1,
                Node::Leaf(entries) => return Some(&entries[search(entries, key).ok()?].1),
            }
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = &mut self.root;
        loop {
            match Arc::make_mut(node) {
                Node::Branch(children) => {
                    let at = child_index(children, key);
                    node = &mut children[at].1;
                }
                Node::Leaf(entries) => return search(entries, key).ok().map(|at| &mut entries[at].1),
            }
        }
    }

    pub fn insert(&mut self, key: K, value: V) {
        let root = Arc::make_mut(&mut self.root);
        self.len += usize::from(root.insert(key, value));
        if let Some(right) = root.split() {
            let left = (root.lower_bound().clone(), self.root.clone());
            self.root = Arc::new(Node::Branch(vec![left, right]));
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let value = Arc::make_mut(&mut self.root).remove(key)?;
        self.len -= 1;
        if self.len == 0 {
            *self = Self::default();
        }
        Some(value)
    }

    /// All entries, by key.
    pub fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter { branches: Vec::new(), leaf: Default::default() };
        iter.descend(&self.root, None);
        iter
    }

    /// The entries from `start` on.
    pub fn iter_from(&self, start: &K) -> Iter<'_, K, V> {
        let mut iter = Iter { branches: Vec::new(), leaf: Default::default() };
        iter.descend(&self.root, Some(start));
        iter
    }

    /// Every entry that `other` lacks or has with another value, and some neighbours. Skips shared subtrees.
    pub fn unshared(&self, other: &Self) -> Vec<&(K, V)> {
        let mut entries = Vec::new();
        collect_unshared(&self.root, &other.root, &mut entries);
        entries
    }
}

fn collect_unshared<'a, K: Ord, V>(node: &'a Node<K, V>, other: &Node<K, V>, found: &mut Vec<&'a (K, V)>) {
    match node {
        _ if std::ptr::eq(node, other) => {}
        Node::Leaf(entries) => found.extend(entries),
        Node::Branch(children) => {
            for (key, child) in children {
                let counterpart = match other {
                    Node::Branch(others) => &*others[child_index(others, key)].1,
                    Node::Leaf(_) => other,
                };
                collect_unshared(child, counterpart, found);
            }
        }
    }
}

fn search<K: Borrow<Q>, Q: Ord + ?Sized, T>(entries: &[(K, T)], key: &Q) -> Result<usize, usize> {
    entries.binary_search_by(|(present, _)| present.borrow().cmp(key))
}

fn child_index<K: Borrow<Q>, Q: Ord + ?Sized, V>(children: &[Child<K, V>], key: &Q) -> usize {
    search(children, key).unwrap_or_else(|after| after.saturating_sub(1))
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Branch(children) => children.len(),
        }
    }

    fn lower_bound(&self) -> &K {
        match self {
            Self::Leaf(entries) => &entries[0].0,
            Self::Branch(children) => &children[0].0,
        }
    }

    /// True if the key is new.
    fn insert(&mut self, key: K, value: V) -> bool {
        match self {
            Self::Leaf(entries) => {
                let found = search(entries, &key);
                match found {
                    Ok(at) => entries[at].1 = value,
                    Err(at) => entries.insert(at, (key, value)),
                }
                found.is_err()
            }
            Self::Branch(children) => {
                let at = child_index(children, &key);
                let (bound, child) = &mut children[at];
                if key < *bound {
                    *bound = key.clone();
                }
                let child = Arc::make_mut(child);
                let is_new = child.insert(key, value);
                if let Some(right) = child.split() {
                    children.insert(at + 1, right);
                }
                is_new
            }
        }
    }

    /// Takes the upper half out of a node that is too large.
    fn split(&mut self) -> Option<Child<K, V>> {
        fn upper_half<T>(items: &mut Vec<T>) -> Vec<T> {
            let upper = items.split_off(items.len() / 2);
            items.shrink_to_fit();
            upper
        }
        let right = (self.len() > NODE_ENTRIES_MAX).then(|| match self {
            Self::Leaf(entries) => Self::Leaf(upper_half(entries)),
            Self::Branch(children) => Self::Branch(upper_half(children)),
        })?;
        Some((right.lower_bound().clone(), Arc::new(right)))
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => search(entries, key).ok().map(|at| entries.remove(at).1),
            Self::Branch(children) => {
                let at = child_index(children, key);
                let value = Arc::make_mut(&mut children[at].1).remove(key);
                if children[at].1.len() == 0 {
                    children.remove(at);
                }
                value
            }
        }
    }
}

/// Entries by key.
pub struct Iter<'a, K, V> {
    /// The subtrees that are left on each level.
    branches: Vec<std::slice::Iter<'a, Child<K, V>>>,
    leaf: std::slice::Iter<'a, (K, V)>,
}

impl<'a, K: Ord, V> Iter<'a, K, V> {
    fn descend(&mut self, node: &'a Node<K, V>, start: Option<&K>) {
        match node {
            Node::Leaf(entries) => {
                let at = start.map_or(0, |start| entries.partition_point(|(key, _)| key < start));
                self.leaf = entries[at..].iter();
            }
            Node::Branch(children) => {
                let at = start.map_or(0, |start| child_index(children, start));
                self.branches.push(children[at + 1..].iter());
                self.descend(&children[at].1, start);
            }
        }
    }
}

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                return Some((key, value));
            }
            match self.branches.last_mut()?.next() {
                Some((_, child)) => self.descend(child, None),
                None => self.branches.truncate(self.branches.len() - 1),
            }
        }
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone + std::fmt::Debug, V: Clone + std::fmt::Debug> std::fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use std::collections::BTreeMap;

    #[test]
    fn it_agrees_with_a_btree_map_and_clones_stay_unchanged() {
        for seed in 0..4 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut map, mut model) = (SortedMap::default(), BTreeMap::new());
            for round in 0..40 {
                let (old_map, old_model) = (map.clone(), model.clone());
                let first = random.random_range(0..3000);
                for key in (first..first + random.random_range(1..600)).rev() {
                    match round % 4 {
                        0 => assert_eq!(map.remove(&key), model.remove(&key), "seed {seed}"),
                        1 => map.get_mut(&key).into_iter().chain(model.get_mut(&key)).for_each(|value| *value = round),
                        _ => {
                            map.insert(key, round);
                            model.insert(key, round);
                        }
                    }
                }
                assert!(map.iter().eq(&model) && old_map.iter().eq(&old_model), "seed {seed}");
                assert!(map.len() == model.len() && map.iter_from(&first).eq(model.range(first..)), "seed {seed}");
                let differs = |(key, value): &(&i32, &i32)| old_map.get(*key) != Some(*value);
                let unshared = map.unshared(&old_map).into_iter().map(|(key, value)| (key, value));
                assert!(unshared.filter(differs).eq(model.iter().filter(differs)), "seed {seed}");
            }
            assert!(model.keys().all(|key| map.remove(key).is_some()) && map.iter().next().is_none(), "seed {seed}");
        }
    }

    #[test]
    fn a_change_copies_one_leaf() {
        let mut map = SortedMap::default();
        (0..20_000).for_each(|key| map.insert(key * 2, ()));
        let before = map.clone();
        map.insert(777, ());
        assert!(map.unshared(&before).len() <= NODE_ENTRIES_MAX && before.unshared(&map).len() <= NODE_ENTRIES_MAX);
    }
}
