//! A member by either protocol (`group.protocol`).

use super::heartbeats::ConsumerMember;
use super::member::{ClassicMember, MemberConfig};
use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use corelog_base::{Instant, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A member of a group.
#[derive(Debug)]
pub enum Member {
    /// `classic`.
    Classic(ClassicMember),
    /// `consumer` (KIP-848).
    Consumer(ConsumerMember),
}

/// The same question to either.
macro_rules! either {
    ($self:expr, $member:ident => $asked:expr) => {
        match $self {
            Self::Classic($member) => $asked,
            Self::Consumer($member) => $asked,
        }
    };
}

impl Member {
    /// Belongs to nothing yet; `consumer`: by the protocol of consumer groups.
    pub fn new(config: MemberConfig, consumer: bool) -> Self {
        match consumer {
            true => Self::Consumer(ConsumerMember::new(config)),
            false => Self::Classic(ClassicMember::new(config)),
        }
    }

    /// Wants these topics, which have so many partitions now.
    pub fn subscribe(&mut self, topics: BTreeMap<String, i32>) {
        match self {
            Self::Classic(member) => member.subscribe(topics),
            // The coordinator itself sees new partitions.
            Self::Consumer(member) => member.subscribe(topics.into_keys().collect()),
        }
    }

    /// `group.id`.
    pub fn group(&self) -> &str {
        either!(self, member => member.group())
    }

    /// When the next heartbeat is due.
    pub fn heartbeat_due(&self) -> Instant {
        either!(self, member => member.heartbeat_due())
    }

    /// Joins, and says what it is assigned. Waits as long as the rebalance takes.
    ///
    /// # Errors
    /// Those that are retriable pass by themselves: then it is to be tried again a little later.
    pub fn join(&mut self, cluster: &mut Cluster) -> Result<BTreeSet<TopicPartition>, ClientError> {
        either!(self, member => member.join(cluster))
    }

    /// Sends a heartbeat if one is due; false when it has to join again.
    ///
    /// # Errors
    /// Those that are retriable pass by themselves: the next heartbeat is due soon.
    pub fn heartbeat(&mut self, cluster: &mut Cluster) -> Result<bool, ClientError> {
        either!(self, member => member.heartbeat(cluster))
    }

    /// Commits offsets, by one request.
    ///
    /// # Errors
    /// Also what the coordinator answered.
    pub fn commit(
        &mut self,
        cluster: &mut Cluster,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), ClientError> {
        either!(self, member => member.commit(cluster, offsets))
    }

    /// Leaves.
    ///
    /// # Errors
    /// Of the request; there is nothing to be done about them.
    pub fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        either!(self, member => member.leave(cluster))
    }
}
