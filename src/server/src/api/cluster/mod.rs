//! The cluster: API versions, nodes, quorum, features, the metrics of clients.

pub(super) mod add_raft_voter;
pub(super) mod api_versions;
pub(super) mod describe_cluster;
pub(super) mod describe_quorum;
pub(super) mod get_telemetry_subscriptions;
pub(super) mod push_telemetry;
pub(super) mod registry_envelope;
pub(super) mod remove_raft_voter;
pub(super) mod unregister_broker;
pub(super) mod unregister_controller;
pub(super) mod update_features;
