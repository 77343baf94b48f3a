//! ConsumerGroupHeartbeat (key 68, v0-1): a member of a consumer group joins, stays or leaves (KIP-848).

use crate::api::RequestContext;
use crate::api::coordinate::{ask, caller};
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_coordinator::group::Request;
use corelog_metadata::features::{GROUP_VERSION, GROUP_VERSION_CONSUMER};
use corelog_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Close> {
    if !is_enabled(ctx) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return Ok(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    if request.group_id.trim().is_empty() {
        return Ok(ConsumerGroupHeartbeatResponse {
            error_code: ErrorCode::InvalidRequest.code(),
            error_message: Some("GroupId can't be empty.".into()),
            ..Default::default()
        });
    }
    let group = request.group_id.clone();
    ask(ctx, &group, Request::ConsumerHeartbeat(caller(ctx), request)).await
}

/// True where the protocol is served: by the configuration, and in the cluster's features.
pub fn is_enabled(ctx: &RequestContext) -> bool {
    ctx.shard.shared.config.groups.consumer.enabled
        && ctx.shard.borrow_image().feature(GROUP_VERSION) >= GROUP_VERSION_CONSUMER
}
