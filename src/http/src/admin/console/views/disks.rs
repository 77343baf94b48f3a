//! The log directories of all brokers.

use super::{Caller, Error, Result};
use corelog_base::local::join_all;
use corelog_base::{BrokerId, ErrorCode};
use corelog_cluster::health::disk_space::{Remedies, Shortage, TopicUsage};
use corelog_protocol::ApiKey;
use corelog_protocol::messages::describe_log_dirs_request::{DescribableLogDirTopic, DescribeLogDirsRequest};
use corelog_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use corelog_ring::{fs, runtime};
use corelog_security::acl::Operation;
use corelog_server::local::Permissions;
use futures_lite::future::or;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

const OVERVIEW_TIMEOUT: Duration = Duration::from_millis(800);

pub(super) async fn list(caller: &Caller<'_>) -> Result<Value> {
    caller.require_cluster(ApiKey::DescribeLogDirs, Operation::Describe)?;
    let brokers = Vec::from_iter(caller.image.brokers().map(|broker| broker.id));
    let responses = join_all(brokers.iter().map(|id| Box::pin(log_dirs(caller, *id, None))).collect()).await;
    let (node_id, own_shortages) = (caller.node_id(), caller.node.monitor().disk_shortages().await);
    let (permissions, config) = (caller.permissions.clone(), caller.node.shared().config.clone());
    let render = move || {
        let with_advice = |broker, dir: &DescribeLogDirsResult| {
            let mut disk = describe(broker, dir);
            // Other brokers tell only their free space.
            let own = own_shortages
                .iter()
                .find(|(_, path)| broker == node_id && fs::absolute(path) == Path::new(&*dir.log_dir));
            let by_space = || Shortage::of_space(disk["free"].as_u64()?, disk["total"].as_u64()?);
            if let Some(shortage) = own.map(|(shortage, _)| *shortage).or_else(by_space) {
                let remedies = Remedies { image: permissions.image(), config: &config, broker };
                disk["state"] = if shortage == Shortage::Full { "Full" } else { "Low on space" }.into();
                disk["shortage"] = shortage.describe().into();
                disk["advice"] = advice(&remedies, &permissions, dir).into();
            }
            disk
        };
        let (mut disks, mut warnings) = (Vec::new(), Vec::new());
        for (broker, dirs) in brokers.into_iter().zip(responses) {
            match dirs {
                Ok(dirs) => disks.extend(dirs.iter().map(|dir| with_advice(broker, dir))),
                Err(error) => warnings.push(error.message),
            }
        }
        json!({ "disks": disks, "warnings": warnings })
    };
    Ok(caller.compute(render).await)
}

/// What is wrong with the disks of the other brokers that are not fenced. Those that do not answer in time are unknown.
pub(super) async fn problems_of_others(caller: &Caller<'_>) -> Vec<Value> {
    let others = caller.image.live_brokers().map(|broker| broker.id).filter(|id| *id != caller.node_id());
    let examine = async |broker: BrokerId| {
        let timeout = async {
            runtime::sleep(OVERVIEW_TIMEOUT).await;
            Err(Error::unavailable(format!("Broker {} did not respond in time.", broker.0)))
        };
        let dirs = match or(log_dirs(caller, broker, Some(Vec::new())), timeout).await {
            Ok(dirs) => dirs,
            Err(error) => return vec![json!({ "broker": broker.0, "is_unknown": true, "message": error.message })],
        };
        Vec::from_iter(dirs.iter().filter_map(|dir| {
            let by_space = || Shortage::of_space(dir.usable_bytes.try_into().ok()?, dir.total_bytes.try_into().ok()?);
            let state = if dir.error_code != 0 { "is offline".into() } else { by_space()?.describe() };
            let message = format!("The log directory {} of broker {} {state}.", dir.log_dir, broker.0);
            Some(json!({ "broker": broker.0, "is_unknown": false, "message": message }))
        }))
    };
    join_all(others.map(|broker| Box::pin(examine(broker))).collect()).await.concat()
}

/// With the logs of `topics`, or of all. The user may describe the cluster.
pub(super) async fn log_dirs(
    caller: &Caller<'_>,
    broker: BrokerId,
    topics: Option<Vec<DescribableLogDirTopic>>,
) -> Result<Vec<DescribeLogDirsResult>> {
    if broker != caller.node_id() && caller.image.broker(broker).is_none_or(|it| it.fenced) {
        return Err(Error::unavailable(format!("Broker {} is fenced, so its disks are unknown.", broker.0)));
    }
    let response = caller.read(broker, &DescribeLogDirsRequest { topics }).await?;
    Error::check(&format!("get the log directories{}", caller.via(broker)), response.error_code, None)?;
    Ok(response.results)
}

fn advice(remedies: &Remedies<'_>, permissions: &Permissions, dir: &DescribeLogDirsResult) -> String {
    let visible = Vec::from_iter(dir.topics.iter().filter(|topic| permissions.describe_topic(&topic.name)));
    let caveat = if visible.len() < dir.topics.len() { "Topics that you may not describe are left out. " } else { "" };
    let topics = visible.iter().map(|topic| {
        let sizes = topic.partitions.iter().map(|log| u64::try_from(log.partition_size).unwrap_or(0));
        (&*topic.name, sizes.fold(TopicUsage::default(), TopicUsage::plus))
    });
    format!("{caveat}{}", remedies.advice(topics))
}

fn describe(broker: BrokerId, dir: &DescribeLogDirsResult) -> Value {
    let logs = || dir.topics.iter().flat_map(|topic| &topic.partitions);
    let known = |bytes: i64| (bytes >= 0 && dir.error_code == 0).then_some(bytes);
    json!({
        "broker": broker.0,
        "path": *dir.log_dir,
        "state": match ErrorCode::from_wire(dir.error_code) {
            ErrorCode::None if dir.is_cordoned => "Cordoned",
            ErrorCode::None => "Online",
            _ => "Offline",
        },
        "replicas": logs().filter(|log| !log.is_future_key).count(),
        "size": known(logs().map(|log| log.partition_size).fold(0, i64::saturating_add)),
        "free": known(dir.usable_bytes),
        "total": known(dir.total_bytes),
    })
}
