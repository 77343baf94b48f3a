//! UnregisterController (key 94, v0): removes the registration of a controller that is gone for good (KIP-1312).

use crate::api::RequestContext;
use crate::api::error_response::ErrorResponse;
use crate::api::reply::Close;
use crate::shard::change_metadata;
use corelog_base::BrokerId;
use corelog_cluster::controller::unregister_controller;
use corelog_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: UnregisterControllerRequest,
) -> Result<UnregisterControllerResponse, Close> {
    let (id, active) = (BrokerId(request.controller_id), ctx.local_node().id);
    let result = change_metadata(&ctx.shard, move |image, _| unregister_controller(image, id, active)).await;
    Ok(match result.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => UnregisterControllerResponse::default(),
        Err(refusal) => request.error_response(ctx.api_version, refusal.code, refusal.message.map(Into::into)),
    })
}
