//! JoinGroup (key 11, v0-9): a member asks to be part of the next generation (KIP-345, 394, 559, 814).

use crate::api::RequestContext;
use crate::api::coordinate::{ask, caller};
use crate::api::reply::Close;
use corelog_coordinator::group::Request;
use corelog_protocol::Str;
use corelog_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

/// Since this version the protocol's name may be null.
pub const NULL_PROTOCOL_FROM: i16 = 7;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: JoinGroupRequest) -> Result<JoinGroupResponse, Close> {
    let group = request.group_id.clone();
    let mut response: JoinGroupResponse = ask(ctx, &group, Request::Join(caller(ctx), request)).await?;
    let name = response.protocol_name.take().filter(|name| !name.is_empty());
    response.protocol_name = name.or_else(|| (ctx.api_version < NULL_PROTOCOL_FROM).then(Str::new));
    Ok(response)
}
