//! Topics and their partitions. The page computes rates from the counters of two responses.

use super::group_lags::GroupLags;
use super::{Caller, Result, exact, own_topics};
use crate::admin::console::partitions::{Detail, PartitionState, Survey};
use corelog_base::BrokerId;
use corelog_config::topic::resolve;
use corelog_metadata::image::TopicImage;
use corelog_protocol::ApiKey;
use corelog_security::acl::{Operation, ResourceType};
use corelog_server::local::Permissions;
use futures_lite::future::zip;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::Duration;

/// A reading that takes longer is shown at the next refresh.
const LAGS_WAIT: Duration = Duration::from_millis(400);

pub(super) async fn list(caller: &Caller<'_>) -> Value {
    let permissions = caller.permissions.clone();
    let topics = caller.console.compute(move || permissions.topics().cloned().collect()).await;
    let (survey, lags) =
        zip(Survey::take(caller, topics, Detail::All), caller.console.group_lags.get(caller, LAGS_WAIT)).await;
    let (permissions, at) = (caller.permissions.clone(), caller.node.now().wall.0);
    let live = caller.node.live();
    let render = move || {
        let consumers = lags.as_deref().map(|lags| consumers(lags, &permissions));
        let with_retention = |topic: &TopicImage| {
            let mut row = summary(topic, &survey);
            if let Some(consumers) = &consumers {
                let (groups, lag) = consumers.get(&*topic.name).copied().unwrap_or_default();
                (row["groups"], row["lag"]) = (groups.into(), exact(lag));
            }
            if permissions.allow(Operation::DescribeConfigs, ResourceType::Topic, &topic.name) {
                let config = resolve(permissions.image().topic_overrides(&topic.name), &live.topic_defaults);
                let policies = [config.cleanup_compact.then_some("compact"), config.cleanup_delete.then_some("delete")];
                row["policy"] = Vec::from_iter(policies.into_iter().flatten()).join(", ").into();
                row["retention_ms"] = config.cleanup_delete.then_some(config.retention_ms).into();
                row["retention_bytes"] = config.cleanup_delete.then_some(config.retention_bytes).into();
            }
            row
        };
        let mut view = json!({ "at": at, "warnings": survey.warnings });
        view["has_all_groups"] = lags.as_ref().is_some_and(|it| it.is_complete).into();
        view["topics"] = permissions.topics().map(|topic| with_retention(topic)).collect();
        view
    };
    caller.console.compute(render).await
}

/// By topic: the user's groups with offsets in it, and their largest lag if each is known.
fn consumers<'a>(lags: &'a GroupLags, permissions: &Permissions) -> HashMap<&'a str, (usize, Option<i128>)> {
    let mut by_topic = HashMap::new();
    let visible = lags
        .groups
        .iter()
        .filter(|it| permissions.allow(Operation::Describe, ResourceType::Group, &it.listed.group_id));
    for (topic, total) in visible.flat_map(|group| &group.topics) {
        let (groups, lag) = by_topic.entry(&**topic).or_insert((0, Some(0)));
        *groups += 1;
        *lag = lag.filter(|_| total.unknown_partitions == 0).map(|lag: i128| lag.max(total.known));
    }
    by_topic
}

pub(super) async fn describe(caller: &Caller<'_>, name: &str) -> Result<Value> {
    let topic = caller.topic(ApiKey::Metadata, Operation::Describe, name)?;
    let survey = Survey::take(caller, vec![topic.clone()], Detail::All).await;
    let at = caller.node.now().wall.0;
    let render = move || {
        let ids = |brokers: &[BrokerId]| Value::from_iter(brokers.iter().map(|id| id.0));
        let partitions = topic.partitions.iter().map(|(index, partition)| {
            let state = survey.get(topic.id, *index);
            json!({
                "partition": index,
                "leader": partition.leader.0,
                "replicas": ids(&partition.replicas),
                "isr": ids(&partition.isr),
                "start": exact(state.start),
                "end": exact(state.end),
                "size": state.size_bytes,
            })
        });
        let mut view = json!({ "at": at, "topic": summary(&topic, &survey), "warnings": survey.warnings });
        view["partitions"] = partitions.collect();
        view
    };
    Ok(caller.console.compute(render).await)
}

/// A sum is null if a partition is missing from it.
fn summary(topic: &TopicImage, survey: &Survey) -> Value {
    let states: Vec<_> = topic.partitions.keys().map(|index| survey.get(topic.id, *index)).collect();
    let sum = |value: fn(&PartitionState) -> Option<i64>| {
        exact(states.iter().map(|state| value(state).map(i128::from)).sum::<Option<i128>>())
    };
    let partitions = || topic.partitions.values();
    json!({
        "name": *topic.name,
        "internal": own_topics::is_own(&topic.name),
        "partitions": states.len(),
        "replicas": partitions().map(|it| it.replicas.len()).min(),
        "offline": partitions().filter(|it| it.leader == BrokerId::NONE).count(),
        "under_replicated": partitions().filter(|it| it.isr.len() < it.replicas.len()).count(),
        "size": states.iter().map(|it| it.size_bytes).sum::<Option<u64>>(),
        "records": sum(|it| it.end?.checked_sub(it.start?)),
        "end": sum(|it| it.end),
        "bytes_in": states.iter().map(|it| it.bytes_in).sum::<u64>(),
        "bytes_out": survey.bytes_out.get(&topic.id).unwrap_or(&0),
    })
}
