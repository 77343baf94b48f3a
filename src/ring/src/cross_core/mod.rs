//! Messages and wake-ups between cores.

pub(crate) mod doorbell;
pub mod mailbox;
#[cfg(all(test, feature = "loom"))]
mod models;
pub(crate) mod sync;
