//! Decisions of the controller that random faults rarely make harmful.

use super::{Drill, NAME, ensure};
use crate::coverage::count;
use crate::node::Node;
use crate::random::{millis, pause, pick, sample};
use crate::scenario::eventually;
use crate::workload::operator;
use corelog::ring::sim;
use std::time::Duration;

const UNTIL_LIFTED: Duration = Duration::from_secs(600);

fn controllers(drill: &Drill) -> impl Iterator<Item = &Node> {
    drill.cluster.nodes.iter().filter(|node| node.is_controller)
}

/// A broker refuses one peer, and cannot connect to the controller. One witness does not prove a crash.
pub(super) async fn refused_port(drill: &Drill) {
    drill.create(false).await;
    drill.write_plain(2).await;
    pause(1000..1500).await;
    let (brokers, duration) = (sample(drill.replicas(), 2), millis(1000..2000));
    brokers[0].machine.refuse(brokers[1].machine, duration);
    controllers(drill).for_each(|node| node.machine.refuse(brokers[0].machine, duration));
    pause(2000..2500).await;
    let crashed = controllers(drill).filter_map(Node::controller_shard).flat_map(|shard| shard.crashed_brokers());
    assert_eq!(Vec::from_iter(crashed), [], "a running broker was fenced as crashed");
    drill.verify().await;
    count("ports that refused one peer");
}

/// The leader's request to add a follower to the ISR arrives after that follower has restarted, and so may have lost
/// records (KIP-903). It keeps its disk: a new one would raise the partition epoch, which refuses the request too.
pub(super) async fn late_isr_change(drill: &Drill) {
    const DELAY: Duration = Duration::from_secs(4);
    drill.create(false).await;
    drill.write_plain(2).await;
    let (leader, follower) = (drill.replicas()[0], drill.replicas()[1]);
    leader.machine.refuse(follower.machine, UNTIL_LIFTED);
    drill.write_plain(2).await;
    drill.wait_until_out_of_isr(follower).await;
    let end = sim::elapsed() + DELAY + Duration::from_secs(1);
    controllers(drill).for_each(|node| leader.machine.cut_link_to(node.machine, DELAY));
    leader.machine.refuse(follower.machine, Duration::ZERO);
    pause(600..1500).await;
    leader.machine.refuse(follower.machine, UNTIL_LIFTED);
    drill.stop(follower, None).await;
    drill.cluster.start_again(follower);
    while sim::elapsed() < end {
        assert!(
            !drill.is_in_isr(follower),
            "{NAME}: broker {} joined the ISR without a fetch since its start",
            follower.id
        );
        pause(10..20).await;
    }
    leader.machine.refuse(follower.machine, Duration::ZERO);
    drill.verify().await;
    count("ISR changes delayed over a restart");
}

/// A reassignment adds two replicas, of which one cannot fetch. The old replicas stay until both are in sync.
pub(super) async fn slow_reassignment(drill: &Drill) {
    drill.create(false).await;
    drill.write_plain(6).await;
    let (brokers, old) = (drill.cluster.brokers(), drill.state().expect("the topic").replicas);
    let mut target = Vec::from_iter(brokers.iter().map(|node| node.id).filter(|id| !old.contains(id)));
    let slow = drill.cluster.node(pick(&target));
    target.extend(sample(old.clone(), pick(&[0, 1, 1, 2])));
    brokers.iter().for_each(|node| node.machine.refuse(slow.machine, UNTIL_LIFTED));
    operator::assign(&drill.cluster, &target).await;
    drill.write_plain(4).await;
    pause(1000..2000).await;
    let state = drill.state().expect("the topic");
    assert!(old.iter().all(|id| state.replicas.contains(id)), "{NAME}: a replica was removed too early: {state:?}");
    brokers.iter().for_each(|node| node.machine.refuse(slow.machine, Duration::ZERO));
    let why = || format!("{NAME} is not reassigned to {target:?}: {:?}", drill.state());
    eventually(|| ensure(drill.state().is_some_and(|state| state.replicas == target), why)).await;
    drill.verify().await;
    count("reassignments with one slow replica");
}
