//! Brokers with a disk of 1,000 GB each. A move copies 1 GB in a tick.

use crate::balancer::planner::Sizes;
use crate::balancer::*;
use corelog_config::Config;
use rand::prelude::*;
use std::collections::BTreeMap;

pub const GB: i64 = 1_000_000_000;
/// `file.delete.delay.ms`.
const DELETION_TICKS: u32 = 4;

pub struct Model {
    pub view: View,
    pub config: BalancerConfig,
    pub balancer: Balancer,
    pub status: BalancerStatus,
    pub random: StdRng,
    pub sizes: Sizes,
    /// Other files on each broker's disk.
    pub ballast: BTreeMap<i32, i64>,
    /// The brokers that copy nothing.
    pub stuck: Vec<i32>,
    /// The bytes of all completed moves.
    pub copied: i64,
    progress: Sizes,
    /// The tick, broker and bytes of each replica that has moved away.
    deleted: Vec<(u32, i32, i64)>,
    tick: u32,
}

impl Model {
    /// Broker `n` is in the rack that the `n`th letter names; `-` is none.
    pub fn new(racks: &str, seed: u64) -> Self {
        invariants::set_strict(true);
        let broker = |rack: char| Broker { rack: (rack != '-').then(|| rack.into()), is_up: true, ..Broker::default() };
        let view = View { brokers: (1..).zip(racks.chars().map(broker)).collect(), ..View::default() };
        let config = BalancerConfig::of(&Config::from_overrides(&[(BalancerMode::KEY, "auto")]).unwrap().settings);
        let (balancer, status, sizes, ballast, copied, progress, deleted, tick) = Default::default();
        Self {
            view,
            config,
            balancer,
            status,
            random: StdRng::seed_from_u64(seed),
            sizes,
            ballast,
            stuck: Vec::new(),
            copied,
            progress,
            deleted,
            tick,
        }
    }

    /// Striped over the first `used` brokers, with sizes up to 4 GB.
    pub fn with_partitions(mut self, count: i32, factor: i32, used: i32) -> Self {
        for index in 0..count {
            let (at, replicas) =
                (TopicPartition::new("t", index), Vec::from_iter((index..index + factor).map(|n| n % used + 1)));
            self.sizes.insert(at.clone(), self.random.random_range(2 * GB..4 * GB) >> self.random.random_range(0..5));
            self.view.partitions.insert(
                at,
                Partition { leader: Some(replicas[0]), isr: replicas.clone(), replicas, ..Partition::default() },
            );
        }
        self
    }

    pub fn set_up(&mut self, id: i32, is_up: bool) {
        let broker = self.view.brokers.get_mut(&id).unwrap();
        (broker.is_up, broker.epoch) = (is_up, broker.epoch + 1);
    }

    pub fn bytes(&self, id: i32) -> i64 {
        self.view.partitions.iter().filter(|(_, it)| it.replicas.contains(&id)).map(|(at, _)| self.sizes[at]).sum()
    }

    pub fn expect(&self, obstacle: &Obstacle) {
        assert!(self.status.obstacles.contains(&obstacle.to_string().into()), "{:?}", self.status);
    }

    pub fn reassign(&mut self, at: &TopicPartition, replicas: Vec<i32>) {
        let racks = |ids: &[i32]| {
            BTreeSet::from_iter(ids.iter().map(|id| self.view.brokers[id].rack.as_ref().ok_or(*id))).len()
        };
        let partition = self.view.partitions.get_mut(at).unwrap();
        let may_lose = partition.replicas.iter().any(|id| self.view.markers.has(&Marker::FewerRacks(*id)));
        assert!(may_lose || racks(&replicas) >= racks(&partition.replicas), "{at} loses a rack");
        partition.adding = replicas.iter().copied().filter(|id| !partition.replicas.contains(id)).collect();
        partition.removing = partition.replicas.iter().copied().filter(|id| !replicas.contains(id)).collect();
        partition.replicas = replicas;
        self.progress.insert(at.clone(), 0);
    }

