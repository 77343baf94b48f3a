//! Guards the topics of the schema registry, MQTT and tiered storage while their service needs them. The broker checks before it
//! forwards a request, so this also holds under Kafka's controllers.

use crate::shard::Shard;
use corelog_base::local::join_all;
use corelog_base::topic::Service;
use corelog_base::{BrokerId, ErrorCode};
use corelog_cluster::controller::{Alteration, Refusal};
use corelog_config::{TopicConfig, topic};
use corelog_log_dirs::tiered;
use corelog_metadata::ResourceType;
use corelog_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use std::collections::BTreeSet;
use std::time::Duration;

const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The services in use, of those whose topics one request names.
pub(super) struct ServiceTopics(BTreeSet<Service>);

impl ServiceTopics {
    pub(super) async fn among<'a>(shard: &Shard, names: impl Iterator<Item = &'a str>) -> Self {
        let (image, mut in_use) = (shard.image(), BTreeSet::new());
        let named = names.filter_map(|name| Service::of_topic(name).filter(|_| image.topic_by_name(name).is_some()));
        for service in BTreeSet::from_iter(named) {
            let is_in_use = match listener_key(service) {
                Some(key) => is_set_on_any_broker(shard, key).await,
                None => tiered::topics(&image).next().is_some(),
            };
            in_use.extend(is_in_use.then_some(service));
        }
        Self(in_use)
    }

    /// `rule` completes "The topic NAME ...".
    pub(super) fn check(&self, name: &str, rule: &str) -> Result<(), Refusal> {
        let Some(service) = Service::of_topic(name).filter(|service| self.0.contains(service)) else { return Ok(()) };
        let content = match service {
            Service::SchemaRegistry => "the schema registry's schemas",
            Service::Mqtt => "MQTT sessions or retained messages",
            Service::TieredStorage => "the list of all segments in tiered storage",
        };
        let remedy = listener_key(service).map_or_else(
            || "delete the tiered topics, or set remote.storage.enable=false on them".to_owned(),
            |key| format!("restart all brokers without {key}"),
        );
        let message = format!("The topic {name} {rule}: it holds {content}. To do this on purpose, first {remedy}.");
        Err(Refusal { code: ErrorCode::PolicyViolation, message: Some(message) })
    }

    /// Refuses a change that would let retention or compaction remove a service's state.
    pub(super) fn check_config(&self, shard: &Shard, alteration: &Alteration) -> Result<(), Refusal> {
        let (image, name) = (shard.image(), &*alteration.resource_name);
        let Some(service) = Service::of_topic(name) else { return Ok(()) };
        let Some(overrides) = alteration.topic_overrides(&image) else { return Ok(()) };
        let (old, new) = (shard.topic_config(&image, name), topic::resolve(&overrides, &shard.live().topic_defaults));
        let ((old_ms, old_bytes), (new_ms, new_bytes)) = (retention(&old), retention(&new));
        let (loses_state, rule) = if service == Service::TieredStorage {
            let is_too_short =
                || tiered::topics(&image).any(|it| retention(&shard.topic_config(&image, &it.name)).0 >= new_ms);
            let starts_compaction = new.cleanup_compact && !old.cleanup_compact;
            (
                starts_compaction || (new_ms < old_ms && is_too_short()),
                "must keep its records longer than any tiered topic",
            )
        } else {
            ((new.cleanup_delete && !old.cleanup_delete) || new_ms < old_ms, "must keep cleanup.policy=compact")
        };
        let checked = if loses_state || new_bytes < old_bytes { self.check(name, rule) } else { Ok(()) };
        checked.map_err(|refusal| Refusal { code: ErrorCode::InvalidConfig, ..refusal })
    }
}

/// In milliseconds and bytes; the maximum where there is no limit.
fn retention(config: &TopicConfig) -> (u64, u64) {
    let limit = |value: i64| u64::try_from(value).ok().filter(|_| config.cleanup_delete).unwrap_or(u64::MAX);
    (limit(config.retention_ms), limit(config.retention_bytes))
}

fn listener_key(service: Service) -> Option<&'static str> {
    match service {
        Service::SchemaRegistry => Some("corelog.registry.listener"),
        Service::Mqtt => Some("corelog.mqtt.listener"),
        Service::TieredStorage => None,
    }
}

/// The metadata does not tell, and a listener may be on only some brokers.
async fn is_set_on_any_broker(shard: &Shard, key: &'static str) -> bool {
    let settings = &shard.shared.config.settings;
    if settings.text(key).is_some() || !settings.list(key).is_empty() {
        return true;
    }
    let image = shard.image();
    let others = image.live_brokers().filter(|broker| shard.is_member() && broker.id != shard.shared.identity.node_id);
    join_all(others.map(|broker| Box::pin(may_be_set_on(shard, broker.id, key))).collect()).await.contains(&true)
}

async fn may_be_set_on(shard: &Shard, broker: BrokerId, key: &'static str) -> bool {
    let resource = DescribeConfigsResource {
        resource_type: ResourceType::Broker.id(),
        resource_name: broker.to_string().into(),
        configuration_keys: Some(vec![key.into()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let Ok(response) = shard.cluster.send_to_broker(shard, broker, &request, DESCRIBE_TIMEOUT).await else {
        return true;
    };
    let mut configs = response.results.iter().flat_map(|result| &result.configs);
    configs.any(|config| config.value.as_ref().is_some_and(|value| !value.is_empty()))
}
