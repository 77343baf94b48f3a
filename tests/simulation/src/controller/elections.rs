//! The consequences of a change to a partition: the end of a reassignment, the ELR, the leader.

use super::{Controller, MIN_ISR};
use crate::coverage::count;
use corelog::base::{BrokerId, TopicIdPartition, Uuid};
use corelog::metadata::{LeaderRecoveryState, PartitionRegistration};
use corelog::protocol::messages::PartitionChangeRecord;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// Only where the leader cannot stay.
    Online,
    Preferred,
    /// Any live replica, where no better one is left.
    Unclean,
}

pub(super) fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

pub(super) fn without(ids: &[BrokerId], excluded: &[BrokerId]) -> Vec<BrokerId> {
    ids.iter().copied().filter(|id| !excluded.contains(id)).collect()
}

impl Controller {
    pub fn elect_all(&mut self, election: Election) {
        self.partition_ids().into_iter().for_each(|id| self.change(id, election, |_| ()));
    }

    pub(super) fn remove_from_isrs(&mut self, broker: BrokerId) {
        for id in self.partition_ids() {
            self.change(id, Election::Online, |state| state.isr.retain(|member| *member != broker));
        }
    }

    pub(super) fn remove_from_elrs(&mut self, broker: BrokerId) {
        for id in self.partition_ids() {
            self.change(id, Election::Online, |state| state.elr.retain(|member| *member != broker));
        }
    }

    /// The controller assigns a directory only where the broker has no choice.
    pub(super) fn default_directory(&self, broker: BrokerId) -> Uuid {
        match self.image().broker(broker).map(|broker| &broker.log_dirs[..]) {
            Some([only]) => *only,
            _ => Uuid::ONE,
        }
    }

    /// Appends the record for `edit` and its consequences, if anything changes.
    pub(super) fn change(
        &mut self,
        id: TopicIdPartition,
        election: Election,
        edit: impl FnOnce(&mut PartitionRegistration),
    ) {
        let old = self.partition(id).clone();
        let mut new = old.clone();
        edit(&mut new);
        complete_reassignment(&mut new);
        new.elr =
            if new.isr.len() < MIN_ISR { without(&[&new.elr[..], &old.isr].concat(), &new.isr) } else { Vec::new() };
        self.elect(id, &mut new, election);
        if new.replicas != old.replicas {
            let directory = |broker: &BrokerId| match old.directory_of(*broker) {
                Uuid::ZERO => self.default_directory(*broker),
                known => known,
            };
            new.directories = new.replicas.iter().map(directory).collect();
        }
        if new != old {
            self.log.append(change_record(id, &old, &new));
            let PartitionRegistration { leader, leader_epoch, partition_epoch, .. } = self.partition(id);
            let [replicas, isr, elr] = [new.replicas, new.isr, new.elr].map(|ids| numbers(&ids));
            tracing::info!(%leader, %leader_epoch, %partition_epoch, ?replicas, ?isr, ?elr, "{}", self.name_of(id));
        }
    }

    fn elect(&mut self, id: TopicIdPartition, state: &mut PartitionRegistration, election: Election) {
        let preferred = (election == Election::Preferred).then_some(state.replicas[0]);
        let order = preferred.into_iter().chain([state.leader]).chain(state.replicas.iter().copied());
        let order: Vec<_> = order.filter(|broker| self.is_active(*broker)).collect();
        let first_of = |set: &[BrokerId]| order.iter().copied().find(|broker| set.contains(broker));
        let last_known = first_of(&state.last_known_elr).filter(|_| state.elr.is_empty());
        let unclean = first_of(&state.replicas).filter(|_| election == Election::Unclean);
        if let Some(leader) = first_of(&state.isr) {
            if std::mem::replace(&mut state.leader, leader) != leader {
                count("elections from the ISR");
            }
        } else if let Some(leader) = first_of(&state.elr) {
            count("elections from the ELR");
            (state.leader, state.isr, state.elr) = (leader, vec![leader], without(&state.elr, &[leader]));
        } else if let Some(leader) = last_known.or(unclean) {
            count(if last_known.is_some() { "elections of the last known leader" } else { "elections, unclean" });
            if last_known.is_none() || self.power_cuts.contains_key(&leader) {
                tracing::info!("{} may lose committed records", self.name_of(id));
                self.lossy.insert(id);
            }
            (state.leader, state.isr, state.elr) = (leader, vec![leader], Vec::new());
            state.recovery = LeaderRecoveryState::Recovering;
        } else if state.leader != BrokerId::NONE {
            state.last_known_elr = vec![std::mem::replace(&mut state.leader, BrokerId::NONE)];
        }
        if state.leader != BrokerId::NONE {
            state.last_known_elr.clear();
        }
    }
}

/// Unlike Kafka this waits for `MIN_ISR` remaining replicas: a single one could not survive a power cut.
fn complete_reassignment(state: &mut PartitionRegistration) {
    let isr = without(&state.isr, &state.removing_replicas);
    if state.is_reassigning() && without(&state.adding_replicas, &isr).is_empty() && isr.len() >= MIN_ISR {
        count("reassignments completed");
        state.isr = isr;
        state.replicas = without(&state.replicas, &std::mem::take(&mut state.removing_replicas));
        state.adding_replicas.clear();
    }
}

fn change_record(
    id: TopicIdPartition,
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> PartitionChangeRecord {
    let changed = |old: &[BrokerId], new: &[BrokerId]| (old != new).then(|| numbers(new));
    let unchanged = PartitionChangeRecord::default();
    let new_leader_epoch = old.leader != new.leader || !without(&old.replicas, &new.replicas).is_empty();
    PartitionChangeRecord {
        partition_id: id.partition,
        topic_id: id.topic_id,
        isr: changed(&old.isr, &new.isr),
        leader: if new_leader_epoch { new.leader.0 } else { unchanged.leader },
        replicas: changed(&old.replicas, &new.replicas),
        removing_replicas: changed(&old.removing_replicas, &new.removing_replicas),
        adding_replicas: changed(&old.adding_replicas, &new.adding_replicas),
        leader_recovery_state: if old.recovery == new.recovery {
            unchanged.leader_recovery_state
        } else {
            new.recovery.id()
        },
        directories: (old.directories != new.directories).then(|| new.directories.clone()),
        eligible_leader_replicas: changed(&old.elr, &new.elr),
        last_known_elr: changed(&old.last_known_elr, &new.last_known_elr),
    }
}
