//! Leaders, in-sync replicas and assignments of existing partitions. Every change goes through [`change`].

pub mod alter_partition;
pub mod avoided_leaders;
pub mod balancing;
pub mod change;
pub mod directories;
pub mod elections;
pub mod handover;
pub mod reassignment;

use corelog_base::BrokerId;

fn to_wire(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

fn without(ids: &[BrokerId], removed: &[BrokerId]) -> Vec<BrokerId> {
    ids.iter().filter(|id| !removed.contains(id)).copied().collect()
}

fn contains_all(ids: &[BrokerId], wanted: &[BrokerId]) -> bool {
    wanted.iter().all(|id| ids.contains(id))
}
