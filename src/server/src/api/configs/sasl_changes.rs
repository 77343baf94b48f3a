//! Changes of `sasl.*` keys. As in Kafka they leave running listeners alone. The next start reads them, so they are
//! loaded once before they are stored: nobody could take back a change that prevents that start.

use super::tls_changes::settings_after;
use crate::shard::Shard;
use corelog_base::ErrorCode;
use corelog_cluster::controller::{Alteration, Refusal};
use corelog_metadata::ResourceType;
use corelog_ring::runtime;
use corelog_security::jaas::JavaOptions;
use corelog_security::outbound::Outbound;
use corelog_security::sasl::SaslConfig;

/// Whether `alteration` names a key of SASL.
pub fn concerns_sasl(alteration: &Alteration) -> bool {
    is_of_one_broker(alteration) && alteration.changes.iter().any(|change| is_sasl_key(&change.key))
}

fn is_of_one_broker(alteration: &Alteration) -> bool {
    ResourceType::of(alteration.resource_type) == Some(ResourceType::Broker) && !alteration.resource_name.is_empty()
}

fn is_sasl_key(key: &str) -> bool {
    let without_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let key = without_listener.map_or(key, |(_, key)| key);
    key.contains("sasl.") || key.ends_with("connections.max.reauth.ms")
}

/// Refuses `alteration` where the broker could not start with it.
pub async fn check(shard: &Shard, alteration: &Alteration) -> Result<(), Refusal> {
    let before = shard.live();
    let drops_keys = alteration.replaces_all && before.set_for(false).keys().any(|key| is_sasl_key(key));
    let is_concerned = concerns_sasl(alteration) || (drops_keys && is_of_one_broker(alteration));
    let Some(after) = is_concerned.then(|| settings_after(shard, alteration)).flatten() else { return Ok(()) };
    let refusal = |reason| Refusal { code: ErrorCode::InvalidRequest, message: Some(reason) };
    // No request may make the broker fetch a URL of the client's choice.
    let mut changed = after.set_for(false).iter().filter(|(key, value)| before.set_for(false).get(*key) != Some(value));
    let is_fetched = |key: &str| {
        key.ends_with("sasl.oauthbearer.jwks.endpoint.url")
            || (shard.is_member() && key.ends_with("sasl.oauthbearer.token.endpoint.url"))
    };
    if let Some((key, _)) = changed.find(|(key, _)| is_fetched(key)) {
        return Err(refusal(format!("Cannot update these configs dynamically: [{key}]")));
    }
    let config = shard.shared.config.clone();
    let load = move || {
        SaslConfig::load(&config.listeners, &after, &JavaOptions::from_environment())
            .map_err(|error| error.to_string())?;
        Outbound::load(&config, &after).map(drop).map_err(|error| error.to_string())
    };
    runtime::blocking(load).await.map_err(refusal)
}
