//! When a replica that cannot do its job goes offline, and how it is repaired.
//!
//! A broker takes one replica offline by reporting it in the directory `LOST` (KIP-858). The controller then removes it from
//! the ISR and does not elect it, until the broker reports the real directory again.

use corelog_base::{BrokerId, Uuid};
use corelog_metadata::{MetadataImage, PartitionRegistration};

/// What is wrong with one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFault {
    /// The log cannot be opened for lack of space, descriptors or memory.
    NoResources,
    /// The log cannot be opened for another reason.
    Unopened,
    /// The log was closed because a file that it had to change is missing or malformed, or an invariant is violated.
    Closed,
    /// The log has holes that cannot be filled.
    NeedsRebuild,
    /// The log is open, but a segment is missing or corrupt.
    Damaged,
    /// The repair of a damaged log takes long, or has to wait.
    AwaitingReplica,
    /// The log has lost its end, and the controller may still take it for complete.
    Incomplete,
    /// A new log is being copied from the leader. The controller knows that it is behind.
    Rebuilding,
    /// The topic has tiered storage, which is off on this broker.
    Tiered,
}

impl ReplicaFault {
    /// Every fault.
    pub const ALL: [Self; 9] = [
        Self::NoResources,
        Self::Unopened,
        Self::Closed,
        Self::NeedsRebuild,
        Self::Damaged,
        Self::AwaitingReplica,
        Self::Incomplete,
        Self::Rebuilding,
        Self::Tiered,
    ];

    /// For health and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoResources => "no_resources",
            Self::Unopened => "unopened",
            Self::Closed => "closed",
            Self::NeedsRebuild => "needs_rebuild",
            Self::Damaged => "damaged",
            Self::AwaitingReplica => "awaiting_replica",
            Self::Incomplete => "incomplete",
            Self::Rebuilding => "rebuilding",
            Self::Tiered => "tiered",
        }
    }

    /// True where the replica has to be offline even if it is the last.
    pub const fn prevents_serving(self) -> bool {
        self.forbids_clean_shutdown() || matches!(self, Self::Tiered)
    }

    /// True where a shutdown must not count as clean: the next process would not know what the log lacks.
    pub const fn forbids_clean_shutdown(self) -> bool {
        matches!(self, Self::NoResources | Self::Unopened | Self::Closed | Self::NeedsRebuild | Self::Incomplete)
    }
}

/// Who leads a partition, seen from one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leader {
    This,
    Other,
    None,
}

/// The next step towards a healthy replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Try to open the log again.
    Reopen,
    /// The same, and replace a malformed `partition.metadata`: no other replica has all records.
    RestoreTopicId,
    /// Set the log aside and copy the leader's.
    Rebuild,
    /// Fetch what the log lacks from the other replicas.
    FillHoles,
    /// Close the log.
    Close,
    /// The controller no longer takes the log for complete, or there is no other replica.
    Release,
    /// The replica is in the ISR. The fault ends if it has caught up.
    Finish,
}

/// One replica's place in the metadata.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaStanding<'a> {
    partition: &'a PartitionRegistration,
    node: BrokerId,
    /// Another member of the ISR can be elected now.
    has_successor: bool,
}

impl<'a> ReplicaStanding<'a> {
    /// Of the replica of `partition` on `node`.
    pub fn of(image: &MetadataImage, partition: &'a PartitionRegistration, node: BrokerId) -> Self {
        let can_lead =
            |id| image.broker(id).is_some_and(|it| it.is_active() && it.is_online(partition.directory_of(id)));
        Self { partition, node, has_successor: partition.isr.iter().any(|id| *id != node && can_lead(*id)) }
    }

    fn leader(&self) -> Leader {
        match self.partition.leader {
            BrokerId::NONE => Leader::None,
            leader if leader == self.node => Leader::This,
            _ => Leader::Other,
        }
    }

    /// True where this replica leads, and no other can take over.
    pub fn is_last_leader(&self) -> bool {
        self.leader() == Leader::This && !self.has_successor
    }

