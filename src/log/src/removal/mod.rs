//! Everything that takes records out of a log. They are deleted in [`disk`] for a [`Reason`], or kept as a [`stray`] log.

pub mod comparison;
pub mod deleted;
pub mod disk;
pub mod missing_keys;
mod reason;
pub mod replace;
pub mod retention;
pub mod stray;
pub mod stray_evidence;
pub(crate) mod truncate;

pub use reason::{Reason, removed_bytes};
pub use stray::{Cause, Disposal};
