//! RenewDelegationToken (key 39, v1-2): the owner or a renewer extends a token's life (KIP-48).

use super::token_requests;
use crate::api::RequestContext;
use crate::api::reply::Close;
use corelog_cluster::controller::delegation_tokens::ExpiryChange;
use corelog_protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: RenewDelegationTokenRequest,
) -> Result<RenewDelegationTokenResponse, Close> {
    if ctx.shard.is_member() && token_requests::is_allowed(ctx) {
        return ctx.forward(&request).await;
    }
    let change = ExpiryChange::Renew(request.renew_period_ms);
    let (error_code, expiry_timestamp_ms) = token_requests::change_expiry(ctx, &request.hmac, change).await;
    Ok(RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() })
}
