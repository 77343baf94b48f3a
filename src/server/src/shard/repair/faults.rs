//! The faults of a broker's replicas. A replica's core sets them, and the first core reports them to the controller.

use crate::shard::{CONTROLLER, Shard};
use corelog_base::{TopicIdPartition, TopicPartition};
use corelog_cluster::replication::ReplicaFault;
use corelog_log::close::delete_dir;
use corelog_ring::runtime;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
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
    /// The damaged log, which is kept until the new one is in sync.
    pub(super) old_log: Option<PathBuf>,
}

/// See the module. Healthy replicas have no entry.
#[derive(Debug, Default)]
pub struct ReplicaFaults {
    records: Mutex<BTreeMap<TopicIdPartition, FaultRecord>>,
    rebuilds: AtomicU64,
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

    /// Forgets a replica's fault, and deletes its old log. False if it had none.
    pub fn remove(&self, id: &TopicIdPartition) -> bool {
        self.delete_old_log(id);
        self.records().remove(id).is_some()
    }

    /// Frees the space of a replica's old log.
    pub fn delete_old_log(&self, id: &TopicIdPartition) {
        let old_log = self.records().get_mut(id).and_then(|record| record.old_log.take());
        old_log.into_iter().for_each(delete_in_background);
    }

    pub(super) fn has_old_log(&self, id: &TopicIdPartition) -> bool {
        self.records().get(id).is_some_and(|record| record.old_log.is_some())
    }

    /// Only the first is kept: a later one is an unfinished copy.
    pub(super) fn keep_old_log(&self, id: &TopicIdPartition, path: PathBuf) {
        self.rebuilds.fetch_add(1, Ordering::Relaxed);
        match self.records().get_mut(id) {
            Some(FaultRecord { old_log: empty @ None, .. }) => *empty = Some(path),
            _ => delete_in_background(path),
        }
    }

    /// Changes the kind of an existing fault.
    pub(super) fn advance(&self, id: &TopicIdPartition, fault: ReplicaFault) {
        self.records().entry(*id).and_modify(|record| record.fault = fault);
    }
}

fn delete_in_background(path: PathBuf) {
    drop(runtime::blocking_for_deletions(move || {
        if let Err(error) = delete_dir(&path) {
            tracing::warn!(dir = %path.display(), %error, "cannot delete the old log of a rebuilt replica");
        }
    }));
}

/// Records a fault and has it reported. A repeated one is not logged again.
pub fn set_fault(shard: &Shard, id: TopicIdPartition, name: &TopicPartition, fault: ReplicaFault, cause: impl Display) {
    let (mut records, cause) = (shard.shared.replica_faults.records(), cause.to_string());
    if records.get(&id).is_some_and(|known| known.fault == fault) {
        return;
    }
    let old_log = records.remove(&id).and_then(|known| known.old_log);
    records.insert(id, FaultRecord { name: name.clone(), fault, cause: cause.clone(), old_log });
    drop(records);
    let consequence = match fault {
        ReplicaFault::NoResources | ReplicaFault::Unopened => "the log cannot be opened; the replica is offline",
        ReplicaFault::Closed => "a file of the log is missing, malformed or cannot be written; the replica is offline",
        ReplicaFault::Damaged => "the log is damaged; the replica will be rebuilt when another one can lead",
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

/// Ends a replica's fault, if it has one.
pub(super) fn clear_fault(shard: &Shard, id: TopicIdPartition, name: &TopicPartition) {
    if shard.shared.replica_faults.remove(&id) {
        tracing::info!(topic = %name.topic, partition = %name, "the replica is healthy again");
        announce(shard, id);
    }
}

/// Tells the first core that a replica's fault has changed.
pub(super) fn announce(shard: &Shard, id: TopicIdPartition) {
    shard.post(CONTROLLER, move |first| {
        first.membership.check_directories([id]);
        first.membership.faults_changed.notify();
    });
}
