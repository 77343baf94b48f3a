//! Tools for topics, their partitions and their replicas.

pub mod delete_records;
pub mod get_offsets;
pub mod leader_election;
pub mod reassign_partitions;
pub mod topics;
pub mod transactions;
