//! AlterPartition (key 56, v2-3): a leader changes the ISR (KIP-497).

use crate::api::{Close, RequestContext};
use corelog_cluster::controller::alter_partition;
use corelog_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: AlterPartitionRequest) -> Result<AlterPartitionResponse, Close> {
    let node = ctx.local_node();
    let decided = ctx
        .shard
        .control
        .decide(|active, image, _| alter_partition(image, &request, node, &active.avoided_leaders))
        .await;
    Ok(decided
        .unwrap_or_else(Err)
        .unwrap_or_else(|error| AlterPartitionResponse { error_code: error.code(), ..Default::default() }))
}
