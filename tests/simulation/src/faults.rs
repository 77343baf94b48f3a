//! What goes wrong, and what operators do meanwhile.

use crate::bit_rot;
use crate::cluster::Cluster;
use crate::coverage::count;
use crate::disks::{self, Loss};
use crate::file_damage;
use crate::node::Node;
use crate::outage;
use crate::random::{millis, one_in, pause, pick};
use crate::situation::Situation;
use crate::workload::operator::{self, Election};
use crate::workload::{PARTITIONS, TOPIC, balancer};
use corelog::base::{BrokerId, TopicIdPartition};
use corelog::peer::before;
use corelog::ring::clock;
use corelog::ring::runtime::{self, sleep};
use corelog::ring::sim::{self, Crash, Hiccups};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash(Crash),
    Restart,
    RestartInPlace,
    Freeze,
    /// One shard takes a long step.
    HoldCore,
    /// The disk works, but each operation takes long.
    SlowMount,
    StallDisk,
    StallMount,
    FillMount,
    /// The disk answers EIO until the machine is switched off and on again.
    FailMount,
    LackDescriptors,
    /// On several replicas of one partition.
    FlipBits,
    /// The other nodes reach this one and a second under each other's names.
    SwapAddresses,
    /// A bug shows in one replica's log.
    ViolateInvariant,
    /// The broker is stopped, and returns with a damaged log or an empty disk.
    LoseFiles,
    /// The broker is stopped, and returns with damaged indexes.
    DamageIndexes,
    /// All nodes stop, if none is being restarted.
    Outage,
    StallConnections,
    ResetConnections,
    /// One direction between two nodes.
    CutLink,
    CutFromBrokers,
    CutFromControllers,
    /// Only clients reach the node, which may go on believing that it leads.
    Isolate,
    /// One of [`FAILOVERS`] hits the active controller.
    ControllerFailover,
    /// One of three controllers without a broker comes back with an empty disk, once in a seed.
    EmptyControllerDisk,
    Elect(Election),
    Reassign,
    /// Leaders change in quick succession while the broker cannot replicate, so that leader epochs interleave.
    LeaderChurn,
}

const FAULTS: &[Fault] = &[
    Fault::Crash(Crash::Kill),
    Fault::Crash(Crash::PowerCut),
    Fault::Restart,
    Fault::RestartInPlace,
    Fault::Freeze,
    Fault::StallDisk,
    Fault::StallMount,
    Fault::SlowMount,
    Fault::HoldCore,
    Fault::FillMount,
    Fault::FailMount,
    Fault::LackDescriptors,
    Fault::FlipBits,
    Fault::SwapAddresses,
    Fault::ViolateInvariant,
    Fault::LoseFiles,
    Fault::DamageIndexes,
    Fault::StallConnections,
    Fault::ResetConnections,
    Fault::CutLink,
    Fault::CutFromBrokers,
    Fault::CutFromControllers,
    Fault::Isolate,
    Fault::ControllerFailover,
    Fault::EmptyControllerDisk,
    Fault::Elect(Election::Preferred),
    Fault::Reassign,
    Fault::LeaderChurn,
];

/// A leader that is cut from the other controllers still hands brokers records, which are never committed.
const FAILOVERS: &[Fault] = &[
    Fault::Crash(Crash::Kill),
    Fault::Crash(Crash::PowerCut),
    Fault::Restart,
    Fault::Freeze,
    Fault::StallDisk,
    Fault::CutFromControllers,
];

struct Injector {
    cluster: Rc<Cluster>,
    /// Nodes that a fault is going to start again.
    restarting: RefCell<BTreeSet<BrokerId>>,
    is_outage: Cell<bool>,
}

/// Injects overlapping faults for `duration`, and returns when the last has ended and all nodes are started.
pub async fn inject(cluster: &Rc<Cluster>, situation: Situation, duration: Duration) {
    // A seed with few kinds of faults reaches deeper into their combinations than one with all.
    let mut kinds: Vec<_> = (0..pick(&[3, 6, 20])).map(|_| pick(FAULTS)).collect();
    kinds.extend(one_in(10).then_some(Fault::Elect(Election::Unclean)));
    kinds.extend(one_in(10).then_some(Fault::Outage));
    kinds.extend(match situation {
        Situation::DiskFull => Some(Fault::FillMount),
        Situation::DiskStall => Some(Fault::StallMount),
        // Brokers then learn of a deletion and the next creation at once.
        Situation::Recreate => Some(Fault::Freeze),
        Situation::Mqtt => Some(Fault::Freeze),
        Situation::Tiered => Some(pick(&[Fault::LeaderChurn, Fault::Reassign, Fault::LoseFiles])),
        _ => None,
    });
    if situation == Situation::PowerCuts {
        // Truncations and full disks while the journal has entries.
        kinds = vec![Fault::Crash(Crash::PowerCut), pick(&[Fault::LeaderChurn, Fault::Isolate, Fault::FillMount])];
    }
    let interval_ms_max = pick(&[500, 1000, 1800]);
    sim::set_hiccups(Hiccups { one_in: pick(&[0, 200, 30, 10]), longest: millis(10..800) });
    let injector =
        Rc::new(Injector { cluster: cluster.clone(), restarting: RefCell::default(), is_outage: Cell::new(false) });
    let (end, mut faults) = (sim::elapsed() + duration, Vec::new());
    faults.extend(cluster.features.balancer.then(|| runtime::spawn(injector.clone().hit_moves(end))));
    while sim::elapsed() < end {
        if one_in(4) {
            // Brokers are most vulnerable while a change of the metadata reaches them.
            before(clock::mono().plus_ms(500), cluster.changed.listen()).await;
            pause(0..20).await;
        } else {
            pause(0..interval_ms_max).await;
        }
        faults.push(runtime::spawn(injector.clone().apply(pick(&kinds))));
    }
    for fault in faults {
        fault.await;
    }
    sim::set_hiccups(Hiccups::default());
    // A throttled drain could not move all that is written meanwhile within its time.
    if situation == Situation::Mqtt && !cluster.is_standalone() && !cluster.features.balancer && one_in(2) {
        cut_two_brokers_apart(cluster).await;
    }
}

