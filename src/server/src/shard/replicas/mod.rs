//! The life cycle of one core's replicas: the table of open ones, the offline ones, and the jobs that work on their logs.

mod busy_names;
mod leases;
mod lost_records;
mod warnings;

pub use busy_names::BusyNames;
pub(super) use busy_names::Turn;
pub use leases::{Job, Lease};
pub(super) use lost_records::{forget_expired_loss, report_earlier_loss, report_loss};
pub use warnings::{LogWarning, LogWarnings, WarningKind};

use super::Shard;
use crate::partition::Partition;
use corelog_base::{ErrorCode, IdMap, TopicIdPartition};
use std::cell::{Ref, RefCell};
use std::collections::HashSet;
use std::rc::Rc;

#[derive(Default)]
pub struct Replicas {
    open: RefCell<IdMap<TopicIdPartition, Rc<Partition>>>,
    offline: RefCell<HashSet<TopicIdPartition>>,
    pub leases: Rc<leases::Leases>,
}

impl Replicas {
    /// Not to be held across an await.
    #[inline]
    pub fn open(&self) -> Ref<'_, IdMap<TopicIdPartition, Rc<Partition>>> {
        self.open.borrow()
    }

    pub fn is_offline(&self, id: &TopicIdPartition) -> bool {
        self.offline.borrow().contains(id)
    }

    pub fn offline_count(&self) -> usize {
        self.offline.borrow().len()
    }

    pub fn insert(&self, partition: Rc<Partition>) {
        self.offline.borrow_mut().remove(&partition.id);
        self.open.borrow_mut().insert(partition.id, partition);
    }

    /// For a replica whose log is not open.
    pub fn set_offline(&self, id: TopicIdPartition) {
        self.offline.borrow_mut().insert(id);
    }

    /// Takes a replica that nothing uses, to go on serving on another core.
    pub fn hand_over(&self, id: TopicIdPartition) -> Option<Partition> {
        let (_lease, mut open) = (self.leases.try_acquire(id, Job::CoreMove)?, self.open.borrow_mut());
        open.get(&id).filter(|it| Rc::strong_count(it) == 1 && it.can_detach())?;
        open.remove(&id).and_then(Rc::into_inner)
    }
}

/// Why a replica stops serving.
#[derive(Clone, Copy, Debug)]
pub enum Retirement {
    /// Its log or disk has a fault. The files stay.
    Offline,
    /// Its topic was deleted, or it was reassigned. Waiting requests get this error.
    Removed(ErrorCode),
    /// The broker stops. The caller writes what is accepted, and answers the waiting requests.
    Shutdown,
}

/// The only way in which a replica stops serving. Returns it if it was open. Its files are free once the lease is granted.
pub fn retire(shard: &Rc<Shard>, id: TopicIdPartition, why: Retirement) -> (Option<Rc<Partition>>, Lease) {
    let replicas = &shard.replicas;
    let (partition, lease) = (replicas.open.borrow_mut().remove(&id), replicas.leases.request(id, Job::Closing));
    let error = match why {
        // The next start resumes a move between log directories.
        Retirement::Shutdown => return (partition, lease),
        Retirement::Offline => {
            replicas.set_offline(id);
            ErrorCode::KafkaStorageError
        }
        Retirement::Removed(error) => {
            replicas.offline.borrow_mut().remove(&id);
            shard.maintenance.full_disks.forget(&id);
            shard.shared.replica_faults.remove(&id);
            error
        }
    };
    shard.shared.log_warnings.forget(&id);
    shard.shared.held_tombstones.forget(&id);
    shard.maintenance.cleaner.forget(&id);
    if let Some(partition) = &partition {
        shard.replication.fetchers.assign(shard, id);
        shard.log_dir_mover.cancel(&id);
        partition.close(error);
        shard.stats.produced.keep(partition);
    }
    (partition, lease)
}
