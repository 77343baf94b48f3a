//! Replicas that cannot do their job.

use crate::admin::text::{Kind, Text};
use corelog_base::BrokerId;
use corelog_cluster::replication::ReplicaFault;
use corelog_server::monitor::{LogWarnings, ReplicaFaults, WarningKind};
use std::collections::BTreeMap;

/// What a scrape reports of them.
#[derive(Default)]
pub struct FaultCounts {
    /// In the order of [`ReplicaFault::ALL`].
    replicas: [usize; ReplicaFault::ALL.len()],
    rebuilds: u64,
    repaired_bytes: u64,
    /// In the order of [`WarningKind::ALL`].
    warnings: [usize; WarningKind::ALL.len()],
    held_tombstone_bytes: BTreeMap<BrokerId, u64>,
}

impl FaultCounts {
    pub fn of(faults: &ReplicaFaults, warnings: &LogWarnings, held_tombstone_bytes: BTreeMap<BrokerId, u64>) -> Self {
        let all = faults.all();
        let replicas = ReplicaFault::ALL.map(|fault| all.iter().filter(|(_, it)| *it == fault).count());
        let warnings = WarningKind::ALL.map(|kind| warnings.count(kind));
        Self {
            warnings,
            held_tombstone_bytes,
            replicas,
            rebuilds: faults.rebuilds(),
            repaired_bytes: faults.repaired_bytes(),
        }
    }

    pub fn write(&self, out: &mut Text) {
        let help = "Replicas of this broker that have a fault, by its kind.";
        let mut family = out.family("corelog_unhealthy_replicas", Kind::Gauge, help);
        for (fault, count) in ReplicaFault::ALL.iter().zip(self.replicas) {
            family.sample(&[("fault", &fault.name())], count);
        }
        let help = "Logs that were set aside to be copied from their leaders.";
        out.counter("corelog_replica_rebuilds_total", help, self.rebuilds);
        let help = "Bytes that were fetched from other replicas to repair damaged segments.";
        out.counter("corelog_replica_repaired_bytes_total", help, self.repaired_bytes);
        let mut family = out.family(
            "corelog_log_warnings",
            Kind::Gauge,
            "Logs that serve but need an operator, by the kind of warning.",
        );
        for (kind, count) in WarningKind::ALL.iter().zip(self.warnings) {
            family.sample(&[("kind", &kind.name())], count);
        }
        let help = "Expired tombstones and markers that compaction keeps for a broker whose replicas are out of sync.";
        let mut family = out.family("corelog_held_tombstone_bytes", Kind::Gauge, help);
        for (broker, bytes) in &self.held_tombstone_bytes {
            family.sample(&[("broker", broker)], *bytes);
        }
    }
}
