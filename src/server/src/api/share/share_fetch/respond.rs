//! The answer of a share fetch: headers from memory, records as file ranges in the gaps.

use crate::api::RequestContext;
use crate::api::reply::{Reply, Response};
use crate::api::share::share_member::{self, told};
use crate::shard::share::{ShareError, ShareFetched};
use corelog_base::{ErrorCode, TopicIdPartition};
use corelog_protocol::Records;
use corelog_protocol::messages::ShareFetchResponse;
use corelog_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use std::collections::{HashMap, HashSet};

/// A share fetch that fails as a whole.
pub fn failed(ctx: &RequestContext, error: ErrorCode) -> Reply {
    let mut response = ShareFetchResponse { error_code: error.code(), ..ShareFetchResponse::default() };
    ctx.throttle(&mut response);
    match Response::of(&response, ctx.api_version) {
        Ok(response) => Reply::Send(response),
        Err(close) => Reply::Close(close),
    }
}

/// The answer; partitions with nothing to tell are named only where they are `fresh`.
pub fn answer(
    ctx: &RequestContext,
    lock_timeout_ms: i32,
    fresh: &HashSet<TopicIdPartition>,
    fetched: Vec<(TopicIdPartition, ShareFetched)>,
    mut acknowledged: HashMap<TopicIdPartition, Result<(), ShareError>>,
) -> Reply {
    let mut files = Vec::new();
    let mut response =
        ShareFetchResponse { acquisition_lock_timeout_ms: lock_timeout_ms, ..ShareFetchResponse::default() };
    for (id, fetched) in fetched {
        let outcome = acknowledged.remove(&id);
        if !fresh.contains(&id) && !fetched.is_something() && outcome.is_none() {
            continue;
        }
        let mut data = partition_data(id, &fetched);
        files.extend(fetched.records.filter(|range| range.len > 0));
        tell_outcome(&mut data, outcome);
        push(&mut response.responses, id, data);
    }
    for (id, outcome) in acknowledged {
        let mut data = partition_data(id, &ShareFetched::default());
        tell_outcome(&mut data, Some(outcome));
        push(&mut response.responses, id, data);
    }
    name_leaders(ctx, &mut response);
    ctx.throttle(&mut response);
    match Response::with_files(&response, ctx.api_version, files) {
        Ok(response) => Reply::Send(response),
        Err(close) => Reply::Close(close),
    }
}

fn partition_data(id: TopicIdPartition, fetched: &ShareFetched) -> PartitionData {
    let (error_code, error_message) = told(fetched.error.clone().map_or(Ok(()), Err));
    PartitionData {
        partition_index: id.partition,
        error_code,
        error_message,
        records: match fetched.records.as_ref().map_or(0, |range| range.len) {
            0 => Records::Bytes(fetched.remote.clone()),
            len => Records::Gap(len),
        },
        acquired_records: fetched
            .acquired
            .iter()
            .map(|a| AcquiredRecords {
                first_offset: a.first.0,
                last_offset: a.last.0,
                delivery_count: a.delivery_count,
            })
            .collect(),
        ..PartitionData::default()
    }
}

fn tell_outcome(data: &mut PartitionData, outcome: Option<Result<(), ShareError>>) {
    if let Some(outcome) = outcome {
        (data.acknowledge_error_code, data.acknowledge_error_message) = told(outcome);
    }
}

fn push(responses: &mut Vec<ShareFetchableTopicResponse>, id: TopicIdPartition, data: PartitionData) {
    match responses.last_mut() {
        Some(last) if last.topic_id == id.topic_id => last.partitions.push(data),
        _ => responses.push(ShareFetchableTopicResponse { topic_id: id.topic_id, partitions: vec![data] }),
    }
}

fn name_leaders(ctx: &RequestContext, response: &mut ShareFetchResponse) {
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        for data in &mut topic.partitions {
            let id = share_member::partition(topic.topic_id, data.partition_index);
            if let Some((leader, epoch)) =
                share_member::current_leader(ctx, id, &[data.error_code, data.acknowledge_error_code])
            {
                data.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
                leaders.push(leader);
            }
        }
    }
    response.node_endpoints =
        ctx.leader_endpoints(leaders, |node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack });
}
