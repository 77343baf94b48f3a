//! Per-core metrics: connections, event loop, stalls, I/O queue depth and memory budgets.

use super::Snapshot;
use super::mbean::MBeanType;
use super::recent::Recent;
use super::requests::distribution;
use crate::admin::text::{Kind, Text};
use corelog_base::histogram::Distribution;
use corelog_ring::stats::task_name;
use corelog_server::monitor::CoreFacts;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

/// One value of each core.
type OfCore = (&'static str, Kind, &'static str, fn(&CoreFacts) -> u64);

const OF_CORE: &[OfCore] = &[
    (
        "corelog_connections_moved_total",
        Kind::Counter,
        "Connections moved to the core that owns their partitions.",
        |c| c.connections_moved,
    ),
    ("corelog_partitions_moved_total", Kind::Counter, "Partitions moved to this core as the load changed.", |c| {
        c.partitions_moved
    }),
    (
        "corelog_partition_moves_in_vain_total",
        Kind::Counter,
        "Partition moves between cores that paused requests and were then abandoned.",
        |c| c.moves_in_vain,
    ),
    (
        "corelog_connections_refused_total",
        Kind::Counter,
        "Connections refused because a connection limit was reached.",
        |c| c.connections_refused,
    ),
    ("corelog_core_requests_total", Kind::Counter, "Requests started on the core.", |c| c.requests),
    ("corelog_core_hops_total", Kind::Counter, "Jobs sent to other cores.", |c| c.hops),
    ("corelog_core_batches_total", Kind::Counter, "Record batches appended.", |c| c.batches),
    ("corelog_core_writes_total", Kind::Counter, "Writes to log segments; one write can hold several batches.", |c| {
        c.writes
    }),
    ("corelog_core_flushes_total", Kind::Counter, "Log flushes to disk.", |c| c.flushes),
    ("corelog_core_waiting_fetches", Kind::Gauge, "Fetch requests waiting for records.", |c| c.waiting_fetches as u64),
    ("corelog_uring_in_flight", Kind::Gauge, "I/O operations in flight (queue depth).", |c| c.runtime.in_flight as u64),
    ("corelog_uring_receives_starved", Kind::Gauge, "Socket reads waiting for a receive buffer.", |c| {
        c.runtime.receives_starved as u64
    }),
    ("corelog_cleaner_rounds_total", Kind::Counter, "Completed log compactions.", |c| c.cleaner.rounds),
    ("corelog_cleaner_bytes_total", Kind::Counter, "Bytes read and written by compaction.", |c| c.cleaner.bytes),
    ("corelog_cleaner_bytes_freed_total", Kind::Counter, "Bytes that compaction freed.", |c| c.cleaner.bytes_freed),
    ("corelog_cleaner_running", Kind::Gauge, "Logs being compacted.", |c| c.cleaner.running as u64),
    ("kafka_log_logcleanermanager_uncleanable_partitions_count", Kind::Gauge, "Logs that cannot be compacted.", |c| {
        c.cleaner.uncleanable as u64
    }),
];

/// All of it.
pub fn write(snapshot: &Snapshot, recent: &mut Recent, out: &mut Text) {
    let mut up = out.family("corelog_core_up", Kind::Gauge, "1 if the core responded to this scrape, else 0.");
    for core in 0..snapshot.core_count {
        up.sample(&[("core", &core)], u8::from(snapshot.cores.iter().any(|facts| facts.core == core)));
    }
    for (name, kind, help, value) in OF_CORE {
        let mut family = out.family(name, *kind, help);
        snapshot.cores.iter().for_each(|core| family.sample(&[("core", &core.core)], value(core)));
    }
    let mut family = out.family(
        "corelog_core_cpu",
        Kind::Gauge,
        "CPU that the core's thread runs on; threads share CPUs under light load.",
    );
    for core in &snapshot.cores {
        if let Some(cpu) = core.runtime.cpu {
            family.sample(&[("core", &core.core)], cpu as u64);
        }
    }
    turns(&snapshot.cores, out);
    memory(&snapshot.cores, out);
    if out.follows_jmx() {
        idle_share(&snapshot.cores, recent, out);
    }
}

