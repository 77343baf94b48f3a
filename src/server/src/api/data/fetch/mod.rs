//! Fetch (key 1, v4-18): sessions, long poll, ranges of segment files (KIP-74, 227, 320, 392, 516).

mod access;
mod follower;
mod idle;
mod implicit;
mod plan;
mod repair;
mod respond;
mod wait;

use crate::api::RequestContext;
use crate::api::limits::ELEMENT_BYTES;
use crate::api::reply::{Close, Reply};
use crate::api::throttle::FetchAllowance;
use crate::partition::{DEBUGGING_REPLICA, Reader};
use crate::shard::fetch_session::{NO_SESSION, SessionError};
use crate::shard::repair::repair_addressee;
use bytes::Bytes;
use corelog_base::ErrorCode;
use corelog_protocol::decode_request;
use corelog_protocol::messages::FetchRequest;
use plan::Plan;
use std::rc::Rc;
use wait::Limits;

/// First version that names topics by id (KIP-516).
const BY_TOPIC_ID: i16 = 13;
/// `replica_id` of an ordinary consumer; -2 is a debugging one.
const CONSUMER: i32 = -1;

/// Answers one fetch.
pub async fn handle(ctx: Rc<RequestContext>, body: Bytes) -> Reply {
    let request: FetchRequest = match decode_request(body, ctx.api_version) {
        Ok(request) => request,
        Err(e) => return Reply::Close(Close::Malformed(e)),
    };
    if let Reader::Replica { id, epoch } = reader(&request)
        && ctx.shard.is_member()
        && access::may_replicate(&ctx)
    {
        return Box::pin(follower::handle(&ctx, request, id, epoch)).await;
    }
    if let Some(addressee) = repair_addressee(&request.rack_id)
        && ctx.shard.is_member()
        && access::may_replicate(&ctx)
    {
        return Box::pin(repair::handle(&ctx, request, addressee)).await;
    }
    if request.replica_state.replica_id == DEBUGGING_REPLICA.0 {
        ctx.marks.is_inspection.set(ctx.connection.meter.is_none() || ctx.has_broker_proof());
    }
    let other_core = || ctx.shard.fetch_sessions.borrow().other_core_of(request.session_id);
    if request.session_epoch > 0
        && let Some(core) = other_core()
    {
        Box::pin(plan::move_session_here(&ctx, request.session_id, core)).await;
    }
    // An incremental fetch also reads partitions that it does not name.
    if request.session_epoch > 0
        && let Err(over) = ctx.charge_memory(idle::wake_partitions(&ctx, &request) * ELEMENT_BYTES).await
    {
        return ctx.refuse(over);
    }
    ctx.pause_before_handler().await;
    let mut plan = match Plan::make(&ctx, &request) {
        Ok(plan) => plan,
        Err(error) => return respond::failed(&ctx, error_of(&error)),
    };
    // The next request may change the session or end it.
    ctx.connection.holds_up.set(plan.session_id != NO_SESSION);
    let allowance = ctx.fetch_allowance();
    let is_throttled = allowance == FetchAllowance::Nothing;
    if is_throttled && !(plan.incremental && plan.added > 0) {
        return respond::throttled(&ctx, &plan);
    }
    let has_errors = plan.resolve(&ctx, 0);
    if let Err(error) = plan.end_session_if_refused(&ctx.shard) {
        return respond::failed(&ctx, error_of(&error));
    }
    if is_throttled {
        return respond::throttled(&ctx, &plan);
    }
    let limits = limits(&ctx, &request, allowance);
    // Without partitions there is nothing to wait for.
    let is_empty = plan.partitions.is_empty() && plan.session_id == NO_SESSION && plan.implicit.is_none();
    let limits = if has_errors || is_empty { Limits { min_bytes: 0, ..limits } } else { limits };
    ctx.connection.traffic.fetches::<()>(&ctx.shard, &[], plan.session_id);
    let mut kept = idle::take_watch(&ctx, &request, &mut plan);
    ctx.pause_before_handler().await;
    wait::run(&ctx, &mut plan, kept.as_mut().map(|kept| &mut kept.watch), limits).await;
    if allowance.max_bytes() < request.max_bytes {
        Box::pin(respond::trim_to_batches(&mut plan, limits.max_bytes)).await;
    }
    ctx.pause_after_handler().await;
    let response = respond::answer(&ctx, plan, kept, limits.max_bytes);
    ctx.pause_after_handler().await;
    response.throttle_and_finish(&ctx)
}

fn limits(ctx: &RequestContext, request: &FetchRequest, allowance: FetchAllowance) -> Limits {
    let broker_max = ctx.shard.shared.config.network.fetch_max_bytes;
    let max_bytes = request.max_bytes.min(broker_max).min(allowance.max_bytes()).max(0) as u32;
    let min_bytes = request.min_bytes.clamp(0, max_bytes as i32) as u64;
    let deadline = ctx.now.mono.plus_ms(i64::from(request.max_wait_ms));
    Limits { min_bytes, max_bytes, deadline }
}

fn reader(request: &FetchRequest) -> Reader {
    let (id, epoch) = match request.replica_id {
        CONSUMER => (request.replica_state.replica_id, request.replica_state.replica_epoch),
        id => (id, -1),
    };
    if id >= 0 {
        Reader::Replica { id: id.into(), epoch }
    } else if request.isolation_level == 1 {
        Reader::CommittedConsumer
    } else {
        Reader::Consumer
    }
}

fn error_of(error: &SessionError) -> ErrorCode {
    match error {
        SessionError::IdNotFound => ErrorCode::FetchSessionIdNotFound,
        SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
        SessionError::TopicIdError => ErrorCode::FetchSessionTopicIdError,
    }
}
