//! Chooses brokers for replicas, moving as few as possible. Pure. Load is the number of replicas on a broker.

use corelog_base::TopicPartition;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of each partition, the preferred leader first.
pub type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

/// The brokers of a cluster, with their load as a plan takes shape.
pub struct Placement {
    /// A broker that is absent shares a rack with no other.
    racks: BTreeMap<i32, String>,
    /// The brokers that may receive replicas.
    targets: BTreeSet<i32>,
    replicas: Counts,
    leaders: Counts,
}

#[derive(Default)]
struct Counts(BTreeMap<i32, i64>);

impl Counts {
    fn of(&self, broker: i32) -> i64 {
        self.0.get(&broker).copied().unwrap_or(0)
    }

    fn add(&mut self, broker: i32, count: i64) {
        *self.0.entry(broker).or_default() += count;
    }

    fn transfer(&mut self, from: i32, to: i32) {
        self.add(from, -1);
        self.add(to, 1);
    }
}

impl Placement {
    /// `existing` is what counts as load; it includes the partitions that will be changed.
    pub fn new(racks: BTreeMap<i32, String>, targets: BTreeSet<i32>, existing: &Assignment) -> Self {
        let (mut replicas, mut leaders) = (Counts::default(), Counts::default());
        existing.values().flatten().for_each(|broker| replicas.add(*broker, 1));
        existing.values().filter_map(|brokers| brokers.first()).for_each(|broker| leaders.add(*broker, 1));
        Self { racks, targets, replicas, leaders }
    }

    /// A rack that holds more than one of the replicas.
    pub fn shared_rack(&self, replicas: &[i32]) -> Option<&str> {
        let sharing = replicas.iter().find(|broker| self.rack_mates(**broker, replicas, &[**broker]) > 0)?;
        self.racks.get(sharing).map(String::as_str)
    }

    /// How many of the replicas that stay are in the rack of `broker`.
    fn rack_mates(&self, broker: i32, replicas: &[i32], leaving: &[i32]) -> usize {
        let Some(rack) = self.racks.get(&broker) else { return 0 };
        replicas.iter().filter(|other| !leaving.contains(other) && self.racks.get(other) == Some(rack)).count()
    }

    /// The least loaded broker among those whose rack has the fewest replicas.
    fn best_target(&self, replicas: &[i32], leaving: &[i32]) -> Option<i32> {
        let free = self.targets.iter().copied().filter(|broker| !replicas.contains(broker));
        free.min_by_key(|broker| (self.rack_mates(*broker, replicas, leaving), self.replicas.of(*broker)))
    }

    fn replace(&mut self, replicas: &mut [i32], from: i32, to: i32) {
        if replicas.first() == Some(&from) {
            self.leaders.transfer(from, to);
        }
        self.replicas.transfer(from, to);
        replicas.iter_mut().filter(|broker| **broker == from).for_each(|broker| *broker = to);
    }

    fn too_few_brokers(&self, at: &TopicPartition, factor: usize) -> String {
        let count = self.targets.len();
        format!(
            "Partition {at} needs {factor} replica(s), but only {count} broker(s) can take one. Add a broker first."
        )
    }

    /// Moves the replicas of `removed`, and no others.
    pub fn remove_brokers(&mut self, partitions: &mut Assignment, removed: &[i32]) -> Result<(), String> {
        self.targets.retain(|broker| !removed.contains(broker));
        for (at, replicas) in partitions {
            while let Some(from) = replicas.iter().copied().find(|broker| removed.contains(broker)) {
                let to = self.best_target(replicas, removed).ok_or_else(|| self.too_few_brokers(at, replicas.len()))?;
                self.replace(replicas, from, to);
            }
        }
        Ok(())
    }

    /// Adds followers to the partitions that have fewer than `factor` replicas.
    pub fn raise_replication_factor(&mut self, partitions: &mut Assignment, factor: usize) -> Result<(), String> {
        for (at, replicas) in partitions {
            while replicas.len() < factor {
                let to = self.best_target(replicas, &[]).ok_or_else(|| self.too_few_brokers(at, factor))?;
                self.replicas.add(to, 1);
                replicas.push(to);
            }
        }
        Ok(())
    }

