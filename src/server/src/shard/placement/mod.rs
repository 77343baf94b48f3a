//! Which core owns a partition or a connection, and how they move between cores while the broker serves.

pub mod affinity;
pub mod balancer;
mod load_meter;
pub mod locations;
mod planner;
pub mod relocation;

/// One core's part.
pub struct Placement {
    /// Which core owns a partition.
    pub locations: locations::PartitionLocations,
    /// Counts the traffic of this core's partitions.
    pub meter: load_meter::LoadMeter,
    balancer: balancer::Balancer,
}

impl Placement {
    pub(super) fn new(cores: usize) -> Self {
        Self {
            locations: locations::PartitionLocations::new(cores),
            meter: load_meter::LoadMeter::default(),
            balancer: balancer::Balancer::default(),
        }
    }
}
