//! DescribeTopicPartitions (key 75, v0): topics page by page, with eligible leader replicas (KIP-966).

use crate::api::RequestContext;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::api::topics::topic_view::{View, raw};
use corelog_base::ErrorCode;
use corelog_base::topic::{is_internal, validate_topic_name};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::Str;
use corelog_protocol::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use corelog_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use corelog_security::acl::{Operation, ResourceType};
use std::collections::BTreeSet;

/// Answers one request: topics in the order of their names, from the cursor on, so many partitions.
pub async fn handle(
    ctx: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> Result<DescribeTopicPartitionsResponse, Close> {
    let image = ctx.shard.image();
    let view = View { image: &image, listener: &ctx.connection.listener };
    let all = request.topics.is_empty();
    let from = request.cursor.as_ref().map_or("", |cursor| &*cursor.topic_name);
    let limit = request.response_partition_limit.min(ctx.shard.shared.config.network.max_request_partition_size_limit);
    let mut left = usize::try_from(limit).unwrap_or(0).max(1);
    let names: BTreeSet<Str> = match all {
        true => page_names(ctx, &image, from, left).await,
        false => request.topics.iter().map(|topic| topic.name.clone()).collect(),
    };
    if let Some(cursor) = &request.cursor {
        if cursor.partition_index < 0 || !all && !names.contains(&cursor.topic_name) {
            let topics =
                request.topics.iter().map(|topic| refused(topic.name.clone(), ErrorCode::InvalidRequest)).collect();
            return Ok(DescribeTopicPartitionsResponse { topics, ..Default::default() });
        }
    }
    let mut response = DescribeTopicPartitionsResponse::default();
    let check = if all { RequestContext::is_authorized } else { RequestContext::authorize };
    let (mut allowed, mut denied, mut pace) = (Vec::new(), Vec::new(), Pace::default());
    for (step, name) in names.into_iter().filter(|name| **name >= *from).enumerate() {
        pace.yield_if_due_at_step(step).await;
        match check(ctx, Operation::Describe, ResourceType::Topic, &name) {
            true => allowed.push(name),
            false => denied.push(name),
        }
    }
    for (step, name) in allowed.into_iter().enumerate() {
        pace.yield_if_due_at_step(step).await;
        if left == 0 {
            response.next_cursor = Some(Cursor { topic_name: name, partition_index: 0 });
            break;
        }
        let first = request.cursor.as_ref().filter(|cursor| cursor.topic_name == name);
        let Some(topic) = image.topic_by_name(&name) else {
            if !all {
                let invalid = validate_topic_name(&name).is_err();
                let error = if invalid { ErrorCode::InvalidTopicException } else { ErrorCode::UnknownTopicOrPartition };
                response.topics.push(failed(name, error));
            }
            continue;
        };
        let (described, next) = describe(view, topic, first.map_or(0, |cursor| cursor.partition_index), left);
        left -= described.partitions.len();
        response.topics.push(described);
        if let Some(partition_index) = next {
            response.next_cursor = Some(Cursor { topic_name: name, partition_index });
            break;
        }
    }
    for (step, topic) in response.topics.iter_mut().enumerate() {
        pace.yield_if_due_at_step(step).await;
        let name = topic.name.as_deref().unwrap_or_default();
        topic.topic_authorized_operations = ctx.authorized_operations(ResourceType::Topic, name);
    }
    if !all {
        response.topics.extend(denied.into_iter().map(|name| refused(name, ErrorCode::TopicAuthorizationFailed)));
    }
    Ok(response)
}

/// The visible topics from `from` on that fill a page of `limit` partitions, and the next one.
async fn page_names(ctx: &RequestContext, image: &MetadataImage, from: &str, limit: usize) -> BTreeSet<Str> {
    let topics = image.topics().map(|topic| (&*topic.name, topic.partitions.len()));
    let mut topics: Vec<(&str, usize)> = topics.filter(|(name, _)| *name >= from).collect();
    topics.sort_unstable();
    let (mut names, mut covered, mut pace) = (BTreeSet::new(), 0, Pace::default());
    for (step, (name, partitions)) in topics.into_iter().enumerate() {
        pace.yield_if_due_at_step(step).await;
        if ctx.is_authorized(Operation::Describe, ResourceType::Topic, name) {
            names.insert(Str::from(name));
            if covered >= limit {
                break;
            }
            // The cursor may be past all partitions of its topic.
            covered += if name == from { 0 } else { partitions };
        }
    }
    names
}

/// Tells nothing about the topic.
fn refused(name: Str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic { is_internal: false, ..failed(name, error) }
}

fn failed(name: Str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        is_internal: is_internal(&name),
        name: Some(name),
        ..Default::default()
    }
}

/// At most `limit` partitions from `first` on, and the first that did not fit.
fn describe(
    view: View<'_>,
    topic: &TopicImage,
    first: i32,
    limit: usize,
) -> (DescribeTopicPartitionsResponseTopic, Option<i32>) {
    let mut rest = topic.partitions.range(first..);
    let partitions = rest.by_ref().take(limit).map(|(index, partition)| {
        let leader = view.leader(partition, true);
        DescribeTopicPartitionsResponsePartition {
            // Unlike in Metadata, a partition without a leader is not an error.
            error_code: 0,
            partition_index: *index,
            leader_id: leader.id.0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: raw(&partition.replicas),
            isr_nodes: raw(&partition.isr),
            eligible_leader_replicas: Some(raw(&partition.elr)),
            last_known_elr: Some(raw(&partition.last_known_elr)),
            offline_replicas: view.offline_replicas(partition),
        }
    });
    let described = DescribeTopicPartitionsResponseTopic {
        name: Some((&*topic.name).into()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        ..Default::default()
    };
    (described, rest.next().map(|(index, _)| *index))
}
