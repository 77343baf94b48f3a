//! ShareGroupHeartbeat (key 76, v1): a member of a share group joins, stays or leaves (KIP-932). Partitions the group
//! wants and that have not begun are begun, on a standalone node before the answer.

use crate::api::RequestContext;
use crate::api::coordinate::{ask, caller};
use crate::api::reply::Close;
use crate::api::share::share_member::enabled;
use crate::api::share::share_progress;
use corelog_base::ErrorCode;
use corelog_coordinator::group::Request;
use corelog_coordinator::group::share::Answered;
use corelog_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use std::rc::Rc;

/// Answers one request.
pub async fn handle(
    ctx: &Rc<RequestContext>,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Close> {
    if !enabled(ctx) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return Ok(ShareGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    if request.group_id.trim().is_empty() {
        return Ok(ShareGroupHeartbeatResponse {
            error_code: ErrorCode::InvalidRequest.code(),
            error_message: Some("GroupId can't be empty.".into()),
            ..Default::default()
        });
    }
    let group = request.group_id.clone();
    let (response, initialize): Answered = ask(ctx, &group, Request::ShareHeartbeat(caller(ctx), request)).await?;
    let Some(initialize) = initialize else { return Ok(response) };
    let initialized = share_progress::initialize(ctx, initialize);
    if ctx.shard.is_member() {
        // An unreachable share coordinator must not cost the member its session. A later heartbeat retries.
        return Ok(response);
    }
    Ok(match initialized.await {
        Ok(()) => response,
        Err(error) => ShareGroupHeartbeatResponse { error_code: error.code(), ..Default::default() },
    })
}
