//! AlterPartitionReassignments (key 45, v0-1): other replicas for partitions (KIP-455).

use crate::api::error_response::ErrorResponse;
use crate::api::{Close, RequestContext};
use crate::shard::change_metadata_for_request;
use corelog_cluster::controller::alter_partition_reassignments;
use corelog_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> Result<AlterPartitionReassignmentsResponse, Close> {
    if request.topics.is_empty() {
        // The defaults of the message, as Apache Kafka leaves them.
        return Ok(AlterPartitionReassignmentsResponse { error_message: Some("".into()), ..Default::default() });
    }
    let (node, asked) = (ctx.local_node(), request.clone());
    let altered = change_metadata_for_request(&ctx.shard, ctx.charged_bytes.get(), move |image, _| {
        alter_partition_reassignments(image, &asked, node)
    });
    Ok(altered.await.unwrap_or_else(|error| request.error_response(ctx.api_version, error, None)))
}