/// For long enough that other brokers take over the shared subscriptions of one that misses its MQTT heartbeats.
async fn cut_two_brokers_apart(cluster: &Cluster) {
    cluster.subscribers_stay.set(true);
    // The brokers with members have to write heartbeats first.
    pause(8000..12_000).await;
    let (one, duration) = (cluster.any_broker(), millis(25_000..35_000));
    let other = pick(&Vec::from_iter(cluster.nodes.iter().filter(|it| it.is_broker && it.id != one.id)));
    tracing::info!("FAULT nodes {} and {} are cut apart for {duration:?}", one.id, other.id);
    one.machine.cut_link_to(other.machine, duration);
    other.machine.cut_link_to(one.machine, duration);
    sleep(duration).await;
    cluster.subscribers_stay.set(false);
}

impl Injector {
    /// The node to hit, and with what. `None` where this cluster cannot have the fault.
    fn aim(&self, fault: Fault) -> Option<(&Node, Fault)> {
        let cluster = &self.cluster;
        let isolated: Vec<_> = cluster.nodes.iter().filter(|node| !node.is_broker).collect();
        match fault {
            Fault::Crash(Crash::PowerCut) | Fault::FailMount
                if cluster.is_standalone() && cluster.features.unflushed =>
            {
                self.aim(Fault::Crash(Crash::Kill))
            }
            Fault::ControllerFailover => Some((cluster.node(cluster.metadata().active_controller()?), pick(FAILOVERS))),
            Fault::EmptyControllerDisk if isolated.len() < 3 || cluster.has_emptied_voter.replace(true) => {
                self.aim(Fault::ControllerFailover)
            }
            Fault::EmptyControllerDisk => Some((pick(&isolated), fault)),
            _ if !isolated.is_empty() && one_in(4) => Some((pick(&isolated), fault)),
            _ => Some((cluster.any_broker(), fault)),
        }
    }

    /// Takes the controller, the source or the target from the balancer's moves, in each of their phases.
    async fn hit_moves(self: Rc<Self>, end: Duration) {
        while sim::elapsed() < end {
            let deadline = clock::mono().plus_ms(1500);
            if let Some(victim) = before(deadline, balancer::next_victim(&self.cluster)).await {
                self.hit(self.cluster.node(victim), pick(FAILOVERS)).await;
                pause(0..1500).await;
            }
        }
    }

    async fn apply(self: Rc<Self>, fault: Fault) {
        if let Some((node, fault)) = self.aim(fault) {
            self.hit(node, fault).await;
        }
    }

