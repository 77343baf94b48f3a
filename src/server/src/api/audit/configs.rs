//! Changes to configurations, quotas, features and the cluster's nodes.

use super::changes::{Changes, Codes};
use corelog_config::table::Table;
use corelog_protocol::messages::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const BROKER: &str = "BROKER";
/// The most quotas that one entity can have.
const QUOTA_KEYS: usize = corelog_security::quota::QuotaType::OF_CLIENTS.len();

/// The value if its key is known not to be a secret. An unknown key may be a misspelt password.
pub fn public_value<'a>(key: &str, value: Option<&'a str>) -> Option<&'a str> {
    let plain = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')).map_or(key, |(_, key)| key);
    let known = Table::topic().get(key).or_else(|| Table::broker().get(plain));
    value.map(|value| if known.is_some_and(|key| !key.sensitive()) { value } else { "[hidden]" })
}

/// `changes` are operation, key and value.
fn add<'a>(
    out: &mut Changes,
    (resource_type, name): (i8, &str),
    error_code: i16,
    changes: impl Iterator<Item = (&'a str, &'a str, Option<&'a str>)>,
) {
    let resource_type = match resource_type {
        2 => "TOPIC",
        4 => BROKER,
        8 => "BROKER_LOGGER",
        16 => "CLIENT_METRICS",
        32 => "GROUP",
        _ => "UNKNOWN",
    };
    // Only brokers accept secrets and unknown keys.
    let is_public = error_code == 0 && resource_type != BROKER;
    let configs = changes.map(|(operation, key, value)| {
        let value = if is_public { value } else { public_value(key, value) };
        json!({ "operation": operation, "key": key, "value": value })
    });
    out.add(resource_type, name, error_code, json!({ "configs": configs.collect::<Value>() }));
}

pub fn replace(out: &mut Changes, request: &AlterConfigsRequest, response: &AlterConfigsResponse) {
    let codes =
        Codes::new(0, response.responses.iter().map(|it| ((it.resource_type, &*it.resource_name), it.error_code)));
    for it in request.resources.iter().filter(|_| !request.validate_only) {
        let resource = (it.resource_type, &*it.resource_name);
        add(out, resource, codes.of(resource), it.configs.iter().map(|it| ("SET", &*it.name, it.value.as_deref())));
    }
}

pub fn alter(out: &mut Changes, request: &IncrementalAlterConfigsRequest, response: &IncrementalAlterConfigsResponse) {
    let codes =
        Codes::new(0, response.responses.iter().map(|it| ((it.resource_type, &*it.resource_name), it.error_code)));
    let operation = |code: i8| ["SET", "DELETE", "APPEND", "SUBTRACT"].get(code as usize).copied().unwrap_or("UNKNOWN");
    for it in request.resources.iter().filter(|_| !request.validate_only) {
        let resource = (it.resource_type, &*it.resource_name);
        let changes = it.configs.iter().map(|it| (operation(it.config_operation), &*it.name, it.value.as_deref()));
        add(out, resource, codes.of(resource), changes);
    }
}

/// `client-id=<default>,user=alice`.
fn entity<'a>(components: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let sorted: BTreeMap<_, _> = components.collect();
    let named = sorted.iter().map(|(entity_type, name)| format!("{entity_type}={}", name.unwrap_or("<default>")));
    named.collect::<Vec<_>>().join(",")
}

pub fn alter_quotas(out: &mut Changes, request: &AlterClientQuotasRequest, response: &AlterClientQuotasResponse) {
    let results = response.entries.iter().map(|entry| {
        (entity(entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref()))), entry.error_code)
    });
    let codes = Codes::new(0, results);
    let image = out.image.clone();
    for entry in request.entries.iter().filter(|_| !request.validate_only) {
        let components = entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref()));
        let name = entity(components.clone());
        let quotas = entry.ops.iter().map(|op| (&*op.key, (!op.remove).then_some(op.value)));
        let mut details = json!({ "quotas": quotas.clone().collect::<Value>() });
        let error_code = codes.of(name.clone());
        if error_code != 0 {
            // As in Kafka, an entity that is named twice gets an error although its first entry is applied.
            let entity = components.map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned))).collect();
            details["in_force"] =
                quotas.take(QUOTA_KEYS).map(|(key, _)| (key, image.client_quota(&entity, key))).collect();
        }
        out.add("CLIENT_QUOTA", &name, error_code, details);
    }
}

/// All features of a request change, or none.
pub fn update_features(out: &mut Changes, request: &UpdateFeaturesRequest, response: &UpdateFeaturesResponse) {
    for update in request.feature_updates.iter().filter(|_| !request.validate_only) {
        out.add("FEATURE", &update.feature, response.error_code, json!({ "level": update.max_version_level }));
    }
}

pub fn unregister_broker(out: &mut Changes, request: &UnregisterBrokerRequest, response: &UnregisterBrokerResponse) {
    out.add(BROKER, &request.broker_id.to_string(), response.error_code, json!({}));
}

pub fn unregister_controller(
    out: &mut Changes,
    request: &UnregisterControllerRequest,
    response: &UnregisterControllerResponse,
) {
    out.add("CONTROLLER", &request.controller_id.to_string(), response.error_code, json!({}));
}

pub fn add_voter(out: &mut Changes, request: &AddRaftVoterRequest, response: &AddRaftVoterResponse) {
    out.add("VOTER", &request.voter_id.to_string(), response.error_code, json!({}));
}

pub fn remove_voter(out: &mut Changes, request: &RemoveRaftVoterRequest, response: &RemoveRaftVoterResponse) {
    out.add("VOTER", &request.voter_id.to_string(), response.error_code, json!({}));
}
