//! Guards of the APIs that name topics. A denied topic gets the same answer whether or not it exists.

use super::{Refusals, TOPIC_DENIED, Verdict, message, take_denied};
use crate::api::RequestContext;
use corelog_base::{ErrorCode, Uuid};
use corelog_protocol::Str;
use corelog_protocol::messages::delete_topics_response::DeletableTopicResult;
use corelog_protocol::messages::*;
use corelog_security::acl::CLUSTER_NAME;
use corelog_security::acl::Operation::{Alter, ClusterAction, Delete, Describe, DescribeConfigs, Read};
use corelog_security::acl::ResourceType::{Cluster, Topic};
use std::collections::BTreeSet;

pub fn list_offsets(ctx: &RequestContext, request: &mut ListOffsetsRequest) -> Verdict<ListOffsetsResponse> {
    use list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    let denied = take_denied(&mut request.topics, |topic| ctx.authorize(Describe, Topic, &topic.name));
    Verdict::amend(move |_, response: &mut ListOffsetsResponse| {
        let refused = |partition_index| ListOffsetsPartitionResponse {
            partition_index,
            error_code: TOPIC_DENIED,
            ..Default::default()
        };
        response.topics.extend(denied.into_iter().map(|topic| ListOffsetsTopicResponse {
            name: topic.name,
            partitions: topic.partitions.iter().map(|partition| refused(partition.partition_index)).collect(),
        }));
    })
}

pub fn offset_for_leader_epoch(
    ctx: &RequestContext,
    request: &mut OffsetForLeaderEpochRequest,
) -> Verdict<OffsetForLeaderEpochResponse> {
    use offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
    if ctx.is_authorized(ClusterAction, Cluster, CLUSTER_NAME) {
        return Verdict::Pass;
    }
    let denied = take_denied(&mut request.topics, |topic| ctx.authorize(Describe, Topic, &topic.topic));
    Verdict::amend(move |_, response: &mut OffsetForLeaderEpochResponse| {
        let refused = |partition| EpochEndOffset { partition, error_code: TOPIC_DENIED, ..Default::default() };
        response.topics.extend(denied.into_iter().map(|topic| OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions: topic.partitions.iter().map(|partition| refused(partition.partition)).collect(),
        }));
    })
}

pub fn delete_records(ctx: &RequestContext, request: &mut DeleteRecordsRequest) -> Verdict<DeleteRecordsResponse> {
    use delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
    let denied = take_denied(&mut request.topics, |topic| ctx.authorize(Delete, Topic, &topic.name));
    Verdict::amend(move |_, response: &mut DeleteRecordsResponse| {
        let refused = |partition_index| DeleteRecordsPartitionResult {
            partition_index,
            low_watermark: -1,
            error_code: TOPIC_DENIED,
        };
        response.topics.extend(denied.into_iter().map(|topic| DeleteRecordsTopicResult {
            name: topic.name,
            partitions: topic.partitions.iter().map(|partition| refused(partition.partition_index)).collect(),
        }));
    })
}

pub fn describe_producers(
    ctx: &RequestContext,
    request: &mut DescribeProducersRequest,
) -> Verdict<DescribeProducersResponse> {
    use describe_producers_response::{PartitionResponse, TopicResponse};
    let refusals = Refusals::take(&mut request.topics, |topic| {
        let error = ctx.require(Read, Topic, &topic.name).err()?;
        let partitions = topic.partition_indexes.iter().map(|&partition_index| PartitionResponse {
            partition_index,
            error_code: error.code(),
            error_message: message(error),
            ..Default::default()
        });
        Some(TopicResponse { name: topic.name.clone(), partitions: partitions.collect() })
    });
    Verdict::amend(move |_, response: &mut DescribeProducersResponse| refusals.merge_into(&mut response.topics))
}

