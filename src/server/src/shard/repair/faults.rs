//! The faults of a broker's replicas. A replica's core sets them, and the first core reports them to the controller.

use super::orders::ReplicaOrder;
use crate::partition::Partition;
use crate::shard::maintenance::stray_logs;
use crate::shard::replicas::WarningKind;
use crate::shard::{CONTROLLER, Shard};
use corelog_base::{TopicIdPartition, TopicPartition};
use corelog_cluster::replication::ReplicaFault;
use corelog_log::recovery::loss::Loss;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The fault of one replica.
#[derive(Clone, Debug)]
pub struct FaultRecord {
    /// The partition.
    pub name: TopicPartition,
    /// The kind of fault.
    pub fault: ReplicaFault,
    /// For the operator.
    pub cause: String,
    /// Its old log was set aside.
    is_rebuilt: bool,
    /// What an operator has decided about this fault.
    order: Option<ReplicaOrder>,
    /// Its log directory, and the bytes that the log has gained while compaction or uploads wait for its repair.
    growth: (Option<usize>, u64),
}

/// See the module. Healthy replicas have no entry.
#[derive(Debug, Default)]
pub struct ReplicaFaults {
    records: Mutex<BTreeMap<TopicIdPartition, FaultRecord>>,
    rebuilds: AtomicU64,
    pub(super) repaired_bytes: AtomicU64,
}

impl ReplicaFaults {
    fn records(&self) -> MutexGuard<'_, BTreeMap<TopicIdPartition, FaultRecord>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` for a healthy replica.
    pub fn get(&self, id: &TopicIdPartition) -> Option<ReplicaFault> {
        self.records().get(id).map(|record| record.fault)
    }

    /// Every replica that has a fault.
    pub fn all(&self) -> Vec<(TopicIdPartition, ReplicaFault)> {
        self.records().iter().map(|(id, record)| (*id, record.fault)).collect()
    }

    /// How many replicas have a fault, and the first `limit` of them.
    pub fn sample(&self, limit: usize) -> (usize, Vec<FaultRecord>) {
        let records = self.records();
        (records.len(), records.values().take(limit).cloned().collect())
    }

    /// How many replicas were set aside to be copied from their leaders.
    pub fn rebuilds(&self) -> u64 {
        self.rebuilds.load(Ordering::Relaxed)
    }

    /// The bytes that repairs have fetched for holes.
    pub fn repaired_bytes(&self) -> u64 {
        self.repaired_bytes.load(Ordering::Relaxed)
    }

    /// Forgets a replica's fault. False if it had none.
    pub fn remove(&self, id: &TopicIdPartition) -> bool {
        self.records().remove(id).is_some()
    }

    pub(super) fn cause(&self, id: &TopicIdPartition) -> String {
        self.records().get(id).map(|record| record.cause.clone()).unwrap_or_default()
    }

    pub(super) fn is_rebuilt(&self, id: &TopicIdPartition) -> bool {
        self.records().get(id).is_some_and(|record| record.is_rebuilt)
    }

    pub(super) fn note_rebuild(&self, id: &TopicIdPartition) {
        self.rebuilds.fetch_add(1, Ordering::Relaxed);
        self.records().entry(*id).and_modify(|record| (record.is_rebuilt, record.order) = (true, None));
    }

    pub(super) fn order(&self, id: &TopicIdPartition) -> Option<ReplicaOrder> {
        self.records().get(id)?.order
    }

    pub(super) fn set_order(&self, id: &TopicIdPartition, order: ReplicaOrder) {
        self.records().entry(*id).and_modify(|record| record.order = Some(order));
    }

    /// Returns the growth of the other logs in the log directory `dir`.
    pub(super) fn note_growth(&self, id: &TopicIdPartition, dir: Option<usize>, bytes: u64) -> u64 {
        let mut records = self.records();
        records.entry(*id).and_modify(|record| record.growth = (dir, bytes));
        records
            .iter()
            .filter(|(other, it)| *other != id && it.fault == ReplicaFault::AwaitingReplica && it.growth.0 == dir)
            .map(|(_, it)| it.growth.1)
            .sum()
    }

    /// Changes the kind of an existing fault.
    pub(super) fn advance(&self, id: &TopicIdPartition, fault: ReplicaFault) {
        self.records().entry(*id).and_modify(|record| record.fault = fault);
    }
}

/// Records a fault and has it reported. A repeated one is not logged again.
pub fn set_fault(shard: &Shard, id: TopicIdPartition, name: &TopicPartition, fault: ReplicaFault, cause: impl Display) {
    let (mut records, cause) = (shard.shared.replica_faults.records(), cause.to_string());
    if records.get(&id).is_some_and(|known| known.fault == fault) {
        return;
    }
    let is_rebuilt = records.remove(&id).is_some_and(|known| known.is_rebuilt);
    records.insert(
        id,
        FaultRecord { name: name.clone(), fault, cause: cause.clone(), is_rebuilt, order: None, growth: (None, 0) },
    );
    drop(records);
    let consequence = match fault {
        ReplicaFault::NoResources | ReplicaFault::Unopened => "the log cannot be opened; the replica is offline",
        ReplicaFault::Closed => "a file of the log is missing, malformed or cannot be written; the replica is offline",
        ReplicaFault::NeedsRebuild => "the log is damaged; it will be copied from the leader",
        ReplicaFault::Damaged | ReplicaFault::AwaitingReplica => {
            "the log is damaged; what it lacks will be fetched from the other replicas"
        }
        ReplicaFault::Incomplete | ReplicaFault::Rebuilding => {
            "the log has lost records; the replica will not lead before it has copied them from a leader"
        }
        ReplicaFault::Tiered => {
            "the replica is offline; configure the object store on this broker, or reassign the replica"
        }
    };
    tracing::error!(topic = %name.topic, partition = %name, error = %cause, "{consequence}");
    announce(shard, id);
}

/// Ends a replica's fault, if it has one. A log may have holes beside another fault, and those come next.
pub(super) fn clear_fault(shard: &Shard, partition: &Partition) {
    let (id, name) = (partition.id, &partition.name);
    if partition.with_log(|log| log.is_damaged()) {
        set_fault(shard, id, name, ReplicaFault::Damaged, Loss::Marked);
    } else if shard.shared.replica_faults.remove(&id) {
        shard.shared.log_warnings.clear(WarningKind::Repair, &id);
        tracing::info!(topic = %name.topic, partition = %name, "the replica is healthy again");
        announce(shard, id);
    }
}

/// Tells the first core that a replica's fault has changed.
pub(super) fn announce(shard: &Shard, id: TopicIdPartition) {
    shard.post(CONTROLLER, move |first| {
        first.membership.check_directories([id]);
        first.membership.faults_changed.notify();
        // The controller prefers other leaders while a log is damaged.
        first.membership.heartbeat_wanted.notify();
        stray_logs::list_again(first);
    });
}
