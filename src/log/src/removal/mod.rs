//! Everything that takes records out of a log.

pub mod deleted;
pub mod replace;
pub mod retention;
pub(crate) mod truncate;
