//! The balancer on a model of a cluster, in which one tick is one interval.

mod model;
mod obstacles;

use super::markers::is_change_by_balancer;
use super::planner::NoTarget;
use super::*;
use model::{GB, Model};
use rand::prelude::*;
use std::time::Duration;

/// The ticks of the default `corelog.balancer.heal.after.ms`.
const HEAL_TICKS: usize = 60;

fn drain(broker: i32) -> Marker {
    Marker::Drain { broker, successor: None }
}

#[test]
fn a_new_broker_gets_its_share_with_few_copies_also_across_changes_of_the_controller() {
    let mut worst = 0.0_f64;
    for seed in 0..20 {
        let mut model = Model::new("----", seed).with_partitions(96, 3, 3);
        while model.copied == 0 || !model.view.markers.0.is_empty() {
            model.run(7);
            if seed % 2 == 0 {
                model.balancer = Balancer::default();
            }
        }
        let share = model.sizes.values().sum::<i64>() * 3 / 4;
        for id in 1..=4 {
            assert!((model.bytes(id) - share).abs() <= share / 10, "seed {seed}");
            assert_eq!(model.view.partitions.values().filter(|it| it.leader == Some(id)).count(), 24, "seed {seed}");
        }
        worst = worst.max(model.copied as f64 / share as f64);
        assert_eq!(model.run(130), 0, "seed {seed}");
    }
    println!("at most {worst:.3} times the new broker's share was copied");
    assert!(worst <= 1.2);
}

#[test]
fn a_day_of_noisy_even_load_moves_nothing_and_a_lasting_skew_does() {
    let mut model = Model::new("------", 1).with_partitions(36, 2, 6);
    let phases = Vec::from_iter(model.sizes.keys().map(|at| (at.clone(), model.random.random_range(0..200))));
    for tick in 0..24 * 240 {
        for (at, phase) in &phases {
            // Retention drops a segment now and then, and one broker's partitions have a burst of ten minutes each hour.
            let burst = if tick % 240 < 40 && i64::from(at.partition) % 6 == tick / 240 % 6 { 3 } else { 1 };
            model.sizes.insert(at.clone(), 2 * GB + (tick + phase) % 200 * GB / 200);
            model.view.traffic.insert(at.clone(), burst * model.random.random_range(2_000_000..8_000_000));
        }
        assert_eq!(model.run(1), 0, "tick {tick}");
    }
    model.view.traffic.iter_mut().for_each(|(at, rate)| *rate = if at.partition % 6 == 0 { 9_000_000 } else { 1000 });
    assert!(model.run(150) > 0);
}

#[test]
fn only_the_automatic_mode_moves_without_a_request() {
    for (mode, state) in [(BalancerMode::Off, State::Idle), (BalancerMode::Propose, State::Proposing)] {
        let mut model = Model::new("----", 1).with_partitions(12, 2, 3);
        model.config.mode = mode;
        assert_eq!((model.run(10), &*model.status.state), (0, state.name()));
        model.set_up(1, false);
        let state = if state == State::Idle { State::Blocked } else { state };
        assert_eq!((model.run(HEAL_TICKS + 5), &*model.status.state), (0, state.name()));
        model.view.markers.0.insert(drain(1));
        assert_eq!((model.run(40), &model.status.drained_brokers[..]), (8, &[1][..]));
    }
}

#[test]
fn a_dead_broker_is_replaced_after_a_wait_that_a_new_controller_begins_again() {
    let mut model = Model::new("abcabc", 1).with_partitions(12, 3, 6);
    model.set_up(1, false);
    assert_eq!(model.run(HEAL_TICKS), 0);
    model.balancer = Balancer::default();
    assert_eq!(model.run(HEAL_TICKS), 0);
    model.expect(&Obstacle::MayReturn(1, Duration::from_secs(900)));
    model.run(40);
    assert!(model.view.partitions.values().all(|it| it.isr.len() == 3 && it.replicas.contains(&4)));
}

#[test]
fn nothing_is_rebuilt_when_a_rack_or_many_brokers_vanish() {
    for (racks, obstacle) in [("abcdabcd", Obstacle::RackDown(1, "a".into())), ("------", Obstacle::ManyDown(1, 2))] {
        let mut model = Model::new(racks, 1).with_partitions(24, 3, racks.len() as i32);
        model.set_up(1, false);
        model.set_up(5, false);
        assert_eq!(model.run(5 * HEAL_TICKS), 0);
        model.expect(&obstacle);
    }
}

