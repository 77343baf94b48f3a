//! OffsetCommit (key 8, v1-10): topics that exist go to the coordinator, the others get their error here. librdkafka 1.0
//! asks for v1 whatever it is told. Since v10 topics are named by id (KIP-848).

use crate::api::RequestContext;
use crate::api::coordinate::{ask, caller};
use crate::api::reply::Close;
use corelog_base::{ErrorCode, Uuid};
use corelog_coordinator::group::Request;
use corelog_metadata::MetadataImage;
use corelog_protocol::Str;
use corelog_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use corelog_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use corelog_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use std::collections::HashMap;

/// Since this version topics have ids and no names.
pub const TOPIC_IDS_FROM: i16 = 10;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, mut request: OffsetCommitRequest) -> Result<OffsetCommitResponse, Close> {
    let image = ctx.shard.image();
    let by_id = ctx.api_version >= TOPIC_IDS_FROM;
    let mut known = Vec::with_capacity(request.topics.len());
    let mut answered = Answered { topics: Vec::new(), positions: HashMap::new(), by_id };
    for topic in std::mem::take(&mut request.topics) {
        known.extend(answered.split(&image, topic));
    }
    if !known.is_empty() {
        let group = request.group_id.clone();
        request.topics = known;
        let answer: OffsetCommitResponse = ask(ctx, &group, Request::Commit(caller(ctx), request)).await?;
        answered.merge(answer.topics);
    }
    Ok(OffsetCommitResponse { topics: answered.topics, ..OffsetCommitResponse::default() })
}

/// What is answered so far: a topic once, in the order in which each was first told of.
struct Answered {
    topics: Vec<OffsetCommitResponseTopic>,
    /// Where each topic is in `topics`, by name or by id.
    positions: HashMap<(Str, Uuid), usize>,
    by_id: bool,
}

impl Answered {
    fn topic(&mut self, name: &Str, topic_id: Uuid) -> &mut OffsetCommitResponseTopic {
        let by_id = self.by_id;
        let key = if by_id { (Str::new(), topic_id) } else { (name.clone(), Uuid::ZERO) };
        let at = *self.positions.entry(key).or_insert_with(|| {
            self.topics.push(OffsetCommitResponseTopic {
                name: if by_id { Default::default() } else { name.clone() },
                topic_id: if by_id { topic_id } else { Uuid::ZERO },
                partitions: Vec::new(),
            });
            self.topics.len() - 1
        });
        &mut self.topics[at]
    }

    fn refuse(&mut self, topic: &OffsetCommitRequestTopic, partitions: &[i32], error: ErrorCode) {
        let refused = |index: &i32| OffsetCommitResponsePartition { partition_index: *index, error_code: error.code() };
        self.topic(&topic.name, topic.topic_id).partitions.extend(partitions.iter().map(refused));
    }

    /// Answers what is not there; gives what of the topic the coordinator is to be asked.
    fn split(
        &mut self,
        image: &MetadataImage,
        mut topic: OffsetCommitRequestTopic,
    ) -> Option<OffsetCommitRequestTopic> {
        let found = if self.by_id { image.topic_by_id(&topic.topic_id) } else { image.topic_by_name(&topic.name) };
        let Some(found) = found else {
            let error = if self.by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
            let all: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition_index).collect();
            self.refuse(&topic, &all, error);
            return None;
        };
        let (there, missing): (Vec<_>, Vec<_>) = std::mem::take(&mut topic.partitions)
            .into_iter()
            .partition(|partition| found.partition(partition.partition_index).is_some());
        if !missing.is_empty() {
            let missing: Vec<i32> = missing.iter().map(|partition| partition.partition_index).collect();
            self.refuse(&topic, &missing, ErrorCode::UnknownTopicOrPartition);
        }
        let known = OffsetCommitRequestTopic { name: (&*found.name).into(), topic_id: found.id, partitions: there };
        (!known.partitions.is_empty()).then_some(known)
    }

    /// Adds what the coordinator answered. A topic that was asked twice stands there twice, unless something of the
    /// request was refused before (`OffsetCommitResponse.Builder`).
    fn merge(&mut self, topics: Vec<OffsetCommitResponseTopic>) {
        let alone = self.topics.is_empty();
        for OffsetCommitResponseTopic { name, topic_id, partitions } in topics {
            if alone {
                let (name, topic_id) = if self.by_id { (Str::default(), topic_id) } else { (name, Uuid::ZERO) };
                self.topics.push(OffsetCommitResponseTopic { name, topic_id, partitions });
            } else {
                self.topic(&name, topic_id).partitions.extend(partitions);
            }
        }
    }
}
