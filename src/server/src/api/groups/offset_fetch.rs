//! OffsetFetch (key 9, v1-10): committed offsets of one group (to v7) or several (KIP-709); since
//! v10 topics are named by id (KIP-848).

use crate::api::RequestContext;
use crate::api::coordinate::partition_of;
use crate::api::coordinator_reads::Read;
use crate::api::limits::extra_bytes;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use corelog_base::{ErrorCode, Uuid};
use corelog_coordinator::group::{Groups, Request, failed_partition};
use corelog_metadata::MetadataImage;
use corelog_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use corelog_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use corelog_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use corelog_security::acl::{Operation, ResourceType};

/// Since this version a request names several groups.
const GROUPS_FROM: i16 = 8;
/// Since this version topics have ids and no names.
const TOPIC_IDS_FROM: i16 = 10;
/// Since this version an error of the group stands beside the topics, before in each partition.
const GROUP_ERROR_FROM: i16 = 2;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: OffsetFetchRequest) -> Result<OffsetFetchResponse, Close> {
    let stable = request.require_stable;
    if ctx.api_version >= GROUPS_FROM {
        let groups = fetch(ctx, request.groups, stable).await?;
        return Ok(OffsetFetchResponse { groups, ..OffsetFetchResponse::default() });
    }
    let topics = request.topics.map(|topics| {
        let topic = |t: corelog_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic| {
            OffsetFetchRequestTopics { name: t.name, partition_indexes: t.partition_indexes, ..Default::default() }
        };
        topics.into_iter().map(topic).collect::<Vec<_>>()
    });
    let group = OffsetFetchRequestGroup { group_id: request.group_id, topics, ..OffsetFetchRequestGroup::default() };
    let mut answer = fetch(ctx, vec![group.clone()], stable).await?.pop().ok_or(Close::Stopping)?;
    if ctx.api_version < GROUP_ERROR_FROM && answer.error_code != 0 {
        let error_code = std::mem::take(&mut answer.error_code);
        answer.topics = group.topics.unwrap_or_default().iter().map(|t| failed_topic(t, error_code)).collect();
    }
    let topics = answer.topics.into_iter().map(single_topic).collect();
    Ok(OffsetFetchResponse { topics, error_code: answer.error_code, ..OffsetFetchResponse::default() })
}

/// One result for each of `groups`, in their order.
async fn fetch(
    ctx: &RequestContext,
    groups: Vec<OffsetFetchRequestGroup>,
    stable: bool,
) -> Result<Vec<OffsetFetchResponseGroup>, Close> {
    let image = ctx.shard.image();
    let (mut checked, mut keys) = (Vec::with_capacity(groups.len()), Vec::new());
    for mut group in groups {
        let allowed = ctx.require(Operation::Describe, ResourceType::Group, &group.group_id);
        let coordinator = || partition_of::<Groups>(ctx, &group.group_id).ok_or(ErrorCode::NotCoordinator);
        checked.push(match allowed.and_then(|()| coordinator()) {
            Ok(id) => {
                let left_out = LeftOut::take_from(ctx, &image, &mut group);
                keys.push((id, (group, stable)));
                Ok(left_out)
            }
            Err(error) => Err((group.group_id, error.code())),
        });
    }
    let read: Read<Groups, _, OffsetFetchResponseGroup> = Read {
        request: |(group, stable), _| Request::Fetch(group, stable),
        result: |answer| answer.try_into().ok(),
        bytes: extra_bytes,
    };
    let mut results = read.each(ctx, keys).await.into_iter();
    let result = |checked: Result<LeftOut, _>| match checked {
        Ok(left_out) => Ok(left_out.complete(ctx, &image, results.next().flatten().ok_or(Close::Stopping)?)),
        Err((group_id, error_code)) => Ok(OffsetFetchResponseGroup { group_id, error_code, ..Default::default() }),
    };
    Pace::collect(checked.into_iter().map(result)).await.into_iter().collect()
}

/// The topics of one group that its coordinator is not asked for.
struct LeftOut {
    /// The request names no topics, and so wants all that the client may see.
    wants_all: bool,
    /// Their results: unknown ids, then denied topics.
    failed: Vec<OffsetFetchResponseTopics>,
}

impl LeftOut {
    fn take_from(ctx: &RequestContext, image: &MetadataImage, group: &mut OffsetFetchRequestGroup) -> Self {
        let Some(topics) = &mut group.topics else { return Self { wants_all: true, failed: Vec::new() } };
        let mut failed = Vec::new();
        if ctx.api_version >= TOPIC_IDS_FROM {
            for topic in topics.iter_mut() {
                topic.name = image.topic_by_id(&topic.topic_id).map(|t| (&*t.name).into()).unwrap_or_default();
            }
            let unknown = topics.extract_if(.., |topic| topic.name.is_empty());
            failed.extend(unknown.map(|topic| failed_topic(&topic, ErrorCode::UnknownTopicId.code())));
        }
        let denied =
            topics.extract_if(.., |topic| !ctx.authorize(Operation::Describe, ResourceType::Topic, &topic.name));
        failed.extend(denied.map(|topic| failed_topic(&topic, ErrorCode::TopicAuthorizationFailed.code())));
        Self { wants_all: false, failed }
    }

    fn complete(
        self,
        ctx: &RequestContext,
        image: &MetadataImage,
        mut answer: OffsetFetchResponseGroup,
    ) -> OffsetFetchResponseGroup {
        if answer.error_code != 0 {
            return answer;
        }
        let by_id = ctx.api_version >= TOPIC_IDS_FROM;
        if self.wants_all {
            answer.topics.retain(|topic| ctx.is_authorized(Operation::Describe, ResourceType::Topic, &topic.name));
        }
        if by_id && self.wants_all {
            answer.topics = answer.topics.into_iter().filter_map(|t| with_id(image, t)).collect();
        }
        answer.topics.extend(self.failed);
        if by_id {
            answer.topics.iter_mut().for_each(|t| t.name = Default::default());
        } else {
            answer.topics.iter_mut().for_each(|t| t.topic_id = Uuid::ZERO);
        }
        answer
    }
}

/// A topic that is gone has no id to name it by: it is left out.
fn with_id(image: &MetadataImage, topic: OffsetFetchResponseTopics) -> Option<OffsetFetchResponseTopics> {
    let topic_id = image.topic_by_name(&topic.name)?.id;
    Some(OffsetFetchResponseTopics { topic_id, ..topic })
}

fn failed_topic(topic: &OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopics {
    let failed = |&partition: &i32| {
        let mut answer = failed_partition(partition, ErrorCode::None);
        answer.error_code = error_code;
        answer
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(failed).collect(),
    }
}

fn single_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|p| OffsetFetchResponsePartition {
        partition_index: p.partition_index,
        committed_offset: p.committed_offset,
        committed_leader_epoch: p.committed_leader_epoch,
        metadata: p.metadata,
        error_code: p.error_code,
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}
