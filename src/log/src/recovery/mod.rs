//! Opening a log, and rebuilding what is damaged or derived from its batches.

pub mod deleted_keys;
pub(crate) mod found;
mod lone_field;
pub mod loss;
mod lost_aborts;
mod lost_commits;
pub mod mend;
pub mod progress;
pub(crate) mod rebuild;
pub(crate) mod recent_batches;
pub mod recover;
pub mod repair;
pub mod segment_ends;
mod segments;
pub mod stray_source;
pub(crate) mod txn_rebuild;
