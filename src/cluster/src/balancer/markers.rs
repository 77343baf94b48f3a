//! What outlasts a controller or a command: requests, and which moves and throttles are the balancer's.
//!
//! Each fact is a key in the default configuration of all brokers, which Apache Kafka keeps too. The fact is the key's
//! name, because a Java broker hides the values of keys that it does not know.

use corelog_base::TopicPartition;
use corelog_metadata::{ConfigMap, MetadataImage, ResourceType};
use std::collections::{BTreeMap, BTreeSet};

/// With the number of the format. Keys of another format are left alone.
const PREFIX: &str = "corelog.balancer.v1.";
/// The value of every marker.
pub const VALUE: &str = "true";
/// The balancer throttles only the new replica, so that other followers recover at full speed.
pub const THROTTLED_REPLICAS: &str = "follower.replication.throttled.replicas";
pub const THROTTLED_RATE: &str = "follower.replication.throttled.rate";
/// Only operators set it.
pub const LEADER_THROTTLED_RATE: &str = "leader.replication.throttled.rate";

/// Why a partition changes, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Redundancy,
    Drain,
    FullDisk,
    Racks,
    Leaders,
    Load,
}

impl Reason {
    pub const ALL: [Self; 6] = [Self::Redundancy, Self::Drain, Self::FullDisk, Self::Racks, Self::Leaders, Self::Load];

    pub fn name(self) -> &'static str {
        match self {
            Self::Redundancy => "redundancy",
            Self::Drain => "drain",
            Self::FullDisk => "full_disk",
            Self::Racks => "racks",
            Self::Leaders => "leaders",
            Self::Load => "load",
        }
    }

    /// The replica's broker is gone or will be, so the move does not wait for the other followers.
    pub fn is_urgent(self) -> bool {
        self <= Self::Drain
    }
}

/// A replica that goes to another broker. With [`Reason::Leaders`], only the leadership does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub reason: Reason,
    pub partition: TopicPartition,
    pub from: i32,
    pub to: i32,
}

impl Move {
    pub fn copies(&self) -> bool {
        self.reason != Reason::Leaders
    }

