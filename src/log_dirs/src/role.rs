//! A node's role, checked against what its metadata log says about the cluster.

use corelog_config::{Config, ConfigError};
use corelog_metadata::store::{self, Peeked, StoreConfig};
use std::path::PathBuf;

/// Why the properties do not fit the cluster that the metadata log shows.
#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    /// They suit a standalone node only.
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(
        "the metadata log in {0} names no voters. Set controller.quorum.voters, and keep it until kraft.version is 1. \
         A new controller that joins a quorum needs controller.quorum.bootstrap.servers instead"
    )]
    NoVoters(PathBuf),
}

/// The configuration to run with: a node whose properties name no other is not standalone if its metadata does. Blocking.
///
/// # Errors
/// Voters in the properties with which the quorum would never elect a leader.
pub fn resolve_role(config: Config, metadata: Option<&Peeked>) -> Result<Config, RoleError> {
    let (own, given) = (config.node.node_id, StoreConfig::of(&config));
    let logged = metadata.map(Peeked::voters).unwrap_or_default();
    let has_no_voters = logged.is_empty() && given.static_voters.is_empty();
    let has_other_brokers = metadata.is_some_and(|found| found.image().brokers().any(|broker| broker.id.0 != own));
    let is_in_cluster =
        has_other_voters(&config, metadata) || (has_other_brokers && !config.listeners.controller.is_empty());
    let config = if config.is_standalone_by_default() && is_in_cluster { config.into_combined()? } else { config };
    if !config.role.has_controller() {
        return Ok(config);
    }
    let previous = if logged.is_empty() { store::stored_voters(&config.metadata_log_dir) } else { Vec::new() };
    if has_no_voters && (previous == [own] || !given.joins_quorum) {
        return Err(RoleError::NoVoters(config.metadata_log_dir));
    }
    Ok(config)
}

/// Whether another node votes: in the metadata log, in the properties, or in a quorum that this node is yet to join.
pub(super) fn has_other_voters(config: &Config, metadata: Option<&Peeked>) -> bool {
    let given = StoreConfig::of(config);
    match metadata.map(Peeked::voters).filter(|logged| !logged.is_empty()) {
        Some(logged) => logged != [given.node_id.0],
        None if given.static_voters.is_empty() => given.joins_quorum,
        None => given.static_voters.iter().any(|id| *id != given.node_id),
    }
}
