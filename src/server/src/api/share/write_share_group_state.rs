//! WriteShareGroupState (key 85, v0-1): new states of share partitions (KIP-932, KIP-1226).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::api::share::share_state::{WRITE_UNINITIALIZED, ask_each, told};
use corelog_base::Offset;
use corelog_coordinator::share::{Answer, Request, WriteAsk};
use corelog_coordinator::share_partition::StateBatch;
use corelog_protocol::messages::write_share_group_state_request::PartitionData;
use corelog_protocol::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};
use corelog_protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: WriteShareGroupStateRequest,
) -> Result<WriteShareGroupStateResponse, Close> {
    let topics = request.topics.iter().map(|topic| (topic.topic_id, &topic.partitions[..]));
    let answers = ask_each(
        ctx,
        &request.group_id,
        topics,
        |p| p.partition,
        WRITE_UNINITIALIZED,
        |key, p| Request::Write(key, ask(p)),
    )
    .await;
    let results = answers
        .into_iter()
        .map(|topic| WriteStateResult { topic_id: topic.topic_id, partitions: topic.results(result) });
    Ok(WriteShareGroupStateResponse { results: results.collect() })
}

fn ask(partition: &PartitionData) -> WriteAsk {
    let batches = partition.state_batches.iter().map(|b| StateBatch {
        first: Offset(b.first_offset),
        last: Offset(b.last_offset),
        state: b.delivery_state,
        delivery_count: b.delivery_count,
    });
    WriteAsk {
        state_epoch: partition.state_epoch,
        leader_epoch: partition.leader_epoch,
        start_offset: partition.start_offset,
        delivery_complete_count: partition.delivery_complete_count,
        batches: batches.collect(),
    }
}

fn result(partition: i32, answer: Answer) -> PartitionResult {
    let (error_code, error_message) = told(&answer);
    PartitionResult { partition, error_code, error_message }
}
