//! Where things are: which core has a partition, which log directory its log, and how both move while the broker serves.

pub mod affinity;
pub mod balancer;
pub(super) mod cordon;
mod load_meter;
pub mod locations;
pub(super) mod log_dirs;
pub(super) mod move_limits;
pub(super) mod mover;
mod planner;
pub mod relocation;

/// One core's part.
pub struct Placement {
    /// Moves of logs between directories.
    pub(super) mover: mover::Mover,
    locations: locations::PartitionLocations,
    /// Counts the traffic of this core's partitions.
    pub meter: load_meter::LoadMeter,
    balancer: balancer::Balancer,
}

impl Placement {
    pub(super) fn new(cores: usize) -> Self {
        Self {
            mover: mover::Mover::default(),
            locations: locations::PartitionLocations::new(cores),
            meter: load_meter::LoadMeter::default(),
            balancer: balancer::Balancer::default(),
        }
    }
}