    fn is_offline(&self) -> bool {
        self.partition.directory_of(self.node) == Uuid::LOST
    }

    fn is_in_isr(&self) -> bool {
        self.partition.isr.contains(&self.node)
    }

    /// Another replica has all committed records. Its broker may be down.
    pub fn has_complete_peer(&self) -> bool {
        let mut complete = self.partition.isr.iter().chain(&self.partition.elr);
        complete.any(|id| *id != self.node && self.partition.directory_of(*id) != Uuid::LOST)
    }

    /// True where the partition keeps a leader without this replica.
    pub fn can_give_way(&self) -> bool {
        self.leader() == Leader::Other || (self.leader() == Leader::This && self.has_successor)
    }

    /// Whether to report the replica as `LOST`. A last replica stays online while its log is open. So does every damaged one:
    /// the others may have died unnoticed, and it could not lead again after it had left the ISR.
    pub fn must_be_offline(&self, fault: Option<ReplicaFault>, is_dir_writable: bool) -> bool {
        fault.is_some_and(ReplicaFault::prevents_serving) || (!is_dir_writable && self.can_give_way())
    }

    /// True where an offline replica has to be reported again, because a fetch in flight took it back into the ISR.
    /// That happens from the ELR, and under a Java leader or an older release.
    pub fn must_leave_isr(&self, fault: Option<ReplicaFault>) -> bool {
        self.is_in_isr() && self.leader() != Leader::None && fault != Some(ReplicaFault::Incomplete)
    }

    /// True where an online replica has to be reported again. A Java controller holds the election for a report before it
    /// applies the report's directory.
    pub fn awaits_election(&self) -> bool {
        self.leader() == Leader::None && self.partition.is_electable(self.node)
    }

