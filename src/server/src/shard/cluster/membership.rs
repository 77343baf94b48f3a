//! What a member's lifecycle shares with the rest of the broker. Lives on the first core.

use crate::shard::{CONTROLLER, Shard};
use corelog_base::local::Event;
use corelog_base::{BrokerId, Instant, Offset, TimestampMs, TopicIdPartition};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// Kafka's `BrokerState`, with its numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// Registering and catching up with the metadata.
    Starting = 1,
    /// Opening logs, then waiting to be unfenced.
    Recovery = 2,
    /// Has been unfenced.
    Running = 3,
    /// Waiting for the controller to move its leaderships away.
    PendingControlledShutdown = 6,
    /// Closing connections and logs.
    ShuttingDown = 7,
}

/// A member's standing in its cluster, for metrics and health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MembershipFacts {
    /// How far start or shutdown have come.
    pub state: BrokerState,
    /// What the controller said last. A broker that is cut off does not learn that it was fenced: see `last_heartbeat`.
    pub fenced: bool,
    /// The leader of the metadata quorum, while it answers.
    pub active_controller: Option<BrokerId>,
    /// The last metadata record that all cores have applied; -1 for none.
    pub applied_offset: Offset,
    /// When the controller wrote that record.
    pub last_record_timestamp: TimestampMs,
    /// When the last successful heartbeat was answered.
    pub last_heartbeat: Option<Instant>,
}

impl Default for MembershipFacts {
    fn default() -> Self {
        Self {
            state: BrokerState::Starting,
            fenced: true,
            active_controller: None,
            applied_offset: Offset(-1),
            last_record_timestamp: TimestampMs::NONE,
            last_heartbeat: None,
        }
    }
}

/// See the module.
#[derive(Default)]
pub struct Membership {
    /// Written by the lifecycle.
    pub facts: RefCell<MembershipFacts>,
    /// The controller should hear from this broker before the next regular heartbeat.
    pub heartbeat_wanted: Event,
    /// Replicas whose log directory may differ from the one in the metadata.
    pub unchecked_directories: RefCell<BTreeSet<TopicIdPartition>>,
    /// `unchecked_directories` has grown.
    pub directories_changed: Event,
    /// A replica got a fault, or another one.
    pub faults_changed: Event,
    /// A write found a log directory full.
    pub log_dir_full: Event,
}

impl Membership {
    /// Has the log directories of these replicas reported to the controller, where it has other ones.
    pub fn check_directories(&self, replicas: impl IntoIterator<Item = TopicIdPartition>) {
        self.unchecked_directories.borrow_mut().extend(replicas);
        self.directories_changed.notify();
    }

    /// `None` on a standalone node, and on all cores but the first.
    pub fn snapshot(&self, shard: &Shard) -> Option<MembershipFacts> {
        (shard.shared.config.is_member() && shard.index == CONTROLLER).then(|| *self.facts.borrow())
    }
}

/// True on a member that the controller may have fenced, so that its metadata may be out of date.
pub fn has_session_expired(shard: &Shard, now: Instant) -> bool {
    shard.shared.config.member.as_ref().is_some_and(|member| {
        now.since(shard.shared.session_renewed.get()) >= member.session_timeout.max(member.heartbeat_interval * 2)
    })
}
