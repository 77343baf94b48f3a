//! The metadata quorum, as its leader describes it.

use super::{Caller, Error, Result, exact};
use crate::admin::console::caller::within_timeout;
use corelog_cluster::health::describe_quorum_request;
use corelog_protocol::messages::describe_quorum_response::ReplicaState;
use serde_json::{Value, json};

pub(super) async fn describe(caller: &Caller<'_>) -> Result<Value> {
    let response = within_timeout("The active controller", caller.send(&describe_quorum_request())).await?;
    Error::check("describe the quorum", response.error_code, None)?;
    let log = response.topics.iter().flat_map(|topic| &topic.partitions).next();
    let log = log.ok_or(Error::unavailable("The controller's response was empty."))?;
    Error::check("describe the quorum", log.error_code, log.error_message.as_deref())?;
    // Its last fetch is the time of the response, by the clock that the other times are from.
    let leader = log.current_voters.iter().find(|voter| voter.replica_id == log.leader_id);
    let known = |number: i64| (number >= 0).then_some(number);
    let behind =
        |own: i64, leaders: fn(&ReplicaState) -> i64| Some(leaders(leader?).saturating_sub(known(own)?).max(0));
    let row = |replica: &ReplicaState, role: &str| {
        let listeners =
            response.nodes.iter().filter(|it| it.node_id == replica.replica_id).flat_map(|it| &it.listeners);
        json!({
            "id": replica.replica_id,
            "role": role,
            "endpoints": Value::from_iter(listeners.map(|it| format!("{}://{}:{}", it.name, it.host, it.port))),
            "directory_id": (!replica.replica_directory_id.is_zero()).then(|| replica.replica_directory_id.to_string()),
            "end": exact(known(replica.log_end_offset)),
            "lag": behind(replica.log_end_offset, |it| it.log_end_offset),
            "last_fetch_age_ms": behind(replica.last_fetch_timestamp, |it| it.last_fetch_timestamp),
            "caught_up_age_ms": behind(replica.last_caught_up_timestamp, |it| it.last_fetch_timestamp),
        })
    };
    let voters =
        log.current_voters.iter().map(|it| row(it, if it.replica_id == log.leader_id { "Leader" } else { "Voter" }));
    Ok(json!({
        "leader": log.leader_id,
        "epoch": log.leader_epoch,
        "high_watermark": log.high_watermark.to_string(),
        "nodes": Value::from_iter(voters.chain(log.observers.iter().map(|it| row(it, "Observer")))),
    }))
}