    /// `is_tiered` is the topic's current setting.
    pub fn next_repair(&self, fault: ReplicaFault, is_tiered: bool) -> Option<Repair> {
        let can_rebuild = self.is_offline() && !self.is_in_isr() && self.leader() == Leader::Other;
        let is_last = self.leader() == Leader::None && !self.has_complete_peer();
        match fault {
            ReplicaFault::Tiered if is_tiered => Some(Repair::Close),
            ReplicaFault::Tiered | ReplicaFault::NoResources => Some(Repair::Reopen),
            // The leader's page cache may have the only other copy of its last records.
            ReplicaFault::Closed if can_rebuild && self.partition.is_electable(self.node) => Some(Repair::Reopen),
            ReplicaFault::Unopened | ReplicaFault::Closed | ReplicaFault::NeedsRebuild if can_rebuild => {
                Some(Repair::Rebuild)
            }
            ReplicaFault::Unopened if is_last => Some(Repair::RestoreTopicId),
            ReplicaFault::Unopened => Some(Repair::Reopen),
            // A shorter log must not go on in the same leader epoch.
            ReplicaFault::Closed | ReplicaFault::NeedsRebuild => {
                (self.is_offline() && self.leader() == Leader::None).then_some(Repair::Reopen)
            }
            ReplicaFault::Damaged | ReplicaFault::AwaitingReplica => Some(Repair::FillHoles),
            ReplicaFault::Incomplete
                if !self.partition.is_electable(self.node) || self.partition.replicas.len() == 1 =>
            {
                Some(Repair::Release)
            }
            // Going offline took it out of the ISR, so it has joined by fetching.
            ReplicaFault::Incomplete => {
                (self.is_offline() && self.is_in_isr() && self.leader() == Leader::Other).then_some(Repair::Finish)
            }
            ReplicaFault::Rebuilding => self.is_in_isr().then_some(Repair::Finish),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ReplicaFault::*;
    use super::*;
    use corelog_protocol::messages::PartitionRecord;

    /// Replicas 1, 2 and 3.
    fn partition(leader: i32, isr: &[i32], elr: &[i32], offline: &[i32]) -> PartitionRegistration {
        let directory = |id: i32| if offline.contains(&id) { Uuid::LOST } else { Uuid([7; 16]) };
        PartitionRegistration::of(&PartitionRecord {
            leader,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            eligible_leader_replicas: Some(elr.to_vec()),
            directories: (1..=3).map(directory).collect(),
            ..Default::default()
        })
    }

    fn first(partition: &PartitionRegistration) -> ReplicaStanding<'_> {
        let is_successor = |id: &BrokerId| id.0 != 1 && partition.directory_of(*id) != Uuid::LOST;
        ReplicaStanding { partition, node: BrokerId(1), has_successor: partition.isr.iter().any(is_successor) }
    }

    #[test]
    fn a_replica_on_an_unwritable_disk_gives_way_unless_it_is_the_last() {
        for (partition, is_offline) in [
            (partition(1, &[1, 2, 3], &[], &[]), true),
            (partition(2, &[1, 2], &[], &[]), true),
            (partition(1, &[1], &[2], &[]), false),
            (partition(1, &[1, 2], &[], &[2]), false),
            (partition(-1, &[], &[1, 2], &[1, 2]), false),
        ] {
            assert_eq!(first(&partition).must_be_offline(None, false), is_offline, "{partition:?}");
            assert!(!first(&partition).must_be_offline(None, true));
        }
    }

    #[test]
    fn a_damaged_replica_stays_online() {
        let (waiting, last) = (partition(-1, &[], &[1, 2], &[]), partition(-1, &[], &[1, 2], &[1, 2]));
        assert!(!first(&partition(1, &[1, 2], &[], &[])).must_be_offline(Some(Damaged), true));
        assert!(!first(&waiting).must_be_offline(Some(Damaged), true));
        assert!(!first(&last).must_be_offline(Some(Damaged), true));
        assert!(first(&partition(1, &[1], &[], &[])).is_last_leader());
        assert_eq!(first(&last).next_repair(Unopened, false), Some(Repair::RestoreTopicId));
        assert_eq!(first(&waiting).next_repair(Unopened, false), Some(Repair::Reopen));
    }

    #[test]
    fn a_log_is_discarded_only_while_it_is_offline_and_another_replica_leads() {
        for fault in ReplicaFault::ALL {
            for (partition, may_discard) in [
                (partition(2, &[2, 3], &[], &[1]), true),
                (partition(2, &[2], &[1], &[1]), true),
                (partition(2, &[2, 3], &[], &[]), false),
                (partition(2, &[1, 2], &[], &[1]), false),
                (partition(-1, &[], &[2], &[1]), false),
            ] {
                let is_reopened = fault == Closed && partition.elr.contains(&BrokerId(1));
                let expected = may_discard && matches!(fault, Unopened | Closed | NeedsRebuild) && !is_reopened;
                let repair = first(&partition).next_repair(fault, false);
                assert_eq!(repair == Some(Repair::Rebuild), expected, "{fault:?} {partition:?}");
            }
        }
    }

    #[test]
    fn a_closed_log_of_an_eligible_leader_replica_is_opened_again() {
        assert_eq!(first(&partition(2, &[2], &[1], &[1])).next_repair(Closed, false), Some(Repair::Reopen));
    }

    #[test]
    fn an_incomplete_log_stays_offline_while_the_controller_would_elect_it() {
        for (partition, repair) in [
            (partition(-1, &[], &[1], &[1]), None),
            (partition(-1, &[1], &[], &[1]), None),
            (partition(2, &[2], &[1], &[1]), None),
            (partition(2, &[1, 2], &[], &[]), None),
            (partition(2, &[1, 2], &[], &[1]), Some(Repair::Finish)),
            (partition(2, &[2, 3], &[], &[1]), Some(Repair::Release)),
        ] {
            assert_eq!(first(&partition).next_repair(Incomplete, false), repair, "{partition:?}");
            assert!(!first(&partition).must_leave_isr(Some(Incomplete)));
        }
    }
}
