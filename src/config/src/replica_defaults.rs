//! The replication factor and the minimum ISR that a new cluster stores when its third broker registers
//! (docs/concepts/REPLICATION.md#defaults).
//!
//! They are keys in the default configuration of all brokers, which Apache Kafka keeps too. A cluster without these keys
//! has Kafka's defaults.

use super::broker::Config;
use super::role::Role;
use std::collections::BTreeMap;

pub const MIN_ISR: &str = "min.insync.replicas";
pub const REPLICATION_FACTOR: &str = "default.replication.factor";

const PREFIX: &str = "corelog.default.v1.";
/// Takes the place of Kafka's default. Kafka would log an error for a stored [`REPLICATION_FACTOR`].
pub const FACTOR_KEY: &str = "corelog.default.v1.replication.factor";
/// While it equals the stored [`MIN_ISR`], nobody has chosen that.
pub const MIN_ISR_KEY: &str = "corelog.default.v1.min.insync.replicas";
/// A node that began standalone has this until it gets eligible leader replicas.
pub const ELR_KEY: &str = "corelog.default.v1.eligible.leader.replicas";
/// The value of these keys from a cluster's first record until its third broker registers.
pub const PENDING: &str = "pending";

/// So many brokers get so many replicas. The default minimum ISR applies to partitions with at least as many.
pub const REPLICAS: usize = 3;
pub const IN_SYNC_REPLICAS: i32 = 2;

type Map = BTreeMap<String, String>;

/// Whether `key` is one of this module. DescribeConfigs shows their effect instead.
pub fn is_key(key: &str) -> bool {
    key.starts_with(PREFIX)
}

/// Whether the minimum ISR in `all`, the configuration of all brokers, is the default.
pub fn has_default_min_isr(all: &Map) -> bool {
    all.get(MIN_ISR_KEY).is_some_and(|default| all.get(MIN_ISR) == Some(default))
}

/// Which of the two keys a node's properties name.
#[derive(Clone, Copy, Debug)]
pub struct GivenKeys {
    pub factor: bool,
    pub min_isr: bool,
}

impl GivenKeys {
    pub fn of(config: &Config) -> Self {
        Self { factor: config.settings.is_given(REPLICATION_FACTOR), min_isr: config.settings.is_given(MIN_ISR) }
    }
}

/// What the stored defaults mean for one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaDefaults {
    /// `None` where the node's own [`REPLICATION_FACTOR`] applies.
    pub factor: Option<i16>,
    /// The minimum ISR in force does not apply to partitions with fewer than [`REPLICAS`] replicas.
    pub has_default_min_isr: bool,
}

impl ReplicaDefaults {
    pub(super) fn of(config: &Config, own: &Map, all: &Map) -> Self {
        let has_own_factor = config.settings.is_given(REPLICATION_FACTOR) || config.role == Role::Standalone;
        let has_own_min_isr = own.contains_key(MIN_ISR) || config.settings.number::<i32>(MIN_ISR) >= IN_SYNC_REPLICAS;
        Self {
            factor: all.get(FACTOR_KEY).filter(|_| !has_own_factor).and_then(|it| it.parse().ok()).filter(|it| *it > 0),
            has_default_min_isr: has_default_min_isr(all) && !has_own_min_isr,
        }
    }
}
