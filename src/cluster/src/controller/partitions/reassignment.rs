//! AlterPartitionReassignments (KIP-455): starts and cancels moves of replicas. An ISR change completes them.

use super::change::Election;
use super::handover::hands_over;
use super::without;
use crate::controller::draft::Draft;
use crate::controller::topics::placement::check_manual_assignment;
use crate::controller::{Decision, LocalNode, Mode, RECORDS_PER_REQUEST_MAX, Refusal};
use corelog_base::{BrokerId, ErrorCode, TopicIdPartition};
use corelog_config::topic_rules::{Policy, TopicShape};
use corelog_metadata::{MetadataImage, PartitionRegistration, ResourceType};
use corelog_protocol::messages::alter_partition_reassignments_request::*;
use corelog_protocol::messages::alter_partition_reassignments_response::*;

/// Each partition succeeds or fails by itself.
pub fn alter_partition_reassignments(
    image: &MetadataImage,
    request: &AlterPartitionReassignmentsRequest,
    node: LocalNode,
) -> Decision<AlterPartitionReassignmentsResponse> {
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let mut draft = Draft::new(image, node);
    let resizing = allow_replication_factor_change.then(|| Policy::of(&image.config(ResourceType::Broker, "")));
    let mut responses = Vec::new();
    for topic in &request.topics {
        let results = topic.partitions.iter().map(|wanted| {
            let refusal = alter(&mut draft, &topic.name, wanted, resizing.as_ref()).err();
            ReassignablePartitionResponse {
                partition_index: wanted.partition_index,
                error_code: refusal.as_ref().map_or(ErrorCode::None, |refusal| refusal.code).code(),
                error_message: refusal.as_ref().and_then(Refusal::text),
            }
        });
        responses.push(ReassignableTopicResponse { name: topic.name.clone(), partitions: results.collect() });
    }
    draft.finish(AlterPartitionReassignmentsResponse {
        responses,
        allow_replication_factor_change,
        error_message: None,
        ..Default::default()
    })
}

fn invalid(text: impl ToString) -> Refusal {
    Refusal::new(ErrorCode::InvalidReplicaAssignment, text)
}

/// The replication factor can change only with `resizing`, within its bounds.
pub(super) fn alter(
    draft: &mut Draft,
    name: &str,
    wanted: &ReassignablePartition,
    resizing: Option<&Policy>,
) -> Result<(), Refusal> {
    let index = wanted.partition_index;
    let unknown = |what| Refusal::new(ErrorCode::UnknownTopicOrPartition, format!("Unable to find {what}."));
    let topic = draft.image().topic_by_name(name).ok_or_else(|| unknown(format!("a topic named {name}")))?;
    let current = topic.partition(index).ok_or_else(|| unknown(format!("partition {name}:{index}")))?.clone();
    let id = TopicIdPartition { topic_id: topic.id, partition: index };
    if draft.record_count() >= RECORDS_PER_REQUEST_MAX {
        return Err(Refusal::too_many_records());
    }
    let Some(replicas) = &wanted.replicas else { return cancel(draft, name, id, &current) };
    check_manual_assignment(draft.image(), replicas, &current.replicas, None).map_err(invalid)?;
    let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
    if draft.node.mode == Mode::Standalone {
        // kafka-reassign-partitions names the current replicas before it moves logs between directories.
        let text = "This node stands alone: its partitions cannot move to other brokers.";
        return if replicas == current.replicas { Ok(()) } else { Err(invalid(text)) };
    }
    let factor = without(&current.replicas, &current.removing_replicas).len();
    if factor != replicas.len() {
        let text = format!("The replication factor is changed from {factor} to {}", replicas.len());
        let policy = resizing.ok_or(Refusal::new(ErrorCode::InvalidReplicationFactor, text))?;
        let shape = |count| TopicShape { replicas: Some(count), ..TopicShape::default() };
        policy.check_change(name, shape(factor), shape(replicas.len())).map_err(Refusal::by_policy)?;
    }
    start(draft, id, &current, &replicas);
    Ok(())
}

fn start(draft: &mut Draft, id: TopicIdPartition, current: &PartitionRegistration, replicas: &[BrokerId]) {
    draft.change_partition(id, |change| {
        change.election = Election::Clean;
        let target = &mut change.target;
        // A replica that an unfinished reassignment added has still to catch up.
        target.adding_replicas = without(replicas, &without(&current.replicas, &current.adding_replicas));
        target.adding_replicas.sort();
        target.removing_replicas = without(&current.replicas, replicas);
        // An abandoned partial copy goes at once, as in a cancellation. It would otherwise count as an old replica.
        let is_partial_copy = |id| current.adding_replicas.contains(&id) && !current.is_electable(id);
        target.removing_replicas.retain(|id| current.leader == BrokerId::NONE || !is_partial_copy(*id));
        target.removing_replicas.sort();
        target.replicas = [replicas, &target.removing_replicas].concat();
    });
}

fn cancel(draft: &mut Draft, name: &str, id: TopicIdPartition, current: &PartitionRegistration) -> Result<(), Refusal> {
    if !current.is_reassigning() {
        return Err(ErrorCode::NoReassignmentInProgress.into());
    }
    let replicas = without(&current.replicas, &current.adding_replicas);
    let mut isr = without(&current.isr, &current.adding_replicas);
    // A move back ends with a handover. It also keeps the complete new replica until all old ones are in sync.
    let removes_leader = current.adding_replicas.contains(&current.leader);
    if removes_leader && hands_over(draft.image(), current.leader) && !isr.is_empty() {
        start(draft, id, current, &replicas);
        return Ok(());
    }
    if isr.is_empty() {
        let available = replicas.iter().find(|id| draft.image().broker(**id).is_some_and(|broker| broker.is_active()));
        let next = available.or(replicas.first()).filter(|_| draft.allows_unclean_election(name));
        let next = *next.ok_or_else(|| {
            invalid(format!(
                "Unable to revert partition assignment for {name}:{} because it would require an unclean leader \
                 election.",
                id.partition
            ))
        })?;
        // An eligible leader replica is complete, so the usual election can go on without a forced one.
        isr.extend((!current.isr.is_empty() || !current.elr.iter().any(|id| replicas.contains(id))).then_some(next));
    }
    draft.change_partition(id, |change| {
        (change.target.replicas, change.target.isr) = (replicas, isr);
        change.target.adding_replicas.clear();
        change.target.removing_replicas.clear();
    });
    Ok(())
}
