//! Starting, watching and cancelling reassignments, and their throttles.

use super::changes::outcome;
use super::configs::{self, Resource};
use super::disks::log_dirs;
use super::form::Form;
use super::{Caller, Error, Result};
use crate::admin::console::caller::CHANGE_TIMEOUT_MS;
use corelog_base::BrokerId;
use corelog_base::local::join_all;
use corelog_metadata::image::{PartitionRegistration, TopicImage};
use corelog_metadata::{MetadataImage, ResourceType};
use corelog_protocol::ApiKey;
use corelog_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use corelog_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use corelog_security::acl::Operation;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const LISTED_MAX: usize = 1000;
const REPLICA_KEYS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATE_KEYS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// The wanted replicas, by partition.
type Plan = BTreeMap<i32, Vec<i32>>;
/// A partition that is being reassigned.
type Move = (Arc<str>, i32, Arc<PartitionRegistration>);
/// Of logs, by broker, topic and partition.
type Sizes = BTreeMap<(BrokerId, Arc<str>, i32), i64>;

pub(super) async fn list(caller: &Caller<'_>) -> Result<Value> {
    caller.require_cluster(ApiKey::ListPartitionReassignments, Operation::Describe)?;
    let image = caller.image.clone();
    let find = move || {
        let is_throttled = throttled(&image, ResourceType::Topic, REPLICA_KEYS).next().is_some();
        (Vec::from_iter(moves(&image).take(LISTED_MAX)), moves(&image).count(), is_throttled)
    };
    let (moves, total, is_throttled) = caller.compute(find).await;
    let (sizes, mut warnings) = sizes(caller, &moves).await;
    if total > LISTED_MAX {
        warnings.push(format!("Showing the first {LISTED_MAX} of {total} reassignments."));
    }
    let render = move || {
        let rows = Value::from_iter(moves.iter().map(|it| describe(it, &sizes)));
        json!({ "reassignments": rows, "throttled": is_throttled, "warnings": warnings })
    };
    Ok(caller.compute(render).await)
}

fn moves(image: &MetadataImage) -> impl Iterator<Item = Move> {
    image.topics().flat_map(|topic| {
        let moving = topic
            .partitions
            .iter()
            .filter(|(_, it)| !it.adding_replicas.is_empty() || !it.removing_replicas.is_empty());
        moving.map(|(index, partition)| (topic.name.clone(), *index, partition.clone()))
    })
}

/// The topics or brokers that have one of `keys`.
fn throttled(image: &MetadataImage, kind: ResourceType, keys: [&'static str; 2]) -> impl Iterator<Item = String> {
    let has_key =
        move |name: &&str| keys.iter().any(|key| image.config_value(kind, name, key).is_some_and(|it| !it.is_empty()));
    image.configured(kind).filter(has_key).map(String::from)
}

/// Of the leaders and the new replicas, with warnings.
async fn sizes(caller: &Caller<'_>, moves: &[Move]) -> (Sizes, Vec<String>) {
    let mut wanted = BTreeMap::<BrokerId, BTreeMap<&str, Vec<i32>>>::new();
    for (topic, index, partition) in moves {
        for broker in partition.adding_replicas.iter().chain([&partition.leader]).filter(|it| **it != BrokerId::NONE) {
            wanted.entry(*broker).or_default().entry(topic).or_default().push(*index);
        }
    }
    let asks = wanted.iter().map(|(broker, topics)| {
        let topics = topics.iter().map(|it| DescribableLogDirTopic { topic: (*it.0).into(), partitions: it.1.clone() });
        Box::pin(log_dirs(caller, *broker, Some(topics.collect())))
    });
    let (mut sizes, mut warnings) = (Sizes::new(), Vec::new());
    for (broker, dirs) in wanted.keys().zip(join_all(asks.collect()).await) {
        let dirs = dirs.map_err(|error| warnings.push(error.message)).unwrap_or_default();
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            let logs = topic.partitions.iter().filter(|log| !log.is_future_key);
            sizes.extend(
                logs.map(|log| ((*broker, topic.name.as_str().into(), log.partition_index), log.partition_size)),
            );
        }
    }
    (sizes, warnings)
}

fn describe((topic, index, partition): &Move, sizes: &Sizes) -> Value {
    let size = |broker: &BrokerId| sizes.get(&(*broker, topic.clone(), *index)).copied();
    let without = |others: &[BrokerId]| {
        Value::from_iter(partition.replicas.iter().filter(|it| !others.contains(it)).map(|it| it.0))
    };
    json!({
        "topic": **topic,
        "partition": index,
        "from": without(&partition.adding_replicas),
        "to": without(&partition.removing_replicas),
        "size": size(&partition.leader),
        // Of the new replica that is furthest behind.
        "copied": partition.adding_replicas.iter().map(size).min().flatten(),
    })
}

/// The field `plan` has a line such as `0: 2,3,1` for each partition.
pub(super) async fn start(caller: &Caller<'_>, form: &Form) -> Result<()> {
    caller.require_cluster(ApiKey::AlterPartitionReassignments, Operation::Alter)?;
    let topic = caller.topic(ApiKey::Metadata, Operation::Describe, &form.get::<String>("name")?)?;
    let mut plan = parse_plan(form.text("plan").unwrap_or_default())?;
    if let Some(index) = plan.keys().find(|index| topic.partition(**index).is_none()) {
        return Err(Error::invalid(format!("Topic {} has no partition {index}.", topic.name)));
    }
    if let Some(id) = plan.values().flatten().find(|id| caller.image.broker(BrokerId(**id)).is_none()) {
        return Err(Error::invalid(format!("Broker {id} is not registered.")));
    }
    plan.retain(|index, wanted| {
        topic.partition(*index).is_some_and(|it| !it.replicas.iter().map(|id| &id.0).eq(&*wanted))
    });
    if plan.is_empty() {
        return Err(Error::invalid("The plan changes no partition."));
    }
    if let Some(rate) = form.optional::<std::num::NonZeroU64>("throttle")? {
        throttle(caller, &topic, &plan, &rate.to_string()).await?;
    }
    let partitions =
        plan.into_iter().map(|(partition_index, it)| ReassignablePartition { partition_index, replicas: Some(it) });
    alter(caller, "reassign", &topic.name, partitions.collect()).await
}

