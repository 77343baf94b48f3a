//! What goes wrong, and what administrators do meanwhile. Each seed has its own mix.

use crate::disk::Disk;
use crate::random::Random;
use crate::replica::{Event, Replica, ReplicaKey, Request, VoterSet};
use crate::world::{Node, World};
use corelog_base::{Instant, Offset, Uuid};
use std::collections::BTreeMap;
use std::time::Duration;

type Fault = fn(&mut World, usize);

const FAULTS: &[Fault] = &[
    World::crash,
    World::restart,
    World::cut_power,
    World::freeze,
    World::fill_disk,
    World::stall_disk,
    World::isolate,
    World::split_network,
    World::cut_one_way,
    World::resign,
    World::snapshot,
    World::change_voters,
    World::move_host,
    World::change_addresses,
    World::lose_disk,
];

#[derive(Default)]
pub struct Faults {
    pub loss_percent: usize,
    pub duplicate_percent: usize,
    pub network_latency_ms: usize,
    pub disk_latency_ms: usize,
    pub batches_per_fetch: usize,
    /// How many messages and disk operations take seconds.
    stall_percent: usize,
    /// How many changes of epoch, vote or leader are followed by a fault at once.
    election_fault_percent: usize,
    /// Frequent faults are listed several times.
    mix: Vec<Fault>,
    cut_until: BTreeMap<(usize, usize), Instant>,
}

impl Faults {
    pub fn none() -> Self {
        Self { network_latency_ms: 5, disk_latency_ms: 5, batches_per_fetch: 100, ..Self::default() }
    }

    pub fn draw(random: &mut Random) -> Self {
        let mix = FAULTS.iter().flat_map(|fault| vec![*fault; random.pick(&[0, 1, 1, 5])]);
        Self {
            mix: mix.chain([World::restart as Fault]).collect(),
            loss_percent: random.pick(&[0, 0, 1, 10]),
            duplicate_percent: random.pick(&[0, 2, 10]),
            network_latency_ms: random.pick(&[2, 20, 150]),
            disk_latency_ms: random.pick(&[2, 20, 300]),
            batches_per_fetch: random.pick(&[1, 3, 100]),
            stall_percent: random.pick(&[0, 1, 5]),
            election_fault_percent: random.pick(&[0, 5, 30]),
            cut_until: BTreeMap::new(),
        }
    }

    pub fn delay(&self, random: &mut Random, usual_ms: usize) -> Duration {
        let longest = if random.percent(self.stall_percent) { 4000 } else { usual_ms };
        random.up_to_ms(longest)
    }

    pub fn cut(&mut self, a: usize, b: usize, until: Instant) {
        self.cut_until.extend([((a, b), until), ((b, a), until)]);
    }

    pub fn is_cut(&self, from: usize, to: usize, now: Instant) -> bool {
        self.cut_until.get(&(from, to)).is_some_and(|until| now < *until)
    }
}

impl World {
    /// The nodes that believe they lead.
    pub fn leaders(&self) -> Vec<usize> {
        let leads = |node: &&Node| node.frozen_until <= self.now && node.replica().is_some_and(Replica::is_leader);
        self.nodes.iter().filter(leads).map(|node| node.id).collect()
    }

    pub fn inject_fault(&mut self) {
        let (leaders, any) = (self.leaders(), self.random.below(self.nodes.len()));
        let node = if !leaders.is_empty() && self.random.percent(40) { self.random.pick(&leaders) } else { any };
        self.random.pick(&self.faults.mix)(self, node);
    }

    /// Most of Raft's rules only matter in the moments after a vote or an election.
    pub fn disturb_election(&mut self, node: usize) {
        while self.random.percent(self.faults.election_fault_percent) {
            self.random.pick(&self.faults.mix)(self, node);
        }
    }

    fn fault_end(&mut self) -> Instant {
        self.now.plus(self.random.up_to_ms(7000))
    }

    fn restart(&mut self, node: usize) {
        self.crash(node);
        self.start(node);
    }

    pub fn cut_power(&mut self, _: usize) {
        (0..self.nodes.len()).for_each(|node| self.crash(node));
    }

    fn freeze(&mut self, node: usize) {
        self.note(node, "frozen");
        self.nodes[node].frozen_until = self.fault_end();
    }

    fn fill_disk(&mut self, node: usize) {
        self.note(node, "disk full");
        self.nodes[node].full_until = self.fault_end();
    }

    fn stall_disk(&mut self, node: usize) {
        self.note(node, "disk stalled");
        self.nodes[node].stalled_until = self.fault_end();
    }

    pub fn separate(&mut self, side: &[usize], until: Instant) {
        for &inside in side {
            self.note(inside, "cut off");
            for outside in (0..self.nodes.len()).filter(|node| !side.contains(node)) {
                self.faults.cut(inside, outside, until);
            }
        }
    }

    fn isolate(&mut self, node: usize) {
        let until = self.fault_end();
        self.separate(&[node], until);
    }

    fn split_network(&mut self, node: usize) {
        let side: Vec<_> = (0..self.nodes.len()).filter(|other| *other == node || self.random.percent(30)).collect();
        let until = self.fault_end();
        self.separate(&side, until);
    }

