//! DeleteShareGroupState (key 86, v0): the end of share partitions (KIP-932).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::share::share_state::{UNKNOWN_PARTITION, ask_each, told};
use corelog_coordinator::share::{Answer, Request};
use corelog_protocol::messages::delete_share_group_state_response::{DeleteStateResult, PartitionResult};
use corelog_protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: DeleteShareGroupStateRequest,
) -> Result<DeleteShareGroupStateResponse, Close> {
    let topics = request.topics.iter().map(|topic| (topic.topic_id, &topic.partitions[..]));
    let answers =
        ask_each(ctx, &request.group_id, topics, |p| p.partition, UNKNOWN_PARTITION, |key, _| Request::Delete(key))
            .await;
    let results = answers
        .into_iter()
        .map(|topic| DeleteStateResult { topic_id: topic.topic_id, partitions: topic.results(result) });
    Ok(DeleteShareGroupStateResponse { results: results.collect() })
}

fn result(partition: i32, answer: Answer) -> PartitionResult {
    let (error_code, error_message) = told(&answer);
    PartitionResult { partition, error_code, error_message }
}
