//! What goes wrong, and what operators do meanwhile.

use crate::cluster::{Broker, Cluster};
use crate::controller::{Controller, Election};
use crate::coverage::count;
use crate::random::{millis, one_in, pause, pick};
use corelog::base::BrokerId;
use corelog::ring::process::Signal;
use corelog::ring::runtime::{self, sleep};
use corelog::ring::sim::{self, Crash, Hiccups, Machine};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash(Crash),
    Restart,
    RestartInPlace,
    Freeze,
    StallDisk,
    StallConnections,
    ResetConnections,
    /// One direction between two brokers.
    CutLink,
    CutFromBrokers,
    CutFromControllers,
    /// Only clients reach the broker, which may go on believing that it leads.
    Isolate,
    ControllerFailover,
    MetadataSnapshot,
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
    Fault::StallConnections,
    Fault::ResetConnections,
    Fault::CutLink,
    Fault::CutFromBrokers,
    Fault::CutFromControllers,
    Fault::Isolate,
    Fault::ControllerFailover,
    Fault::MetadataSnapshot,
    Fault::Elect(Election::Preferred),
    Fault::Reassign,
    Fault::LeaderChurn,
];

struct Injector {
    cluster: Rc<Cluster>,
    /// Brokers that a fault is going to start again.
    restarting: RefCell<BTreeSet<BrokerId>>,
}

/// Injects overlapping faults for `duration`, and returns when the last has ended and all brokers are started.
pub async fn inject(cluster: &Rc<Cluster>, duration: Duration) {
    // A seed with few kinds of faults reaches deeper into their combinations than one with all.
    let mut kinds: Vec<_> = (0..pick(&[3, 6, 20])).map(|_| pick(FAULTS)).collect();
    kinds.extend(one_in(10).then_some(Fault::Elect(Election::Unclean)));
    let interval_ms_max = pick(&[500, 1000, 1800]);
    sim::set_hiccups(Hiccups { one_in: pick(&[0, 200, 30, 10]), longest: millis(10..800) });
    let injector = Rc::new(Injector { cluster: cluster.clone(), restarting: RefCell::default() });
    let (end, mut faults) = (sim::elapsed() + duration, Vec::new());
    while sim::elapsed() < end {
        match &cluster.quorum {
            // Brokers are most vulnerable while a change of the metadata reaches them.
            Some(quorum) if one_in(4) => {
                quorum.changed.listen().await;
                pause(0..20).await;
            }
            _ => pause(0..interval_ms_max).await,
        }
        faults.push(runtime::spawn(injector.clone().apply(pick(&kinds))));
    }
    for fault in faults {
        fault.await;
    }
    sim::set_hiccups(Hiccups::default());
}

impl Injector {
    async fn apply(self: Rc<Self>, fault: Fault) {
        let cluster = &self.cluster;
        let (broker, duration) = (cluster.any_broker(), millis(0..pick(&[500, 3000, 4000])));
        let machine = broker.machine;
        let brokers = cluster.brokers.iter().map(|broker| broker.machine).filter(|other| *other != machine);
        let controllers = cluster.quorum.iter().flat_map(|quorum| quorum.machines);
        let cut = |other: Machine| {
            machine.cut_link_to(other, duration);
            other.cut_link_to(machine, duration);
        };
        tracing::info!("FAULT {fault:?}, broker {}, {duration:?}", broker.id);
        match (fault, &cluster.quorum) {
            (Fault::Crash(_) | Fault::Restart, _) => return self.restart(broker, fault, duration / 2).await,
            (Fault::RestartInPlace, _) => return self.restart(broker, fault, duration / 10).await,
            (Fault::Freeze, _) => machine.freeze(duration),
            (Fault::StallDisk, _) => machine.stall_disk(duration),
            (Fault::StallConnections, _) => machine.stall_connections(duration),
            (Fault::ResetConnections, _) => return machine.reset_connections(),
            (_, None) => return,
            (Fault::CutLink, _) => machine.cut_link_to(pick(&brokers.collect::<Vec<_>>()), duration),
            (Fault::CutFromBrokers, _) => brokers.for_each(cut),
            (Fault::CutFromControllers, _) => controllers.for_each(cut),
            (Fault::Isolate, _) => brokers.chain(controllers).for_each(cut),
            (Fault::ControllerFailover, Some(quorum)) => return quorum.fail_over(duration / 2).await,
            (Fault::MetadataSnapshot, Some(quorum)) => return quorum.operate(Controller::take_snapshot),
            (Fault::Elect(election), Some(quorum)) => return quorum.operate(|active| active.elect_all(election)),
            (Fault::LeaderChurn, Some(quorum)) => {
                brokers.for_each(cut);
                for _ in 0..4 {
                    quorum.operate(Controller::shuffle_leaders);
                    sleep(duration / 4).await;
                }
                return;
            }
            (Fault::Reassign, Some(quorum)) => return quorum.operate(Controller::reassign_some),
        }
        sleep(duration).await;
    }

    async fn restart(&self, broker: &Broker, fault: Fault, downtime: Duration) {
        let machine = broker.machine;
        let is_owner = self.restarting.borrow_mut().insert(broker.id);
        match fault {
            // Also during a shutdown, or after it.
            Fault::Crash(crash) if !is_owner || one_in(2) => machine.crash(crash),
            Fault::Crash(crash) => {
                machine.crash_after_disk_operations(sim::random(40), crash);
                pause(300..1000).await;
                machine.crash(crash);
            }
            Fault::RestartInPlace if broker.request_restart_in_place() => count("restarts in place"),
            _ => machine.signal(Signal::Terminate),
        }
        if is_owner {
            while machine.is_running() {
                pause(20..50).await;
            }
            sleep(downtime).await;
            self.cluster.start_broker(broker);
            self.restarting.borrow_mut().remove(&broker.id);
        }
    }
}
