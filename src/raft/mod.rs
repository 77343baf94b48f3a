//! The metadata quorum (KIP-595, KIP-630), followed as an observer: a replica that fetches and never votes.
//!
//! `observer` decides whom to ask for what, without I/O. `driver` sends its requests and keeps the local log.

mod driver;
mod observer;

pub use driver::{Driver, QuorumHost};
pub use observer::ObserverConfig;
