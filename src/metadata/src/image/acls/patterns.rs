//! Values by resource pattern, found by the name of a resource.

use super::binding::{Acl, PatternType, WILDCARD};
use super::name::Name;
use super::shared_map::SharedMap;

/// A lookup is one probe for the name and one for each distinct length of a prefix. `V::default()` is no value.
#[derive(Clone, Debug, Default)]
pub struct Patterns<V> {
    wildcard: V,
    literal: SharedMap<Name, V>,
    prefixed: SharedMap<Name, V>,
    /// Lengths in bytes, ascending, and how many prefixes have each.
    prefix_lengths: Vec<(usize, usize)>,
}

impl<V: Clone + Default + PartialEq> Patterns<V> {
    /// The values of all patterns that match `name`.
    pub fn matching(&self, name: &str) -> impl Iterator<Item = &V> {
        self.covering(name).chain(self.literal(name))
    }

    /// The value of the pattern that is exactly `name`.
    pub(super) fn literal(&self, name: &str) -> Option<&V> {
        self.literal.get(name.as_bytes())
    }

    /// The values of the patterns that match every name beginning with `prefix`.
    pub fn covering(&self, prefix: &str) -> impl Iterator<Item = &V> {
        let lengths = self.prefix_lengths.iter().take_while(|(length, _)| *length <= prefix.len());
        let prefixed = lengths.filter_map(|(length, _)| self.prefixed.get(prefix.as_bytes().get(..*length)?));
        std::iter::once(&self.wildcard).chain(prefixed)
    }

    /// All patterns; the wildcard is the empty prefix.
    pub fn iter(&self) -> impl Iterator<Item = (PatternType, &str, &V)> {
        let prefixed = self.prefixed.iter().map(|(name, value)| (PatternType::Prefixed, name.as_str(), value));
        let literal = self.literal.iter().map(|(name, value)| (PatternType::Literal, name.as_str(), value));
        std::iter::once((PatternType::Prefixed, "", &self.wildcard)).chain(prefixed).chain(literal)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wildcard == V::default() && self.literal.is_empty() && self.prefixed.is_empty()
    }

    /// Changes the value of the pattern of `acl`.
    pub(super) fn update(&mut self, acl: &Acl, change: impl FnOnce(V) -> V) {
        let name = &acl.resource_name;
        let change = |old: Option<V>| Some(change(old.unwrap_or_default())).filter(|new| *new != V::default());
        if !acl.is_literal() {
            let existed = self.prefixed.get(name.as_bytes()).is_some();
            self.prefixed.update(Name::new(name), change);
            if existed != self.prefixed.get(name.as_bytes()).is_some() {
                self.count_prefix(name.len(), !existed);
            }
        } else if &**name == WILDCARD {
            self.wildcard = change(Some(std::mem::take(&mut self.wildcard))).unwrap_or_default();
        } else {
            self.literal.update(Name::new(name), change);
        }
    }

    fn count_prefix(&mut self, length: usize, added: bool) {
        let lengths = &mut self.prefix_lengths;
        match lengths.binary_search_by_key(&length, |entry| entry.0) {
            Err(at) => lengths.insert(at, (length, 1)),
            Ok(at) if added => lengths[at].1 += 1,
            Ok(at) => lengths[at].1 -= 1,
        }
        lengths.retain(|(_, count)| *count > 0);
    }
}
