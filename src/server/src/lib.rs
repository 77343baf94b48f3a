//! The data plane: a shard on each core, the partitions that it owns, the handlers of Kafka's APIs, and client
//! connections. Nothing here depends on HTTP or on the command line.
//!
//! Shards are private. Other crates start and stop a node through [`node`], send it requests through [`local`], and read
//! its metrics and health through [`monitor`].

mod api;
pub mod local;
pub mod monitor;
mod network;
pub mod node;
mod partition;
mod router;
mod shard;
pub mod telemetry;
