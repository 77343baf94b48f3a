//! DescribeShareGroupOffsets (key 90, v0-1): how far share groups have come, and what lies before them (KIP-932,
//! KIP-1226).

use crate::api::RequestContext;
use crate::api::coordinate::ask;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::partition::LATEST;
use crate::partition::{OffsetAsk, Reader};
use crate::shard::coordination::{ask_share_coordinator_for_client, remote_end_offsets};
use corelog_base::local::join_all;
use corelog_base::{ErrorCode, LeaderEpoch, TopicIdPartition, TopicPartition, Uuid};
use corelog_coordinator::group::Request as GroupRequest;
use corelog_coordinator::group::share::Partitioned;
use corelog_coordinator::share::{Answer, Key, Request, Summary};
use corelog_metadata::TopicImage;
use corelog_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use corelog_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use corelog_protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The lag is unknown if the leader takes longer than this to tell its end offset.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Partitions that are described concurrently.
const PARTITIONS_AT_ONCE: usize = 500;

type Partition = DescribeShareGroupOffsetsResponsePartition;

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> Result<DescribeShareGroupOffsetsResponse, Close> {
    let (mut groups, mut pace) = (Vec::with_capacity(request.groups.len()), Pace::default());
    for group in request.groups {
        pace.yield_if_due().await;
        groups.push(describe(ctx, group, &mut pace).await?);
    }
    Ok(DescribeShareGroupOffsetsResponse { groups, ..Default::default() })
}

async fn describe(
    ctx: &RequestContext,
    asked: DescribeShareGroupOffsetsRequestGroup,
    pace: &mut Pace,
) -> Result<DescribeShareGroupOffsetsResponseGroup, Close> {
    let group: Arc<str> = Arc::from(&*asked.group_id);
    let image = ctx.shard.image();
    let mut topics = Vec::new();
    match asked.topics {
        Some(named) => {
            for topic in named {
                let found = image.topic_by_name(&topic.topic_name).cloned();
                let partitions = match &found {
                    Some(found) => partitions(ctx, &group, found, &topic.partitions, pace).await,
                    None => topic.partitions.iter().copied().map(unread).collect(),
                };
                let topic_id = found.map_or(Uuid::ZERO, |found| found.id);
                topics.push(DescribeShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name,
                    topic_id,
                    partitions,
                });
            }
        }
        None => {
            // A group that is not there has read nothing; that is no error.
            let known: Partitioned = ask(ctx, &group, GroupRequest::SharePartitions(group.clone())).await?;
            let known = match known {
                Ok(known) => known,
                Err(ErrorCode::GroupIdNotFound) => Default::default(),
                Err(error) => {
                    return Ok(DescribeShareGroupOffsetsResponseGroup {
                        group_id: asked.group_id,
                        error_code: error.code(),
                        ..Default::default()
                    });
                }
            };
            ctx.charge_memory(known.len() * 2 * size_of::<Partition>()).await?;
            let mut by_topic: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
            known.into_iter().for_each(|(topic, index)| by_topic.entry(topic).or_default().push(index));
            for (topic_id, indexes) in by_topic {
                let Some(found) = image.topic_by_id(&topic_id).cloned() else { continue };
                let partitions = partitions(ctx, &group, &found, &indexes, pace).await;
                let topic_name = (&*found.name).into();
                topics.push(DescribeShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions });
            }
        }
    }
    Ok(DescribeShareGroupOffsetsResponseGroup { group_id: asked.group_id, topics, ..Default::default() })
}

/// Of a partition that nobody has read, or that is not there.
fn unread(partition_index: i32) -> Partition {
    Partition { partition_index, start_offset: -1, ..Partition::default() }
}

async fn partitions(
    ctx: &RequestContext,
    group: &str,
    topic: &TopicImage,
    indexes: &[i32],
    pace: &mut Pace,
) -> Vec<Partition> {
    let name = |index: &i32| TopicPartition::new(topic.name.clone(), *index);
    let mut described = Vec::with_capacity(indexes.len());
    for indexes in indexes.chunks(PARTITIONS_AT_ONCE) {
        pace.yield_if_due().await;
        let summaries =
            join_all(indexes.iter().map(|index| Box::pin(summary(ctx, group, topic, *index))).collect()).await;
        let remote_ends = remote_end_offsets(&ctx.shard, indexes.iter().map(name), LEADER_TIMEOUT).await;
        for (&index, summary) in indexes.iter().zip(summaries) {
            let end = match remote_ends.get(&name(&index)) {
                Some(end) => *end,
                None if summary.is_err() => None,
                None => local_end(ctx, TopicIdPartition { topic_id: topic.id, partition: index }).await,
            };
            described.push(match summary {
                Ok(summary) => Partition {
                    start_offset: summary.start_offset,
                    leader_epoch: summary.leader_epoch,
                    lag: lag(summary, end),
                    ..unread(index)
                },
                Err(error) => Partition { error_code: error.code(), ..unread(index) },
            });
        }
    }
    described
}

async fn summary(ctx: &RequestContext, group: &str, topic: &TopicImage, index: i32) -> Result<Summary, ErrorCode> {
    topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let key = Key::new(group, TopicIdPartition { topic_id: topic.id, partition: index });
    match ask_share_coordinator_for_client(&ctx.shard, Request::Summarize(key), ctx.now.mono).await {
        Answer::Summary(summary) => Ok(summary),
        Answer::Refused(refusal) => Err(refusal.error),
        Answer::Done | Answer::State(..) => Err(ErrorCode::UnknownServerError),
    }
}

/// Records the group has not done with; -1 where that is not known.
fn lag(summary: Summary, end: Option<i64>) -> i64 {
    let end = end.filter(|_| summary.start_offset >= 0 && summary.delivery_complete_count >= 0);
    end.map_or(-1, |end| (end - summary.start_offset).saturating_sub(i64::from(summary.delivery_complete_count)).max(0))
}

async fn local_end(ctx: &RequestContext, id: TopicIdPartition) -> Option<i64> {
    ctx.shard.placement.locations.until_settled([id].into_iter()).await;
    let end = ctx.shard.call(ctx.shard.placement.owner_of(&id), move |owner| async move {
        let partition: Rc<_> = owner.partition(&id)?;
        let ask = OffsetAsk { timestamp: LATEST, current_leader_epoch: LeaderEpoch::UNKNOWN, reader: Reader::Consumer };
        let answer = partition.list_offset(ask).await;
        (answer.error == ErrorCode::None).then_some(answer.offset)
    });
    end.await.ok().flatten()
}
