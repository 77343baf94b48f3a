//! The table of `--counts`, and its limits.

use super::clients::{BATCHES_PER_SECOND, PARTITIONS, PARTITIONS_PER_REQUEST};
use super::probe::Rates;
use std::time::Duration;

/// The cores' reports to the balancer are hops too.
const LIGHT_HOPS_PER_REQUEST_MAX: f64 = 0.05;
/// One to the owner, and one that tells the consumer of all partitions that changed there.
const HOPS_PER_CORE_MAX: f64 = 2.0;
/// Eight partitions get two batches per round. Noise may make their cores correct an imbalance late, once each.
const PARTITIONS_MOVED_MAX: u64 = 8;
const STEP_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Light,
    Medium,
    FullRate,
    Peak,
}

/// One constant load, after its warm-up.
pub struct Row {
    pub level: Level,
    pub load: f64,
    /// The cores that own partitions.
    pub cores: usize,
    pub connection_cores: usize,
    pub rates: Rates,
}

/// The results of one node.
pub struct Report {
    pub shards: usize,
    pub rows: Vec<Row>,
    /// From light load to the peak.
    pub step: Duration,
}

pub fn print_header() {
    println!(
        "{PARTITIONS} partitions, {PARTITIONS_PER_REQUEST} per produce request, {BATCHES_PER_SECOND:.0} batches/s."
    );
    println!("Load is in CPUs. Hops, wake-ups and messages are per request, produce and fetch alike.");
    println!(
        "shards   load  cores in use  with connections  highest load   hops  wake-ups  messages  partitions moved"
    );
}

impl Report {
    pub fn print(&self) {
        for Row { level, load, cores, connection_cores, rates } in &self.rows {
            println!(
                "{:6} {load:6.1} {cores:13} {connection_cores:17} {:13.2} {:6.2} {:9.2} {:9.2} {:17}{}",
                self.shards,
                rates.load_max,
                rates.hops_per_request,
                rates.wake_ups_per_request,
                rates.messages_per_request,
                rates.partitions_moved,
                if *level == Level::FullRate { " at the full rate" } else { "" }
            );
        }
        println!("{:6} the step from light load to the peak took {} ms", self.shards, self.step.as_millis());
    }

    pub fn failures(&self) -> Vec<String> {
        let (shards, mut failures) = (self.shards, Vec::new());
        for Row { level, load, cores, rates, .. } in &self.rows {
            let mut fail = |why: String| failures.push(format!("{shards} shards at a load of {load:.1}: {why}"));
            if *level == Level::Light && rates.hops_per_request > LIGHT_HOPS_PER_REQUEST_MAX {
                fail(format!("{:.2} hops per request", rates.hops_per_request));
            }
            if rates.hops_per_request > HOPS_PER_CORE_MAX * *cores as f64 {
                fail(format!("{:.2} hops per request for {cores} cores", rates.hops_per_request));
            }
            if *level == Level::Peak && *cores < shards {
                fail(format!("only {cores} cores are in use"));
            }
            if rates.partitions_moved > PARTITIONS_MOVED_MAX {
                fail(format!("{} partitions moved under constant load", rates.partitions_moved));
            }
        }
        if self.step >= STEP_MAX {
            failures.push(format!("{shards} shards: the step to the peak took {:.2?}", self.step));
        }
        failures
    }
}
