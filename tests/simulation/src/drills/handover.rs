//! Preferred elections and reassignments while no broker fails. They lose no record that was acknowledged with acks=1.

use super::{Drill, NAME, ensure};
use crate::coverage::count;
use crate::node::Node;
use crate::random::{millis, one_in, pause, pick, sample};
use crate::replica_log::{self, Batch};
use crate::scenario::eventually;
use crate::workload::{Client, operator, write_with_leader_ack};
use corelog::metadata::PartitionRegistration;
use corelog::ring::runtime::spawn;
use corelog::ring::sim::Crash;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

pub(super) type Acknowledged = Rc<RefCell<Vec<Batch>>>;

pub(super) async fn run(drill: &Drill) {
    drill.create_with_segments(false, "50000").await;
    drill.configure("min.insync.replicas", pick(&["1", "2", "3"])).await;
    let acknowledged = Acknowledged::default();
    let producers = [(); 2].map(|()| spawn(produce(drill.client(), acknowledged.clone())));
    for _ in 0..4 {
        pause(100..400).await;
        let old_leader = drill.replicas()[0];
        let target = match one_in(2) {
            true => sample(drill.replicas(), drill.replicas().len()),
            false => sample(Vec::from_iter(drill.cluster.brokers()), pick(&[1, 2, 3])),
        };
        delay_links(drill, old_leader);
        reassign(drill, &target).await;
        drill.make_leader(target[0]).await;
        pause(100..2500).await;
        check_kept(target[0], &acknowledged);
        if target[0].id != old_leader.id {
            count("leaders that handed over");
        }
    }
    drop(producers);
    match pick(&[true, false]) {
        true => move_before_power_cut(drill, &acknowledged).await,
        false => shrink_before_power_cut(drill, &acknowledged).await,
    }
}

/// An old replica is the only copy when it loses power.
async fn shrink_before_power_cut(drill: &Drill, acknowledged: &Acknowledged) {
    drill.wait_until_in_sync().await;
    pause(2500..3000).await;
    let replicas = drill.state().expect("the topic").replicas;
    let Some(kept) = drill.cluster.brokers().iter().find(|node| replicas.get(1) == Some(&node.id)) else { return };
    reassign(drill, &[kept]).await;
    pause(2500..3000).await;
    drill.restart(kept, Some(Crash::PowerCut)).await;
    check_kept(kept, acknowledged);
}

/// The new replica is the only copy when it loses power.
async fn move_before_power_cut(drill: &Drill, acknowledged: &Acknowledged) {
    drill.wait_until_in_sync().await;
    pause(2500..3000).await;
    let replicas = drill.state().expect("the topic").replicas;
    let spare = drill.cluster.brokers().iter().find(|node| !replicas.contains(&node.id)).expect("a fourth broker");
    reassign(drill, &[spare]).await;
    drill.restart(spare, Some(Crash::PowerCut)).await;
    check_kept(spare, acknowledged);
}

pub(super) async fn produce(mut client: Client, acknowledged: Acknowledged) {
    loop {
        match write_with_leader_ack(&mut client, 0).await {
            Ok(batch) => acknowledged.borrow_mut().push(batch),
            Err(_) => client.back_off().await,
        }
        pause(0..60).await;
    }
}

/// Followers fall behind, and the leader learns late of its successor.
fn delay_links(drill: &Drill, leader: &Node) {
    for other in drill.cluster.nodes.iter().filter(|node| node.id != leader.id && one_in(2)) {
        let (leader, other) = (leader.machine, other.machine);
        let cut = async move {
            pause(0..pick(&[1, 50, 300])).await;
            let (from, to) = pick(&[(leader, other), (other, leader)]);
            from.cut_link_to(to, millis(0..2500));
        };
        spawn(cut).detach();
    }
}

pub(super) async fn reassign(drill: &Drill, target: &[&Node]) {
    let ids = Vec::from_iter(target.iter().map(|node| node.id));
    let has_begun = |state: PartitionRegistration| {
        state.replicas.iter().filter(|id| !state.removing_replicas.contains(id)).eq(&ids)
    };
    while !drill.state().is_some_and(has_begun) {
        operator::assign(&drill.cluster, &ids).await;
        pause(10..50).await;
    }
    let why = || format!("{NAME} is not reassigned to {ids:?}: {:?}", drill.state());
    eventually(|| ensure(drill.state().is_some_and(|state| !state.is_reassigning()), why)).await;
}

pub(super) fn check_kept(leader: &Node, acknowledged: &Acknowledged) {
    let kept = BTreeSet::from_iter(replica_log::read(leader.machine, NAME).into_iter().map(|(batch, _)| batch));
    let lost = acknowledged.borrow().iter().find(|batch| !kept.contains(batch)).copied();
    assert_eq!(lost, None, "{NAME}: broker {} lacks a batch that was acknowledged with acks=1", leader.id);
}
