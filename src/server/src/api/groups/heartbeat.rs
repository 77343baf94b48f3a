//! Heartbeat (key 12, v0-4): a member is alive, and learns of a rebalance.

use crate::api::RequestContext;
use crate::api::coordinate::ask;
use crate::api::reply::Close;
use corelog_coordinator::group::Request;
use corelog_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: HeartbeatRequest) -> Result<HeartbeatResponse, Close> {
    let group = request.group_id.clone();
    ask(ctx, &group, Request::Heartbeat(request)).await
}
