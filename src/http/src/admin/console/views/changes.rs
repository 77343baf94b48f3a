//! The changes that `corelog.console.allow.changes` allows. Each is one Kafka request of the user to this broker.

use super::configs::Resource;
use super::{Caller, Error, Result};
use corelog_protocol::Str;
use corelog_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use corelog_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use corelog_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use corelog_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::str::FromStr;

const TIMEOUT_MS: i32 = 30_000;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The fields of a form.
struct Form(BTreeMap<String, String>);

impl Form {
    fn get<T: FromStr>(&self, field: &str) -> Result<T> {
        let value = self.0.get(field).and_then(|value| value.parse().ok());
        value.ok_or_else(|| Error::invalid(format!("The field \"{field}\" is missing or not valid.")))
    }

    /// For an empty field -1, which stands for the broker's default.
    fn count<T: FromStr + From<i8>>(&self, field: &str) -> Result<T> {
        if self.0.get(field).is_none_or(String::is_empty) { Ok(T::from(-1)) } else { self.get(field) }
    }
}

pub(super) async fn apply(caller: &Caller<'_>, endpoint: &str, body: &[u8]) -> Result<Value> {
    if !caller.console.config.allows_changes {
        return Err(Error::forbidden(
            "The console is read-only. Set corelog.console.allow.changes=true to allow changes.",
        ));
    }
    let form =
        Form(serde_json::from_slice(body).map_err(|_| Error::invalid("The body must be a JSON object of strings."))?);
    let name = Str::from(form.get::<String>("name")?);
    let (action, result) = match endpoint {
        "create-topic" => {
            let (num_partitions, replication_factor) = (form.count("partitions")?, form.count("replicas")?);
            let topics = vec![CreatableTopic { name, num_partitions, replication_factor, ..Default::default() }];
            let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
            ("create the topic", caller.send(&request).await?.topics.pop().map(|it| (it.error_code, it.error_message)))
        }
        "delete-topic" => {
            let topics = vec![DeleteTopicState { name: Some(name), ..Default::default() }];
            let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
            (
                "delete the topic",
                caller.send(&request).await?.responses.pop().map(|it| (it.error_code, it.error_message)),
            )
        }
        "add-partitions" => {
            let topics = vec![CreatePartitionsTopic { name, count: form.get("partitions")?, assignments: None }];
            let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
            ("add partitions", caller.send(&request).await?.results.pop().map(|it| (it.error_code, it.error_message)))
        }
        "alter-config" => {
            let result = caller.send(&alter_config(name, &form)?).await?.responses.pop();
            ("change the configuration", result.map(|it| (it.error_code, it.error_message)))
        }
        _ => return Err(Error::not_found("No such endpoint.")),
    };
    let (code, message) = result.ok_or(Error::unavailable("The controller's response was empty."))?;
    Error::check(action, code, message.as_deref()).map(|()| json!({}))
}

/// Without a value, the key goes back to its default.
fn alter_config(resource_name: Str, form: &Form) -> Result<IncrementalAlterConfigsRequest> {
    let value = form.0.get("value").map(Str::from);
    let config_operation = if value.is_some() { SET } else { DELETE };
    let configs = vec![AlterableConfig { name: form.get::<String>("key")?.into(), config_operation, value }];
    let resource = AlterConfigsResource { resource_type: form.get::<Resource>("type")? as i8, resource_name, configs };
    Ok(IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })
}
