//! SaslHandshake (key 17, v0-1): chooses the mechanism of an authentication or a re-authentication (KIP-43, KIP-368).

use super::login::Login;
use crate::api::RequestContext;
use crate::api::reply::Close;
use corelog_base::ErrorCode;
use corelog_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use corelog_security::sasl::Failure;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: SaslHandshakeRequest) -> Result<SaslHandshakeResponse, Close> {
    let refused = |error: ErrorCode| Ok(SaslHandshakeResponse { error_code: error.code(), ..Default::default() });
    let Some(login) = Login::of(&ctx.shard, &ctx.connection) else { return refused(ErrorCode::IllegalSaslState) };
    let outcome = login.session.borrow_mut().handshake(&request.mechanism, ctx.api_version, ctx.now.mono);
    let error_code = match outcome {
        Ok(()) => 0,
        Err(error @ ErrorCode::UnsupportedSaslMechanism) => {
            login.fail(&Failure::with_message(format!("Unsupported SASL mechanism {}", request.mechanism))).await;
            error.code()
        }
        Err(error) => return refused(error),
    };
    let mechanisms = login.session.borrow().listener.mechanisms().map(Into::into).collect();
    Ok(SaslHandshakeResponse { error_code, mechanisms })
}
