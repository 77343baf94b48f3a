//! Estimates of the heap memory of collections, in bytes, for the [state budget](super::state_budget).

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

/// Entries in a node of a `BTreeMap`.
const NODE_ENTRIES: usize = 11;

/// One allocation of `len` bytes, with the allocator's header and the counts of an `Arc`.
pub const fn block(len: usize) -> usize {
    (len + 24).next_multiple_of(16)
}

/// An `Arc<str>`, a `String` or the like.
pub const fn text(text: &str) -> usize {
    block(text.len())
}

/// A `BTreeMap` or `BTreeSet` of `len` entries of `entry` bytes. Insertion in order leaves nodes about half full.
pub const fn tree(len: usize, entry: usize) -> usize {
    match len {
        0 => 0,
        1..=NODE_ENTRIES => block(NODE_ENTRIES * entry),
        _ => len * (entry * 7 / 4 + 6),
    }
}

/// One entry of `entry` bytes in a `HashMap`, which is between 7/16 and 7/8 full.
pub const fn slot(entry: usize) -> usize {
    (entry + 1) * 7 / 4
}

/// Frees the table of a map that has lost most of its entries. Amortized over the removals, the cost is constant.
pub fn shrink<K: Eq + Hash, V, S: BuildHasher>(map: &mut HashMap<K, V, S>) {
    if map.capacity() > 16 && map.len() < map.capacity() / 4 {
        map.shrink_to(map.len() * 2);
    }
}
