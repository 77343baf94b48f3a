//! InitializeShareGroupState (key 83, v0): begins share partitions anew (KIP-932).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::share::share_state::{UNKNOWN_PARTITION, ask_each, told};
use corelog_coordinator::share::{Answer, Request};
use corelog_protocol::messages::initialize_share_group_state_response::{InitializeStateResult, PartitionResult};
use corelog_protocol::messages::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: InitializeShareGroupStateRequest,
) -> Result<InitializeShareGroupStateResponse, Close> {
    let topics = request.topics.iter().map(|topic| (topic.topic_id, &topic.partitions[..]));
    let answers = ask_each(
        ctx,
        &request.group_id,
        topics,
        |p| p.partition,
        UNKNOWN_PARTITION,
        |key, p| Request::Initialize(key, p.state_epoch, p.start_offset),
    )
    .await;
    let results = answers
        .into_iter()
        .map(|topic| InitializeStateResult { topic_id: topic.topic_id, partitions: topic.results(result) });
    Ok(InitializeShareGroupStateResponse { results: results.collect() })
}

fn result(partition: i32, answer: Answer) -> PartitionResult {
    let (error_code, error_message) = told(&answer);
    PartitionResult { partition, error_code, error_message }
}
