//! BrokerRegistration (key 62, v0-4): a broker joins the cluster (KIP-631).

use crate::api::{Close, RequestContext};
use corelog_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

/// Answers one request.
pub async fn handle(
    ctx: &RequestContext,
    request: BrokerRegistrationRequest,
) -> Result<BrokerRegistrationResponse, Close> {
    let (id, quorum) = (request.broker_id, ctx.quorum_view().unwrap_or_default());
    let registered = ctx
        .shard
        .control
        .decide(move |controller, image, at| controller.register_broker(image, &request, &quorum, at.now));
    Ok(match registered.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(broker_epoch) => BrokerRegistrationResponse { broker_epoch, ..Default::default() },
        Err(refusal) => {
            // The response has no field for the reason.
            if let Some(reason) = &refusal.message {
                tracing::warn!(peer = %ctx.connection.peer, "refused the registration of broker {id}: {reason}");
            }
            BrokerRegistrationResponse { error_code: refusal.code.code(), ..Default::default() }
        }
    })
}
