//! The composition root: the order of starting and stopping. Nothing imports it.
//!
//! Start: log dirs locked and read, addresses bound, cores up, metadata replayed, partitions
//! opened, registered, then served. Stop: connections closed, coordinators resigned, logs flushed
//! and closed, checkpoints, the metadata log, and only then the clean-shutdown file. `standalone` and `member`
//! differ in where the metadata comes from; `startup` and `stop` hold the steps that they share.

mod backup;
mod banner;
mod bind;
mod controller;
mod cores;
mod initial_topics;
pub mod logging;
mod member;
mod notify;
pub mod restart;
mod run;
mod services;
mod standalone;
mod startup;
mod stop;

pub use run::{Handle, Running, Session, Stopped, run, start};

/// Why the broker could not start or had to end.
#[derive(Debug)]
pub struct Failure(pub String);

impl Failure {
    fn of(error: impl std::error::Error) -> Self {
        Self(error.to_string())
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Failure {}
