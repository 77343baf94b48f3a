//! `--counts`: what a request costs on a standalone node with many shards, from light load to the peak.

mod clients;
mod probe;
mod report;

use crate::node::Node;
use crate::replica_log::LOG_DIRS;
use clients::{BATCHES_PER_SECOND, Clients};
use corelog::ring::{runtime, sim};
use probe::Probe;
use report::{Level, Report, Row};
use std::collections::VecDeque;
use std::process::ExitCode;
use std::time::Duration;

const POLL_COST: Duration = Duration::from_micros(2);
const WAKE_UP_COST: Duration = Duration::from_micros(10);
/// What a small write takes on a real machine.
const WRITE_COST: Duration = Duration::from_micros(5);
/// Too short for the balancer to act, and so the placement is that of the lower rate.
const FULL_RATE_FOR: Duration = Duration::from_millis(20);
/// Loads are the CPUs that the writes need.
const LIGHT_LOAD: f64 = 0.1;
const MEDIUM_LOADS: [f64; 2] = [2.0, 16.0];
const PEAK_LOAD_PER_SHARD: f64 = 0.7;
/// The planner's threshold.
const OVERLOADED: f64 = 0.6;
/// After a rise of the load.
const WARM_UP: Duration = Duration::from_secs(3);
/// Partitions gather within two seconds, and connections follow within two decisions of 64 requests.
const GATHER_WITHIN: Duration = Duration::from_secs(6);
/// After a spread the balancer waits so long, and then gathers what it spread too far.
const COOL_DOWN: Duration = Duration::from_secs(5);
const MEASURE_FOR: Duration = Duration::from_secs(2);
/// During the step, loads are taken over the last `LOAD_WINDOW`, once in each `CHECK_INTERVAL`.
const LOAD_WINDOW: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Prints the table, and what failed.
pub fn run(seed: u64, shard_counts: &[u16]) -> ExitCode {
    report::print_header();
    let mut failures = Vec::new();
    for shards in shard_counts.iter().map(|shards| usize::from(*shards)) {
        // A simulation leaves its state in its thread.
        let Ok(report) = std::thread::spawn(move || sim::run(seed, simulate(shards))).join() else {
            return ExitCode::FAILURE;
        };
        report.print();
        failures.extend(report.failures());
    }
    failures.iter().for_each(|failure| println!("FAILED: {failure}"));
    ExitCode::from(u8::from(!failures.is_empty()))
}

async fn simulate(shards: usize) -> Report {
    let settings = [("corelog.admin.listener", ""), ("log.dirs", LOG_DIRS[0]), ("corelog.shards", &shards.to_string())];
    let node = Node::new(1, true, None, settings.map(|(key, value)| (key, value.to_owned())).into());
    node.start();
    let topic_id = clients::create_topic(&node).await;
    let probe = Probe::attach(&node, topic_id).await;
    let mut clients = Clients::start(&node, topic_id).await;
    let peak = PEAK_LOAD_PER_SHARD * shards as f64;
    let mut rows = vec![hold(&probe, Level::Light, LIGHT_LOAD, GATHER_WITHIN).await];
    for load in MEDIUM_LOADS.into_iter().filter(|load| *load < peak) {
        rows.push(hold(&probe, Level::Medium, load, COOL_DOWN + WARM_UP).await);
        rows.push(at_full_rate(&node, &probe, &mut clients, load).await);
    }
    rows.push(hold(&probe, Level::Light, LIGHT_LOAD, COOL_DOWN + GATHER_WITHIN).await);
    let step = step_to(&probe, peak).await;
    rows.push(hold(&probe, Level::Peak, peak, WARM_UP).await);
    clients.stop_producers().await;
    Report { shards, rows, step }
}

/// The request rate is constant. The cost of a write makes it stand for a higher one.
fn set_load(load: f64) {
    tracing::info!(load);
    let write = Duration::from_secs_f64(load / BATCHES_PER_SECOND);
    // Enough for what one turn of a producer brings to a core that is not saturated.
    let backlog_max = clients::TURN + write * 3;
    sim::set_cpu_costs(sim::CpuCosts {
        poll: POLL_COST,
        write,
        wake_up: WAKE_UP_COST,
        backlog_max,
        delays_turns: false,
    });
}

async fn hold(probe: &Probe, level: Level, load: f64, warm_up: Duration) -> Row {
    set_load(load);
    runtime::sleep(warm_up).await;
    measure(probe, level, load, MEASURE_FOR).await
}

/// The same load from cheap writes at a high rate, where a core may find several requests in one turn.
async fn at_full_rate(node: &Node, probe: &Probe, clients: &mut Clients, load: f64) -> Row {
    clients.stop_producers().await;
    let (poll, write, wake_up) = (POLL_COST, WRITE_COST, WAKE_UP_COST);
    sim::set_cpu_costs(sim::CpuCosts { poll, write, wake_up, backlog_max: Duration::MAX, delays_turns: true });
    clients.start_keyed_producers(node, load / WRITE_COST.as_secs_f64()).await;
    let row = measure(probe, Level::FullRate, load, FULL_RATE_FOR).await;
    clients.stop_producers().await;
    set_load(load);
    clients.start_producers(node).await;
    row
}

async fn measure(probe: &Probe, level: Level, load: f64, duration: Duration) -> Row {
    let rates = probe.measure(duration).await;
    Row { level, load, cores: probe.cores_in_use(), connection_cores: probe.cores_with_connections(), rates }
}

/// The time until all cores are in use or none is overloaded. Gives up after `WARM_UP`.
async fn step_to(probe: &Probe, load: f64) -> Duration {
    set_load(load);
    let (began, mut samples) = (sim::elapsed(), VecDeque::new());
    while probe.cores_in_use() < probe.shards.len() && sim::elapsed() - began < WARM_UP {
        samples.push_back(probe.sample());
        runtime::sleep(CHECK_INTERVAL).await;
        if sim::elapsed() - began >= LOAD_WINDOW
            && samples.pop_front().is_some_and(|oldest| probe.sample().since(&oldest).load_max <= OVERLOADED)
        {
            break;
        }
    }
    sim::elapsed() - began
}
