//! Envelope (key 58, v0): a client's request that a broker forwards, served as that client (KIP-590).

use crate::api::context::Forwarded;
use crate::api::{Close, ConnectionInfo, Reply, RequestContext, Response, dispatch, table};
use bytes::{Bytes, BytesMut};
use corelog_base::ErrorCode;
use corelog_cluster::peer::envelope;
use corelog_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use std::rc::Rc;

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: EnvelopeRequest) -> Result<EnvelopeResponse, Close> {
    Ok(match serve(ctx, request).await {
        Ok(response) => EnvelopeResponse { response_data: Some(response), error_code: 0 },
        Err(error) => EnvelopeResponse { response_data: None, error_code: error.code() },
    })
}

async fn serve(ctx: &RequestContext, request: EnvelopeRequest) -> Result<Bytes, ErrorCode> {
    let origin = envelope::origin(&request)?;
    let (key, _) = dispatch::peek(&request.request_data).map_err(error_code)?;
    if !table::find(key).is_some_and(|api| api.forwardable) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !ctx.shard.control.is_active() {
        return Err(ErrorCode::NotController);
    }
    let (broker, peer) = (&ctx.connection, (origin.address, 0).into());
    let client = Rc::new(ConnectionInfo {
        forwarded: Some(Forwarded { by_delegation_token: origin.by_delegation_token, ..Forwarded::default() }),
        ..ConnectionInfo::new(broker.listener.clone(), peer, broker.security_protocol, origin.principal)
    });
    let started = dispatch::start(&ctx.shard, &client, request.request_data).map_err(error_code)?;
    let body = match started.reply.await {
        Reply::Send(Response::Memory(body)) => body,
        Reply::Close(why) => return Err(error_code(why)),
        Reply::Send(Response::Parts(_)) | Reply::Silent => return Err(ErrorCode::UnknownServerError),
    };
    // The broker retries with the next active controller, and the client notices nothing.
    if client.forwarded.as_ref().is_some_and(|forwarded| forwarded.not_controller.get()) {
        return Err(ErrorCode::NotController);
    }
    let mut response = BytesMut::with_capacity(started.response_header.len() + body.len());
    started.response_header.put(&mut response);
    response.extend_from_slice(&body);
    Ok(response.freeze())
}

fn error_code(why: Close) -> ErrorCode {
    match why {
        Close::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
        Close::OverLimit(over) => over.error_code(false),
        Close::Stopping => ErrorCode::NotController,
        Close::Unencodable(_) => ErrorCode::UnknownServerError,
        _ => ErrorCode::InvalidRequest,
    }
}
