//! OffsetDelete (key 47, v0): committed offsets of topics that a group reads no more (KIP-496).

use crate::api::RequestContext;
use crate::api::by_topic::merge_topics;
use crate::api::coordinate::ask;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_coordinator::group::Request;
use corelog_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use corelog_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

/// Answers one request. Partitions that do not exist are answered here; the coordinator has the rest.
pub async fn handle(ctx: &RequestContext, mut request: OffsetDeleteRequest) -> Result<OffsetDeleteResponse, Close> {
    let image = ctx.shard.image();
    let mut unknown: Vec<OffsetDeleteResponseTopic> = Vec::new();
    let mut pace = Pace::default();
    for (step, topic) in request.topics.iter_mut().enumerate() {
        pace.yield_if_due_at_step(step).await;
        let known = image.topic_by_name(&topic.name);
        let exists = |index: i32| known.is_some_and(|topic| topic.partition(index).is_some());
        let missing = topic.partitions.iter().filter(|partition| !exists(partition.partition_index));
        let partitions: Vec<_> = missing
            .map(|partition| OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
            })
            .collect();
        if known.is_none() || !partitions.is_empty() {
            unknown.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
        }
        topic.partitions.retain(|partition| exists(partition.partition_index));
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    let group = request.group_id.clone();
    let mut response: OffsetDeleteResponse = ask(ctx, &group, Request::OffsetDelete(request)).await?;
    if response.error_code != ErrorCode::None.code() {
        return Ok(response);
    }
    response.topics = merged(unknown, response.topics);
    Ok(response)
}

/// What was answered here, then what the coordinator answered (`OffsetDeleteResponse.Builder.merge`): a topic that was
/// asked for twice is answered twice where the coordinator has all of them, else once.
fn merged(
    unknown: Vec<OffsetDeleteResponseTopic>,
    answered: Vec<OffsetDeleteResponseTopic>,
) -> Vec<OffsetDeleteResponseTopic> {
    if unknown.is_empty() {
        return answered;
    }
    let merged = merge_topics(unknown.into_iter().chain(answered).map(|topic| (topic.name, topic.partitions)));
    merged.into_iter().map(|(name, partitions)| OffsetDeleteResponseTopic { name, partitions }).collect()
}
