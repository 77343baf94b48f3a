//! The io_uring backend: each core has a ring that a pump task turns on a glommio executor, and one for appends.

mod appends;
mod buffer_ring;
mod driver;
mod entry;
pub(super) mod executor;

pub use appends::RING_APPENDS_MAX;
pub(super) use appends::write_without_waiting;
pub(super) use buffer_ring::BufferRing;
pub(super) use driver::{Driver, supported_operations};
