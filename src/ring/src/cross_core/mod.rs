//! Messages and wake-ups between cores.

pub(crate) mod doorbell;
pub mod mailbox;
