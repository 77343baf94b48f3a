//! AllocateProducerIds (key 67, v0): a block of producer ids for a broker (KIP-730).

use crate::api::{Close, RequestContext};
use crate::shard::change_metadata;
use corelog_cluster::controller::{Decision, PRODUCER_ID_BLOCK, allocate_producer_ids, check_broker_epoch};
use corelog_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: AllocateProducerIdsRequest,
) -> Result<AllocateProducerIdsResponse, Close> {
    let allocated = change_metadata(&ctx.shard, move |image, at| {
        match check_broker_epoch(image, request.broker_id, request.broker_epoch) {
            Ok(broker) => allocate_producer_ids(image, broker.id, at.now.wall),
            Err(error) => Decision::unchanged(Err(error)),
        }
    });
    Ok(match allocated.await.unwrap_or_else(Err) {
        Ok(block) => AllocateProducerIdsResponse {
            producer_id_start: block.start().0,
            producer_id_len: PRODUCER_ID_BLOCK as i32,
            ..Default::default()
        },
        Err(error) => AllocateProducerIdsResponse { error_code: error.code(), ..Default::default() },
    })
}
