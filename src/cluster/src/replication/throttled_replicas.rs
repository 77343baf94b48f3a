//! A topic's `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas` (KIP-73).

use corelog_base::BrokerId;
use std::collections::BTreeSet;

/// The partitions of a topic that are throttled on one broker.
#[derive(Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// `*`.
    All,
    /// Those of the `partition:broker` pairs that name this broker.
    Partitions(BTreeSet<i32>),
}

impl ThrottledReplicas {
    /// Reads a value that the controller has validated.
    pub fn parse(value: &str, node: BrokerId) -> Self {
        if value.trim() == "*" {
            return Self::All;
        }
        let pairs = value.split(',').filter_map(|pair| pair.trim().split_once(':'));
        let own = pairs.filter(|(_, broker)| broker.parse() == Ok(node.0));
        Self::Partitions(own.filter_map(|(partition, _)| partition.parse().ok()).collect())
    }

    /// Whether this partition is throttled.
    pub fn contains(&self, partition: i32) -> bool {
        match self {
            Self::All => true,
            Self::Partitions(partitions) => partitions.contains(&partition),
        }
    }
}
