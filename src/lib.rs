//! corelog: a drop-in replacement for the Apache Kafka broker. docs/ARCHITECTURE.md has the map of its crates.
//!
//! These modules are public for the program's own tests and its bench. They may change at any time.

#![forbid(unsafe_code)]

pub mod broker;

pub use {
    corelog_base as base,
    corelog_base::pattern,
    corelog_cli::{bucket_restore, client, commands::MetricsSource, profile, remote_ownership},
    corelog_cluster::{balancer, controller, peer},
    corelog_config as config, corelog_coordinator as coordinator, corelog_log as log, corelog_log_dirs as storage,
    corelog_metadata as metadata, corelog_mqtt as mqtt, corelog_protocol as protocol, corelog_record as record,
    corelog_remote_storage as remote_storage, corelog_ring as ring, corelog_security as security,
    corelog_server::{node, telemetry},
};
