//! Requests that create and change partitions.

use super::elections::{numbers, without};
use super::{Controller, Election, MIN_ISR, REPLICATION_FACTOR};
use crate::coverage::count;
use crate::random::{one_in, sample};
use corelog::base::{BrokerId, ErrorCode, TopicIdPartition, Uuid};
use corelog::metadata::LeaderRecoveryState;
use corelog::protocol::messages::*;

const TOPIC_RESOURCE: i8 = 2;

impl Controller {
    fn place_replicas(&self) -> Vec<BrokerId> {
        sample(self.image().brokers().map(|broker| broker.id).collect(), REPLICATION_FACTOR)
    }

    pub(super) fn create_topic(&mut self, topic: &create_topics_request::CreatableTopic) -> Result<Uuid, ErrorCode> {
        assert_eq!(topic.replication_factor as usize, REPLICATION_FACTOR, "the replication factor of {}", topic.name);
        if self.image().topic_by_name(&topic.name).is_some() {
            return Err(ErrorCode::TopicAlreadyExists);
        }
        let inactive: Vec<_> =
            self.image().brokers().map(|broker| broker.id).filter(|id| !self.is_active(*id)).collect();
        if inactive.len() >= REPLICATION_FACTOR {
            return Err(ErrorCode::InvalidReplicationFactor);
        }
        let topic_id = corelog::storage::random_uuid();
        self.log.append(TopicRecord { name: topic.name.clone(), topic_id });
        for create_topics_request::CreatableTopicConfig { name, value } in topic.configs.clone() {
            self.log.append(ConfigRecord {
                resource_type: TOPIC_RESOURCE,
                resource_name: topic.name.clone(),
                name,
                value,
            });
        }
        for partition_id in 0..topic.num_partitions {
            let replicas = self.place_replicas();
            let isr = numbers(&without(&replicas, &inactive));
            tracing::info!(replicas = ?numbers(&replicas), ?isr, "{}-{partition_id} is created", topic.name);
            self.log.append(PartitionRecord {
                partition_id,
                topic_id,
                directories: replicas.iter().map(|id| self.default_directory(*id)).collect(),
                replicas: numbers(&replicas),
                leader: isr[0],
                isr,
                leader_epoch: 0,
                partition_epoch: 0,
                ..Default::default()
            });
        }
        Ok(topic_id)
    }

    /// Reorders the replicas of all partitions and elects the preferred ones.
    pub fn shuffle_leaders(&mut self) {
        for id in self.partition_ids() {
            self.change(id, Election::Preferred, |state| {
                state.replicas = sample(state.replicas.clone(), state.replicas.len());
            });
        }
    }

    /// Reassigns about half of the partitions, or cancels their reassignment. Without a spare broker only the
    /// preferred leader changes.
    pub fn reassign_some(&mut self) {
        for id in self.partition_ids().into_iter().filter(|_| one_in(2)) {
            let target = self.place_replicas();
            self.change(id, Election::Preferred, |state| {
                let original_isr = without(&state.isr, &state.adding_replicas);
                if !state.is_reassigning() {
                    state.adding_replicas = without(&target, &state.replicas);
                    state.removing_replicas = without(&state.replicas, &target);
                    state.replicas = [&target[..], &state.removing_replicas].concat();
                } else if original_isr.len() >= MIN_ISR {
                    count("reassignments cancelled");
                    state.isr = original_isr;
                    state.replicas = without(&state.replicas, &std::mem::take(&mut state.adding_replicas));
                    state.removing_replicas.clear();
                }
            });
        }
    }

