//! Envelope (key 58, v0) between brokers: a change of the schema registry, for the leader of `_schemas`.
//!
//! The Envelope names the user, so a client must not be able to send one. It is taken only on the inter-broker listener,
//! with CLUSTER_ACTION, and with the incarnation id of a registered broker, which no response to a client contains.

use crate::api::{Close, RequestContext};
use crate::shard::{Identity, registry};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use bytes::{Buf, Bytes};
use corelog_base::{BrokerId, ErrorCode};
use corelog_cluster::peer::envelope;
use corelog_protocol::ApiKey;
use corelog_protocol::messages::{EnvelopeRequest, EnvelopeResponse};

/// In the place of a request's API key and version: no API, and version 0 of this format.
const MARKER: [u8; 4] = [0xff, 0xff, 0, 0];

/// The data of an Envelope: the marker, the sender's id and incarnation id, and the registry's request.
pub fn request_data(sender: &Identity, request: &[u8]) -> Bytes {
    [&MARKER[..], &sender.node_id.0.to_be_bytes(), &sender.incarnation_id.0, request].concat().into()
}

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: EnvelopeRequest) -> Result<EnvelopeResponse, Close> {
    let mut data = request.request_data.clone();
    let is_inter_broker = *ctx.connection.listener == *ctx.shard.shared.config.listeners.inter_broker;
    if !is_inter_broker || !data.starts_with(&MARKER) || data.len() < MARKER.len() + 4 + 16 {
        return Err(Close::UnknownApi(ApiKey::Envelope as i16));
    }
    data.advance(MARKER.len());
    let (sender, incarnation_id) = (BrokerId(data.get_i32()), data.split_to(16));
    let registered = ctx.shard.with_image(|image| image.broker(sender).map(|broker| broker.incarnation_id));
    let served = async {
        if registered.is_none_or(|id| verify_slices_are_equal(&id.0, &incarnation_id).is_err()) {
            return Err(ErrorCode::BrokerIdNotRegistered);
        }
        let origin = envelope::origin(&request)?;
        let response = registry::call(&ctx.shard, |registry| registry.serve_forwarded(origin, data)).await;
        response.ok_or(ErrorCode::BrokerNotAvailable)
    };
    Ok(match served.await {
        Ok(response) => EnvelopeResponse { response_data: Some(response), error_code: 0 },
        Err(error) => EnvelopeResponse { response_data: None, error_code: error.code() },
    })
}
