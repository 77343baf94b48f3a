//! All commands of the `corelog` program, and the Kafka client that they use. Nothing here depends on the server.
//!
//! [`commands::TOOLS`] lists every command, and [`commands::program`] dispatches to them.

pub mod arguments;
pub mod backup;
pub mod bucket_restore;
pub mod client;
pub mod commands;
pub mod control;
pub mod deployment;
pub mod doctor;
pub mod profile;
pub mod registry_client;
pub mod remote_ownership;
mod service;
pub mod storage;
mod time;
pub mod tools;
