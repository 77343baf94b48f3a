//! The configuration of a topic, a broker or a group. DescribeConfigs withholds the sensitive values.

use super::{Caller, Error, Result};
use corelog_base::BrokerId;
use corelog_config::table::{Table, Treatment};
use corelog_protocol::ApiKey;
use corelog_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use corelog_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use serde_json::{Value, json};

/// With the numbers of Kafka's `ConfigResource.Type`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    Topic = 2,
    Broker = 4,
    Group = 32,
}

impl std::str::FromStr for Resource {
    type Err = ();

    fn from_str(text: &str) -> std::result::Result<Self, ()> {
        match text {
            "topic" => Ok(Self::Topic),
            "broker" => Ok(Self::Broker),
            "group" => Ok(Self::Group),
            _ => Err(()),
        }
    }
}

pub(super) async fn describe(caller: &Caller<'_>, kind: Resource, name: &str) -> Result<Value> {
    let resource =
        DescribeConfigsResource { resource_type: kind as i8, resource_name: name.into(), configuration_keys: None };
    let request =
        DescribeConfigsRequest { resources: vec![resource], include_synonyms: false, include_documentation: true };
    let mut is_corelog_broker = false;
    let response = if kind == Resource::Broker {
        caller.require(ApiKey::DescribeConfigs, Operation::DescribeConfigs, ResourceType::Cluster, CLUSTER_NAME)?;
        let broker = name.parse().ok().and_then(|id| caller.image.broker(BrokerId(id)));
        let broker = broker.ok_or_else(|| Error::not_found(format!("Broker {name} is not registered.")))?;
        // Apache Kafka's brokers do not register that feature.
        is_corelog_broker = broker.id == caller.node_id() || broker.reports_log_ends();
        caller.read(broker.id, &request).await?
    } else {
        caller.send(&request).await?
    };
    let result = response.results.into_iter().next().unwrap_or_default();
    Error::check("read the configuration", result.error_code, result.error_message.as_deref())?;
    let configs = result.configs.into_iter().map(move |config| {
        let key = Table::broker().get(&config.name).filter(|_| is_corelog_broker);
        json!({
            "name": *config.name,
            "value": config.value.as_deref(),
            "source": config.config_source,
            "sensitive": config.is_sensitive,
            "read_only": config.read_only,
            "no_effect": key.is_some_and(|key| key.treatment == Treatment::Later),
            "documentation": config.documentation.as_deref(),
        })
    });
    Ok(caller.console.compute(move || json!({ "configs": Value::from_iter(configs) })).await)
}
