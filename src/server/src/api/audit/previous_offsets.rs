//! The offsets that a reset replaces. With them, the audit log can undo it.

use crate::api::RequestContext;
use crate::api::coordinate::ask;
use crate::api::share::describe_share_group_offsets;
use bytes::Bytes;
use corelog_base::TopicPartition;
use corelog_coordinator::group::Request;
use corelog_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelog_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use corelog_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use corelog_protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, OffsetCommitRequest, OffsetDeleteRequest,
};
use corelog_protocol::{ApiKey, Str, decode_request};
use corelog_security::acl::{Operation, ResourceType};
use std::collections::{BTreeMap, BTreeSet};

/// A partition without an offset is left out.
pub type PreviousOffsets = BTreeMap<TopicPartition, i64>;

/// Call it right before the handler of a commit or a deletion. The coordinator then answers both in that order, and the
/// handler need not wait.
pub(super) fn of_group(ctx: &RequestContext, body: &Bytes) -> impl Future<Output = PreviousOffsets> + use<> {
    let asked = named_partitions(ctx, body).map(|group| {
        let id = group.group_id.clone();
        ask::<OffsetFetchResponseGroup>(ctx, &id, Request::Fetch(group, false))
    });
    async move {
        let mut offsets = PreviousOffsets::new();
        let Some(asked) = asked else { return offsets };
        for topic in asked.await.iter().flat_map(|group| &group.topics) {
            let committed = topic.partitions.iter().filter(|it| it.committed_offset >= 0);
            offsets.extend(
                committed.map(|it| (TopicPartition::new(&*topic.name, it.partition_index), it.committed_offset)),
            );
        }
        offsets
    }
}

/// Each partition once, so that the answer is no larger than the group's offsets.
fn named_partitions(ctx: &RequestContext, body: &Bytes) -> Option<OffsetFetchRequestGroup> {
    let mut named = BTreeMap::<Str, BTreeSet<i32>>::new();
    let group_id = match ctx.api_key {
        ApiKey::OffsetCommit => {
            let request: OffsetCommitRequest = decode_request(body.clone(), ctx.api_version).ok()?;
            for topic in request.topics {
                let name = ctx.shard.with_image(|image| Some((*image.topic_by_id(&topic.topic_id)?.name).into()));
                let indexes = topic.partitions.iter().map(|it| it.partition_index);
                named.entry(name.unwrap_or(topic.name)).or_default().extend(indexes);
            }
            request.group_id
        }
        ApiKey::OffsetDelete => {
            let request: OffsetDeleteRequest = decode_request(body.clone(), ctx.api_version).ok()?;
            for topic in request.topics {
                named.entry(topic.name).or_default().extend(topic.partitions.iter().map(|it| it.partition_index));
            }
            request.group_id
        }
        _ => return None,
    };
    let topics = named.into_iter().map(|(name, indexes)| OffsetFetchRequestTopics {
        name,
        partition_indexes: indexes.into_iter().collect(),
        ..Default::default()
    });
    Some(OffsetFetchRequestGroup { group_id, topics: Some(topics.collect()), ..Default::default() })
}

/// Share coordinators on other brokers have these, so the handler has to wait.
pub(super) async fn of_share_group(ctx: &RequestContext, body: &Bytes) -> PreviousOffsets {
    let mut offsets = PreviousOffsets::new();
    let request = decode_request::<AlterShareGroupOffsetsRequest>(body.clone(), ctx.api_version).ok();
    let Some(request) = request.filter(|it| ctx.is_authorized(Operation::Read, ResourceType::Group, &it.group_id))
    else {
        return offsets;
    };
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: request.group_id, topics: None }];
    let described = describe_share_group_offsets::handle(ctx, DescribeShareGroupOffsetsRequest { groups }).await;
    for topic in described.iter().flat_map(|it| &it.groups).flat_map(|it| &it.topics) {
        let started = topic.partitions.iter().filter(|it| it.error_code == 0 && it.start_offset >= 0);
        offsets
            .extend(started.map(|it| (TopicPartition::new(&*topic.topic_name, it.partition_index), it.start_offset)));
    }
    offsets
}
