//! Connections and rates of the whole cluster.

use super::{Caller, Error, Head, Result};
use corelog_base::local::join_all;
use corelog_cluster::usage::{self, ClusterUsage, UsageKind, UsageQuery, UsageRow};
use corelog_protocol::ApiKey;
use corelog_security::acl::{Operation, ResourceType};
use serde_json::{Value, json};

/// Of one kind, from one broker and in all.
const ROWS_MAX: usize = 2000;

/// One kind of rows. The connections can be those of one `user`, `client` or `topic`.
pub(super) async fn list(caller: &Caller<'_>, head: &Head) -> Result<Value> {
    let by: String = head.required("by")?;
    let kind = UsageKind::ALL.into_iter().find(|kind| kind.name() == by);
    let kind = kind.ok_or(Error::invalid("The value of \"by\" is not valid."))?;
    let filter = |name| head.optional::<String>(name).map(|text| text.unwrap_or_default().into());
    let query = UsageQuery {
        user: filter("user")?,
        client_id: filter("client")?,
        topic: filter("topic")?,
        ..UsageQuery::default()
    };
    caller.require_cluster(ApiKey::DescribeLogDirs, Operation::Describe)?;
    if !query.topic.is_empty() {
        caller.require(ApiKey::DescribeLogDirs, Operation::Describe, ResourceType::Topic, &query.topic)?;
    }
    Ok(of_cluster(caller, &[kind], query).await)
}

/// The rows of each kind are a member named as the kind. The user may describe the cluster.
pub(in crate::admin::console) async fn of_cluster(
    caller: &Caller<'_>,
    kinds: &[UsageKind],
    query: UsageQuery,
) -> Value {
    let query = UsageQuery { kinds: kinds.iter().map(|kind| kind.code()).sum(), rows_max: ROWS_MAX as i32, ..query };
    let request = &usage::request(query);
    let reports = caller.image.brokers().map(|broker| {
        Box::pin(async move {
            let ask = async {
                (!broker.fenced).ok_or(Error::unavailable("it is not running."))?;
                let response = caller.read(broker.id, request).await?;
                Error::check(&format!("get the usage{}", caller.via(broker.id)), response.error_code, None)
                    .map(|()| response.usage)
            };
            (broker.id.0, ask.await.map_err(|error| error.message))
        })
    });
    let (reports, permissions, kinds) = (join_all(reports.collect()).await, caller.permissions.clone(), kinds.to_vec());
    let render = move || {
        let (mut usage, mut view) = (ClusterUsage::default(), json!({}));
        reports.into_iter().for_each(|(broker, report)| usage.add(broker, report));
        let mut is_cut = usage.left_out > 0;
        for kind in kinds {
            // Other brokers were asked with this one's rights.
            let is_visible = |row: &UsageRow| !row.topic.is_empty() && permissions.describe_topic(&row.topic);
            let mut rows = usage.rows(kind);
            rows.retain(|row| !matches!(kind, UsageKind::Topic | UsageKind::DeletedTopic) || is_visible(row));
            is_cut |= rows.len() > ROWS_MAX;
            view[kind.name()] = rows.iter().take(ROWS_MAX).map(|row| describe(row, is_visible(row))).collect();
        }
        usage.gaps.extend(is_cut.then(|| format!("Only the {ROWS_MAX} busiest are listed.")));
        view["warnings"] = usage.gaps.into();
        view
    };
    caller.compute(render).await
}

fn describe(row: &UsageRow, shows_topic: bool) -> Value {
    json!({
        "user": *row.user,
        "client_id": *row.client_id,
        "topic": shows_topic.then_some(&*row.topic),
        "peer": *row.address,
        "listener": *row.listener,
        "software": *row.software,
        "broker": row.broker,
        "age_ms": row.age_ms,
        "connections": row.connections,
        "disk_bytes": row.disk_bytes,
        "request_rate": row.request_rate,
        "in_rate": row.in_rate,
        "out_rate": row.out_rate,
    })
}