    fn cut_one_way(&mut self, node: usize) {
        let (to, until) = (self.random.below(self.nodes.len()), self.fault_end());
        self.faults.cut_until.insert((node, to), until);
    }

    fn resign(&mut self, node: usize) {
        self.step(node, Event::Resign);
    }

    fn move_host(&mut self, node: usize) {
        self.nodes[node].host = self.random.pick(&["a", "b", "c"]);
        self.restart(node);
    }

    /// The stopped cluster moves. An old address may be another node's now.
    pub fn change_addresses(&mut self, node: usize) {
        self.cut_power(node);
        self.note(node, "addresses changed");
        let mut ports: Vec<u16> = (0..self.random.pick(&[1, 2, 4]) * self.nodes.len() as u16).collect();
        for node in &mut self.nodes {
            node.port = ports.swap_remove(self.random.below(ports.len()));
        }
    }

    pub fn snapshot(&mut self, node: usize) {
        let Some(committed) = self.nodes[node].replica().and_then(Replica::high_watermark) else { return };
        let disk = &mut self.nodes[node].disk;
        let count = disk.count_below(committed, &self.history).min(disk.flushed);
        if count > disk.in_snapshot {
            (disk.deleted, disk.in_snapshot) = (self.random.pick(&[disk.deleted, disk.in_snapshot, count]), count);
            let [snapshot, start] = [count, disk.deleted].map(|count| self.history.end_of(&disk.batches[..count]));
            self.step(node, Event::Snapshotted { snapshot, start });
        }
    }

    /// A voter whose disk was replaced, and which is therefore gone for good.
    fn lost_voter(&self, voters: &VoterSet) -> Option<ReplicaKey> {
        voters.iter().map(|voter| voter.key).find(|key| !key.matches(self.nodes[key.id.0 as usize].key()))
    }

    fn change_voters(&mut self, _: usize) {
        for leader in self.leaders().repeat(1 + self.random.below(3)) {
            self.step(leader, Event::UpgradeKRaftVersion);
            let voters = self.nodes[leader].disk.voters(&self.history);
            let voter = self.nodes[self.random.below(self.nodes.len())].voter();
            let request = match self.lost_voter(voters) {
                Some(lost) => Request::RemoveVoter(lost),
                None if voters.includes(voter.key) => Request::RemoveVoter(voter.key),
                None => Request::AddVoter { voter, ack_when_committed: self.random.percent(50) },
            };
            self.ask(leader, request);
        }
    }

    /// Nothing is lost, but no node can know that.
    fn copy_all_disks(&mut self) {
        self.cut_power(0);
        self.note(0, "all disks copied");
        self.nodes.iter_mut().for_each(|node| node.disk.needs_recovery = true);
    }

    /// Restores, empties or replaces a disk, under the conditions that docs/recover/RESTORING_A_VOTER.md names.
    fn lose_disk(&mut self, node: usize) {
        let durable = |disk: &Disk| Disk { batches: disk.durable().to_vec(), ..disk.clone() };
        let old = durable(&self.nodes[node].disk);
        let voters = old.voters(&self.history);
        let agrees =
            |disk: &Disk| disk.voters(&self.history) == voters && durable(disk).voters(&self.history) == voters;
        let is_sound = |other: &Node| {
            !other.disk.needs_recovery && self.history.starts_committed(other.disk.durable()) && agrees(&other.disk)
        };
        if voters.len() < 3 || self.lost_voter(voters).is_some() || !self.nodes.iter().all(is_sound) {
            return;
        }
        let same_ids = |other: &VoterSet| other.iter().map(|it| it.key.id).eq(voters.iter().map(|it| it.key.id));
        let no_change_since = |then: &Disk| {
            let shared = then.durable().iter().zip(&old.batches).take_while(|(a, b)| a == b).count();
            let mut since = old.batches[shared..].iter().filter_map(|id| self.history.batch(*id).voters.as_ref());
            same_ids(durable(then).voters(&self.history)) && since.all(same_ids)
        };
        let Disk { directory, static_voters, initial_voters, .. } = old.clone();
        let empty = Disk { directory, static_voters, initial_voters, ..Disk::default() };
        let new_directory = Uuid((self.now.0 as u128).to_le_bytes());
        let (what, disk) = match (self.random.below(4), self.nodes[node].backup.clone()) {
            (0, _) if !voters[0].key.directory.is_zero() => {
                ("disk replaced", Disk { directory: new_directory, ..Disk::default() })
            }
            (0, _) => ("disk replaced", Disk { directory: new_directory, ..empty }),
            (1, _) if no_change_since(&empty) => ("disk emptied", empty),
            (_, Some(backup)) if backup.directory == directory && no_change_since(&backup) => {
                ("disk restored", durable(&backup))
            }
            (2, _) => return self.copy_all_disks(),
            _ => return,
        };
        self.crash(node);
        self.note(node, what);
        self.history.forget_lost_elections(node);
        self.nodes[node].disk = Disk { needs_recovery: true, committed: Offset::ZERO, ..disk };
        self.start(node);
    }
}
