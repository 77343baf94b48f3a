//! Where things are: which core has a partition, which log directory its log, and how both move while the broker serves.

pub mod affinity;
pub(super) mod cordon;
pub(super) mod log_dirs;
pub(super) mod move_limits;
pub(super) mod mover;
pub(super) mod relocation;

/// What one core knows of it.
#[derive(Default)]
pub(super) struct Placement {
    /// Moves of logs between directories.
    pub(super) mover: mover::Mover,
    /// On which cores partitions are.
    pub(super) locations: relocation::PartitionLocations,
}
