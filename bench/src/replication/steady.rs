//! The row `steady`: the everyday workload with three replicas, and its floor.

use super::cluster::{BROKERS, Cluster};
use super::{Args, Figures};
use crate::child;
use crate::load::ms;
use crate::page_cache;
use crate::schedule::Share;
use crate::server::Kind;
use crate::target::{Meter, Target};
use crate::workload::{Ground, Workload};
use std::io;

/// Name, partitions, and further flags.
const WORKLOADS: [(&str, u32, &str); 2] = [("99 partitions", 99, ""), ("12 partitions, lz4", 12, "--compression=lz4")];

struct Cost {
    /// Of one core, for all brokers together.
    cpu_percent: f64,
    p50_ms: f64,
    p99_ms: f64,
}

/// For corelog, each run is followed by one of the floor.
pub fn measure(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let is_corelog = matches!(cluster.kind, Kind::Corelog(_));
    for (name, partitions, flags) in WORKLOADS {
        let work = steady(args, &format!("--rate=5000 --partitions={partitions} {flags}"))?;
        cluster.warm_up(args, || on_cluster(cluster, args, &work).map(drop))?;
        for _ in 0..args.runs {
            let cost = on_cluster(cluster, args, &work)?;
            figures.add(&format!("{name}: all brokers, % of a core"), cost.cpu_percent);
            figures.add(&format!("{name}: end-to-end p99, ms"), cost.p99_ms);
            if is_corelog {
                let floor = on_floor(args, &work, partitions)?;
                figures.add(&format!("{name}: CPU / floor"), cost.cpu_percent / floor.cpu_percent);
            }
        }
    }
    Ok(())
}

/// The row `end-to-end`: a light load, whose latency is the producer's linger time and the replication.
pub fn end_to_end(cluster: &Cluster, args: &Args, figures: &mut Figures) -> io::Result<()> {
    let work = steady(args, "--rate=2000 --partitions=12")?;
    cluster.warm_up(args, || on_cluster(cluster, args, &work).map(drop))?;
    for _ in 0..args.runs {
        let cost = on_cluster(cluster, args, &work)?;
        figures.add("2,000 records/s: end-to-end p50, ms", cost.p50_ms);
        figures.add("2,000 records/s: end-to-end p99, ms", cost.p99_ms);
        figures.add("2,000 records/s: all brokers, % of a core", cost.cpu_percent);
    }
    Ok(())
}

fn steady(args: &Args, flags: &str) -> io::Result<Workload> {
    Workload::parse(&format!("steady --replicas=3 --seconds={} {flags}", args.seconds))
}

fn on_cluster(cluster: &Cluster, args: &Args, workload: &Workload) -> io::Result<Cost> {
    let ground = workload.work().prepare(&cluster.target())?;
    let cost = run(args, workload, &cluster.target(), &ground)?;
    cluster.delete_topic(&ground.topics[0]).map(|()| cost)
}

fn on_floor(args: &Args, workload: &Workload, partitions: u32) -> io::Result<Cost> {
    let (_servers, target) = child::Server::start_brokers(BROKERS.len(), partitions, &args.dir)?;
    run(args, workload, &target, &Ground { topics: vec!["t".to_owned()] })
}

fn run(args: &Args, workload: &Workload, on: &Target, ground: &Ground) -> io::Result<Cost> {
    page_cache::warm(&args.dir, workload.work().written_bytes() as usize)?;
    let meter = Meter::new(&on.gauge);
    let (measured, used) = (workload.work().load(on, ground, Share::WHOLE, &meter)?, meter.end()?);
    let cpu_percent = used.without_jit(used.cpu).unwrap_or_default() / measured.seconds * 100.0;
    Ok(Cost { cpu_percent, p50_ms: ms(&measured.latency, 50.0), p99_ms: ms(&measured.latency, 99.0) })
}
