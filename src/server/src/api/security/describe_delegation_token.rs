//! DescribeDelegationToken (key 41, v1-3): the tokens that the client may see, with their HMACs (KIP-48, KIP-373).

use super::token_requests::{self, REQUESTER_FROM};
use crate::api::RequestContext;
use crate::api::reply::Close;
use bytes::Bytes;
use corelog_base::ErrorCode;
use corelog_base::request_budget::OverLimit;
use corelog_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use corelog_protocol::messages::{
    DelegationTokenRecord, DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
};
use corelog_protocol::{Encoder, Str};
use corelog_ring::runtime;
use corelog_security::acl::{Operation, ResourceType};
use corelog_security::delegation_token::{TokenConfig, split_principal};
use std::collections::HashSet;

/// Tokens looked at before other tasks have their turn on this core.
const TOKENS_AT_ONCE: usize = 256;

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: DescribeDelegationTokenRequest,
) -> Result<DescribeDelegationTokenResponse, Close> {
    let config = match token_requests::is_allowed(ctx) {
        true => token_requests::config(ctx),
        false => Err(ErrorCode::DelegationTokenRequestNotAllowed),
    };
    Ok(match config {
        Ok(config) => DescribeDelegationTokenResponse {
            tokens: visible_tokens(ctx, &request, &config).await?,
            ..Default::default()
        },
        Err(error) => DescribeDelegationTokenResponse { error_code: error.code(), ..Default::default() },
    })
}

async fn visible_tokens(
    ctx: &RequestContext,
    request: &DescribeDelegationTokenRequest,
    config: &TokenConfig,
) -> Result<Vec<DescribedDelegationToken>, OverLimit> {
    let image = ctx.shard.image();
    let wanted: Option<HashSet<_>> =
        request.owners.as_ref().map(|owners| owners.iter().map(|o| (&*o.principal_type, &*o.principal_name)).collect());
    let mut tokens = Vec::new();
    for (done, token) in image.delegation_tokens().enumerate() {
        let is_wanted =
            wanted.as_ref().is_none_or(|wanted| parties(token).any(|p| wanted.contains(&split_principal(p))));
        if is_wanted && may_see(ctx, token) {
            let described = describe(token, config, ctx.api_version);
            ctx.charge_memory(Encoder::memory_bytes(&described, ctx.api_version)).await?;
            tokens.push(described);
        }
        if done % TOKENS_AT_ONCE == TOKENS_AT_ONCE - 1 {
            runtime::yield_now().await;
        }
    }
    Ok(tokens)
}

/// The owner, the requester and the renewers.
fn parties(token: &DelegationTokenRecord) -> impl Iterator<Item = &Str> {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers)
}

fn may_see(ctx: &RequestContext, token: &DelegationTokenRecord) -> bool {
    parties(token).any(|party| party == ctx.connection.principal.borrow().as_str())
        || ctx.is_authorized(Operation::Describe, ResourceType::DelegationToken, &token.token_id)
        || ctx.is_authorized(Operation::DescribeTokens, ResourceType::User, &token.owner)
}

fn describe(token: &DelegationTokenRecord, config: &TokenConfig, version: i16) -> DescribedDelegationToken {
    let (owner_type, owner) = split_principal(&token.owner);
    let (requester_type, requester) =
        if version >= REQUESTER_FROM { split_principal(&token.requester) } else { ("", "") };
    let renewer = |renewer: &Str| {
        let (principal_type, name) = split_principal(renewer);
        DescribedDelegationTokenRenewer { principal_type: principal_type.into(), principal_name: name.into() }
    };
    DescribedDelegationToken {
        principal_type: owner_type.into(),
        principal_name: owner.into(),
        token_requester_principal_type: requester_type.into(),
        token_requester_principal_name: requester.into(),
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: Bytes::from_owner(config.hmac(&token.token_id)),
        renewers: token.renewers.iter().map(renewer).collect(),
    }
}