    /// Moves followers until each partition is spread over the racks as evenly as it can be.
    pub fn fix_racks(&mut self, partitions: &mut Assignment) {
        for replicas in partitions.values_mut() {
            while let Some((from, to)) = self.move_to_emptier_rack(replicas) {
                self.replace(replicas, from, to);
            }
        }
    }

    fn move_to_emptier_rack(&self, replicas: &[i32]) -> Option<(i32, i32)> {
        let crowding = |broker: i32| self.rack_mates(broker, replicas, &[broker]);
        let followers = replicas.iter().skip(1).copied();
        let from = followers.max_by_key(|broker| (crowding(*broker), self.replicas.of(*broker)))?;
        let to = self.best_target(replicas, &[from])?;
        (self.rack_mates(to, replicas, &[from]) < crowding(from)).then_some((from, to))
    }

    /// Moves replicas from the fullest brokers to `added`, while that evens the load and crowds no rack.
    pub fn add_brokers(&mut self, partitions: &mut Assignment, added: &[i32]) {
        let mut offers = BTreeMap::new();
        for from in self.replicas.0.keys().filter(|broker| !added.contains(broker)) {
            let held = interleaved_by_topic(partitions, *from);
            offers.extend(added.iter().map(|to| ((*from, *to), held.clone().into_iter())));
        }
        loop {
            let gap = |(from, to): (i32, i32)| self.replicas.of(from) - self.replicas.of(to);
            let uneven = offers.iter_mut().filter(|(pair, offer)| offer.len() > 0 && gap(**pair) > 1);
            let Some((&(from, to), offer)) = uneven.min_by_key(|(pair, _)| Reverse(gap(**pair))) else { return };
            let Some(replicas) = offer.next().and_then(|at| partitions.get_mut(&at)) else { continue };
            let keeps_racks = self.rack_mates(to, replicas, &[from]) <= self.rack_mates(from, replicas, &[from]);
            if keeps_racks && replicas.contains(&from) && !replicas.contains(&to) {
                self.replace(replicas, from, to);
                self.balance_leader(replicas);
            }
        }
    }

    fn balance_leader(&mut self, replicas: &mut [i32]) {
        let Some((leader, followers)) = replicas.split_first_mut() else { return };
        let Some(idlest) = followers.iter_mut().min_by_key(|broker| self.leaders.of(**broker)) else { return };
        if self.leaders.of(*leader) > self.leaders.of(*idlest) + 1 {
            self.leaders.transfer(*leader, *idlest);
            std::mem::swap(leader, idlest);
        }
    }
}

