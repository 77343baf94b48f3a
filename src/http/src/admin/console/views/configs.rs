//! The configuration of a topic, a broker or a group. DescribeConfigs withholds the sensitive values.

use super::changes::outcome;
use super::form::Form;
use super::{Caller, Error, Result, own_topics};
use corelog_base::BrokerId;
use corelog_config::table::{Table, Treatment};
use corelog_protocol::ApiKey;
use corelog_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use corelog_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use corelog_security::acl::Operation;
use serde_json::{Value, json};

const SET: i8 = 0;
const DELETE: i8 = 1;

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
        caller.require_cluster(ApiKey::DescribeConfigs, Operation::DescribeConfigs)?;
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

pub(super) async fn alter(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let (name, key): (String, String) = (form.get("name")?, form.get("key")?);
    let (kind, value) = (form.get("type")?, form.text("value"));
    if kind == Resource::Topic {
        own_topics::check_config(&name, &key, value)?;
    }
    set(caller, kind, &name, &[(&key, value)]).await
}

/// Without a value, a key goes back to its default.
pub(super) async fn set(caller: &Caller<'_>, kind: Resource, name: &str, keys: &[(&str, Option<&str>)]) -> Result<()> {
    let configs = keys.iter().map(|&(key, value)| AlterableConfig {
        name: key.into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.map(Into::into),
    });
    let resource =
        AlterConfigsResource { resource_type: kind as i8, resource_name: name.into(), configs: configs.collect() };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    // A broker validates the changes to its own keys.
    let mut response = match name.parse().ok().and_then(|id| caller.image.broker(BrokerId(id))) {
        Some(broker) if kind == Resource::Broker && broker.id != caller.node_id() => {
            caller.change(broker.id, &request).await?
        }
        _ => caller.send(&request).await?,
    };
    outcome("change the configuration", response.responses.pop().map(|it| (it.error_code, it.error_message)))
}
