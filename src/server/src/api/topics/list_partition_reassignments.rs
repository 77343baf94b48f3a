//! ListPartitionReassignments (key 46, v0): moves under way (KIP-455). A standalone node starts none, but may have
//! taken over a log in which some were.

use crate::api::RequestContext;
use crate::api::error_response::ErrorResponse;
use crate::api::reply::Close;
use crate::api::topics::topic_view::raw;
use crate::shard::change_metadata;
use corelog_cluster::controller::Decision;
use corelog_metadata::{PartitionRegistration, TopicImage};
use corelog_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use corelog_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use std::collections::BTreeSet;

/// Answers one request; without topics all moves, else those of the partitions named.
pub async fn handle(
    ctx: &RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> Result<ListPartitionReassignmentsResponse, Close> {
    // Only the active controller knows that a reassignment which it does not list is complete.
    let image = match change_metadata(&ctx.shard, |image, _| Decision::unchanged(image.clone())).await {
        Ok(image) => image,
        Err(error) => return Ok(request.error_response(ctx.api_version, error, None)),
    };
    let topics = match &request.topics {
        None if image.reassigning_count() == 0 => Vec::new(),
        None => image.topics().map(|topic| moves(topic, topic.partitions.keys().copied())).collect(),
        Some(named) => named
            .iter()
            .filter_map(|named| {
                let topic = image.topic_by_name(&named.name)?;
                Some(moves(topic, BTreeSet::from_iter(named.partition_indexes.iter().copied())))
            })
            .collect::<Vec<_>>(),
    };
    let topics = topics.into_iter().filter(|topic| !topic.partitions.is_empty()).collect();
    let balancer = request.include_balancer.then(|| (*ctx.shard.control.balancing.status()).clone());
    Ok(ListPartitionReassignmentsResponse {
        topics,
        balancer: balancer.unwrap_or_default(),
        partition_count: if request.include_balancer { image.partition_count() as i64 } else { 0 },
        error_message: None,
        ..Default::default()
    })
}

fn moves(topic: &TopicImage, indexes: impl IntoIterator<Item = i32>) -> OngoingTopicReassignment {
    let wanted = indexes.into_iter().filter_map(|index| topic.partitions.get_key_value(&index));
    let partition = |(index, p): (&i32, &std::sync::Arc<PartitionRegistration>)| OngoingPartitionReassignment {
        partition_index: *index,
        replicas: raw(&p.replicas),
        adding_replicas: raw(&p.adding_replicas),
        removing_replicas: raw(&p.removing_replicas),
    };
    OngoingTopicReassignment {
        name: (&*topic.name).into(),
        partitions: wanted.filter(|(_, partition)| partition.is_reassigning()).map(partition).collect(),
    }
}
