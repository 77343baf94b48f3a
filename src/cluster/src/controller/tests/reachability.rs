//! A broker that its peers cannot reach leads only if no other can.

use super::quorum::Cluster;
use crate::balancer::Doubt;
use corelog_metadata::features::METADATA_VERSION_DEFAULT;
use corelog_protocol::messages::ElectLeadersRequest;
use corelog_protocol::messages::extended::broker_heartbeat_request::PeerContact;

fn report(cluster: &mut Cluster, witness: i32, broker_id: i32, is_reached: bool) {
    let contact = PeerContact { broker_id, broker_epoch: cluster.epoch(broker_id), is_reached };
    cluster.beat(witness, |it| it.peers = vec![contact]);
}

#[test]
fn a_preferred_election_waits_until_half_of_the_witnesses_reach_the_broker() {
    let mut cluster = Cluster::new(4, METADATA_VERSION_DEFAULT);
    cluster.reassign(Some(&[2, 1, 3]));
    let request = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    for (witness, is_reached, leader) in [(1, false, 1), (3, false, 1), (4, true, 1), (3, true, 2)] {
        report(&mut cluster, witness, 2, is_reached);
        cluster.decide(|it, image, now| it.elect_leaders(image, &request, now));
        assert_eq!(cluster.partition().leader.0, leader);
    }
}

#[test]
fn a_failover_takes_an_unreachable_broker_last() {
    let mut cluster = Cluster::new(4, METADATA_VERSION_DEFAULT);
    report(&mut cluster, 4, 2, false);
    for (stopping, leader) in [(1, 3), (3, 2)] {
        cluster.beat(stopping, |it| it.want_shut_down = true);
        assert_eq!(cluster.partition().leader.0, leader);
    }
}

#[test]
fn a_reassignment_keeps_the_leader_until_a_successor_is_reached() {
    let mut cluster = Cluster::new(4, METADATA_VERSION_DEFAULT);
    report(&mut cluster, 2, 4, false);
    cluster.reassign(Some(&[4]));
    cluster.propose(&[1, 2, 3, 4], |_| {});
    assert_eq!(cluster.partition().leader.0, 1);
    report(&mut cluster, 2, 4, true);
    cluster.pass(10, &[1, 2, 3, 4]);
    assert_eq!(cluster.partition().leader.0, 4);
}

#[test]
fn a_client_address_is_doubted_only_if_another_broker_reaches_its_own() {
    let mut cluster = Cluster::new(4, METADATA_VERSION_DEFAULT);
    report(&mut cluster, 4, 4, false);
    for (is_reached, doubted) in [(false, vec![]), (true, vec![(4, Doubt::ClientAddress)])] {
        report(&mut cluster, 1, 1, is_reached);
        assert_eq!(Vec::from_iter(cluster.controller.reachability.doubts(cluster.node.image())), doubted);
        assert!(cluster.controller.avoided_leaders.unreachable.is_empty());
    }
}

#[test]
fn a_broker_that_has_itself_fenced_is_told_from_one_that_shuts_down() {
    let mut cluster = Cluster::new(4, METADATA_VERSION_DEFAULT);
    cluster.beat(4, |it| (it.want_fence, it.want_shut_down) = (true, true));
    for (want_fence, doubted) in [(true, vec![(3, Doubt::SelfFenced)]), (false, vec![])] {
        cluster.beat(3, |it| it.want_fence = want_fence);
        assert_eq!(Vec::from_iter(cluster.controller.reachability.doubts(cluster.node.image())), doubted);
    }
}
