//! The data plane: a shard on each core, the partitions that it owns, the handlers of Kafka's APIs, and client
//! connections. Nothing here depends on HTTP or on the command line.

pub mod api;
pub mod network;
pub mod partition;
pub mod router;
pub mod shard;
pub mod telemetry;
