//! Warnings about a cluster that serves, but would not survive a failure or spreads its load badly.
//!
//! `/health`, the metrics, the console and `corelog doctor` all get them from [`warnings`], so they share thresholds and
//! advice. docs/operate/MONITORING.md lists them.

pub mod disk_space;
mod layout;
mod quorum;
#[cfg(test)]
mod tests;
mod validation;

pub use layout::{InternalTopicFactors, Layout, PartitionLayout};
pub use quorum::{
    ControllerAnswer, QuorumView, VoterState, VoterView, describe_controllers_request, describe_quorum_request,
};

use crate::peer::Node;
use corelog_base::{BrokerId, Instant};
use corelog_config::Config;
use corelog_config::failover::SESSION_WAIT_MIN;
use corelog_metadata::MetadataImage;
use corelog_metadata::features::LEADER_HANDOVER;
use std::time::Duration;

/// With this many voters or replicas, one can fail and a majority is left.
const REDUNDANT: usize = 3;

/// A kind of warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    OtherCluster,
    VoterDiskReplaced,
    VoterNotFetching,
    ControllerNotVoter,
    TooFewVoters,
    SchemaValidationAtRisk,
    InternalTopicReplicas,
    PreferredLeadersUneven,
    LeadersNotPreferred,
}

impl Problem {
    /// The most urgent first.
    pub const ALL: [Self; 9] = [
        Self::OtherCluster,
        Self::VoterDiskReplaced,
        Self::VoterNotFetching,
        Self::ControllerNotVoter,
        Self::TooFewVoters,
        Self::SchemaValidationAtRisk,
        Self::InternalTopicReplicas,
        Self::PreferredLeadersUneven,
        Self::LeadersNotPreferred,
    ];

    /// Scripts and alert rules depend on these names.
    pub fn name(self) -> &'static str {
        match self {
            Self::OtherCluster => "other_cluster",
            Self::VoterDiskReplaced => "voter_disk_replaced",
            Self::VoterNotFetching => "voter_not_fetching",
            Self::ControllerNotVoter => "controller_not_voter",
            Self::TooFewVoters => "too_few_voters",
            Self::SchemaValidationAtRisk => "schema_validation_at_risk",
            Self::InternalTopicReplicas => "internal_topic_replicas",
            Self::PreferredLeadersUneven => "preferred_leaders_uneven",
            Self::LeadersNotPreferred => "leaders_not_preferred",
        }
    }
}

/// What is wrong, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub problem: Problem,
    pub message: String,
    /// Commands stand between backticks.
    pub advice: String,
}

/// What a node or `doctor` has found out.
#[derive(Clone, Copy)]
pub struct Observations<'a> {
    pub cluster_id: &'a str,
    /// `None` while no active controller describes the quorum.
    pub quorum: Option<&'a QuorumView>,
    /// From [`QuorumView::non_voters`], those whose controller listener answers.
    pub non_voters: &'a [BrokerId],
    /// From a controller's bootstrap servers and voters.
    pub answers: &'a [ControllerAnswer],
    pub layout: &'a Layout,
    /// `None` on a node without a broker.
    pub factors: Option<InternalTopicFactors>,
    /// From [`bootstrap_server`].
    pub bootstrap_server: &'a str,
}

/// All warnings, in the order of [`Problem::ALL`].
pub fn warnings(seen: &Observations<'_>) -> Vec<Warning> {
    let mut warnings = Vec::from_iter(quorum::other_cluster(seen));
    if let Some(quorum) = seen.quorum {
        warnings.extend(quorum.warnings(seen));
    }
    warnings.extend(seen.layout.validation.warning(seen));
    warnings.extend(seen.layout.warnings(seen));
    let lacks_login = |advice: &str| advice.contains("--bootstrap-server") && !advice.contains("--command-config");
    for warning in warnings.iter_mut().filter(|warning| lacks_login(&warning.advice)) {
        warning.advice += " On a secured cluster, add --command-config.";
    }
    warnings
}

/// A broker's host and port for the commands in the advice. They get pasted into a shell, so an odd name is left out.
pub fn bootstrap_server(address: Option<(&str, u16)>) -> String {
    let is_plain =
        |host: &str| !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:".contains(c));
    match address.filter(|(host, port)| is_plain(host) && *port != 0) {
        Some((host, port)) => Node { id: BrokerId::NONE, host: host.into(), port }.to_string(),
        None => "HOST:PORT".into(),
    }
}

/// A voter may be silent for this long without a warning, so that a restart raises none.
pub fn restart_grace(config: &Config) -> Duration {
    Duration::from_millis(config.settings.number("broker.session.timeout.ms")).max(SESSION_WAIT_MIN) * 2
}

/// After the brokers have last changed, leaders may be other than the preferred ones for this long without a warning.
pub fn election_grace(config: &Config) -> Duration {
    let settings = &config.settings;
    let is_automatic = settings.flag("auto.leader.rebalance.enable");
    let seconds = if is_automatic { settings.number("leader.imbalance.check.interval.seconds") } else { 0 };
    restart_grace(config).saturating_add(Duration::from_secs(seconds))
}

/// Whether every registered node is of a release whose heartbeats load cannot delay. Handovers came with that release.
pub fn tolerates_short_timeouts(image: &MetadataImage) -> bool {
    image.controllers().next().is_some()
        && image.controllers().all(|it| it.features.iter().any(|feature| &*feature.name == LEADER_HANDOVER))
        && image.brokers().all(|it| it.hands_over())
}

/// Measures how long a value has stayed the same.
#[derive(Debug, Default)]
pub struct Unchanged<T>(Option<(T, Instant)>);

impl<T: PartialEq> Unchanged<T> {
    /// The time since the first of the calls in a row that had this value.
    pub fn observe(&mut self, value: T, now: Instant) -> Duration {
        self.0.take_if(|(last, _)| *last != value);
        now.since(self.0.get_or_insert((value, now)).1)
    }
}

fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}
