//! The control plane: the metadata quorum, the controller's decisions, replication decisions, and connections to other
//! nodes. Nothing here depends on shards or on client connections.

pub mod balancer;
pub mod controller;
pub mod health;
pub mod peer;
pub mod raft;
pub mod replication;
pub mod usage;