    pub(super) fn alter_partitions(
        &mut self,
        request: AlterPartitionRequest,
    ) -> Result<AlterPartitionResponse, ErrorCode> {
        use alter_partition_response::{PartitionData, TopicData};
        let sender = self.check_epoch(request.broker_id, request.broker_epoch)?;
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: asked.partition_index };
                self.alter_partition(sender, id, asked).unwrap_or_else(|error| {
                    count("ISR changes refused");
                    tracing::info!("{}: {error} for {asked:?}", self.name_of(id));
                    PartitionData { partition_index: id.partition, error_code: error.code(), ..Default::default() }
                })
            });
            TopicData { topic_id: topic.topic_id, partitions: partitions.collect(), ..Default::default() }
        });
        Ok(AlterPartitionResponse { topics: topics.collect(), ..Default::default() })
    }

    fn alter_partition(
        &mut self,
        sender: BrokerId,
        id: TopicIdPartition,
        request: &alter_partition_request::PartitionData,
    ) -> Result<alter_partition_response::PartitionData, ErrorCode> {
        let state = self.partition(id);
        if request.leader_epoch < state.leader_epoch.0 {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if request.partition_epoch < state.partition_epoch.0 {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        let isr: Vec<_> = request.new_isr_with_epochs.iter().map(|member| BrokerId(member.broker_id)).collect();
        let recovery = LeaderRecoveryState::of(request.leader_recovery_state);
        // Kafka refuses the others. A correct broker never sends them.
        let valid = (request.leader_epoch, request.partition_epoch) == (state.leader_epoch.0, state.partition_epoch.0)
            && sender == state.leader
            && isr.contains(&sender)
            && state.replicas.iter().filter(|replica| isr.contains(replica)).count() == isr.len()
            && (recovery == LeaderRecoveryState::Recovered || (state.recovery == recovery && isr.len() == 1));
        assert!(valid, "invalid AlterPartition of broker {sender}: {request:?} for {state:?}");
        for member in &request.new_isr_with_epochs {
            let is_stale =
                member.broker_epoch != -1 && self.check_epoch(member.broker_id, member.broker_epoch).is_err();
            if is_stale || !self.is_active(BrokerId(member.broker_id)) {
                return Err(ErrorCode::IneligibleReplica);
            }
        }
        count(if isr.len() < state.isr.len() { "ISR shrinks" } else { "ISR expansions" });
        self.change(id, Election::Online, |state| (state.isr, state.recovery) = (isr, recovery));
        let state = self.partition(id);
        if state.leader != sender {
            return Err(ErrorCode::NewLeaderElected);
        }
        Ok(alter_partition_response::PartitionData {
            partition_index: id.partition,
            error_code: 0,
            leader_id: sender.0,
            leader_epoch: state.leader_epoch.0,
            isr: numbers(&state.isr),
            leader_recovery_state: state.recovery.id(),
            partition_epoch: state.partition_epoch.0,
        })
    }

    pub(super) fn assign_directories(
        &mut self,
        request: AssignReplicasToDirsRequest,
    ) -> Result<AssignReplicasToDirsResponse, ErrorCode> {
        use assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
        let sender = self.check_epoch(request.broker_id, request.broker_epoch)?;
        let directories = request.directories.iter().map(|directory| {
            assert_ne!(directory.id, Uuid::LOST, "broker {sender} reports a replica on a healthy disk as lost");
            let topics = directory.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|asked| {
                    let id = TopicIdPartition { topic_id: topic.topic_id, partition: asked.partition_index };
                    let error_code = self.assign_directory(sender, id, directory.id).err().map_or(0, ErrorCode::code);
                    PartitionData { partition_index: id.partition, error_code }
                });
                TopicData { topic_id: topic.topic_id, partitions: partitions.collect() }
            });
            DirectoryData { id: directory.id, topics: topics.collect() }
        });
        Ok(AssignReplicasToDirsResponse { directories: directories.collect(), ..Default::default() })
    }

    fn assign_directory(&mut self, broker: BrokerId, id: TopicIdPartition, directory: Uuid) -> Result<(), ErrorCode> {
        let index = self.partition(id).replicas.iter().position(|replica| *replica == broker);
        let index = index.ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.change(id, Election::Online, |state| state.directories[index] = directory);
        Ok(())
    }
}
