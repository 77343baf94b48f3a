//! All commands of the `corelog` program, and the Kafka client that they use. Nothing here depends on the server.

pub mod arguments;
pub mod backup;
pub mod client;
pub mod commands;
pub mod container;
pub mod doctor;
pub mod storage;
pub mod takeover;
pub mod tools;
