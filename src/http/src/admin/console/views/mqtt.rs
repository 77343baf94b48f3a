//! The MQTT clients of this broker.

use super::{Caller, Error, ROWS_MAX, Result};
use corelog_mqtt::{ClientInfo, Mqtt};
use corelog_protocol::ApiKey;
use corelog_security::acl::Operation;
use serde_json::{Value, json};

/// Those whose id, principal or subscriptions contain `filter`.
pub(super) async fn list(caller: &Caller<'_>, filter: String) -> Result<Value> {
    caller.require_cluster(ApiKey::DescribeCluster, Operation::Describe)?;
    let off = || Error::not_found("MQTT is off on this broker. corelog.mqtt.listener turns it on.");
    let mqtt = Mqtt::of(caller.node).ok_or_else(off)?;
    let (metrics, page) = (mqtt.metrics().await, mqtt.clients(&filter, ROWS_MAX).await);
    let render = move || {
        let warning = format!("Showing {ROWS_MAX} of {}. Use the filter to find the others.", page.total);
        json!({
            "warnings": (page.total > ROWS_MAX).then_some(warning).as_slice(),
            "connections": metrics.counts.connections,
            "subscriptions": metrics.counts.subscriptions,
            "sessions": metrics.sessions,
            "retained": metrics.retained,
            "clients": Value::from_iter(page.clients.into_iter().map(row)),
        })
    };
    Ok(caller.compute(render).await)
}

fn row(client: ClientInfo) -> Value {
    json!({
        "id": client.client_id,
        "principal": client.principal,
        "address": format!("{}://{}", client.scheme, client.address),
        "version": client.version,
        "connected": client.connected_at.0,
        "expiry_seconds": client.session_expiry_seconds,
        "queued": client.queued,
        "in_flight": client.in_flight,
        "behind": client.is_behind,
        "subscription_count": client.subscription_count,
        "subscriptions": Value::from_iter(client.subscriptions.into_iter().map(|it| json!([it.filter, it.qos]))),
    })
}