/// The partitions on `broker`, ordered so that every prefix holds about the same share of each topic.
fn interleaved_by_topic(partitions: &Assignment, broker: i32) -> Vec<TopicPartition> {
    let held: Vec<_> = partitions.iter().filter(|(_, replicas)| replicas.contains(&broker)).map(|(at, _)| at).collect();
    let mut ranked = Vec::with_capacity(held.len());
    for topic in held.chunk_by(|a, b| a.topic == b.topic) {
        ranked.extend(topic.iter().enumerate().map(|(n, at)| ((n as f64 + 0.5) / topic.len() as f64, *at)));
    }
    ranked.sort_by(|a, b| a.0.total_cmp(&b.0));
    ranked.into_iter().map(|(_, at)| at.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::seq::SliceRandom;
    use rand::{Rng, SeedableRng};

    /// Broker `n` is in the rack that the `n`th letter names.
    fn placement(racks: &str, existing: &Assignment) -> Placement {
        let racks: BTreeMap<i32, String> = (1..).zip(racks.chars().map(String::from)).collect();
        Placement::new(racks.clone(), racks.into_keys().collect(), existing)
    }

    fn striped(topics: &[&str], partitions: i32, factor: i32) -> Assignment {
        let one = |topic: &str, n: i32| (TopicPartition::new(topic, n), (n..n + factor).map(|b| b % 3 + 1).collect());
        topics.iter().flat_map(|topic| (0..partitions).map(move |n| one(topic, n))).collect()
    }

    fn load(partitions: &Assignment, broker: i32) -> usize {
        partitions.values().filter(|replicas| replicas.contains(&broker)).count()
    }

    #[test]
    fn a_removed_broker_is_replaced_evenly_within_its_rack() {
        let mut partitions = striped(&["t"], 12, 3);
        placement("abcacc", &partitions).remove_brokers(&mut partitions, &[3]).unwrap();
        assert_eq!([1, 2, 3, 4, 5, 6].map(|broker| load(&partitions, broker)), [12, 12, 0, 0, 6, 6]);
    }

    #[test]
    fn too_few_brokers_are_an_error() {
        let mut partitions = striped(&["t"], 1, 3);
        let error = placement("abc", &partitions).remove_brokers(&mut partitions, &[3]).unwrap_err();
        assert!(error.contains("t-0 needs 3 replica(s), but only 2"), "{error}");
        assert!(placement("abc", &partitions).raise_replication_factor(&mut partitions, 4).is_err());
    }

    #[test]
    fn an_added_broker_gets_its_share_of_each_topic_and_of_the_leaders() {
        let mut partitions = striped(&["s", "t"], 12, 2);
        placement("abcd", &partitions).add_brokers(&mut partitions, &[4]);
        assert_eq!([1, 2, 3, 4].map(|broker| load(&partitions, broker)), [12; 4]);
        assert!((5..=7).contains(&partitions.values().filter(|replicas| replicas[0] == 4).count()), "{partitions:?}");
        partitions.retain(|at, _| &*at.topic == "s");
        assert!((5..=7).contains(&load(&partitions, 4)), "{partitions:?}");
    }

    #[test]
    fn an_added_broker_relieves_only_its_rack_where_each_rack_has_one_replica() {
        let mut partitions = striped(&["t"], 12, 3);
        placement("abca", &partitions).add_brokers(&mut partitions, &[4]);
        assert_eq!([1, 2, 3, 4].map(|broker| load(&partitions, broker)), [6, 12, 12, 6]);
    }

    #[test]
    fn random_plans_keep_racks_and_move_no_more_than_needed() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let racks: String = (0..7).map(|_| random.random_range('a'..='d')).collect();
            let spread =
                |ids: &[i32]| ids.iter().map(|id| racks.as_bytes()[*id as usize - 1]).collect::<BTreeSet<_>>().len();
            let mut brokers = [1, 2, 3, 4, 5, 6, 7];
            let mut before = Assignment::new();
            for n in 0..20 {
                brokers[..6].shuffle(&mut random);
                before.insert(TopicPartition::new("t", n), brokers[..random.random_range(1..=3)].to_vec());
            }
            let [mut removed, mut added, mut raised, mut fixed] = [(); 4].map(|()| before.clone());
            placement(&racks, &before).remove_brokers(&mut removed, &[1, 2]).unwrap();
            placement(&racks, &before).add_brokers(&mut added, &[7]);
            placement(&racks, &before).raise_replication_factor(&mut raised, 4).unwrap();
            placement(&racks, &before).fix_racks(&mut fixed);
            for (at, old) in &before {
                let [removed, added, raised, fixed] = [&removed, &added, &raised, &fixed].map(|plan| &plan[at]);
                let moves = |new: &[i32]| new.iter().filter(|id| !old.contains(id)).count();
                let sizes = [removed, added, fixed, raised].map(|ids| ids.iter().collect::<BTreeSet<_>>().len());
                assert_eq!(sizes, [old.len(), old.len(), old.len(), 4], "seed {seed}");
                assert_eq!(moves(removed), old.iter().filter(|id| **id <= 2).count(), "seed {seed}");
                assert!(spread(removed) >= spread(old).min(spread(&[3, 4, 5, 6, 7])), "seed {seed}");
                assert!(spread(added) >= spread(old) && moves(added) == usize::from(added.contains(&7)), "seed {seed}");
                assert!(raised.starts_with(old) && fixed[0] == old[0], "seed {seed}");
                assert_eq!(spread(fixed), old.len().min(spread(&brokers)), "seed {seed}");
                assert_eq!(moves(fixed), spread(fixed) - spread(old), "seed {seed}");
            }
        }
    }
}
