use super::plan::Plan;
use super::*;
use clap::{Args, Command, FromArgMatches};
use rand::{RngExt, SeedableRng, rngs::StdRng};

fn input(line: &str) -> SizeArguments {
    let command = SizeArguments::augment_args(Command::new("size")).no_binary_name(true).args_override_self(true);
    // 100 MB/s: one record per batch, 100,000 bytes with framing.
    let line = format!("--records-per-second 1000 --record-bytes 99929 --retention 1h --racks {line}");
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
        // 1.4 cores at 0.6, and a spare.
        ("--max-cores 1 --peak 2 --tls --compression gzip", "cores", 4.0),
        ("--record-bytes 10 --consumer-rate 0.0625", "partition replicas", 5.0),
    ] {
        let input = input(line);
        let plan = Plan::new(&input, &[]).unwrap();
        assert_eq!((plan.limited_by, plan.brokers), (resource, brokers), "{}", report::text(&plan));
    }
}

#[test]
fn without_racks_small_batches_are_written_twice_and_kafka_needs_the_same() {
    for (line, factor) in [("--tls", 2.0), ("--tls --record-bytes 300KB", 1.0)] {
        let (racks, syncing) = (input(line), SizeArguments { racks: false, ..input(line) });
        let [racks, syncing] = [&racks, &syncing].map(|input| Plan::new(input, &[]).unwrap());
        assert_eq!(syncing.demand.disk_writes, factor * racks.demand.disk_writes);
        assert_eq!(syncing.demand.busy_cores > racks.demand.busy_cores, factor > 1.0);
        assert_eq!((syncing.page_cache, syncing.kafka_cores()), (racks.page_cache, racks.kafka_cores()));
        assert!(racks.kafka_cores()[0] >= racks.cores && report::text(&racks).contains("Apache Kafka"));
    }
}

#[test]
fn the_peak_sets_partitions_and_page_cache() {
    let input = input("--peak 2 --consumer-rate 100 --lag 10s --tls --compression zstd");
    let report = report::json(&Plan::new(&input, &[]).unwrap());
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["partitions"], 21);
    assert_eq!(report["per_broker"]["cores"], 2);
    assert_eq!(report["per_broker"]["memory_bytes"], 2_900_000_000_u64);
}

#[test]
fn no_core_is_planned_beyond_the_measured_capacity() {
    let cores = |line: &str, capacities: &[_]| Plan::new(&input(line), capacities).unwrap().demand.busy_cores;
    for (line, expected) in [
        ("--replicas 1 --record-bytes 1000", 1.0),
        ("--replicas 1 --record-bytes 10", 0.25),
        ("--replicas 1 --record-bytes 5000 --peak 2", 10.0),
        ("--replicas 3 --record-bytes 1000 --consumers 3", 4.0),
    ] {
        assert!((cores(line, &[(1000.0, 1000.0), (100.0, 4000.0)]) - expected).abs() < 1e-9, "{line}");
    }
    assert_eq!(cores("", &[(1000.0, 1e9)]), cores("", &[]));
}

#[test]
fn cpu_costs_reproduce_the_replication_bench() {
    for (batch_bytes, leader, follower) in [(16_384.0, 3.74, 1.78), (1_048_576.0, 0.97, 0.51), (1e7, 0.97, 0.51)] {
        let total: f64 = cpu::costs(&input("--consumers 0"), batch_bytes).iter().map(|(_, cost)| cost).sum();
        assert!((total - leader - 2.0 * follower).abs() < 1e-9, "{batch_bytes}: {total}");
    }
}

#[test]
fn each_further_batch_of_a_request_is_charged_for_every_append_and_fetch() {
    let total = |line: &str, batch_bytes| cpu::costs(&input(line), batch_bytes).iter().map(|it| it.1).sum::<f64>();
    for (cluster, appends_and_fetches) in [("--replicas 1 --consumers 0", 1.0), ("--replicas 3 --consumers 4", 9.0)] {
        // A GB is 10,000 requests in both cases.
        let split = total(&format!("{cluster} --partitions-per-request 50"), 2000.0);
        let expected = 10_000.0 * 49.0 * appends_and_fetches * cpu::BATCH_MICROSECONDS / 1e6;
        assert!((split - total(cluster, 100_000.0) - expected).abs() < 1e-9, "{cluster}: {split}");
        assert!(split < total(cluster, 2000.0), "{cluster}: batches that share a request cost less than separate ones");
    }
}

#[test]
fn partitions_per_request_are_shown_only_if_there_are_several() {
    let input = |line: &str| input(&format!("--record-bytes 100 --batch-bytes 200 {line}"));
    let report = |line: &str| report::text(&Plan::new(&input(line), &[]).unwrap());
    let (one, many) = (report(""), report("--partitions-per-request 60"));
    assert!(many.contains(", 60 per request") && many.contains(" batches) s/GB"), "{many}");
    assert!(!one.contains("per request") && !one.contains(" batches) s/GB"), "{one}");
    assert!(one.contains("this small") && !many.contains("this small"));
}

#[test]
fn batches_that_share_a_request_keep_their_average_size() {
    let input = input("--record-bytes 1000 --batch-bytes 1600 --partitions-per-request 63");
    assert!((Plan::new(&input, &[]).unwrap().demand.batch_bytes - 1600.0).abs() < 1e-6);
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
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    let mut input = input("");
    for _ in 0..1000 {
        input.records_per_second = 10_f64.powf(random.random_range(-3.0..7.0));
        input.record_bytes = 10_f64.powf(random.random_range(0.0..3.5));
        input.retention_seconds = 10_f64.powf(random.random_range(0.0..5.5));
        (input.replicas, input.consumer_groups) = (random.random_range(1..5), random.random_range(0..20));
        input.partitions_per_request = 10_f64.powf(random.random_range(0.0..3.0));
        let plan = Plan::new(&input, &[]).unwrap();
        let text = report::text(&plan);
        let (replicas, disks) = (f64::from(input.replicas), plan.brokers * plan.disks);
        let retained = input.records_per_second * input.record_bytes * input.retention_seconds * replicas;
        assert!(disks * input.disk_bytes > retained && plan.partitions * replicas >= disks, "{text}");
        assert!((1.0..=4.0).contains(&plan.disks) && (1.0..=16.0).contains(&plan.cores), "{text}");
        assert!(plan.brokers >= replicas && !text.contains("NaN") && !text.contains("inf"), "{text}");
    }
}

#[test]
fn with_tiers_the_disks_hold_the_local_retention_and_the_object_store_one_copy_of_all() {
    let (tiered, short) = (input("--retention 7d --local-retention 1h"), input(""));
    let (tiered, short) = (Plan::new(&tiered, &[]).unwrap(), Plan::new(&short, &[]).unwrap());
    assert_eq!((tiered.brokers, tiered.demand.storage), (3.0, short.demand.storage));
    assert_eq!(tiered.demand.remote_storage, 100e6 * 7.0 * 86_400.0);
    assert_eq!((tiered.demand.network_out - short.demand.network_out).round(), 105e6);
    assert!(report::text(&tiered).contains("60.5 TB, written at 100 MB/s"));
    assert!(!report::text(&short).contains("object store"));
    assert!(Plan::new(&input("--local-retention 2h"), &[]).is_err());
}
