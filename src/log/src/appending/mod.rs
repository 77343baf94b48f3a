//! Validating, accepting, writing and flushing batches.

pub mod append;
pub(crate) mod check;
pub(crate) mod effort;
pub mod flush;
pub(crate) mod follower;
pub(crate) mod prelude;
pub(crate) mod produced;
pub(crate) mod queue;
pub(crate) mod record_checks;
pub(crate) mod schema_uses;
pub(crate) mod validate;
pub(crate) mod verification;
pub mod write;
pub mod write_job;
