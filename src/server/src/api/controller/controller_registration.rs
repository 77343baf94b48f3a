//! ControllerRegistration (key 70, v0): a controller's endpoints and supported features (KIP-919).

use crate::api::{Close, RequestContext};
use crate::shard::change_metadata;
use corelog_cluster::controller::register_controller;
use corelog_protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: ControllerRegistrationRequest,
) -> Result<ControllerRegistrationResponse, Close> {
    let registered = change_metadata(&ctx.shard, move |image, _| register_controller(image, &request));
    Ok(match registered.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => ControllerRegistrationResponse::default(),
        Err(refusal) => ControllerRegistrationResponse {
            error_code: refusal.code.code(),
            error_message: refusal.text(),
            ..Default::default()
        },
    })
}
