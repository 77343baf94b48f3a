//! What this machine offers: the checks at startup, and measurements of its disks and network.

pub mod probe;
pub mod selftest;
