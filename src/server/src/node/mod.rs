//! The order of starting and stopping a node, in each role.
//!
//! Start: log dirs locked and read, addresses bound, cores up, metadata replayed, partitions
//! opened, registered, then served. Stop: connections closed, coordinators resigned, logs flushed
//! and closed, checkpoints, the metadata log, and only then the clean-shutdown file. `standalone` and `member`
//! differ in where the metadata comes from; `startup` and `stop` hold the steps that they share.

mod banner;
mod bind;
mod controller;
mod cores;
mod handle;
mod heap;
mod initial_topics;
mod member;
mod notify;
mod probe;
mod run;
mod services;
mod stalled_dirs;
mod standalone;
mod startup;
mod stop;

pub use crate::shard::ShardStats;
pub use crate::shard::maintenance::BackupError;
pub use crate::shard::repair::ReplicaOrder;
pub use cores::Cores;
pub use handle::Handle;
pub use probe::{ShardProbe, WeakShardProbe};
pub use run::{Running, Session, Stopped, start};

use crate::local::LocalNode;
use corelog_config::ListenerConfig;

/// What the crates above this one add to a node.
#[derive(Clone, Copy)]
pub struct Hooks {
    /// Runs on the first core before the logs are opened, and must not block. On a combined node it runs for the
    /// controller too.
    pub start_services: fn(&LocalNode),
    /// A line about the machine, for the log at startup.
    pub describe_machine: fn() -> Option<String>,
    /// Runs once on the first core when the node has started, and must not block.
    pub on_ready: fn(&corelog_config::Config),
}

impl Default for Hooks {
    fn default() -> Self {
        Self { start_services: |_| {}, describe_machine: || None, on_ready: |_| {} }
    }
}

/// Checks that the listeners could be bound, and releases them again.
pub fn try_bind(listeners: &[ListenerConfig]) -> Result<(), Failure> {
    bind::bind(listeners).map(drop)
}

/// Why the broker could not start or had to end.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl Failure {
    fn of(error: impl std::error::Error) -> Self {
        Self(error.to_string())
    }
}
