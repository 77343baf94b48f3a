//! The log directories of a running broker: what they hold, which take no new replicas, and moves between them.

mod copy;
pub(super) mod cordon;
pub(super) mod move_limits;
pub(super) mod mover;
pub(super) mod usage;

pub use cordon::{cordon_at_start, is_cordoned};
pub use usage::logs_in_dirs;