    pub fn cancel(&mut self, at: &TopicPartition) {
        let Partition { replicas, adding, removing, .. } = self.view.partitions.get_mut(at).unwrap();
        replicas.retain(|id| !adding.contains(id));
        replicas.append(removing);
        adding.clear();
    }

    /// Returns how many moves were started.
    pub fn run(&mut self, ticks: usize) -> usize {
        let mut started = 0;
        for _ in 0..ticks {
            let changes = self.step();
            started += changes.started.len();
            changes.started.iter().for_each(|it| self.reassign(&it.what.partition, it.after.clone()));
            changes.cancelled.iter().for_each(|it| self.cancel(&it.partition));
            for at in changes.elections() {
                self.view.partitions.entry(at.clone()).and_modify(|it| it.leader = Some(it.replicas[0]));
            }
            for (key, value) in [changes.keys_to_set(), changes.keys_to_remove()].concat() {
                match Marker::parse(&key) {
                    Some(marker) if value.is_some() => self.view.markers.0.extend([marker]),
                    Some(marker) => assert!(self.view.markers.0.remove(&marker)),
                    None => self.view.throttled_rate = value.map(|rate| rate.parse().unwrap()),
                }
            }
        }
        started
    }

    pub fn step(&mut self) -> Changes {
        self.tick += 1;
        assert!(self.tick < 10_000, "no end: {:?}", self.status);
        self.replicate();
        self.report();
        let step = self.balancer.step(&self.view, &self.config, Instant(0).plus(self.config.interval * self.tick));
        self.status = step.status;
        step.changes
    }

    fn replicate(&mut self) {
        let is_up = |id: &i32| self.view.brokers[id].is_up;
        for (at, it) in &mut self.view.partitions {
            if it.is_reassigning()
                && it.leader.iter().any(is_up)
                && is_up(&it.adding[0])
                && !self.stuck.contains(&it.adding[0])
            {
                self.progress.entry(at.clone()).and_modify(|bytes| *bytes += GB);
                if self.progress[at] >= self.sizes[at] {
                    self.copied += self.sizes[at];
                    self.deleted.push((self.tick, it.removing.remove(0), self.sizes[at]));
                    it.adding.clear();
                }
            }
            it.failed.retain(|id| it.replicas.contains(id) || it.removing.contains(id));
            it.isr = it
                .replicas
                .iter()
                .chain(&it.removing)
                .copied()
                .filter(|id| is_up(id) && !it.adding.contains(id) && !it.failed.contains(id))
                .collect();
            it.leader = it.leader.filter(|id| it.isr.contains(id)).or(it.isr.first().copied());
        }
        self.deleted.retain(|(tick, ..)| self.tick < tick + DELETION_TICKS);
    }

    pub fn report(&mut self) {
        let mut logs = BTreeMap::<i32, Sizes>::new();
        for (at, it) in &self.view.partitions {
            for id in it.replicas.iter().chain(&it.removing) {
                let sizes = if it.adding.contains(id) { &self.progress } else { &self.sizes };
                logs.entry(*id).or_default().insert(at.clone(), sizes[at]);
            }
        }
        self.view.sizes.clear();
        self.view.brokers.values_mut().for_each(|broker| broker.disks.clear());
        for id in Vec::from_iter(self.view.brokers.keys().copied().filter(|id| self.view.is_up(*id))) {
            let logs = logs.remove(&id).unwrap_or_default();
            let deleted = self.deleted.iter().filter(|it| it.1 == id).map(|it| &it.2);
            let used: i64 = logs.values().chain(self.ballast.get(&id)).chain(deleted).sum();
            self.view.add_disk(
                id,
                Disk { total_bytes: 1000 * GB, usable_bytes: 1000 * GB - used, is_cordoned: false, logs },
            );
        }
    }
}
