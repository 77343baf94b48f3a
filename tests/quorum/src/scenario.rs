//! One seed: a new cluster, faults, healing, and what must work afterwards.

use crate::disasters;
use crate::disk::Disk;
use crate::faults::Faults;
use crate::random::Random;
use crate::replica::{Event, Replica, ReplicaKey, Voter, VoterSet};
use crate::world::{Node, World};
use corelog_base::{Instant, Uuid};
use std::collections::BTreeMap;
use std::time::Duration;

const FAULTY_TIME: Duration = Duration::from_secs(40);
/// Longer than any fault or delayed message lasts.
const SETTLING_TIME: Duration = Duration::from_secs(8);
const CONVERGENCE_SECONDS: usize = 30;

/// Panics if an invariant is broken. Returns how often what happened.
pub fn run(seed: u64, trace: bool) -> BTreeMap<&'static str, u64> {
    let mut random = Random(seed);
    let (nodes, faults) = (format(&mut random), Faults::draw(&mut random));
    let mut world = World::new(random, nodes, faults, trace);
    disturb(&mut world);
    world.faults = Faults::none();
    for node in 0..world.nodes.len() {
        world.note(node, "healed");
        world.start(node);
    }
    world.run_for(SETTLING_TIME);
    let leader = converge(&mut world);
    check_single_fault(&mut world, leader);
    world.counts.insert("committed batches", world.history.committed_count() as u64);
    world.counts.insert("leaders", world.history.leader_count() as u64);
    world.counts
}

pub fn as_static(voter: &Voter) -> Voter {
    Voter { key: ReplicaKey { directory: Uuid::ZERO, ..voter.key }, kraft_versions: (0, 0), ..voter.clone() }
}

fn format(random: &mut Random) -> Vec<Node> {
    let (voter_count, is_static) = (random.pick(&[1, 3, 3, 3, 4, 5, 5]), random.percent(40));
    let node_count = (voter_count + random.below(3)).max(3);
    let node = |id| {
        let disk = Disk { directory: Uuid([id as u8 + 1; 16]), needs_recovery: true, ..Disk::default() };
        Node { id, disk, host: "a", port: id as u16, auto_join: random.percent(25), ..Node::default() }
    };
    let mut nodes: Vec<_> = (0..node_count).map(node).collect();
    let voters: VoterSet = nodes[..voter_count].iter().map(Node::voter).collect();
    for node in &mut nodes {
        if is_static {
            node.disk.static_voters = voters.iter().map(as_static).collect();
        } else if node.id < voter_count {
            node.disk.initial_voters = Some(voters.clone());
        }
    }
    nodes
}

fn disturb(world: &mut World) {
    let (fault_percent, append_percent) = (world.random.pick(&[5, 15, 40]), world.random.pick(&[5, 40]));
    while world.now < Instant(0).plus(FAULTY_TIME) {
        if world.random.percent(append_percent) {
            append(world);
        }
        if world.random.percent(fault_percent) {
            world.inject_fault();
        }
        let node = world.random.below(world.nodes.len());
        world.start(node);
        if world.random.percent(5) {
            world.nodes[node].backup = Some(world.nodes[node].disk.clone());
        }
        let pause = world.random.up_to_ms(300);
        world.run_for(pause);
    }
}

pub fn append(world: &mut World) {
    for leader in world.leaders() {
        let Some(epoch) = world.nodes[leader].replica().and_then(Replica::active_epoch) else { continue };
        let records = world.random.pick(&[1, 1, 3]);
        let end = world.history.append_new(&mut world.nodes[leader].disk, epoch, records, None);
        world.step(leader, Event::Appended(end));
    }
}

/// Waits until a new record is committed on every running node, and returns the leader.
pub fn converge(world: &mut World) -> usize {
    for _ in 0..CONVERGENCE_SECONDS {
        world.run_for(Duration::from_millis(900));
        let before = world.history.committed_count();
        append(world);
        // Less than a fetch waits, so the high watermark must have been sent at once (KIP-1166).
        world.run_for(Duration::from_millis(100));
        let leaders = Vec::from_iter(world.leaders().into_iter().filter(|id| !world.nodes[*id].is_foreign));
        let [leader] = leaders[..] else { continue };
        let end = world.history.end_of(&world.nodes[leader].disk.batches).offset;
        let is_settled = |node: &Node| {
            node.replica().filter(|_| !node.is_foreign).is_none_or(|replica| {
                let must_be_listed = replica.log().kraft_version() == 1 && (node.auto_join || replica.is_voter());
                let is_listed = !must_be_listed || replica.voters().contains(&node.voter());
                replica.high_watermark() == Some(end) && !node.disk.needs_recovery && is_listed
            })
        };
        if world.history.committed_count() > before && world.nodes.iter().all(is_settled) {
            return leader;
        }
    }
    let describe = |replica: &Replica| (replica.role_name(), replica.election().epoch.0, replica.is_recovering());
    let states: Vec<_> = world.nodes.iter().map(|node| node.replica().map(describe)).collect();
    panic!("liveness: the quorum did not heal; role, epoch, recovering: {states:?}");
}

/// How a healthy quorum takes one fault.
fn check_single_fault(world: &mut World, leader: usize) {
    let voters = world.nodes[leader].disk.voters(&world.history);
    if voters.len() == 1 && voters[0].key.directory.is_zero() {
        return disasters::add_static_voters(world, leader);
    }
    if world.nodes.iter().filter(|node| voters.includes(node.key())).count() <= voters.majority() {
        return;
    }
    let (elections, cut) = (world.history.leader_count(), Duration::from_secs(6));
    let (is_dynamic, any) =
        (!voters[0].key.directory.is_zero(), voters[world.random.below(voters.len())].key.id.0 as usize);
    // The address of a replaced disk is never updated, and old voters cannot hear of a recovery that they do not reach.
    let is_listed_there = |voter: &Voter| voter.endpoints[0].port == world.nodes[any].port;
    let is_reachable = !is_dynamic || voters.by_id(world.nodes[any].key().id).is_some_and(is_listed_there);
    let limit = match world.random.below(if is_dynamic { 8 } else { 11 }) {
        4 if is_dynamic => return disasters::reformat_voter(world, any),
        4 | 5 if is_reachable => return disasters::recover_quorum(world, any),
        8 => return disasters::empty_static_voters(world, any),
        9 => return disasters::empty_static_voters(world, leader),
        10 => return disasters::empty_voter_beside_missing_ones(world, any),
        6 => {
            world.change_addresses(leader);
            (0..world.nodes.len()).for_each(|node| world.start(node));
            world.run_for(SETTLING_TIME);
            return assert!(world.leaders().len() == 1, "liveness: no leader at the new addresses");
        }
        7 => {
            world.nodes[leader].stalled_until = world.now.plus(SETTLING_TIME);
            append(world);
            Duration::from_millis(3200)
        }
        0 => {
            world.faults.cut(leader, (leader + 1) % world.nodes.len(), world.now.plus(cut));
            world.run_for(cut);
            converge(world);
            return assert!(world.history.leader_count() == elections, "liveness: one broken link deposed the leader");
        }
        1 => {
            world.separate(&[leader], world.now.plus(SETTLING_TIME));
            SETTLING_TIME
        }
        2 => {
            world.crash(leader);
            Duration::from_millis(500)
        }
        _ => {
            world.step(leader, Event::Stop);
            Duration::from_millis(200)
        }
    };
    world.run_for(limit);
    assert!(matches!(world.leaders()[..], [next] if next != leader), "liveness: no new single leader after {limit:?}");
}
