//! ReadShareGroupState (key 84, v0): the states of share partitions, for the partitions' leaders (KIP-932).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::share::share_state::{READ_UNINITIALIZED, ask_each, told};
use corelog_coordinator::share::{Answer, Request};
use corelog_protocol::messages::read_share_group_state_response::{PartitionResult, ReadStateResult, StateBatch};
use corelog_protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: ReadShareGroupStateRequest,
) -> Result<ReadShareGroupStateResponse, Close> {
    let topics = request.topics.iter().map(|topic| (topic.topic_id, &topic.partitions[..]));
    let answers = ask_each(
        ctx,
        &request.group_id,
        topics,
        |p| p.partition,
        READ_UNINITIALIZED,
        |key, p| Request::Read(key, p.leader_epoch),
    )
    .await;
    let results = answers
        .into_iter()
        .map(|topic| ReadStateResult { topic_id: topic.topic_id, partitions: topic.results(result) });
    Ok(ReadShareGroupStateResponse { results: results.collect() })
}

fn result(partition: i32, answer: Answer) -> PartitionResult {
    let (error_code, error_message) = told(&answer);
    let base = PartitionResult { partition, error_code, error_message, ..PartitionResult::default() };
    let Answer::State(state_epoch, start_offset, batches) = answer else { return base };
    let state_batches = batches.iter().map(|b| StateBatch {
        first_offset: b.first.0,
        last_offset: b.last.0,
        delivery_state: b.state,
        delivery_count: b.delivery_count,
    });
    PartitionResult { state_epoch, start_offset, state_batches: state_batches.collect(), ..base }
}