    async fn hit(&self, node: &Node, fault: Fault) {
        let (cluster, machine, duration) = (&self.cluster, node.machine, millis(0..pick(&[500, 3000, 4000])));
        let others = || cluster.nodes.iter().filter(|other| other.id != node.id);
        let cut = |other: &Node| {
            machine.cut_link_to(other.machine, duration);
            other.machine.cut_link_to(machine, duration);
        };
        tracing::info!("FAULT {fault:?}, node {}, {duration:?}", node.id);
        match fault {
            Fault::Crash(_)
            | Fault::Restart
            | Fault::EmptyControllerDisk
            | Fault::LoseFiles
            | Fault::DamageIndexes
            | Fault::FailMount => {
                return self.restart(node, fault, duration / 2).await;
            }
            Fault::RestartInPlace => return self.restart(node, fault, duration / 10).await,
            Fault::Freeze => node.freeze(duration),
            Fault::HoldCore => {
                // Its writes and checkpoints are as late as on a stalled disk.
                node.has_had_disk_fault.set(true);
                node.interruptions.update(|count| count + 1);
                count("cores held");
                machine.hold_core(sim::random(64) as usize, duration);
            }
            Fault::SlowMount => {
                node.has_had_disk_fault.set(true);
                count("disks slowed");
                machine.slow_mount(disks::choose_mount(node), millis(5..pick(&[30, 300])), duration);
            }
            Fault::Outage => return self.outage().await,
            Fault::StallDisk => {
                node.has_had_disk_fault.set(true);
                machine.stall_disk(duration);
            }
            Fault::StallMount => disks::stall(node, disks::choose_mount(node), duration),
            Fault::FillMount => {
                let _full = disks::fill(node, disks::choose_mount(node), pick(&[0, 100, 3000]));
                return sleep(duration).await;
            }
            Fault::LackDescriptors if !node.is_ready() => return,
            Fault::LackDescriptors => {
                node.has_had_disk_fault.set(true);
                count("shortages of descriptors");
                machine.limit_descriptors(pick(&[1, 3, 10]), duration);
            }
            Fault::StallConnections => machine.stall_connections(duration),
            Fault::ResetConnections => return machine.reset_connections(),
            _ if cluster.is_standalone() => return,
            Fault::FlipBits => return bit_rot::scatter(cluster),
            Fault::SwapAddresses => swap_addresses(cluster, node, pick(&Vec::from_iter(others())), duration),
            Fault::ViolateInvariant => return violate_invariant(cluster, node),
            Fault::CutLink => machine.cut_link_to(pick(&Vec::from_iter(others())).machine, duration),
            Fault::CutFromBrokers => others().filter(|other| other.is_broker).for_each(cut),
            Fault::CutFromControllers => others().filter(|other| other.is_controller).for_each(cut),
            Fault::Isolate => others().for_each(cut),
            Fault::ControllerFailover => unreachable!("it was replaced when its node was chosen"),
            Fault::Elect(election) => return operator::elect_all(cluster, election).await,
            Fault::Reassign => return operator::reassign_some(cluster).await,
            Fault::LeaderChurn => {
                others().filter(|other| other.is_broker).for_each(cut);
                for _ in 0..4 {
                    runtime::spawn(operator::shuffle_leaders(cluster.clone())).detach();
                    sleep(duration / 4).await;
                }
                return;
            }
        }
        sleep(duration).await;
    }

    async fn outage(&self) {
        let cluster = &self.cluster;
        if self.restarting.borrow().is_empty() && !self.is_outage.replace(true) {
            outage::run(cluster, one_in(2).then(|| (cluster.any_broker(), Loss::choose()))).await;
            self.is_outage.set(false);
        }
    }

    async fn restart(&self, node: &Node, fault: Fault, downtime: Duration) {
        let machine = node.machine;
        // A node that an outage has started again would stay down.
        if self.is_outage.get() {
            return;
        }
        let is_owner = self.restarting.borrow_mut().insert(node.id);
        match fault {
            // Also during a shutdown, or after it.
            Fault::Crash(crash) if !is_owner || one_in(2) => machine.crash(crash),
            Fault::Crash(Crash::PowerCut) if one_in(2) => outage::tear_journal_commit(node).await,
            Fault::Crash(crash) => {
                machine.crash_after_disk_operations(sim::random(40), crash);
                pause(300..1000).await;
                machine.crash(crash);
            }
            Fault::FailMount if is_owner => disks::fail_until_power_cut(node, downtime * 2).await,
            Fault::RestartInPlace if node.request_restart_in_place() => count("restarts in place"),
            Fault::EmptyControllerDisk => machine.crash(Crash::Kill),
            _ => node.terminate(),
        }
        if is_owner {
            let announced_by = clock::mono().plus(Duration::from_secs(2));
            while machine.is_running() {
                pause(20..50).await;
            }
            if matches!(fault, Fault::RestartInPlace) && clock::mono() >= announced_by {
                self.cluster.has_unannounced_restart.set(true);
            }
            sleep(downtime).await;
            if matches!(fault, Fault::EmptyControllerDisk) {
                count("controller disks emptied");
                disks::replace(node, &node.voters);
            } else if matches!(fault, Fault::LoseFiles) {
                disks::lose(&self.cluster, node, Loss::choose());
            } else if matches!(fault, Fault::DamageIndexes) {
                file_damage::damage_indexes(&self.cluster, node);
            } else if !machine.has_power() && one_in(3) {
                bit_rot::flip_in_journal(&self.cluster, node);
            }
            self.cluster.start_again(node);
            self.restarting.borrow_mut().remove(&node.id);
        }
    }
}

fn swap_addresses(cluster: &Cluster, first: &Node, second: &Node, duration: Duration) {
    for node in &cluster.nodes {
        node.machine.misdirect(first.machine, second.machine, duration);
        node.machine.misdirect(second.machine, first.machine, duration);
    }
    [first, second].repeat(2).iter().for_each(|node| node.machine.reset_connections());
    cluster.has_swapped_addresses.set(true);
    count("addresses swapped");
}
fn violate_invariant(cluster: &Cluster, node: &Node) {
    let Some(shard) = node.broker_shard().filter(|_| node.is_ready()) else { return };
    let Some(topic_id) = shard.image().topic_by_name(TOPIC).map(|topic| topic.id) else { return };
    if !cluster.has_lost_files.replace(true) {
        node.has_had_disk_fault.set(true);
        count("invariants violated on purpose");
        shard.violate_invariant(TopicIdPartition { topic_id, partition: sim::random(PARTITIONS as u64) as i32 });
    }
}
