//! The topics that members of consumer and share groups subscribe to by name. Most members of a group have the same, so
//! a step over all members visits each different subscription once.

use super::str_of;
use super::work::count_work;
use corelog_base::footprint::{block, text, tree};
use corelog_base::{IdMap, Uuid};
use corelog_metadata::MetadataImage;
use corelog_protocol::Str;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use std::sync::Arc;

type Names = BTreeSet<Arc<str>>;
/// A cache by the address of a borrowed name. A group's subscriptions share their names, and an address hashes faster.
type ByName<T> = IdMap<*const u8, T>;

/// A set of topic names. Comparing it with a clone or with a different set visits no name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicNames(Rc<Hashed>);

/// Compared in the order of its fields.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Hashed {
    hash: u64,
    bytes: usize,
    names: Names,
}

impl TopicNames {
    /// The memory of an empty set.
    pub const EMPTY_BYTES: usize = block(size_of::<Hashed>());

    /// Its memory.
    pub fn bytes(&self) -> usize {
        self.0.bytes
    }
}

impl FromIterator<Arc<str>> for TopicNames {
    fn from_iter<I: IntoIterator<Item = Arc<str>>>(names: I) -> Self {
        let names = Names::from_iter(names);
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&names);
        let texts: usize = names.iter().map(|name| text(name)).sum();
        let bytes = Self::EMPTY_BYTES + tree(names.len(), size_of::<Arc<str>>()) + texts;
        Self(Rc::new(Hashed { hash, bytes, names }))
    }
}

impl Default for TopicNames {
    fn default() -> Self {
        Self::from_iter([])
    }
}

impl std::ops::Deref for TopicNames {
    type Target = Names;

    fn deref(&self) -> &Names {
        &self.0.names
    }
}

impl Ord for TopicNames {
    fn cmp(&self, other: &Self) -> Ordering {
        if Rc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        count_work(if self.0.hash == other.0.hash { self.len() } else { 0 });
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for TopicNames {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The different non-empty subscriptions, each with the number of its members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionCounts(BTreeMap<TopicNames, usize>);

impl SubscriptionCounts {
    /// The copy of `topics` that other members have. A new subscription shares its names with the group's `subscribed`
    /// topics instead, so that a step over all subscriptions handles each name once.
    pub fn shared<T>(&self, topics: &TopicNames, subscribed: &BTreeMap<Arc<str>, T>) -> TopicNames {
        if let Some((known, _)) = self.0.get_key_value(topics) {
            return known.clone();
        }
        let names = topics.iter().map(|name| subscribed.get_key_value(name).map_or(name, |(known, _)| known));
        if names.clone().zip(topics.iter()).all(|(known, name)| Arc::ptr_eq(known, name)) {
            return topics.clone();
        }
        TopicNames(Rc::new(Hashed { names: names.cloned().collect(), ..*topics.0 }))
    }

    pub fn members_of(&self, topics: &TopicNames) -> usize {
        self.0.get(topics).copied().unwrap_or(0)
    }

    /// Adds a member. Returns true if it is the first with these topics.
    pub fn add(&mut self, topics: &TopicNames) -> bool {
        !topics.is_empty() && *self.0.entry(topics.clone()).and_modify(|count| *count += 1).or_insert(1) == 1
    }

    /// Removes a member. Returns true if it was the last with these topics.
    pub fn remove(&mut self, topics: &TopicNames) -> bool {
        let Some(count) = self.0.get_mut(topics) else { return false };
        *count -= 1;
        *count == 0 && self.0.remove(topics).is_some()
    }

    /// The subscriptions that have no member once those with `leaving` have left.
    pub fn ending_with<'a>(&self, leaving: impl Iterator<Item = &'a TopicNames>) -> Vec<&'a TopicNames> {
        let mut counts = BTreeMap::new();
        leaving.for_each(|topics| *counts.entry(topics).or_insert(0) += 1);
        counts.retain(|topics, count| self.members_of(topics) == *count);
        counts.into_keys().collect()
    }

    /// The memory of the table, without the names.
    pub fn table_bytes(&self) -> usize {
        tree(self.0.len(), size_of::<(TopicNames, usize)>())
    }
}

/// Resolves subscriptions to topic ids for one assignor run.
pub struct TopicIds<'a> {
    image: &'a MetadataImage,
    /// Subscriptions overlap, and a look-up in the image is slower.
    by_name: ByName<Option<Uuid>>,
    by_subscription: BTreeMap<(&'a TopicNames, Option<&'a str>), Rc<BTreeSet<Uuid>>>,
    /// Names in all different subscriptions so far.
    pub name_count: usize,
}

impl<'a> TopicIds<'a> {
    pub fn new(image: &'a MetadataImage) -> Self {
        Self { image, by_name: ByName::default(), by_subscription: BTreeMap::new(), name_count: 0 }
    }

    /// The existing topics among `topics` and the matches of a pattern. Equal subscriptions get the same `Rc`.
    pub fn of(&mut self, topics: &'a TopicNames, pattern: Option<(&'a str, &'a Names)>) -> Rc<BTreeSet<Uuid>> {
        let (pattern, matches) = pattern.unzip();
        let resolve = || {
            let count = topics.len() + matches.map_or(0, Names::len);
            count_work(count);
            self.name_count += count;
            let id_of = |name: &'a Arc<str>| {
                *self.by_name.entry(name.as_ptr()).or_insert_with(|| Some(self.image.topic_by_name(name)?.id))
            };
            let mut ids = Vec::from_iter(topics.iter().chain(matches.into_iter().flatten()).filter_map(id_of));
            // The set's order, but numbers compare faster than bytes.
            ids.sort_unstable_by_key(|id| u128::from_be_bytes(id.0));
            Rc::new(BTreeSet::from_iter(ids))
        };
        self.by_subscription.entry((topics, pattern)).or_insert_with(resolve).clone()
    }
}

/// The subscriptions in one describe response, which copies each name once.
#[derive(Default)]
pub struct DescribedNames<'a> {
    by_name: ByName<Str>,
    by_subscription: BTreeMap<&'a TopicNames, Vec<Str>>,
}

impl<'a> DescribedNames<'a> {
    pub fn of(&mut self, topics: &'a TopicNames) -> Vec<Str> {
        let copy = |name: &'a Arc<str>| self.by_name.entry(name.as_ptr()).or_insert_with(|| str_of(name)).clone();
        self.by_subscription.entry(topics).or_insert_with(|| topics.iter().map(copy).collect()).clone()
    }
}
