//! Brokers, disks and racks that are not as they should be.

use super::*;

fn broker(model: &mut Model, id: i32) -> &mut Broker {
    model.view.brokers.get_mut(&id).unwrap()
}

#[test]
fn a_broker_gets_nothing_until_it_is_reached_and_a_request_waits_for_that() {
    let mut model = Model::new("----", 1).with_partitions(12, 2, 3);
    broker(&mut model, 4).ineligibility = Some(Ineligibility::Unconfirmed);
    assert_eq!(model.run(20), 0);
    model.view.markers.0.insert(Marker::Rebalance);
    assert_eq!((model.run(20), model.view.markers.has(&Marker::Rebalance)), (0, true));
    model.expect(&Obstacle::Ineligible(4, Ineligibility::Unconfirmed));
    broker(&mut model, 4).ineligibility = None;
    model.run(60);
    assert!(model.bytes(4) > 0 && &*model.status.state == "idle");
}

#[test]
fn healing_ends_on_the_only_spare_that_can_copy() {
    let mut model = Model::new("-------", 1).with_partitions(12, 3, 3);
    model.stuck = vec![4, 5, 7];
    model.set_up(3, false);
    model.run(HEAL_TICKS + 120);
    assert!(model.view.partitions.values().all(|it| it.isr.contains(&6)), "{:?}", model.status);
}

#[test]
fn a_stalled_drain_without_another_target_goes_on_waiting() {
    let mut model = Model::new("--", 1).with_partitions(1, 1, 1);
    model.stuck = vec![2];
    model.view.markers.0.insert(drain(1));
    assert_eq!(model.run(100), 1);
    model.expect(&Obstacle::Stalled(TopicPartition::new("t", 0), 2, Duration::from_secs(300)));
}

#[test]
fn a_move_that_waits_for_a_low_throttle_of_its_leader_is_not_begun_again() {
    let mut model = Model::new("---", 1).with_partitions(1, 1, 1);
    model.stuck = vec![2, 3];
    model.view.brokers.get_mut(&1).unwrap().leader_rate = Some(1000);
    model.view.markers.0.insert(drain(1));
    assert_eq!(model.run(100), 1);
    assert!(model.status.obstacles.iter().any(|it| it.contains("may copy 1000 bytes/s")), "{:?}", model.status);
}

#[test]
fn a_replica_on_a_failed_disk_is_rebuilt_after_the_delay_where_there_is_room() {
    let (mut model, at) = (Model::new("----", 1).with_partitions(2, 2, 2), TopicPartition::new("t", 0));
    model.config.excluded_topics = vec!["t".into()];
    model.ballast.insert(3, 850 * GB);
    model.view.partitions.get_mut(&at).unwrap().failed = vec![2];
    assert_eq!(model.run(HEAL_TICKS), 0);
    model.expect(&Obstacle::FailedDisk(2, 1));
    assert_eq!(model.run(10), 1);
    assert_eq!(model.view.partitions[&at].isr, [1, 4]);
}

#[test]
fn three_and_one_replicas_in_two_racks_become_two_and_two() {
    let mut model = Model::new("aaabb", 1).with_partitions(1, 4, 4);
    assert_eq!(model.run(20), 1);
    assert!(model.bytes(4) > 0 && model.bytes(5) > 0);
}

#[test]
fn a_rack_is_given_up_only_on_request() {
    let mut model = Model::new("abca", 1).with_partitions(6, 3, 3);
    model.view.markers.0.insert(drain(3));
    model.run(40);
    assert_eq!(model.status.draining_brokers, [3]);
    model.view.markers.0.insert(Marker::FewerRacks(3));
    model.run(60);
    assert_eq!((model.bytes(3), &*model.status.state), (0, "idle"));
}

#[test]
fn a_broker_whose_other_files_leave_no_room_is_named() {
    let mut model = Model::new("----", 1).with_partitions(24, 3, 3);
    model.ballast.insert(4, 748 * GB);
    model.run(100);
    model.expect(&Obstacle::NoShare(4, 75, model.view.brokers[&4].usage(75)));
}

#[test]
fn a_leader_without_handovers_is_replaced_only_on_request() {
    for factor in 1..=3 {
        let mut model = Model::new("----", 1).with_partitions(12, factor, 3);
        (1..=3).for_each(|id| broker(&mut model, id).lacks_handover = true);
        assert_eq!(model.run(20), 0);
        model.expect(&Obstacle::LacksHandover(1));
        model.set_up(3, false);
        assert_eq!(model.run(HEAL_TICKS + 40), if factor == 3 { 12 } else { 0 });
        assert!(model.view.partitions.values().all(|it| it.replicas[0] != 4));
        model.set_up(3, true);
        model.view.markers.0.insert(Marker::Rebalance);
        model.run(60);
        assert!(model.view.partitions.values().any(|it| it.leader == Some(4)));
    }
}

#[test]
fn the_estimate_uses_the_targets_own_rate() {
    let mut model = Model::new("--", 1).with_partitions(1, 1, 1);
    model.sizes.values_mut().for_each(|size| *size = GB);
    broker(&mut model, 2).throttled_rate = Some(GB / 1000);
    model.view.markers.0.insert(drain(1));
    model.run(1);
    assert_eq!(model.status.seconds_left, 1001);
}

#[test]
fn a_broker_that_had_itfenced_on_request_is_not_healed() {
    let mut model = Model::new("----", 1).with_partitions(2, 2, 2);
    let fenced = broker(&mut model, 2);
    (fenced.is_up, fenced.ineligibility) = (false, Some(Ineligibility::FencedOnRequest));
    assert_eq!(model.run(4 * HEAL_TICKS), 0);
    model.expect(&Obstacle::Ineligible(2, Ineligibility::FencedOnRequest));
}
