use super::plan::Plan;
use super::*;
use clap::{Args, Command, FromArgMatches};
use rand::{Rng, SeedableRng, rngs::StdRng};

fn input(line: &str) -> SizeArguments {
    let command = SizeArguments::augment_args(Command::new("size")).no_binary_name(true).args_override_self(true);
    // 100 MB/s: one record per batch, 100,000 bytes with framing.
    let line = format!("--records-per-second 1000 --record-bytes 99929 --retention 1h {line}");
    SizeArguments::from_arg_matches(&command.try_get_matches_from(line.split_whitespace()).unwrap()).unwrap()
}

#[test]
fn each_resource_can_set_the_number_of_brokers() {
    for (line, resource, brokers) in [
        ("", "replication factor", 3.0),
        // 209 TB at 13.6 TB per broker.
        ("--retention 7d", "disk space", 16.0),
        // 300 MB/s at 66 MB/s.
        ("--max-disks 1 --disk-rate 110MB", "disk throughput", 5.0),
        // 1,260 MB/s out at 75 MB/s, and a spare.
        ("--network-gbit 1 --consumers 10", "network", 18.0),
        // 1,050 MB/s out; without replicas no broker can stand in for another.
        ("--network-gbit 2.5 --consumers 10 --replicas 1", "network", 6.0),
        // 1.5 cores at 0.6, and a spare.
        ("--max-cores 1 --tls --compression gzip", "cores", 4.0),
        ("--record-bytes 10 --consumer-rate 0.0625", "partition replicas", 5.0),
    ] {
        let input = input(line);
        let plan = Plan::new(&input).unwrap();
        assert_eq!((plan.limited_by, plan.brokers), (resource, brokers), "{}", report::text(&plan));
    }
}

#[test]
fn the_peak_sets_partitions_and_page_cache() {
    let report = run(&input("--peak 2 --consumer-rate 100 --lag 10s --tls --output json")).unwrap();
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["partitions"], 21);
    assert_eq!(report["per_broker"]["cores"], 2);
    assert_eq!(report["per_broker"]["memory_bytes"], 2_900_000_000_u64);
}

#[test]
fn cpu_costs_reproduce_the_replication_bench() {
    for (batch_bytes, leader, follower) in [(16_384.0, 4.35, 2.03), (1_048_576.0, 1.05, 0.5), (1e7, 1.05, 0.5)] {
        let total: f64 = cpu::costs(&input("--consumers 0"), batch_bytes).iter().map(|(_, cost)| cost).sum();
        assert!((total - leader - 2.0 * follower).abs() < 1e-9, "{batch_bytes}: {total}");
    }
}

#[test]
fn impossible_workloads_are_refused_and_risky_ones_get_a_note() {
    assert!(run(&input("--disk-rate 500")).unwrap_err().contains("disk throughput"));
    assert!(run(&input("--record-bytes 2GiB")).unwrap_err().contains("--record-bytes"));
    for (line, note) in [
        ("--replicas 1", "one replica"),
        ("--retention 7d", "cannot span disks"),
        ("--record-bytes 2MB", "max.message.bytes"),
        ("--record-bytes 100 --batch-bytes 100", "this small"),
    ] {
        assert!(run(&input(line)).unwrap().contains(note) && !run(&input("")).unwrap().contains(note), "{line}");
    }
}

#[test]
fn a_random_workload_fits_the_planned_machines() {
    let seed = rand::random();
    println!("seed {seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut input = input("");
    for _ in 0..1000 {
        input.records_per_second = 10_f64.powf(random.random_range(-3.0..7.0));
        input.record_bytes = 10_f64.powf(random.random_range(0.0..3.5));
        input.retention_seconds = 10_f64.powf(random.random_range(0.0..5.5));
        (input.replicas, input.consumer_groups) = (random.random_range(1..5), random.random_range(0..20));
        let plan = Plan::new(&input).unwrap();
        let text = report::text(&plan);
        let (replicas, disks) = (f64::from(input.replicas), plan.brokers * plan.disks);
        let retained = input.records_per_second * input.record_bytes * input.retention_seconds * replicas;
        assert!(disks * input.disk_bytes > retained && plan.partitions * replicas >= disks, "{text}");
        assert!((1.0..=4.0).contains(&plan.disks) && (1.0..=16.0).contains(&plan.cores), "{text}");
        assert!(plan.brokers >= replicas && !text.contains("NaN") && !text.contains("inf"), "{text}");
    }
}