/// The configuration of a new topic is shown only to a client that may describe it.
pub fn create_topics(ctx: &RequestContext, request: &mut CreateTopicsRequest) -> Verdict<CreateTopicsResponse> {
    use create_topics_response::CreatableTopicResult;
    const CONFIGS_FROM: i16 = 5;
    let denied = take_denied(&mut request.topics, |topic| ctx.authorize_topic_creation(&topic.name));
    let denied: BTreeSet<Str> = denied.into_iter().map(|topic| topic.name).collect();
    Verdict::amend(move |ctx, response: &mut CreateTopicsResponse| {
        for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
            if ctx.api_version >= CONFIGS_FROM && !ctx.is_authorized(DescribeConfigs, Topic, &topic.name) {
                *topic = CreatableTopicResult {
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                    error_message: None,
                    topic_config_error_code: TOPIC_DENIED,
                    ..Default::default()
                };
            }
        }
        response.topics.extend(denied.into_iter().map(|name| CreatableTopicResult {
            name,
            error_code: TOPIC_DENIED,
            error_message: Some("Authorization failed.".into()),
            ..Default::default()
        }));
    })
}

pub fn create_partitions(
    ctx: &RequestContext,
    request: &mut CreatePartitionsRequest,
) -> Verdict<CreatePartitionsResponse> {
    use create_partitions_response::CreatePartitionsTopicResult;
    let denied = take_denied(&mut request.topics, |topic| ctx.authorize(Alter, Topic, &topic.name));
    let denied: BTreeSet<Str> = denied.into_iter().map(|topic| topic.name).collect();
    let refused = |name| CreatePartitionsTopicResult { name, error_code: TOPIC_DENIED, error_message: None };
    Verdict::amend(move |_, response: &mut CreatePartitionsResponse| {
        response.results.extend(denied.into_iter().map(refused))
    })
}

/// Topics that do not exist are answered here too: they could exist by the time the controller decides.
pub fn delete_topics(ctx: &RequestContext, request: &mut DeleteTopicsRequest) -> Verdict<DeleteTopicsResponse> {
    // On a member the controller's `delete.topic.enable` decides.
    let is_disabled = !ctx.shard.is_member() && !ctx.shard.shared.config.topics.delete_enable;
    if is_disabled || ctx.is_authorized(Delete, Cluster, CLUSTER_NAME) {
        return Verdict::Pass;
    }
    let Refusals(names) = Refusals::take(&mut request.topic_names, |name| refuse_deletion_by_name(ctx, name));
    let Refusals(topics) = Refusals::take(&mut request.topics, |topic| match &topic.name {
        Some(name) => refuse_deletion_by_name(ctx, name),
        None if topic.topic_id.is_zero() => None,
        None => refuse_deletion_by_id(ctx, topic.topic_id),
    });
    Verdict::amend(move |_, response: &mut DeleteTopicsResponse| {
        response.responses.extend(names.into_iter().chain(topics).flatten())
    })
}

fn refuse_deletion_by_name(ctx: &RequestContext, name: &Str) -> Option<DeletableTopicResult> {
    let result = denied_deletion(Some(name.clone()), Uuid::ZERO);
    if !ctx.authorize(Delete, Topic, name) {
        if ctx.is_authorized(Describe, Topic, name) && ctx.shard.image().topic_by_name(name).is_none() {
            return Some(DeletableTopicResult {
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                error_message: Some("This server does not host this topic-partition.".into()),
                ..result
            });
        }
        return Some(result);
    }
    (!ctx.authorize(Describe, Topic, name)).then_some(result)
}

fn refuse_deletion_by_id(ctx: &RequestContext, topic_id: Uuid) -> Option<DeletableTopicResult> {
    let image = ctx.shard.image();
    let Some(topic) = image.topic_by_id(&topic_id) else {
        return Some(DeletableTopicResult {
            name: None,
            topic_id,
            error_code: ErrorCode::UnknownTopicId.code(),
            error_message: Some("This server does not host this topic ID.".into()),
        });
    };
    let name = ctx.is_authorized(Describe, Topic, &topic.name).then(|| (&*topic.name).into());
    (!ctx.authorize(Delete, Topic, &topic.name)).then(|| denied_deletion(name, topic_id))
}

fn denied_deletion(name: Option<Str>, topic_id: Uuid) -> DeletableTopicResult {
    let error_message = message(ErrorCode::TopicAuthorizationFailed);
    DeletableTopicResult { name, topic_id, error_code: TOPIC_DENIED, error_message }
}
