//! A fetch from a follower. Client quotas do not apply, and its session belongs to the connection.

use super::{BY_TOPIC_ID, limits, plan, respond};
use crate::api::RequestContext;
use crate::api::reply::Reply;
use crate::api::throttle::FetchAllowance;
use crate::partition::Fetched;
use crate::shard::fetch_session::{FINAL_EPOCH, INITIAL_EPOCH, Key, NO_SESSION, TopicKey};
use crate::shard::replication::{FollowerRequest, FollowerSession, PartitionUpdate};
use corelog_base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use corelog_cluster::replication::FetchPosition;
use corelog_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Answers a fetch of a broker that has ClusterAction.
pub async fn handle(ctx: &RequestContext, request: FetchRequest, replica: BrokerId, broker_epoch: i64) -> Reply {
    ctx.shard.request_time.exempt();
    ctx.marks.set_follower_fetch();
    ctx.connection.holds_up.set(true);
    let mut session = match session(ctx, &request) {
        Ok(session) => session,
        Err(error) => return respond::failed(ctx, error),
    };
    let named = update(ctx, &mut session, &request);
    ctx.connection.traffic.follower_fetches(ctx.shard.index, session.cores_in_use());
    let super::Limits { min_bytes, max_bytes, deadline } = limits(ctx, &request, FetchAllowance::Unlimited);
    let request = FollowerRequest { replica, broker_epoch, min_bytes, max_bytes, received: ctx.now.mono, deadline };
    let mut results = session.fetch(request, || ctx.marks.begin_wait_now()).await;
    let mut response = respond::ResponseBuilder::new(session.id, results.len());
    if !named.is_empty() {
        let mut by_id = BTreeMap::from_iter(results.drain(..));
        for (key, id) in named {
            let fetched = id.and_then(|id| by_id.remove(&id));
            response.add(ctx, &key, &mut fetched.unwrap_or(Fetched::failed(ErrorCode::UnknownTopicOrPartition)));
        }
    }
    for (id, fetched) in &mut results {
        response.add(ctx, &Key { topic: TopicKey::Id(id.topic_id), partition: id.partition }, fetched);
    }
    ctx.connection.follower_session.set(Some(session).filter(|session| session.id != NO_SESSION));
    response.finish(ctx)
}

fn session(ctx: &RequestContext, request: &FetchRequest) -> Result<Box<FollowerSession>, ErrorCode> {
    // Every KRaft broker fetches by topic id, so names get no session.
    let by_id = ctx.api_version >= BY_TOPIC_ID;
    let known = ctx.connection.follower_session.take().filter(|session| by_id && session.id == request.session_id);
    let id = match (request.session_epoch, known) {
        (INITIAL_EPOCH, _) if by_id => plan::fresh_session_id(&ctx.shard, |_| false),
        (INITIAL_EPOCH | FINAL_EPOCH, _) => NO_SESSION,
        (epoch, Some(session)) if epoch == session.epoch => return Ok(session),
        (_, Some(_)) => return Err(ErrorCode::InvalidFetchSessionEpoch),
        (_, None) => return Err(ErrorCode::FetchSessionIdNotFound),
    };
    Ok(Box::new(FollowerSession::new(&ctx.shard, id)))
}

/// Applies the request to the session. Returns the partitions that it asked for by name, with their ids.
fn update(
    ctx: &RequestContext,
    session: &mut FollowerSession,
    request: &FetchRequest,
) -> Vec<(Key, Option<TopicIdPartition>)> {
    for topic in request.forgotten_topics_data.iter() {
        for partition in topic.partitions.iter() {
            session
                .update(PartitionUpdate { id: TopicIdPartition { topic_id: topic.topic_id, partition }, fetch: None });
        }
    }
    let mut named = Vec::new();
    for topic in request.topics.iter() {
        let name: Option<Arc<str>> = (ctx.api_version < BY_TOPIC_ID).then(|| Arc::from(&*topic.topic));
        let topic_id = match &name {
            Some(name) => ctx.shard.with_image(|image| image.topic_by_name(name).map(|topic| topic.id)),
            None => Some(topic.topic_id),
        };
        for asked in topic.partitions.iter() {
            let partition = asked.partition;
            let id = topic_id.map(|topic_id| TopicIdPartition { topic_id, partition });
            named.extend(name.clone().map(|name| (Key { topic: TopicKey::Name(name), partition }, id)));
            if let Some(id) = id {
                let max_bytes = asked.partition_max_bytes.max(0) as u32;
                session.update(PartitionUpdate { id, fetch: Some((position(&asked), max_bytes)) });
            }
        }
    }
    named
}

fn position(asked: &FetchPartition) -> FetchPosition {
    FetchPosition {
        leader_epoch: LeaderEpoch(asked.current_leader_epoch),
        offset: Offset(asked.fetch_offset),
        last_fetched_epoch: LeaderEpoch(asked.last_fetched_epoch),
        log_start: Offset(asked.log_start_offset),
    }
}
