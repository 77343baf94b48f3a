//! Finds the filters that match a name, in time that does not grow with the others.

use std::collections::HashMap;
use std::str::Split;

const LISTED_MAX: usize = 4;

/// Values under topic filters. Its depth is bounded by the levels of a filter.
pub struct Trie<T> {
    /// Both wildcards and the first few other levels. Most nodes have one child, and comparing is faster than hashing.
    listed: Vec<(Box<str>, Self)>,
    hashed: Option<Box<Hashed<T>>>,
    values: Vec<T>,
}

struct Hashed<T>(HashMap<Box<str>, Box<Trie<T>>>);

impl<T> Default for Trie<T> {
    fn default() -> Self {
        Self { listed: Vec::new(), hashed: None, values: Vec::new() }
    }
}

impl<T> Trie<T> {
    /// Returns the value's slot among those of its filter.
    pub fn insert(&mut self, filter: &str, value: T) -> usize {
        let node = filter.split('/').fold(self, Self::child_or_new);
        if node.values.is_empty() {
            // Most filters belong to one device.
            node.values.reserve_exact(1);
        }
        node.values.push(value);
        node.values.len() - 1
    }

    fn child_or_new(&mut self, level: &str) -> &mut Self {
        if (self.listed.len() < LISTED_MAX || matches!(level, "+" | "#")) && self.child(level).is_none() {
            self.listed.reserve_exact(1);
            self.listed.push((level.into(), Self::default()));
        }
        match self.listed.iter_mut().find(|(it, _)| **it == *level) {
            Some((_, child)) => child,
            None => {
                self.hashed.get_or_insert_with(|| Box::new(Hashed(HashMap::new()))).0.entry(level.into()).or_default()
            }
        }
    }

    fn listed_child(&self, level: &str) -> Option<&Self> {
        self.listed.iter().find(|(it, _)| **it == *level).map(|(_, child)| child)
    }

    fn child(&self, level: &str) -> Option<&Self> {
        self.listed_child(level).or_else(|| Some(&**self.hashed.as_ref()?.0.get(level)?))
    }

    /// The first value of exactly this filter.
    pub fn get(&self, filter: &str) -> Option<&T> {
        filter.split('/').try_fold(self, Self::child)?.values.first()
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
        if let Some(index) = self.listed.iter().position(|(it, _)| **it == *level) {
            self.listed[index].1.remove_below(levels, slot, moved);
            self.listed.retain(|(_, child)| !child.is_empty());
        } else if let Some(Hashed(children)) = self.hashed.as_deref_mut()
            && let Some(child) = children.get_mut(level)
        {
            child.remove_below(levels, slot, moved);
            if child.is_empty() {
                children.remove(level);
            }
            self.hashed.take_if(|it| it.0.is_empty());
        }
    }

    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.listed.is_empty() && self.hashed.is_none()
    }

    pub fn for_each(&self, visit: &mut dyn FnMut(&T)) {
        self.values.iter().for_each(&mut *visit);
        self.listed.iter().for_each(|(_, child)| child.for_each(visit));
        self.hashed.iter().flat_map(|it| it.0.values()).for_each(|child| child.for_each(visit));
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
        if allows_wildcard && let Some(rest) = self.listed_child("#") {
            visit(&rest.values);
        }
        let Some(level) = levels.next() else { return visit(&self.values) };
        if allows_wildcard && let Some(any) = self.listed_child("+") {
            any.match_below(levels.clone(), true, visit);
        }
        if let Some(same) = self.child(level) {
            same.match_below(levels, true, visit);
        }
    }
}
