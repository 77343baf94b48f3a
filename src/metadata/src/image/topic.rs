//! Topics by name and by id.

use super::PartitionRegistration;
use corelog_base::{BrokerId, Uuid};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One topic. With `Eq`, two `Arc`s of the same topic are equal without a look at its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// Its name.
    pub name: Arc<str>,
    /// Its id: another one after a delete and re-create.
    pub id: Uuid,
    /// Its partitions, by index.
    pub partitions: BTreeMap<i32, Arc<PartitionRegistration>>,
}

impl TopicImage {
    /// One partition.
    #[inline]
    pub fn partition(&self, index: i32) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(&index)
    }

    /// Whether [`Self::partition`] finds one. It needs no search unless an index is missing.
    #[inline]
    pub fn has_partition(&self, index: i32) -> bool {
        let count = self.partition_count();
        match (self.partitions.first_key_value(), self.partitions.last_key_value()) {
            (Some((0, _)), Some((last, _))) if *last == count - 1 => (0..count).contains(&index),
            _ => self.partitions.contains_key(&index),
        }
    }

    /// How many partitions there are.
    #[inline]
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }
}

/// All topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsImage {
    /// The same topics as below, so that a walk by name needs no lookups. `None` only during a change.
    named: OrdMap<Arc<str>, Option<Arc<TopicImage>>>,
    topics: OrdMap<u128, Arc<TopicImage>>,
    /// The topics with a dot in their name, by their name in metrics.
    dotted: OrdMap<(Arc<str>, Uuid), ()>,
    pub(super) counts: PartitionCounts,
}

/// Kept with every change, so that metrics and periodic tasks need not look at all partitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PartitionCounts {
    pub all: usize,
    pub offline: usize,
    pub imbalanced: usize,
    pub reassigning: usize,
    /// Replicas by log directory. A directory without one has no entry.
    pub by_directory: OrdMap<Uuid, usize>,
}

impl PartitionCounts {
    fn add(&mut self, partition: &PartitionRegistration, step: isize) {
        let add = |count: &mut usize, applies: bool| *count = count.wrapping_add_signed(step * isize::from(applies));
        add(&mut self.all, true);
        add(&mut self.offline, partition.leader == BrokerId::NONE);
        add(&mut self.imbalanced, !partition.has_preferred_leader());
        add(&mut self.reassigning, partition.is_reassigning());
    }

    fn add_replicas(&mut self, directories: &[Uuid], step: isize) {
        for directory in directories {
            let count = self.by_directory.entry(*directory).or_default();
            *count = count.wrapping_add_signed(step);
            if *count == 0 {
                self.by_directory.remove(directory);
            }
        }
    }
}

/// Numbers compare faster than bytes.
fn key(id: &Uuid) -> u128 {
    u128::from_be_bytes(id.0)
}

fn metric_name(name: &str) -> Arc<str> {
    name.replace('.', "_").into()
}

impl TopicsImage {
    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.named.get(name)?.as_ref()
    }

    #[inline]
    pub(super) fn by_id(&self, id: &Uuid) -> Option<&Arc<TopicImage>> {
        self.topics.get(&key(id))
    }

    pub(super) fn colliding(&self, name: &str) -> Option<&Arc<TopicImage>> {
        let wanted = metric_name(name);
        match self.dotted.range((wanted.clone(), Uuid::ZERO)..).next() {
            Some(((found, id), ())) if *found == wanted => self.by_id(id),
            _ => self.by_name(&wanted),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.named.values().flatten()
    }

    /// The topics that differ in `new`, by id. Skips what the two images share.
    pub(crate) fn diff<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = DiffItem<'a, 'a, u128, Arc<TopicImage>>> {
        self.topics.diff(&new.topics)
    }

    pub(super) fn len(&self) -> usize {
        self.topics.len()
    }

    pub(super) fn create(&mut self, name: Arc<str>, id: Uuid) {
        if name.contains('.') {
            self.dotted.insert((metric_name(&name), id), ());
        }
        let topic = Arc::new(TopicImage { name: name.clone(), id, partitions: BTreeMap::new() });
        self.named.insert(name, Some(topic.clone()));
        self.topics.insert(key(&id), topic);
    }

    /// `None` if there is no such topic.
    pub(super) fn set_partition(&mut self, id: &Uuid, index: i32, partition: PartitionRegistration) -> Option<()> {
        let shared = self.topics.get_mut(&key(id))?;
        let named = self.named.get_mut(&shared.name)?;
        // With this second reference, each change would copy all partitions of the topic.
        *named = None;
        let topic = Arc::make_mut(shared);
        self.counts.add(&partition, 1);
        let old = topic.partitions.get(&index);
        old.iter().for_each(|old| self.counts.add(old, -1));
        // Elections and changes of the ISR keep the directories.
        let old_directories = old.map_or(&[][..], |old| &old.directories);
        if old_directories != partition.directories {
            self.counts.add_replicas(&partition.directories, 1);
            self.counts.add_replicas(old_directories, -1);
        }
        topic.partitions.insert(index, Arc::new(partition));
        *named = Some(shared.clone());
        Some(())
    }

    pub(super) fn remove(&mut self, id: &Uuid) -> Option<Arc<TopicImage>> {
        let topic = self.topics.remove(&key(id))?;
        self.named.remove(&topic.name);
        self.dotted.remove(&(metric_name(&topic.name), *id));
        for partition in topic.partitions.values() {
            self.counts.add(partition, -1);
            self.counts.add_replicas(&partition.directories, -1);
        }
        Some(topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_counted_by_directory_through_moves_and_deletions() {
        let [a, b, t, u] = [1, 2, 3, 4].map(|byte| Uuid([byte; 16]));
        let on = |directories: &[Uuid]| PartitionRegistration {
            directories: directories.to_vec(),
            ..PartitionRegistration::of(&Default::default())
        };
        let counts = |image: &TopicsImage| Vec::from_iter(image.counts.by_directory.clone());
        let mut image = TopicsImage::default();
        image.create("t".into(), t);
        image.create("u".into(), u);
        for (topic, index, directories) in [(t, 0, &[a, b][..]), (t, 1, &[a]), (u, 0, &[a]), (u, 0, &[a])] {
            image.set_partition(&topic, index, on(directories)).unwrap();
        }
        assert_eq!(counts(&image), [(a, 3), (b, 1)]);
        image.set_partition(&u, 0, on(&[b])).unwrap();
        assert_eq!(counts(&image), [(a, 2), (b, 2)]);
        image.remove(&t).unwrap();
        assert_eq!(counts(&image), [(b, 1)]);
    }

    #[test]
    fn a_partition_is_known_also_where_indexes_are_missing() {
        let partition = Arc::new(PartitionRegistration::of(&Default::default()));
        for indexes in [&[][..], &[0, 1, 2], &[0, 2], &[1, 2], &[-1, 1]] {
            let partitions = indexes.iter().map(|index| (*index, partition.clone())).collect();
            let topic = TopicImage { name: "t".into(), id: Uuid::ZERO, partitions };
            assert!((-2..5).filter(|index| topic.has_partition(*index)).eq(indexes.iter().copied()), "{indexes:?}");
        }
    }
}
