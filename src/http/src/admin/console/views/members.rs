//! The members of a group. Each type of group has its own API for them.

use super::{Caller, Error, Result};
use bytes::Bytes;
use corelog_base::{BrokerId, ErrorCode};
use corelog_protocol::messages::list_groups_response::ListedGroup;
use corelog_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest,
};
use corelog_protocol::{Str, decode_request};
use serde_json::{Value, json};

const ACTION: &str = "describe the group's members";

/// The user may describe the group.
pub(super) async fn describe(caller: &Caller<'_>, coordinator: BrokerId, listed: &ListedGroup) -> Result<Value> {
    let group_ids = vec![listed.group_id.clone()];
    // The four responses have fields of the same names, but no common type.
    macro_rules! ask {
        ($request:expr) => {{
            let group = caller.read(coordinator, &$request).await?.groups.pop().unwrap_or_default();
            Error::check(ACTION, group.error_code, group.error_message.as_deref())?;
            group
        }};
    }
    macro_rules! members {
        ($group:ident, |$member:ident| $assignment:expr) => {
            Ok(Value::from_iter($group.members.iter().map(|$member| json!({
                "id": *$member.member_id,
                "client": *$member.client_id,
                "host": $member.client_host.trim_start_matches('/'),
                "assignment": Vec::from_iter($assignment),
            }))))
        };
    }
    match listed.group_type.to_lowercase().as_str() {
        "consumer" => {
            let group = ask!(ConsumerGroupDescribeRequest { group_ids, ..Default::default() });
            let assignments = group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
            require_topics(caller, assignments.flat_map(|it| &it.topic_partitions).map(|it| &it.topic_name))?;
            members!(group, |it| it.assignment.topic_partitions.iter().map(|it| (&*it.topic_name, &it.partitions)))
        }
        "share" => {
            let group = ask!(ShareGroupDescribeRequest { group_ids, ..Default::default() });
            let assigned = group.members.iter().flat_map(|it| &it.assignment.topic_partitions);
            require_topics(caller, assigned.map(|it| &it.topic_name))?;
            members!(group, |it| it.assignment.topic_partitions.iter().map(|it| (&*it.topic_name, &it.partitions)))
        }
        "streams" => {
            let group = ask!(StreamsGroupDescribeRequest { group_ids, ..Default::default() });
            for part in group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()) {
                let internal = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
                require_topics(caller, internal.map(|it| &it.name).chain(&part.source_topics))?;
            }
            let name = |id: &str| format!("subtopology {id}");
            members!(group, |it| it.assignment.active_tasks.iter().map(|it| (name(&it.subtopology_id), &it.partitions)))
        }
        _ => {
            let group = ask!(DescribeGroupsRequest { groups: group_ids, ..Default::default() });
            members!(group, |it| classic_assignment(caller, &group.protocol_type, &it.member_assignment))
        }
    }
}

/// The check that the coordinator makes when the user asks it directly.
fn require_topics<'a>(caller: &Caller<'_>, mut topics: impl Iterator<Item = &'a Str>) -> Result<()> {
    if topics.all(|topic| caller.permissions.describe_topic(topic)) {
        return Ok(());
    }
    Error::check(ACTION, ErrorCode::TopicAuthorizationFailed.code(), None)
}

fn classic_assignment(caller: &Caller<'_>, protocol_type: &str, bytes: &Bytes) -> Vec<(String, Vec<i32>)> {
    const VERSION_BYTES: usize = 2;
    if protocol_type != "consumer" || bytes.len() < VERSION_BYTES {
        return Vec::new();
    }
    // Later versions only append fields.
    let assignment: ConsumerProtocolAssignment = decode_request(bytes.slice(VERSION_BYTES..), 0).unwrap_or_default();
    let visible = assignment.assigned_partitions.into_iter().filter(|it| caller.permissions.describe_topic(&it.topic));
    visible.map(|it| (it.topic.into(), it.partitions)).collect()
}