pub(super) async fn cancel(caller: &Caller<'_>, form: &Form) -> Result<()> {
    let partition = ReassignablePartition { partition_index: form.get("partition")?, replicas: None };
    alter(caller, "cancel the reassignment of", &form.get::<String>("name")?, vec![partition]).await
}

async fn alter(caller: &Caller<'_>, action: &str, topic: &str, partitions: Vec<ReassignablePartition>) -> Result<()> {
    let topics = vec![ReassignableTopic { name: topic.into(), partitions }];
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: CHANGE_TIMEOUT_MS,
        allow_replication_factor_change: true,
        topics,
    };
    let response = caller.send(&request).await?;
    Error::check(&format!("{action} {topic}"), response.error_code, response.error_message.as_deref())?;
    let mut results = response.responses.into_iter().flat_map(|topic| topic.partitions);
    results.try_for_each(|it| {
        outcome(&format!("{action} {topic}-{}", it.partition_index), Some((it.error_code, it.error_message)))
    })
}

fn parse_plan(text: &str) -> Result<Plan> {
    let mut plan = Plan::new();
    for (number, line) in
        (1..).zip(text.trim_start_matches('\u{feff}').lines()).filter(|(_, line)| !line.trim().is_empty())
    {
        let parse = |(index, replicas): (&str, &str)| {
            let replicas: Vec<i32> = replicas.split(',').map(|id| id.trim().parse().ok()).collect::<Option<_>>()?;
            Some((index.trim().parse().ok()?, replicas))
        };
        let problem = match line.split_once(':').and_then(parse) {
            None => "must have a partition and its brokers, as in 0: 2,3,1",
            Some((_, replicas)) if BTreeSet::from_iter(&replicas).len() < replicas.len() => "names a broker twice",
            Some((index, _)) if plan.contains_key(&index) => "repeats a partition",
            Some((index, replicas)) => {
                plan.insert(index, replicas);
                continue;
            }
        };
        return Err(Error::invalid(format!("Line {number} {problem}.")));
    }
    Ok(plan)
}

/// Sets the keys that `corelog reassign-partitions --throttle` sets. Replicas that are throttled already stay so.
async fn throttle(caller: &Caller<'_>, topic: &TopicImage, plan: &Plan, rate: &str) -> Result<()> {
    let [mut sources, mut targets] = REPLICA_KEYS.map(|key| {
        let old = caller.image.config_value(ResourceType::Topic, &topic.name, key).unwrap_or_default();
        BTreeSet::from_iter(old.split(',').map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()))
    });
    let mut brokers = BTreeSet::new();
    for (index, wanted) in plan {
        let current = Vec::from_iter(topic.partition(*index).iter().flat_map(|it| &it.replicas).map(|id| id.0));
        sources.extend(current.iter().map(|id| format!("{index}:{id}")));
        targets.extend(wanted.iter().filter(|id| !current.contains(id)).map(|id| format!("{index}:{id}")));
        brokers.extend(current.iter().chain(wanted).map(i32::to_string));
    }
    let [sources, targets] =
        [sources, targets].map(|it| if it.contains("*") { "*".into() } else { Vec::from_iter(it).join(",") });
    configs::set(
        caller,
        Resource::Topic,
        &topic.name,
        &[(REPLICA_KEYS[0], Some(&sources)), (REPLICA_KEYS[1], Some(&targets))],
    )
    .await?;
    set_rates(caller, brokers, Some(rate)).await
}

/// Of all topics and brokers.
pub(super) async fn remove_throttles(caller: &Caller<'_>) -> Result<()> {
    caller.require_cluster(ApiKey::IncrementalAlterConfigs, Operation::AlterConfigs)?;
    set_rates(caller, throttled(&caller.image, ResourceType::Broker, RATE_KEYS).collect(), None).await?;
    let image = caller.image.clone();
    for topic in caller.compute(move || Vec::from_iter(throttled(&image, ResourceType::Topic, REPLICA_KEYS))).await {
        configs::set(caller, Resource::Topic, &topic, &REPLICA_KEYS.map(|key| (key, None))).await?;
    }
    Ok(())
}

/// A broker that is down cannot be configured, and is left out.
async fn set_rates(caller: &Caller<'_>, brokers: BTreeSet<String>, rate: Option<&str>) -> Result<()> {
    let live = caller.image.live_brokers().map(|broker| broker.id.0.to_string());
    for broker in live.filter(|id| brokers.contains(id)) {
        configs::set(caller, Resource::Broker, &broker, &RATE_KEYS.map(|key| (key, rate))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_read_as_pasted_or_refused_by_line() {
        assert_eq!(parse_plan("\u{feff}0: 2, 1\r\n\r\n 7:3").unwrap(), Plan::from([(0, vec![2, 1]), (7, vec![3])]));
        for (text, error) in
            [("0:1\n1:", "Line 2 must"), ("0 1", "Line 1 must"), ("0:1,1", "twice"), ("0:1\n\n0:2", "Line 3 repeats")]
        {
            assert!(parse_plan(text).unwrap_err().message.contains(error), "{text}");
        }
    }
}
