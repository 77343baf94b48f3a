//! The io_uring backend: one ring per core, turned by a pump task on a glommio executor.

mod buffer_ring;
mod driver;
mod entry;
pub(super) mod executor;

pub(super) use buffer_ring::BufferRing;
pub(super) use driver::{Driver, supported_operations};
