//! CreateDelegationToken (key 38, v1-3): for oneself, or with CREATE_TOKENS for another user (KIP-48, KIP-373).

use super::token_requests::{self, REQUESTER_FROM};
use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata;
use bytes::Bytes;
use corelog_base::{ErrorCode, Uuid};
use corelog_cluster::controller::delegation_tokens::{self, NewToken};
use corelog_protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse, DelegationTokenRecord};
use corelog_security::Principal;
use corelog_security::acl::{Operation, ResourceType};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: CreateDelegationTokenRequest,
) -> Result<CreateDelegationTokenResponse, Close> {
    let requester = ctx.connection.principal.borrow().clone();
    let owner = match (&request.owner_principal_type, request.owner_principal_name.as_deref()) {
        (_, None | Some("")) => requester.clone(),
        (Some(principal_type), Some(name)) => Principal::new(principal_type, name),
        // A name without a type is no principal: Apache Kafka fails inside, and names nobody in its answer.
        (None, Some(_)) => {
            let nobody = Principal::anonymous();
            return Ok(refused(response_for(ctx, &nobody, &nobody), ErrorCode::UnknownServerError));
        }
    };
    let response = response_for(ctx, &owner, &requester);
    if !token_requests::is_allowed(ctx) {
        return Ok(refused(response, ErrorCode::DelegationTokenRequestNotAllowed));
    }
    if owner != requester && !ctx.authorize(Operation::CreateTokens, ResourceType::User, owner.as_str()) {
        return Ok(refused(response, ErrorCode::DelegationTokenAuthorizationFailed));
    }
    if request.renewers.iter().any(|renewer| renewer.principal_type != "User") {
        return Ok(refused(response, ErrorCode::InvalidPrincipalType));
    }
    if ctx.shard.is_member() {
        return ctx.forward(&request).await;
    }
    let renewers = request.renewers.iter().map(|renewer| Principal::user(&renewer.principal_name)).collect();
    Ok(match create(ctx, NewToken { owner, requester, renewers, lifetime_ms_max: request.max_lifetime_ms }).await {
        Ok((token, hmac)) => CreateDelegationTokenResponse {
            issue_timestamp_ms: token.issue_timestamp,
            expiry_timestamp_ms: token.expiration_timestamp,
            max_timestamp_ms: token.max_timestamp,
            token_id: token.token_id,
            hmac,
            ..response
        },
        Err(error) => CreateDelegationTokenResponse { error_code: error.code(), ..response },
    })
}

/// The token and its HMAC.
async fn create(ctx: &RequestContext, new: NewToken) -> Result<(DelegationTokenRecord, Bytes), ErrorCode> {
    let config = token_requests::config(ctx)?;
    let for_controller = config.clone();
    let created = change_metadata(&ctx.shard, move |image, at| {
        let id = loop {
            if let Some(id) = Uuid::from_random((at.random)()) {
                break id;
            }
        };
        delegation_tokens::create(image, &for_controller, &new, id, at.now.wall)
    });
    let token = created.await??;
    let hmac = Bytes::from_owner(config.hmac(&token.token_id));
    Ok((token, hmac))
}

fn response_for(ctx: &RequestContext, owner: &Principal, requester: &Principal) -> CreateDelegationTokenResponse {
    let since_v3 = |text: &str| if ctx.api_version >= REQUESTER_FROM { text.into() } else { Default::default() };
    CreateDelegationTokenResponse {
        principal_type: owner.principal_type().into(),
        principal_name: owner.name().into(),
        token_requester_principal_type: since_v3(requester.principal_type()),
        token_requester_principal_name: since_v3(requester.name()),
        ..Default::default()
    }
}

/// Kafka's broker refuses with times of -1, its controller with times of 0.
fn refused(response: CreateDelegationTokenResponse, error: ErrorCode) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        error_code: error.code(),
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..response
    }
}
