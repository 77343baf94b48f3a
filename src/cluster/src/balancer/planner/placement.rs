//! Chooses brokers for replicas, moving as few as possible. Load is the number of replicas on a broker, and their
//! bytes where sizes are known.

use super::Inventory;
use corelog_base::{Instant, TopicPartition};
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
    bytes: Counts,
    /// The mean size of a replica.
    replica_bytes: i64,
    /// As [`Inventory::room`].
    room: BTreeMap<i32, i64>,
    /// When a move to each broker last stalled. [`Self::relocate`] tries the others first, and then these in turn.
    pub stalled_at: BTreeMap<i32, Instant>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "Partition {partition} needs {factor} replica(s), but only {brokers} broker(s) can take one. Add a broker first."
)]
pub struct TooFewBrokers {
    partition: TopicPartition,
    factor: usize,
    brokers: usize,
}

/// A replica that has to leave its broker.
#[derive(Clone, Copy, Debug)]
pub struct Departure {
    pub from: i32,
    pub bytes: i64,
    /// The broker that gets it, if that one can take it.
    pub successor: Option<i32>,
    /// The fewest racks that the partition may be in afterwards.
    pub racks_min: usize,
    /// The most replicas of the partition that its new rack may have afterwards.
    pub in_rack_max: usize,
}

/// Why no broker can take a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoTarget {
    #[error("too few brokers would remain for its replication factor")]
    Brokers,
    #[error("no broker is free in a rack that it needs")]
    Racks,
    #[error("no other broker has room for it (corelog.balancer.disk.max.percent)")]
    Disks,
}

impl NoTarget {
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Brokers => "Add a broker.",
            Self::Racks => "Add one there, or drain with --allow-fewer-racks.",
            Self::Disks => "Free some space, or add a broker.",
        }
    }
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
        Self {
            racks,
            targets,
            replicas,
            leaders,
            bytes: Counts::default(),
            replica_bytes: 1,
            room: BTreeMap::new(),
            stalled_at: BTreeMap::new(),
        }
    }

    /// With sizes and free space, which [`Self::relocate`] weighs.
    pub fn of(inventory: &Inventory<'_>) -> Self {
        let loads = inventory.loads(&Assignment::new());
        let (bytes, replicas) = loads.values().fold((0, 0), |sum, load| (sum.0 + load.bytes, sum.1 + load.replicas));
        Self {
            bytes: Counts(loads.iter().map(|(id, load)| (*id, load.bytes)).collect()),
            replica_bytes: (bytes / replicas.max(1)).max(1),
            room: inventory.room.clone(),
            ..Self::new(inventory.racks.clone(), inventory.targets.clone(), inventory.current)
        }
    }

    /// Leaves `bytes` more of a broker's room unused.
    pub fn reserve(&mut self, broker: i32, bytes: i64) {
        self.room.entry(broker).and_modify(|room| *room -= bytes);
    }

    /// In how many racks these brokers are.
    pub fn rack_count(&self, brokers: &[i32]) -> usize {
        (0..brokers.len()).filter(|at| self.rack_mates(brokers[*at], &brokers[..*at], &[]) == 0).count()
    }

    /// How many of `replicas` are in the rack of `member`, which is one of them.
    pub fn in_rack_of(&self, member: i32, replicas: &[i32]) -> usize {
        self.rack_mates(member, replicas, &[member]) + 1
    }

    /// Gives one of `replicas` to another broker.
    pub fn relocate(&mut self, replicas: &mut [i32], departure: Departure) -> Result<(), NoTarget> {
        let Departure { from, bytes, successor, racks_min, in_rack_max } = departure;
        let staying = Vec::from_iter(replicas.iter().copied().filter(|broker| *broker != from));
        let free = self.targets.iter().filter(|broker| !replicas.contains(broker));
        let mut candidates = Vec::from_iter(free.map(|broker| (*broker, self.rack_mates(*broker, &staying, &[]))));
        candidates.first().ok_or(NoTarget::Brokers)?;
        let racks = self.rack_count(&staying);
        candidates.retain(|(_, mates)| racks + usize::from(*mates == 0) >= racks_min && *mates < in_rack_max);
        candidates.first().ok_or(NoTarget::Racks)?;
        candidates.retain(|(broker, _)| self.room.get(broker).is_none_or(|room| bytes <= *room));
        // A large replica goes where the bytes are fewest, and a small one where the replicas are.
        let load = |broker| {
            i128::from(bytes) * i128::from(self.bytes.of(broker))
                + i128::from(self.replica_bytes).pow(2) * i128::from(self.replicas.of(broker))
        };
        let best = candidates.into_iter().min_by_key(|(broker, mates)| {
            (self.stalled_at.get(broker).copied(), Some(*broker) != successor, *mates, load(*broker))
        });
        let (to, _) = best.ok_or(NoTarget::Disks)?;
        self.replace(replicas, from, to);
        self.bytes.add(from, -bytes);
        self.bytes.add(to, bytes);
        self.reserve(to, bytes);
        if successor.is_none() && replicas[0] == to && replicas.iter().all(|broker| self.targets.contains(broker)) {
            self.balance_leader(replicas);
        }
        Ok(())
    }

    /// The follower in the rack that has the most of these replicas.
    pub fn most_crowded_follower(&self, replicas: &[i32]) -> Option<i32> {
        let followers = replicas.iter().skip(1).copied();
        followers.max_by_key(|broker| (self.rack_mates(*broker, replicas, &[*broker]), self.replicas.of(*broker)))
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

    fn too_few_brokers(&self, at: &TopicPartition, factor: usize) -> TooFewBrokers {
        TooFewBrokers { partition: at.clone(), factor, brokers: self.targets.len() }
    }

    /// Moves the replicas of `removed`, and no others.
    pub fn remove_brokers(&mut self, partitions: &mut Assignment, removed: &[i32]) -> Result<(), TooFewBrokers> {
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
    pub fn raise_replication_factor(
        &mut self,
        partitions: &mut Assignment,
        factor: usize,
    ) -> Result<(), TooFewBrokers> {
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
        let from = self.most_crowded_follower(replicas)?;
        let to = self.best_target(replicas, &[from])?;
        (self.rack_mates(to, replicas, &[from]) < self.rack_mates(from, replicas, &[from])).then_some((from, to))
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
    use rand::{RngExt, SeedableRng};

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
        assert!(error.to_string().contains("t-0 needs 3 replica(s), but only 2"), "{error}");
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