    /// The topic's [`THROTTLED_REPLICAS`] with or without this move. `None` is no such key.
    pub fn edit_throttled_replicas(&self, list: Option<&str>, is_throttled: bool) -> Option<String> {
        // The leading zero tells the balancer's entry from an operator's entry for the same replica.
        let own = format!("{}:0{}", self.partition.partition, self.to);
        let mut entries = Vec::from_iter(list.unwrap_or_default().split(',').filter(|it| !it.trim().is_empty()));
        let has = |entry: &str| entries.iter().any(|it| it.trim() == entry);
        let is_too_long = is_throttled && list.map_or(0, str::len) + own.len() >= i16::MAX as usize;
        if has("*") || has(&own) == is_throttled || is_too_long {
            return list.map(str::to_owned);
        }
        entries.retain(|it| it.trim() != own);
        entries.extend(is_throttled.then_some(&*own));
        (!entries.is_empty()).then(|| entries.join(","))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Marker {
    /// A request to keep a broker empty.
    Drain { broker: i32, successor: Option<i32> },
    /// The drain of this broker may leave partitions in fewer racks.
    FewerRacks(i32),
    /// A request to balance the cluster once.
    Rebalance,
    /// The last such request was withdrawn, so a command that waits for it does not report success.
    RebalanceCancelled,
    /// The bytes per second that the open requests have asked for.
    RequestedRate(i64),
    /// The balancer has begun to even out the cluster by itself, and goes on below the threshold at which it began.
    Imbalance,
    /// A reassignment of the balancer, and its entry in [`THROTTLED_REPLICAS`].
    Move(Move),
    /// The balancer has set [`THROTTLED_RATE`] to this.
    Rate(i64),
    /// A node was removed, so a repeated command does not take its id for a typing error.
    Removed(i32),
}

impl Marker {
    pub fn key(&self) -> String {
        match self {
            Self::Drain { broker, successor: None } => format!("{PREFIX}drain.{broker}"),
            Self::Drain { broker, successor: Some(successor) } => format!("{PREFIX}drain.{broker}.{successor}"),
            Self::FewerRacks(broker) => format!("{PREFIX}fewer.racks.{broker}"),
            Self::Rebalance => format!("{PREFIX}rebalance"),
            Self::RebalanceCancelled => format!("{PREFIX}rebalance.cancelled"),
            Self::RequestedRate(rate) => format!("{PREFIX}requested.rate.{rate}"),
            Self::Imbalance => format!("{PREFIX}imbalance"),
            Self::Move(Move { reason, partition, from, to }) => {
                format!("{PREFIX}move.{}.{from}.{to}.{}.{}", reason.name(), partition.partition, partition.topic)
            }
            Self::Rate(rate) => format!("{PREFIX}rate.{rate}"),
            Self::Removed(node) => format!("{PREFIX}removed.{node}"),
        }
    }

    /// Whether it belongs to the request to drain this broker.
    pub fn is_drain_of(&self, id: i32) -> bool {
        matches!(*self, Self::Drain { broker, .. } | Self::FewerRacks(broker) if broker == id)
    }

    pub fn parse(key: &str) -> Option<Self> {
        let id = |text: &str| text.parse::<i32>().ok().filter(|id| *id >= 0);
        let rate = |text: &str| text.parse::<i64>().ok().filter(|rate| *rate > 0);
        let marker = match Vec::from_iter(key.strip_prefix(PREFIX)?.splitn(6, '.'))[..] {
            ["drain", broker] => Self::Drain { broker: id(broker)?, successor: None },
            ["drain", broker, successor] => Self::Drain { broker: id(broker)?, successor: Some(id(successor)?) },
            ["fewer", "racks", broker] => Self::FewerRacks(id(broker)?),
            ["rebalance"] => Self::Rebalance,
            ["rebalance", "cancelled"] => Self::RebalanceCancelled,
            ["requested", "rate", text] => Self::RequestedRate(rate(text)?),
            ["imbalance"] => Self::Imbalance,
            ["move", reason, from, to, index, topic] => Self::Move(Move {
                reason: Reason::ALL.into_iter().find(|known| known.name() == reason)?,
                partition: TopicPartition::new(topic, id(index)?),
                from: id(from)?,
                to: id(to)?,
            }),
            ["rate", text] => Self::Rate(rate(text)?),
            ["removed", node] => Self::Removed(id(node)?),
            _ => return None,
        };
        // A key with another spelling of a number could never be removed.
        (marker.key() == key).then_some(marker)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Markers(pub BTreeSet<Marker>);

impl Markers {
    pub fn of_image(image: &MetadataImage) -> Self {
        Self::of_keys(image.config(ResourceType::Broker, "").keys())
    }

    pub fn of_keys<'a>(keys: impl Iterator<Item = &'a String>) -> Self {
        Self(keys.filter_map(|key| Marker::parse(key)).collect())
    }

    /// Whether the balancer has to run even if it is off.
    pub fn need_balancer(&self) -> bool {
        self.0.iter().any(|marker| !matches!(marker, Marker::RebalanceCancelled | Marker::Removed(_)))
    }

    pub fn has(&self, marker: &Marker) -> bool {
        self.0.contains(marker)
    }

    /// Whether an operator has asked for the moves with this reason.
    pub fn asks_for(&self, reason: Reason) -> bool {
        reason == Reason::Drain || self.has(&Marker::Rebalance)
    }

    /// The draining brokers, with their successors.
    pub fn drains(&self) -> BTreeMap<i32, Option<i32>> {
        let drain = |marker: &Marker| match *marker {
            Marker::Drain { broker, successor } => Some((broker, successor)),
            _ => None,
        };
        self.0.iter().filter_map(drain).collect()
    }

    pub fn moves(&self) -> impl Iterator<Item = &Move> {
        self.0.iter().filter_map(|marker| if let Marker::Move(it) = marker { Some(it) } else { None })
    }
}

/// Whether two configurations of brokers differ, and only in what the balancer writes.
pub fn is_change_by_balancer(before: &ConfigMap, after: &ConfigMap) -> bool {
    let is_setting = |(key, _): &(&String, &String)| !key.starts_with(PREFIX) && *key != THROTTLED_RATE;
    before != after && before.iter().filter(is_setting).eq(after.iter().filter(is_setting))
}
