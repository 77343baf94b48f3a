//! BrokerHeartbeat (key 63, v0-2): a broker's session, and its requests to be unfenced or to shut down (KIP-631).

use crate::api::{Close, RequestContext};
use corelog_protocol::messages::extended::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: BrokerHeartbeatRequest) -> Result<BrokerHeartbeatResponse, Close> {
    let decided =
        ctx.shard.control.decide(move |controller, image, at| controller.heartbeat(image, &request, at.now)).await;
    Ok(decided
        .unwrap_or_else(Err)
        .unwrap_or_else(|error| BrokerHeartbeatResponse { error_code: error.code(), ..Default::default() }))
}