#[test]
fn a_rolling_restart_delays_healing_but_not_for_ever() {
    let mut model = Model::new("-----", 1).with_partitions(10, 3, 5);
    model.set_up(1, false);
    for round in 0..=4 * HEAL_TICKS / 10 {
        model.set_up(2 + round as i32 % 4, true);
        assert_eq!(model.run(10) > 0, round == 4 * HEAL_TICKS / 10, "round {round}");
    }
}

#[test]
fn a_drain_names_each_partition_that_it_cannot_move() {
    for (racks, ballast, why) in
        [("---", 0, NoTarget::Brokers), ("abcc", 0, NoTarget::Racks), ("----", 850, NoTarget::Disks)]
    {
        let mut model = Model::new(racks, 1).with_partitions(600, 3, 3);
        model.config.mode = BalancerMode::Off;
        model.sizes.values_mut().for_each(|size| *size = 1);
        model.ballast.insert(4, ballast * GB);
        model.view.markers.0.insert(drain(1));
        assert_eq!(
            (model.run(2), model.status.obstacle_count, model.status.obstacles.len()),
            (0, 600, status::LISTED_MAX)
        );
        model.expect(&Obstacle::NoTarget(TopicPartition::new("t", 0), 1, why));
    }
}

#[test]
fn a_full_disk_loses_no_more_than_it_must_and_gets_nothing_back() {
    let mut model = Model::new("----", 1).with_partitions(200, 2, 4);
    model.sizes.values_mut().for_each(|size| *size = GB);
    model.ballast.insert(1, 760 * GB);
    model.run(200);
    assert_eq!(model.bytes(1), 40 * GB);
}

#[test]
fn a_cancelled_move_is_not_repeated_at_once_and_a_dead_target_is_replaced() {
    let (mut model, at) = (Model::new("----", 1).with_partitions(1, 2, 2), TopicPartition::new("t", 0));
    model.sizes.insert(at.clone(), 20 * GB);
    model.view.markers.0.insert(drain(1));
    assert_eq!(model.run(1), 1);
    model.cancel(&at);
    assert_eq!((model.run(40), model.view.throttled_rate), (0, None));
    model.expect(&Obstacle::Held(at.clone()));
    assert_eq!(model.run(1), 1);
    model.set_up(model.view.partitions[&at].adding[0], false);
    assert_eq!((model.run(35), &model.status.drained_brokers[..]), (1, &[1][..]));
}

#[test]
fn the_rate_rises_for_a_busy_partition_up_to_a_limit_and_a_stall_is_reported() {
    let (mut model, at) = (Model::new("--", 1).with_partitions(1, 1, 1), TopicPartition::new("t", 0));
    model.view.traffic.insert(at.clone(), GB);
    model.view.markers.0.insert(drain(1));
    model.sizes.insert(at.clone(), 5 * GB);
    for _ in 0..25 {
        *model.sizes.get_mut(&at).unwrap() += 2 * GB;
        model.run(1);
    }
    assert_eq!(model.view.throttled_rate, Some(200_000_000));
    model.expect(&Obstacle::Throttled(at, 2, 200_000_000, GB));
    assert_eq!(model.status.seconds_left, 0);
    model.view.throttled_rate = Some(7);
    model.run(60);
    assert_eq!((model.view.throttled_rate, Vec::from_iter(model.view.markers.0)), (Some(7), vec![drain(1)]));
}

#[test]
fn excluded_topics_and_an_operators_reassignment_stay_as_they_are() {
    let mut model = Model::new("---", 1).with_partitions(12, 1, 1);
    model.config.excluded_topics = vec!["t*".into()];
    assert_eq!(model.run(10), 0);
    model.config.excluded_topics.clear();
    let at = TopicPartition::new("t", 0);
    model.sizes.insert(at.clone(), 20 * GB);
    model.reassign(&at, vec![2]);
    assert_eq!(model.run(15), 0);
    model.expect(&Obstacle::Reassigning(at));
}

#[test]
fn random_events_break_no_rule_and_leave_no_move_or_throttle() {
    for seed in 0..std::env::var("CORELOG_ROUNDS").map_or(60, |text| text.parse().unwrap()) {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let racks = *["-----", "abcabc", "aabbc", "abcd"].choose(&mut random).unwrap();
        let mut model =
            Model::new(racks, seed).with_partitions(random.random_range(1..16), random.random_range(1..=3), 4);
        model.config.heal_after = Some(Duration::from_secs(60));
        for _ in 0..40 {
            let id = random.random_range(1..=racks.len() as i32);
            match random.random_range(0..10) {
                0..=2 => model.set_up(id, random.random_bool(0.7)),
                3 => model.balancer = Balancer::default(),
                4 => model.view.markers.0.extend([drain(id)]),
                5 => model.view.markers.0.retain(|it| !matches!(it, Marker::Drain { .. })),
                6 => model.view.markers.0.extend([Marker::Rebalance]),
                7 => model.config.mode = *BalancerMode::ALL.choose(&mut random).unwrap(),
                8 => model.ballast.extend([(id, random.random_range(700..950) * GB)]),
                // A step whose changes are lost.
                _ => drop(model.step()),
            }
            model.run(random.random_range(0..4));
        }
        (1..=racks.len() as i32).for_each(|id| model.set_up(id, true));
        model.view.markers.0.retain(|it| !matches!(it, Marker::Drain { .. }));
        model.config.mode = BalancerMode::Off;
        model.run(100);
        assert_eq!((&model.view.markers, model.view.throttled_rate), (&Markers::default(), None), "{:?}", model.status);
    }
}

