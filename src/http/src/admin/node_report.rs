//! What a node tells the others about itself, for the diagnosis of the cluster.
//!
//! It passes between releases as JSON: add members, never change them.

use super::{Admin, health};
use corelog_cluster::health::disk_space::Shortage;
use corelog_ring::process::limits;
use corelog_ring::{fs, runtime};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::rc::Rc;

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct NodeReport {
    pub version: String,
    /// As `/health` has it.
    pub health: Value,
    pub shortages: Vec<DiskShortage>,
    pub counters: Counters,
}

/// A log directory that is short of space.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct DiskShortage {
    /// As DescribeLogDirs has it.
    pub path: String,
    pub is_full: bool,
    /// Completes "The log directory ...".
    pub state: String,
}

/// A reader computes rates from two reports.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Counters {
    uptime_ms: i64,
    cpu_ms: u64,
    memory_bytes: u64,
    connections: usize,
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
}

impl DiskShortage {
    pub fn new(path: String, shortage: Shortage) -> Self {
        Self { path, is_full: shortage == Shortage::Full, state: shortage.describe() }
    }
}

impl NodeReport {
    pub async fn of(admin: &Rc<Admin>) -> Self {
        let monitor = admin.node.monitor();
        let (health, shortages) = (health::report(admin).await.1, monitor.disk_shortages().await);
        let shortages =
            shortages.into_iter().map(|(it, path)| DiskShortage::new(fs::absolute(&path).display().to_string(), it));
        let process = || (limits::cpu_time().unwrap_or_default(), limits::resident_bytes().unwrap_or_default());
        let (cpu, memory_bytes) = runtime::blocking(process).await;
        // A core that is silent would not tell its counters either.
        let has_silent_core = health["silent_cores"].as_array().is_some_and(|cores| !cores.is_empty());
        let totals = if has_silent_core { None } else { monitor.totals().await }.unwrap_or_default();
        let counters = Counters {
            uptime_ms: admin.node.now().ms_since(admin.started),
            cpu_ms: cpu.as_millis() as u64,
            memory_bytes,
            connections: totals.connections,
            records_in: totals.records_in,
            bytes_in: totals.bytes_in,
            bytes_out: totals.bytes_out,
        };
        Self { version: env!("CARGO_PKG_VERSION").into(), health, shortages: shortages.collect(), counters }
    }
}
