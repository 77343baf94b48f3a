//! What a leader does when its session has expired. This runs before the other faults, so the outcome is certain.

use crate::cluster::Cluster;
use crate::coverage::count;
use crate::node::Node;
use crate::workload::{self, TOPIC};
use corelog::base::ErrorCode;
use corelog::ring::runtime::sleep;
use std::rc::Rc;
use std::time::Duration;

const PARTITION: usize = 1;
/// An isolated active controller renews its own broker's session until it resigns. Then that session has to expire.
const EXPIRED_AFTER: Duration = Duration::from_millis(4000);
const CUT_FOR: Duration = Duration::from_millis(4300);

/// A leader that only clients reach refuses even acks=1. One that has lost only the controllers goes on.
pub async fn check(cluster: &Rc<Cluster>, keeps_followers: bool) {
    let cut = |one: &Node, other: &Node| {
        one.machine.cut_link_to(other.machine, CUT_FOR);
        other.machine.cut_link_to(one.machine, CUT_FOR);
    };
    let leader = || cluster.node(cluster.metadata().partition(TOPIC, PARTITION).expect("the topic").leader);
    // All replicas have their role by then.
    sleep(Duration::from_millis(300)).await;
    let before = leader();
    if keeps_followers {
        if cluster.brokers().iter().any(|broker| broker.is_controller) {
            return;
        }
        cluster.nodes.iter().filter(|node| node.is_controller).for_each(|node| node.machine.freeze(CUT_FOR));
    } else {
        cluster.nodes.iter().filter(|other| other.id != before.id).for_each(|other| cut(before, other));
    }
    sleep(EXPIRED_AFTER).await;
    if keeps_followers {
        let outcome = workload::write_to(cluster, leader().id, PARTITION).await;
        assert_eq!(outcome, Ok(()), "broker {} does not lead without controllers", leader().id);
        count("writes accepted without controllers");
    } else if cluster.nodes.iter().any(|node| node.is_controller && node.id != before.id) {
        // With the only controller in its process, the leader would keep its session.
        let outcome = workload::write_to(cluster, before.id, PARTITION).await;
        assert_eq!(outcome, Err(ErrorCode::NotLeaderOrFollower), "the isolated broker {} still leads", before.id);
        count("writes refused by an isolated leader");
    }
}