fn cpu_time() -> Duration {
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(statistics.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or(0))
}

/// With `CORELOG_PARTITIONS=100000` and `--release --nocapture`, this gives the figures of docs/internals/BALANCER.md.
#[test]
fn a_large_cluster_starts_a_bounded_number_of_moves() {
    let partitions = std::env::var("CORELOG_PARTITIONS").map_or(2000, |text| text.parse().unwrap());
    for (racks, used, request) in [
        ("-", 90, Marker::Rebalance),
        ("abc", 90, Marker::Rebalance),
        ("abcde", 50, Marker::Rebalance),
        ("abcde", 100, drain(1)),
    ] {
        let mut model = Model::new(&racks.repeat(100)[..100], 1).with_partitions(partitions, 3, used);
        model.sizes.values_mut().for_each(|size| *size /= 100);
        let traffic = |at: &TopicPartition| if at.partition % used < 10 { 200_000 } else { 100_000 };
        model.view.traffic =
            model.sizes.keys().map(|at| (at.clone(), model.random.random_range(0..traffic(at)))).collect();
        model.view.markers.0.insert(request.clone());
        model.report();
        let began = cpu_time();
        let Step { changes, status } = model.balancer.step(&model.view, &model.config, Instant(0));
        println!(
            "{request:?}, racks {racks}, {used} brokers in use: {} moves in {:?}",
            model.balancer.plan.moves.len(),
            cpu_time() - began
        );
        assert!((1..=pace::MOVES_MAX).contains(&changes.copies().count()) && status.moves.len() <= status::LISTED_MAX);
    }
}

#[test]
fn markers_keep_their_stored_names_and_damaged_names_are_no_markers() {
    let own = Move { reason: Reason::FullDisk, partition: TopicPartition::new("a.1.b", 7), from: 2, to: 0 };
    let mut random = StdRng::seed_from_u64(1);
    for (marker, name) in [
        (drain(3), "drain.3"),
        (Marker::Drain { broker: 3, successor: Some(6) }, "drain.3.6"),
        (Marker::FewerRacks(3), "fewer.racks.3"),
        (Marker::Rebalance, "rebalance"),
        (Marker::RebalanceCancelled, "rebalance.cancelled"),
        (Marker::RequestedRate(5), "requested.rate.5"),
        (Marker::Imbalance, "imbalance"),
        (Marker::Move(own), "move.full_disk.2.0.7.a.1.b"),
        (Marker::Rate(5), "rate.5"),
        (Marker::Removed(3), "removed.3"),
    ] {
        let key = format!("corelog.balancer.v1.{name}");
        assert_eq!(Marker::parse(&key).as_ref(), Some(&marker));
        for _ in 0..200 {
            let mut damaged = key.clone();
            damaged.insert(random.random_range(0..=key.len()), *['0', '+', '-', '.', 'ä'].choose(&mut random).unwrap());
            assert_ne!(Marker::parse(&damaged).as_ref(), Some(&marker), "{damaged}");
        }
        let with = |key: &str| [(key.to_owned(), String::new())].into();
        assert!(
            is_change_by_balancer(&[].into(), &with(&key)) && !is_change_by_balancer(&with("log.roll.ms"), &with(&key))
        );
    }
}

#[test]
fn an_operators_throttled_replicas_are_the_same_after_a_move() {
    let own = Move { reason: Reason::Load, partition: TopicPartition::new("t", 7), from: 1, to: 4 };
    let longest = "1:1,".repeat(8191);
    for (list, during) in
        [(None, "7:04"), (Some("7:4, 1:2"), "7:4, 1:2,7:04"), (Some("*"), "*"), (Some(&*longest), &*longest)]
    {
        assert_eq!(own.edit_throttled_replicas(list, true).as_deref(), Some(during));
        assert_eq!(own.edit_throttled_replicas(Some(during), false).as_deref(), list);
    }
}
