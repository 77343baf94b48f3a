//! Turns a step of the balancer into records. The step saw an older image, so each change is checked again.

use super::change::Election;
use super::reassignment::alter;
use crate::balancer::markers::THROTTLED_REPLICAS;
use crate::balancer::{Broker, Changes, Move, Partition, PlannedMove};
use crate::controller::AvoidedLeaders;
use crate::controller::draft::Draft;
use crate::controller::{Decision, LocalNode};
use corelog_base::{BrokerId, TopicIdPartition, TopicPartition};
use corelog_metadata::{MetadataImage, ResourceType};
use corelog_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;

/// Does nothing, and answers false, if a request or setting has changed since the image that the step has `seen`.
pub fn apply_balancer_changes(
    image: &MetadataImage,
    seen: &MetadataImage,
    mut changes: Changes,
    node: LocalNode,
    avoided_leaders: &AvoidedLeaders,
) -> Decision<bool> {
    if image.broker_configs(node.id) != seen.broker_configs(node.id) {
        return Decision::unchanged(false);
    }
    let mut draft = Draft::new(image, node).avoiding(avoided_leaders);
    changes
        .started
        .retain(|planned| may_start(image, planned) && reassign(&mut draft, &planned.what, Some(&planned.after)));
    for own in &changes.cancelled {
        if find(image, &own.partition)
            .is_some_and(|(_, it)| it.is_running(own) && it.leader.is_some_and(|id| id != own.to))
        {
            reassign(&mut draft, own, None);
        }
    }
    for at in changes.elections() {
        if let Some((id, _)) = find(draft.image(), at).filter(|(_, it)| it.leader.is_some() && it.awaits_election()) {
            draft.change_partition(id, |change| change.election = Election::Preferred);
        }
    }
    for (own, is_throttled) in changes.throttles() {
        let topic = &own.partition.topic;
        let list = own.edit_throttled_replicas(
            draft.image().config_value(ResourceType::Topic, topic, THROTTLED_REPLICAS),
            is_throttled,
        );
        draft.set_config(ResourceType::Topic, topic, THROTTLED_REPLICAS, list.as_deref());
    }
    for (key, value) in [changes.keys_to_set(), changes.keys_to_remove()].concat() {
        draft.set_config(ResourceType::Broker, "", &key, value.as_deref());
    }
    draft.finish(true)
}

fn find(image: &MetadataImage, at: &TopicPartition) -> Option<(TopicIdPartition, Partition)> {
    let topic = image.topic_by_name(&at.topic)?;
    Some((
        TopicIdPartition { topic_id: topic.id, partition: at.partition },
        Partition::of(topic.partition(at.partition)?),
    ))
}

fn may_start(image: &MetadataImage, planned: &PlannedMove) -> bool {
    let target = image.broker(BrokerId(planned.what.to)).map(|broker| Broker::of(broker));
    target.is_some_and(|it| it.is_up && !(it.is_cordoned && planned.what.copies()))
        && find(image, &planned.what.partition).is_some_and(|(_, partition)| planned.obstacle(&partition).is_none())
}

/// Cancels without `replicas`. Returns whether that was accepted.
fn reassign(draft: &mut Draft, own: &Move, replicas: Option<&[i32]>) -> bool {
    let Move { reason, partition, from, to } = own;
    let wanted =
        ReassignablePartition { partition_index: partition.partition, replicas: replicas.map(<[i32]>::to_vec) };
    let outcome = alter(draft, &partition.topic, &wanted, None);
    let (verb, reason) = (if replicas.is_some() { "start" } else { "cancel" }, reason.name());
    match &outcome {
        Ok(()) => tracing::info!(reason, "the balancer {verb}s the move of {partition} from broker {from} to {to}"),
        Err(refusal) => tracing::warn!(reason, "the balancer cannot {verb} the move of {partition}: {}", refusal.code),
    }
    outcome.is_ok()
}