/// The cores do the work of both of Kafka's thread pools.
fn idle_share(cores: &[CoreFacts], recent: &mut Recent, out: &mut Text) {
    let busy = recent.rate("busy", cores.iter().map(|core| core.runtime.turns.sum_ns as f64 / 1e9).sum());
    let idle = busy.map(|busy| (1.0 - busy / cores.len() as f64).max(0.0));
    for mbean in [
        MBeanType("kafka.network", "SocketServer").gauge("NetworkProcessorAvgIdlePercent"),
        MBeanType("kafka.server", "KafkaRequestHandlerPool").meter_rate("RequestHandlerAvgIdlePercent"),
    ] {
        mbean.write_jmx_value(out, "Recent share of the time in which the cores were idle, from 0 to 1.", idle);
    }
}

/// The fetch sessions of consumers. Those of followers belong to their connections, and are not cached.
pub fn write_fetch_sessions(cores: &[CoreFacts], out: &mut Text) {
    let cache = MBeanType("kafka.server", "FetchSessionCache");
    let (sessions, help) = (cache.gauge("NumIncrementalFetchSessions"), "Cached fetch sessions.");
    sessions.write_own(out, help, |family| {
        cores.iter().for_each(|core| family.sample(&[("core", &core.core)], core.fetch_sessions.0));
    });
    sessions.write_jmx_value(out, help, Some(cores.iter().map(|core| core.fetch_sessions.0).sum::<usize>()));
    let evictions: u64 = cores.iter().map(|core| core.fetch_session_evictions).sum();
    let help = "Fetch sessions that had to make room for others.";
    cache.meter("IncrementalFetchSessionEvictionsPerSec").write_value(out, help, Some(evictions));
}

fn turns(cores: &[CoreFacts], out: &mut Text) {
    let mut family = out.family(
        "corelog_reactor_turn_seconds",
        Kind::Histogram,
        "Duration of one event loop iteration, excluding sleep, in seconds.",
    );
    for core in cores {
        distribution(&mut family, &[("core", &core.core)], &core.runtime.turns);
    }
    let busy = |turns: &Distribution| turns.sum_ns as f64 / 1e9;
    let mut family =
        out.family("corelog_reactor_busy_seconds_total", Kind::Counter, "Time the core was busy, in seconds.");
    cores.iter().for_each(|core| family.sample(&[("core", &core.core)], busy(&core.runtime.turns)));
    let mut stalls: BTreeMap<String, (u64, Duration)> = BTreeMap::new();
    for stall in cores.iter().flat_map(|core| &core.runtime.stalls) {
        let sum = stalls.entry(task_name(stall.task)).or_default();
        *sum = (sum.0 + stall.count, sum.1 + stall.total);
    }
    let mut family = out.family(
        "corelog_reactor_stalls_total",
        Kind::Counter,
        "Event loop iterations longer than 10 ms, by the task that ran longest.",
    );
    stalls.iter().for_each(|(task, (count, _))| family.sample(&[("task", task)], count));
    let mut family = out.family(
        "corelog_reactor_stall_seconds_total",
        Kind::Counter,
        "Time spent in event loop iterations longer than 10 ms, in seconds.",
    );
    stalls.iter().for_each(|(task, (_, total))| family.sample(&[("task", task)], total.as_secs_f64()));
}

fn memory(cores: &[CoreFacts], out: &mut Text) {
    type Of = fn(&CoreFacts) -> usize;
    let budgets: [(&str, Of, Of); 2] = [
        ("receive buffers", |c| c.runtime.receive_buffer_bytes_used, |c| c.runtime.receive_buffer_bytes_max),
        ("large frames", |c| c.runtime.large_frame_bytes_used, |c| c.runtime.large_frame_bytes_max),
    ];
    for (name, help, used) in [
        ("corelog_memory_used_bytes", "Memory in use per memory budget, in bytes.", true),
        ("corelog_memory_limit_bytes", "Limit of each memory budget, in bytes.", false),
    ] {
        let mut family = out.family(name, Kind::Gauge, help);
        for (budget, now, most) in budgets {
            for core in cores {
                let labels: [(&str, &dyn Display); 2] = [("budget", &budget), ("core", &core.core)];
                family.sample(&labels, if used { now(core) } else { most(core) });
            }
        }
    }
}
