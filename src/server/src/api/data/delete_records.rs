//! DeleteRecords (key 21, v0-2): moves the beginning of partitions' logs (KIP-107).

use crate::api::RequestContext;
use crate::api::by_topic::by_topic;
use crate::api::reply::Close;
use crate::api::service_topics::ServiceTopics;
use crate::partition::{Watch, until_answered_records_commit};
use crate::router::{self, Item};
use crate::shard::Shard;
use crate::shard::maintenance::log_start::sync_log_starts;
use corelog_base::local::{self, Event};
use corelog_base::topic::is_internal;
use corelog_base::{ErrorCode, Instant, Offset, TopicIdPartition};
use corelog_cluster::peer::before;
use corelog_config::topic_rules::ProtectedTopics;
use corelog_metadata::ResourceType;
use corelog_protocol::messages::delete_records_request::DeleteRecordsRequest;
use corelog_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use corelog_ring::runtime;
use std::rc::Rc;
use std::time::Duration;

/// The low watermark of a partition that was refused.
const NO_LOW_WATERMARK: i64 = -1;
/// In Kafka the request's timeout is only for the followers, so an only replica succeeds with a timeout of 0.
const SYNC_WAIT_MIN: Duration = Duration::from_secs(5);

type Answer = Result<Offset, ErrorCode>;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: DeleteRecordsRequest) -> Result<DeleteRecordsResponse, Close> {
    let guarded = ServiceTopics::among(&ctx.shard, request.topics.iter().map(|topic| &*topic.name)).await;
    let image = ctx.shard.image();
    let protected = ProtectedTopics::of(&image.config(ResourceType::Broker, ""));
    let mut items = Vec::new();
    let mut answers = Vec::new();
    let topics = request.topics.iter().map(|topic| (&topic.name, &topic.partitions[..]));
    let topics = by_topic(topics, |partition| partition.partition_index);
    for (name, partitions) in &topics {
        let found = image.topic_by_name(name);
        let is_guarded = protected.contains(name) || guarded.check(name, "must keep its records").is_err();
        for partition in partitions {
            let id = found.map(|t| TopicIdPartition { topic_id: t.id, partition: partition.partition_index });
            match id.filter(|id| image.partition(id).is_some()) {
                None => answers.push(Some(Err(ErrorCode::UnknownTopicOrPartition))),
                Some(_) if is_internal(name) => answers.push(Some(Err(ErrorCode::InvalidTopicException))),
                Some(_) if is_guarded => answers.push(Some(Err(ErrorCode::PolicyViolation))),
                Some(id) => {
                    items.push(Item { slot: answers.len(), id, ask: partition.offset });
                    answers.push(None);
                }
            }
        }
    }
    let deadline = ctx.now.mono.plus_ms(request.timeout_ms.into());
    router::ask_into(&ctx.shard, items, &mut answers, move |owner, items| delete_here(owner, items, deadline)).await;
    let mut answers = answers.into_iter().map(|answer| answer.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)));
    let topics = topics.into_iter().map(|(name, partitions)| DeleteRecordsTopicResult {
        name,
        partitions: partitions.into_iter().zip(&mut answers).map(|(p, a)| result(p.partition_index, a)).collect(),
    });
    Ok(DeleteRecordsResponse { topics: topics.collect(), ..DeleteRecordsResponse::default() })
}

async fn delete_here(shard: Rc<Shard>, items: Vec<Item<i64>>, deadline: Instant) -> Vec<(usize, Answer)> {
    let partitions = Vec::from_iter(items.iter().filter_map(|item| shard.partition(&item.id)));
    until_answered_records_commit(partitions.iter().map(Rc::as_ref), shard.now().mono).await;
    let mut changed = Vec::new();
    let mut delete = |item: &Item<i64>| {
        let partition = shard.partition(&item.id).ok_or_else(|| shard.why_absent(&item.id))?;
        let required = partition.delete_records(item.ask)?;
        changed.push(partition);
        Ok(required)
    };
    let mut answers: Vec<(usize, Answer)> = items.iter().map(|item| (item.slot, delete(item))).collect();
    drop(partitions);
    // The write goes on in its own task if the client disconnects.
    let (done, synced) = local::oneshot();
    let sync = sync_log_starts(shard.clone(), changed);
    runtime::spawn(async move { done.send(sync.await) }).detach();
    let unsynced = before(deadline.max(shard.now().mono.plus(SYNC_WAIT_MIN)), synced).await.and_then(Result::ok);
    for (item, (_, answer)) in items.iter().zip(&mut answers) {
        if let Ok(required) = *answer {
            let reached = match &unsynced {
                None => None,
                Some(unsynced) if unsynced.contains(&item.id) => Some(Err(ErrorCode::KafkaStorageError)),
                Some(_) => before(deadline, until_low_watermark(&shard, &item.id, required)).await,
            };
            *answer = reached.unwrap_or(Err(ErrorCode::RequestTimedOut));
        }
    }
    answers
}

/// Waits until the log of every live replica begins at `required` or later.
async fn until_low_watermark(shard: &Shard, id: &TopicIdPartition, required: Offset) -> Answer {
    let changed = Rc::new(Event::default());
    let is_alive = |broker| shard.with_image(|image| image.broker(broker).is_some_and(|it| !it.fenced));
    loop {
        let partition = shard.partition(id).ok_or_else(|| shard.why_absent(id))?;
        let low_watermark = partition.low_watermark(is_alive)?;
        if low_watermark >= required {
            return Ok(low_watermark);
        }
        let watch = Watch::notifying(changed.clone());
        partition.watches.add(&watch, 0);
        drop(partition);
        changed.listen().await;
    }
}

fn result(partition_index: i32, answer: Answer) -> DeleteRecordsPartitionResult {
    let (low_watermark, error) = match answer {
        Ok(start) => (start.0, ErrorCode::None),
        Err(error) => (NO_LOW_WATERMARK, error),
    };
    DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: error.code() }
}
