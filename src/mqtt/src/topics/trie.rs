//! Finds the filters that match a name, in time that does not grow with the others.

use std::collections::HashMap;
use std::str::Split;

/// Values under topic filters. Its depth is bounded by the levels of a filter.
pub struct Trie<T> {
    children: HashMap<Box<str>, Box<Self>>,
    values: Vec<T>,
}

impl<T> Default for Trie<T> {
    fn default() -> Self {
        Self { children: HashMap::new(), values: Vec::new() }
    }
}

impl<T> Trie<T> {
    /// Returns the value's slot among those of its filter.
    pub fn insert(&mut self, filter: &str, value: T) -> usize {
        let node = filter.split('/').fold(self, |node, level| node.children.entry(level.into()).or_default());
        if node.values.is_empty() {
            // Most filters belong to one device.
            node.values.reserve_exact(1);
        }
        node.values.push(value);
        node.values.len() - 1
    }

    /// Removes the value in `slot`. `moved` gets the value that has this slot from now on.
    pub fn remove(&mut self, filter: &str, slot: usize, moved: &dyn Fn(&T)) {
        self.remove_below(filter.split('/'), slot, moved);
    }

    fn remove_below(&mut self, mut levels: Split<'_, char>, slot: usize, moved: &dyn Fn(&T)) {
        let Some(level) = levels.next() else {
            self.values.swap_remove(slot);
            return self.values.get(slot).into_iter().for_each(moved);
        };
        let Some(child) = self.children.get_mut(level) else { return };
        child.remove_below(levels, slot, moved);
        if child.is_empty() {
            self.children.remove(level);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.children.is_empty()
    }

    /// Visits the values of all filters that match `name`.
    pub fn for_each_match(&self, name: &str, visit: &mut dyn FnMut(&T)) {
        self.for_each_filter(name, &mut |values| values.iter().for_each(&mut *visit));
    }

    /// The same, with all values of a filter at once.
    pub fn for_each_filter(&self, name: &str, visit: &mut dyn FnMut(&[T])) {
        self.match_below(name.split('/'), !name.starts_with('$'), visit);
    }

    fn match_below(&self, mut levels: Split<'_, char>, allows_wildcard: bool, visit: &mut dyn FnMut(&[T])) {
        if allows_wildcard && let Some(rest) = self.children.get("#") {
            visit(&rest.values);
        }
        let Some(level) = levels.next() else { return visit(&self.values) };
        if allows_wildcard && let Some(any) = self.children.get("+") {
            any.match_below(levels.clone(), true, visit);
        }
        if let Some(same) = self.children.get(level) {
            same.match_below(levels, true, visit);
        }
    }
}
