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

pub use cordon::{cordon_at_start, is_cordoned};
pub use log_dirs::logs_in_dirs;

/// One core's part.
pub struct Placement {
    /// Moves of logs between directories.
    pub mover: mover::Mover,
    /// Which core owns a partition.
    pub locations: locations::PartitionLocations,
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
