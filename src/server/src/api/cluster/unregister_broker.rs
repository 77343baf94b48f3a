//! UnregisterBroker (key 64, v0): a broker that is gone for good is forgotten (KIP-631).

use crate::api::RequestContext;
use crate::api::reply::Close;
use crate::shard::change_metadata;
use corelog_base::BrokerId;
use corelog_cluster::controller::unregister_broker;
use corelog_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

/// Answers one request.
pub async fn handle(ctx: &RequestContext, request: UnregisterBrokerRequest) -> Result<UnregisterBrokerResponse, Close> {
    let own = ctx.local_node();
    let forgotten =
        change_metadata(&ctx.shard, move |image, _| unregister_broker(image, BrokerId(request.broker_id), own));
    let Err(refusal) = forgotten.await.unwrap_or_else(|error| Err(error.into())) else {
        return Ok(UnregisterBrokerResponse { error_message: Some("".into()), ..Default::default() });
    };
    Ok(UnregisterBrokerResponse {
        error_code: refusal.code.code(),
        error_message: refusal.message.map(Into::into),
        ..Default::default()
    })
}
