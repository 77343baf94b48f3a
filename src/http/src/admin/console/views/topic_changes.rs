//! Creating, extending and deleting topics, and deleting their records.

use super::changes::outcome;
use super::form::Form;
use super::{Caller, Error, Result, own_topics};
use crate::admin::console::caller::CHANGE_TIMEOUT_MS;
use crate::admin::console::partitions::leader_of;
use corelog_base::local::join_all;
use corelog_base::{BrokerId, ErrorCode};
use corelog_config::topic_rules::ProtectedTopics;
use corelog_metadata::ResourceType;
use corelog_metadata::image::TopicImage;
use corelog_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use corelog_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use corelog_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use corelog_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use corelog_protocol::{ApiKey, Str};
use corelog_security::acl::Operation;
use std::collections::BTreeMap;
use std::sync::Arc;

const BROKER_DEFAULT: i8 = -1;
const HIGH_WATERMARK: i64 = -1;

pub(super) async fn create(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let topic = CreatableTopic {
        name: application_name(form, "create")?,
        configs: settings(form.text("configs").unwrap_or_default())?,
        num_partitions: form.optional("partitions")?.unwrap_or(BROKER_DEFAULT.into()),
        replication_factor: form.optional("replicas")?.unwrap_or(BROKER_DEFAULT.into()),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: CHANGE_TIMEOUT_MS, validate_only: false };
    outcome("create the topic", caller.send(&request).await?.topics.pop().map(|it| (it.error_code, it.error_message)))
}

/// One `key=value` a line. The controller validates them.
fn settings(text: &str) -> Result<Vec<CreatableTopicConfig>> {
    let mut settings = BTreeMap::new();
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        let invalid = || Error::invalid(format!("Write the setting \"{line}\" as key=value."));
        let (key, value) = line.split_once('=').ok_or_else(invalid)?;
        if settings.insert(key.trim(), value.trim()).is_some() {
            return Err(Error::invalid(format!("{} is set twice.", key.trim())));
        }
    }
    Ok(settings
        .into_iter()
        .map(|(key, value)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) })
        .collect())
}

fn application_name(form: &Form, action: &str) -> Result<Str> {
    let name: String = form.get("name")?;
    own_topics::refuse(action, &name).map(|()| name.into())
}

pub(super) async fn delete(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let topics = vec![DeleteTopicState { name: Some(application_name(form, "delete")?), ..Default::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS, ..Default::default() };
    outcome(
        "delete the topic",
        caller.send(&request).await?.responses.pop().map(|it| (it.error_code, it.error_message)),
    )
}

pub(super) async fn add_partitions(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let name = application_name(form, "add partitions to")?;
    let topics = vec![CreatePartitionsTopic { name, count: form.get("partitions")?, assignments: None }];
    let request = CreatePartitionsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS, validate_only: false };
    outcome("add partitions", caller.send(&request).await?.results.pop().map(|it| (it.error_code, it.error_message)))
}

/// The topic whose records the form wants to change. Another broker would let this one change the cluster's own topics.
pub(super) fn application_topic(
    caller: &Caller<'_>,
    api_key: ApiKey,
    operation: Operation,
    form: &Form,
) -> Result<Arc<TopicImage>> {
    let name = &form.get::<String>("name")?;
    let topic = caller.topic(api_key, operation, name)?;
    own_topics::refuse("change the records of", name)?;
    Ok(topic)
}

/// Those before an offset of one partition, or all of one partition, or all of the topic.
pub(super) async fn delete_records(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let topic = &application_topic(caller, ApiKey::DeleteRecords, Operation::Delete, form)?;
    let (partitions, offset) = match (form.optional("partition")?, form.optional("before")?) {
        (_, Some(..0)) => return Err(Error::invalid("The offset must not be negative.")),
        (None, Some(_)) => return Err(Error::invalid("An offset belongs to one partition. Name the partition too.")),
        (None, None) => (topic.partitions.keys().copied().collect(), HIGH_WATERMARK),
        (Some(partition), before) => (vec![partition], before.unwrap_or(HIGH_WATERMARK)),
    };
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for partition_index in partitions {
        let partition = DeleteRecordsPartition { partition_index, offset };
        by_leader.entry(leader_of(topic, partition_index)?.broker).or_default().push(partition);
    }
    let deletions =
        by_leader.into_iter().map(|(leader, partitions)| Box::pin(delete_at(caller, leader, topic, partitions)));
    join_all(deletions.collect()).await.into_iter().collect()
}

async fn delete_at(
    caller: &Caller<'_>,
    leader: BrokerId,
    topic: &TopicImage,
    partitions: Vec<DeleteRecordsPartition>,
) -> Result<()> {
    let topics = vec![DeleteRecordsTopic { name: (*topic.name).into(), partitions }];
    let response = caller.change(leader, &DeleteRecordsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS }).await?;
    let Some(failed) = response.topics.iter().flat_map(|it| &it.partitions).find(|it| it.error_code != 0) else {
        return Ok(());
    };
    let is_protected = || ProtectedTopics::of(&caller.image.config(ResourceType::Broker, "")).contains(&topic.name);
    let detail = match ErrorCode::from_wire(failed.error_code) {
        ErrorCode::PolicyViolation if is_protected() => Some("corelog.protected.topics protects it."),
        ErrorCode::PolicyViolation => Some("its cleanup.policy does not include delete."),
        ErrorCode::OffsetOutOfRange => Some("the offset lies after its end."),
        _ => None,
    };
    Error::check(&format!("delete records of {}-{}", topic.name, failed.partition_index), failed.error_code, detail)
}
