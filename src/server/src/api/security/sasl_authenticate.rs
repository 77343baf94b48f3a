//! SaslAuthenticate (key 36, v0-2): one message of the mechanism (KIP-152).

use super::login::Login;
use crate::api::RequestContext;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: SaslAuthenticateRequest) -> Result<SaslAuthenticateResponse, Close> {
    let refused = |error: ErrorCode, message: &str| {
        Ok(SaslAuthenticateResponse {
            error_code: error.code(),
            error_message: Some(message.into()),
            ..Default::default()
        })
    };
    let login = Login::of(&ctx.shard, &ctx.connection).filter(|login| !login.session.borrow().is_authenticated());
    let Some(login) = login else {
        return refused(
            ErrorCode::IllegalSaslState,
            "SaslAuthenticate request received after successful authentication",
        );
    };
    match login.take_message(request.auth_bytes.to_vec().into()).await {
        Ok(answer) => Ok(SaslAuthenticateResponse {
            auth_bytes: answer.message.unwrap_or_default().into(),
            session_lifetime_ms: answer.session_lifetime_ms,
            ..Default::default()
        }),
        Err(failed) => refused(ErrorCode::SaslAuthenticationFailed, &failed.message),
    }
}
