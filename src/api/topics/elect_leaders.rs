//! ElectLeaders (key 43, v0-2): the preferred leader, or any where there is none (KIP-183, 460).

use crate::api::RequestContext;
use crate::api::error_response::ErrorResponse;
use crate::api::reply::Close;
use crate::controller::elect_leaders;
use crate::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: ElectLeadersRequest) -> Result<ElectLeadersResponse, Close> {
    let (node, asked) = (ctx.local_node(), request.clone());
    let elected = ctx.shard.change_metadata(move |image, _| elect_leaders(image, &asked, node));
    Ok(elected.await.unwrap_or_else(|error| request.error_response(ctx.api_version, error, None)))
}
