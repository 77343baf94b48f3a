//! ReadShareGroupStateSummary (key 87, v0-1): how far share partitions have come (KIP-932, KIP-1226).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::share::share_state::{UNKNOWN_PARTITION, ask_each, told};
use corelog_coordinator::share::{Answer, Request};
use corelog_protocol::messages::read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult};
use corelog_protocol::messages::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: ReadShareGroupStateSummaryRequest,
) -> Result<ReadShareGroupStateSummaryResponse, Close> {
    let topics = request.topics.iter().map(|topic| (topic.topic_id, &topic.partitions[..]));
    let answers =
        ask_each(ctx, &request.group_id, topics, |p| p.partition, UNKNOWN_PARTITION, |key, _| Request::Summarize(key))
            .await;
    let results = answers
        .into_iter()
        .map(|topic| ReadStateSummaryResult { topic_id: topic.topic_id, partitions: topic.results(result) });
    Ok(ReadShareGroupStateSummaryResponse { results: results.collect() })
}

fn result(partition: i32, answer: Answer) -> PartitionResult {
    let (error_code, error_message) = told(&answer);
    let base = PartitionResult { partition, error_code, error_message, ..PartitionResult::default() };
    let Answer::Summary(summary) = answer else { return base };
    PartitionResult {
        state_epoch: summary.state_epoch,
        leader_epoch: summary.leader_epoch,
        start_offset: summary.start_offset,
        delivery_complete_count: summary.delivery_complete_count,
        ..base
    }
}
