//! DescribeProducers (key 61, v0): who writes to partitions, and which transactions are open there (KIP-664).

use crate::api::RequestContext;
use crate::api::pace::Pace;
use crate::api::reply::Close;
use crate::router::{self, Item};
use crate::shard::Shard;
use corelog_base::topic::validate_topic_name;
use corelog_base::{ErrorCode, TopicIdPartition};
use corelog_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use corelog_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};
use std::rc::Rc;

/// The memory for one producer of the response, with its encoded form.
const PRODUCER_BYTES: usize = 2 * size_of::<ProducerState>();

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: DescribeProducersRequest,
) -> Result<DescribeProducersResponse, Close> {
    let image = ctx.shard.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut items = Vec::new();
    let mut slots = 0;
    for topic in &request.topics {
        let found = image.topic_by_name(&topic.name);
        let validated = validate_topic_name(&topic.name).map_err(|error| error.to_string());
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for &partition in &topic.partition_indexes {
            let answer = match (&validated, found.filter(|t| t.partition(partition).is_some())) {
                (Err(why), _) => failed(partition, ErrorCode::InvalidTopicException, Some(why)),
                (Ok(()), None) => failed(partition, ErrorCode::UnknownTopicOrPartition, None),
                (Ok(()), Some(topic)) => {
                    items.push(Item { slot: slots, id: TopicIdPartition { topic_id: topic.id, partition }, ask: () });
                    failed(partition, ErrorCode::NotLeaderOrFollower, None)
                }
            };
            partitions.push(answer);
            slots += 1;
        }
        topics.push(TopicResponse { name: topic.name.clone(), partitions });
    }
    // A partition may have any number of producers, and be named any number of times.
    let counts = router::ask(&ctx.shard, items.clone(), slots, count_here).await;
    ctx.charge_memory(counts.into_iter().flatten().sum::<usize>() * PRODUCER_BYTES).await?;
    let answers = router::ask(&ctx.shard, items, slots, describe_here).await;
    for (place, answer) in topics.iter_mut().flat_map(|t| &mut t.partitions).zip(answers) {
        if let Some(answer) = answer {
            *place = answer;
        }
    }
    Ok(DescribeProducersResponse { topics, ..Default::default() })
}

/// On the owner.
async fn count_here(shard: Rc<Shard>, items: Vec<Item<()>>) -> Vec<(usize, usize)> {
    let count = |id| shard.partition(id).map_or(0, |partition| partition.with_log(|log| log.producers().len()));
    items.iter().map(|item| (item.slot, count(&item.id))).collect()
}

/// On the owner.
async fn describe_here(shard: Rc<Shard>, items: Vec<Item<()>>) -> Vec<(usize, PartitionResponse)> {
    let (mut answers, mut pace) = (Vec::with_capacity(items.len()), Pace::default());
    for item in items {
        pace.yield_if_due().await;
        let index = item.id.partition;
        let answer = match shard.partition(&item.id) {
            None => failed(index, shard.why_absent(&item.id), None),
            Some(partition) => PartitionResponse {
                partition_index: index,
                active_producers: partition.with_log(|log| log.producers().iter().map(state).collect()),
                ..Default::default()
            },
        };
        answers.push((item.slot, answer));
    }
    answers
}

fn state((id, entry): (corelog_base::ProducerId, &corelog_log::producers::ProducerEntry)) -> ProducerState {
    ProducerState {
        producer_id: id.0,
        producer_epoch: i32::from(entry.epoch.0),
        last_sequence: entry.last_sequence(),
        last_timestamp: entry.last_timestamp.0,
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_start_offset: entry.txn_first_offset.map_or(-1, |offset| offset.0),
    }
}

fn failed(partition_index: i32, error: ErrorCode, why: Option<&str>) -> PartitionResponse {
    PartitionResponse {
        partition_index,
        error_code: error.code(),
        error_message: why.map(Into::into),
        ..Default::default()
    }
}
