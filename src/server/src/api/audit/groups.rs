//! Changes to groups and their offsets.

use super::changes::{Changes, Codes, partition_codes};
use crate::api::RequestContext;
use bytes::Bytes;
use corelog_base::Instant;
use corelog_protocol::decode_request;
use corelog_protocol::messages::*;
use corelog_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use serde_json::json;
use std::cell::RefCell;
use std::time::Duration;

const GROUP: &str = "GROUP";
/// Commits of one connection that follow each other within this time are a consumer's.
const COMMIT_SERIES_GAP: Duration = Duration::from_secs(120);

/// The group for which a connection last committed offsets without being a member, and when.
#[derive(Default)]
pub struct RecentCommit(RefCell<Option<(String, Instant)>>);

/// An offset reset is a commit from outside the group. Consumers that assign partitions themselves send the same
/// request every few seconds, so only the first of a series counts.
pub fn is_reset(ctx: &RequestContext, body: &Bytes) -> bool {
    let Ok(request) = decode_request::<OffsetCommitRequest>(body.clone(), ctx.api_version) else { return false };
    if request.generation_id_or_member_epoch >= 0 {
        return false;
    }
    let mut recent = ctx.connection.recent_commit.0.borrow_mut();
    match &mut *recent {
        Some((group, at)) if **group == *request.group_id && ctx.now.mono.since(*at) < COMMIT_SERIES_GAP => {
            *at = ctx.now.mono;
            false
        }
        _ => true,
    }
}

/// After a reset, the connection's next commits for that group are a consumer's.
pub fn note_reset(ctx: &RequestContext, changes: Changes) {
    if let Some(group) = changes.reset_group {
        ctx.connection.recent_commit.0.replace(Some((group, ctx.now.mono)));
    }
}

pub fn reset_offsets(out: &mut Changes, request: &OffsetCommitRequest, response: &OffsetCommitResponse) {
    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| ((&*topic.name, topic.topic_id, it.partition_index), it.error_code))
    });
    // A failed attempt begins no series: the retry that succeeds is the reset.
    if results.clone().next().is_some() && results.clone().all(|(_, error_code)| error_code == 0) {
        out.reset_group = Some(request.group_id.to_string());
    }
    let (codes, image) = (Codes::new(0, results), out.image.clone());
    for topic in &request.topics {
        let name = image.topic_by_id(&topic.topic_id).map_or(&*topic.name, |found| &found.name);
        for it in &topic.partitions {
            let code = codes.of((&topic.name, topic.topic_id, it.partition_index));
            out.add_offset(&request.group_id, (name, it.partition_index), Some(it.committed_offset), code);
        }
    }
}

pub fn delete(out: &mut Changes, _: &DeleteGroupsRequest, response: &DeleteGroupsResponse) {
    for group in &response.results {
        out.add(GROUP, &group.group_id, group.error_code, json!({}));
    }
}

/// A member that leaves gives its member id; an administrator removes static members by their instance id alone.
pub fn remove_members(out: &mut Changes, request: &LeaveGroupRequest, response: &LeaveGroupResponse) {
    let results = response.members.iter().map(|it| (it.group_instance_id.as_deref(), it.error_code));
    let codes = Codes::new(response.error_code, results);
    for member in request.members.iter().filter(|member| member.member_id.is_empty()) {
        let instance = member.group_instance_id.as_deref();
        out.add_with(GROUP, &request.group_id, codes.of(instance), || json!({ "group_instance_id": instance }));
    }
}

pub fn delete_offsets(out: &mut Changes, request: &OffsetDeleteRequest, response: &OffsetDeleteResponse) {
    let codes = partition_codes!(response.error_code, response.topics, name);
    for topic in &request.topics {
        for it in &topic.partitions {
            let partition = (&*topic.name, it.partition_index);
            out.add_offset(&request.group_id, partition, None, codes.of(partition));
        }
    }
}

pub fn alter_share_offsets(
    out: &mut Changes,
    request: &AlterShareGroupOffsetsRequest,
    response: &AlterShareGroupOffsetsResponse,
) {
    let codes = partition_codes!(response.error_code, response.responses, topic_name);
    for topic in &request.topics {
        for it in &topic.partitions {
            let partition = (&*topic.topic_name, it.partition_index);
            out.add_offset(&request.group_id, partition, Some(it.start_offset), codes.of(partition));
        }
    }
}

pub fn delete_share_offsets(
    out: &mut Changes,
    request: &DeleteShareGroupOffsetsRequest,
    response: &DeleteShareGroupOffsetsResponse,
) {
    let codes = Codes::new(response.error_code, response.responses.iter().map(|it| (&*it.topic_name, it.error_code)));
    for topic in &request.topics {
        out.add_with(GROUP, &request.group_id, codes.of(&topic.topic_name), || json!({ "topic": &*topic.topic_name }));
    }
}
