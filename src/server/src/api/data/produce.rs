//! Produce (key 0, v3-13): batches to their partitions' owners, answers when they are committed.
//!
//! The ordered step (validate, assign offsets, enqueue) happens on each owner in the order in which
//! requests arrive; the answer follows when the append is written (acks=1) or committed (acks=-1).

use crate::api::RequestContext;
use crate::api::data::produce_in_transaction::{self as in_transaction, Transaction};
use crate::api::pace::Pace;
use crate::api::reply::{Close, Reply, Response};
use crate::api::request_log;
use crate::partition::{AppendAsk, AppendOutcome, PREFETCHED_MAX, RequiredAcks, append_code, meets_backlog};
use crate::router::{self, Item};
use crate::shard::replication::current_leader;
use crate::shard::{Shard, prefetch_partitions};
use bytes::Bytes;
use corelog_base::topic::{is_internal, is_mqtt_state};
use corelog_base::{ErrorCode, TopicIdPartition, TopicPartition};
use corelog_log::{Access, Verification, check_produced};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use corelog_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use corelog_protocol::{Str, decode_request};
use corelog_record::BatchHeader;
use corelog_record::header::MAGIC_V2;
use corelog_ring::prefetch;
use corelog_security::acl::{Operation, ResourceType};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The admin client's way to write internal topics, as Kafka allows it.
const ADMIN_CLIENT: &str = "__admin_client";
/// First version that names topics by id.
const BY_TOPIC_ID: i16 = 13;
/// First version that tells the current leader on an error.
const WITH_LEADER: i16 = 10;
/// The most invalid records that one response names.
const RECORD_ERRORS_MAX: usize = 1_000;
/// How long the batches of one request may be checked on a core. Further ones are queued, which costs more.
const CHECKS_ON_CORE_MAX: Duration = Duration::from_millis(20);
const CHEAP_BATCHES_PER_CLOCK_READ: usize = 32;

/// Answers one produce request. The frame is dropped before the wait for followers, which may be long.
pub async fn handle(ctx: Rc<RequestContext>, body: Bytes) -> Reply {
    let (wire_acks, topics, appends) = match decode_request::<ProduceRequest>(body, ctx.api_version) {
        Ok(request) => {
            ctx.pause_before_handler().await;
            let checked =
                RequiredAcks::from_wire(request.acks).ok_or(ErrorCode::InvalidRequiredAcks).and_then(|acks| {
                    let id = request.transactional_id.as_ref();
                    Ok((acks, id.map_or(Ok(None), |id| producer(&ctx, &request, id))?))
                });
            ctx.pause_before_handler().await;
            let mut topics = Vec::with_capacity(request.topic_data.len());
            let appends = Appends::of(&ctx, &request, checked, &mut topics);
            (request.acks, topics, appends)
        }
        Err(e) => return Reply::Close(Close::Malformed(e)),
    };
    ctx.pause_before_handler().await;
    let acks = RequiredAcks::from_wire(wire_acks);
    if acks == Some(RequiredAcks::None) {
        ctx.shard.request_time.exempt();
    }
    let Appends { items, outcomes, transaction } = appends;
    let outcomes = match transaction {
        None => append(&ctx, items, outcomes).await,
        // Boxed, so that the future of an ordinary request stays small.
        Some(transaction) => Box::pin(transaction.append(&ctx, items, outcomes)).await,
    };
    if let Some(written_at) = outcomes.iter().filter_map(|outcome| outcome.written_at).max() {
        ctx.marks.begin_wait(written_at);
    }
    if request_log::is_enabled() {
        request_log::appended(&ctx, &topics, wire_acks, &outcomes);
    }
    if outcomes.iter().any(|o| o.error == ErrorCode::NotLeaderOrFollower) {
        ctx.connection.needs_other_metadata.set(true);
    }
    if acks == Some(RequiredAcks::None) {
        let failed = outcomes.iter().any(|o| o.error != ErrorCode::None);
        return if failed { Reply::Close(Close::FailedWithoutAcks) } else { Reply::Silent };
    }
    ctx.pause_after_handler().await;
    respond(&ctx, topics, outcomes)
}

/// What a request asks of its partitions. Only the items refer to its frame.
struct Appends {
    items: Vec<Item<AppendAsk>>,
    /// One for each partition, in the request's order; `None` for those of `items`.
    outcomes: Vec<Option<AppendOutcome>>,
    /// Where the batches may have to be verified with a transaction coordinator.
    transaction: Option<Transaction>,
}

impl Appends {
    /// Also fills `topics` with the response's topics and partitions, as yet without results.
    fn of(
        ctx: &RequestContext,
        request: &ProduceRequest,
        checked: Result<(RequiredAcks, Option<(i64, i16)>), ErrorCode>,
        topics: &mut Vec<TopicProduceResponse>,
    ) -> Self {
        let acks = RequiredAcks::from_wire(request.acks);
        let appends = checked.and_then(|(acks, producer)| Self::resolve(ctx, request, acks, producer, topics));
        appends.unwrap_or_else(|error| {
            *topics = request.topic_data.iter().map(|topic| topic_response(&topic, all_partitions(&topic))).collect();
            let partitions = topics.iter().map(|topic| topic.partition_responses.len()).sum();
            let outcomes = match acks {
                None => refuse_acks(ctx, request).into_iter().map(Some).collect(),
                Some(_) => vec![Some(AppendOutcome::failed(error)); partitions],
            };
            Self { items: Vec::new(), outcomes, transaction: None }
        })
    }

    /// Only a request with a transactional id may hold batches of a transaction. Of another one nothing is appended.
    fn resolve(
        ctx: &RequestContext,
        request: &ProduceRequest,
        acks: RequiredAcks,
        producer: Option<(i64, i16)>,
        topics: &mut Vec<TopicProduceResponse>,
    ) -> Result<Self, ErrorCode> {
        let id = request.transactional_id.as_ref();
        let terms = AppendAsk {
            records: Bytes::new(),
            acks,
            deadline: ctx.now.mono.plus_ms(i64::from(request.timeout_ms)),
            version: ctx.api_version,
            verification: id.map_or(Verification::Off, |_| in_transaction::verification(ctx)),
            user: ctx.account_id(),
            client: ctx.client_key(),
            is_deferred: false,
            record_errors_max: 0,
        };
        let (mut items, mut outcomes) = (Vec::new(), Vec::new());
        let image = ctx.shard.borrow_image();
        for topic in request.topic_data.iter() {
            let named = resolve(ctx, &image, &topic);
            let mut partitions = Vec::with_capacity(topic.partition_data.len());
            if items.is_empty() {
                items.reserve_exact(topic.partition_data.len());
                outcomes.reserve_exact(topic.partition_data.len());
            }
            for PartitionProduceData { index, records } in topic.partition_data.iter() {
                let records = records.unwrap_or_default();
                if id.is_none() && is_transactional(&records) {
                    return Err(ErrorCode::TransactionalIdAuthorizationFailed);
                }
                let known = named.and_then(|topic| partition_id(topic, index));
                if let Ok(id) = known {
                    items.push(Item { slot: outcomes.len(), id, ask: AppendAsk { records, ..terms } });
                }
                outcomes.push(known.err().map(AppendOutcome::failed));
                partitions.push(PartitionProduceResponse { index, ..Default::default() });
            }
            topics.push(topic_response(&topic, partitions));
        }
        let record_errors_max = (RECORD_ERRORS_MAX / items.len().max(1)).max(1) as u16;
        items.iter_mut().for_each(|item| item.ask.record_errors_max = record_errors_max);
        let verified = id.zip(producer).filter(|_| terms.verification != Verification::Off);
        let terms = AppendAsk { record_errors_max, ..terms };
        let transaction = verified.map(|(id, producer)| Transaction { id: id.copied(), producer, terms });
        Ok(Self { items, outcomes, transaction })
    }
}

fn topic_response(topic: &TopicProduceData, partitions: Vec<PartitionProduceResponse>) -> TopicProduceResponse {
    TopicProduceResponse { name: topic.name.copied(), topic_id: topic.topic_id, partition_responses: partitions }
}

fn all_partitions(topic: &TopicProduceData) -> Vec<PartitionProduceResponse> {
    topic
        .partition_data
        .iter()
        .map(|data| PartitionProduceResponse { index: data.index, ..Default::default() })
        .collect()
}

/// The id and epoch of the one producer whose transaction the batches belong to; `None` where none belongs to one.
fn producer(ctx: &RequestContext, request: &ProduceRequest, id: &str) -> Result<Option<(i64, i16)>, ErrorCode> {
    if !authorize_transaction(ctx, request, id) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    let producers = in_transaction::producers(request);
    if producers.len() > 1 { Err(ErrorCode::InvalidProducerIdMapping) } else { Ok(producers.first().copied()) }
}

/// Partitions that are not there, and what is no batch, are told so also where nobody could wait for the others.
fn refuse_acks(ctx: &RequestContext, request: &ProduceRequest) -> Vec<AppendOutcome> {
    let image = ctx.shard.image();
    let mut refused = Vec::new();
    for topic in request.topic_data.iter() {
        let named = resolve(ctx, &image, &topic);
        for partition in topic.partition_data.iter() {
            let error = match named.and_then(|topic| partition_id(topic, partition.index)) {
                // What is internal is looked at only when it is written to.
                Err(ErrorCode::InvalidTopicException) => ErrorCode::InvalidRequiredAcks,
                Err(error) => error,
                Ok(_) => match check_produced(&records_of(&partition)) {
                    Ok(()) => ErrorCode::InvalidRequiredAcks,
                    Err(error) => append_code(&error),
                },
            };
            refused.push(AppendOutcome::failed(error));
        }
    }
    refused
}

/// The transactional id is checked only where a batch belongs to a transaction.
fn authorize_transaction(ctx: &RequestContext, request: &ProduceRequest, transactional_id: &str) -> bool {
    let in_transaction =
        |topic: TopicProduceData| topic.partition_data.iter().any(|data| is_transactional(&records_of(&data)));
    !ctx.has_authorizer()
        || !request.topic_data.iter().any(in_transaction)
        || ctx.authorize(Operation::Write, ResourceType::TransactionalId, transactional_id)
}

/// Whether the batch says it is part of a transaction (`RequestUtils.hasTransactionalRecords`).
fn is_transactional(records: &[u8]) -> bool {
    BatchHeader::of(records).is_some_and(|header| header.magic() == MAGIC_V2 && header.is_transactional())
}

/// Appends `items` on their owners, and completes `outcomes` with their results.
pub(super) async fn append(
    ctx: &RequestContext,
    items: Vec<Item<AppendAsk>>,
    mut outcomes: Vec<Option<AppendOutcome>>,
) -> Vec<AppendOutcome> {
    ctx.connection.traffic.produces(&ctx.shard, &items);
    items.iter().for_each(|item| ctx.connection.note_topic(item.id.topic_id, item.ask.records.len() as u64));
    if ctx.shard.placement.locations.is_any_moving(items.iter().map(|item| item.id)) {
        // The router waits for the move, and later requests must not overtake this one.
        ctx.connection.holds_up.set(true);
    }
    let name_of = |item: &Item<AppendAsk>| {
        let topic = ctx.shard.borrow_image().topic_by_id(&item.id.topic_id)?.name.clone();
        Some(TopicPartition::new(topic, item.id.partition))
    };
    ctx.connection.meets_backlog.set(meets_backlog(&ctx.shard.shared.log_dirs, items.iter().filter_map(name_of)));
    router::ask_into(&ctx.shard, items, &mut outcomes, append_here).await;
    let gone = || AppendOutcome::failed(ErrorCode::NotLeaderOrFollower);
    outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(gone)).collect()
}

fn records_of(partition: &PartitionProduceData) -> Bytes {
    partition.records.clone().unwrap_or_default()
}

fn partition_id(topic: &TopicImage, partition: i32) -> Result<TopicIdPartition, ErrorCode> {
    let id = TopicIdPartition { topic_id: topic.id, partition };
    topic.has_partition(partition).then_some(id).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn resolve<'a>(
    ctx: &RequestContext,
    image: &'a MetadataImage,
    topic: &TopicProduceData,
) -> Result<&'a TopicImage, ErrorCode> {
    let found = find(ctx, image, topic);
    // A denied name gets the same answer whether or not the topic exists.
    let name: &str = match found {
        Ok(found) => &found.name,
        Err(ErrorCode::UnknownTopicId) => return Err(ErrorCode::UnknownTopicId),
        Err(_) => &topic.name,
    };
    ctx.require(Operation::Write, ResourceType::Topic, name)?;
    let found = found?;
    if is_internal(&found.name) && ctx.client_id() != ADMIN_CLIENT
        || is_mqtt_state(&found.name) && !ctx.is_from_broker()
    {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(found)
}

fn find<'a>(
    ctx: &RequestContext,
    image: &'a MetadataImage,
    topic: &TopicProduceData,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    if ctx.api_version >= BY_TOPIC_ID {
        image.topic_by_id(&topic.topic_id).ok_or(ErrorCode::UnknownTopicId)
    } else {
        image.topic_by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}

/// On the owner: the ordered step for all items at once, then the wait for each.
async fn append_here(shard: Rc<Shard>, items: Vec<Item<AppendAsk>>) -> Vec<(usize, AppendOutcome)> {
    let now = shard.now();
    // The order of a partition's batches forbids a yield, so what exceeds the time slice is queued.
    let (has_several, mut pace) = (items.len() > 1, Pace::default());
    let mut begun = Vec::with_capacity(items.len());
    let load = |group: &[Item<AppendAsk>]| {
        prefetch_partitions(&shard, group.iter().map(|item| (item.id, Access::append_of(&item.ask.records))));
    };
    let mut is_late = false;
    for (step, mut item) in prefetch::in_groups(items, PREFETCHED_MAX, load).enumerate() {
        if has_several && (step % CHEAP_BATCHES_PER_CLOCK_READ == 0 || !item.ask.is_cheap()) {
            is_late = pace.has_run_for(CHECKS_ON_CORE_MAX);
        }
        item.ask.is_deferred = is_late;
        begun.push((item.slot, item.id, shard.append(&item.id, item.ask, now)));
    }
    let mut outcomes = Vec::with_capacity(begun.len());
    for (slot, id, appending) in begun {
        let mut outcome = appending.finish().await;
        if outcome.error != ErrorCode::None && outcome.current_leader.is_none() {
            outcome.current_leader = current_leader(&shard, &id, outcome.error);
        }
        outcomes.push((slot, outcome));
    }
    outcomes
}

fn respond(ctx: &RequestContext, mut responses: Vec<TopicProduceResponse>, outcomes: Vec<AppendOutcome>) -> Reply {
    let (mut leaders, partitions) = (Vec::new(), outcomes.len());
    for (response, outcome) in responses.iter_mut().flat_map(|topic| &mut topic.partition_responses).zip(outcomes) {
        leaders.extend(outcome.current_leader.map(|(leader, _)| leader));
        set_result(ctx, response, outcome);
    }
    let mut response = ProduceResponse { responses, ..ProduceResponse::default() };
    if ctx.api_version >= WITH_LEADER {
        response.node_endpoints =
            ctx.leader_endpoints(leaders, |node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack });
    }
    ctx.count_errors(&response);
    ctx.throttle(&mut response);
    match Response::of_partitions(&response, ctx.api_version, partitions) {
        Ok(response) => Reply::Send(response),
        Err(close) => Reply::Close(close),
    }
}

fn set_result(ctx: &RequestContext, response: &mut PartitionProduceResponse, outcome: AppendOutcome) {
    response.error_code = outcome.error.code();
    response.base_offset = outcome.base_offset;
    response.log_append_time_ms = outcome.log_append_time_ms;
    response.log_start_offset = outcome.log_start_offset;
    if let Some(details) = outcome.details.filter(|_| ctx.api_version >= 8) {
        let record_error = |(batch_index, message): (i32, String)| BatchIndexAndErrorMessage {
            batch_index,
            batch_index_error_message: Some(message.into()),
        };
        response.error_message = Some(Str::from(details.message));
        response.record_errors = details.record_errors.into_iter().map(record_error).collect();
    }
    if let Some((leader, epoch)) = outcome.current_leader.filter(|_| ctx.api_version >= WITH_LEADER) {
        response.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
    }
}
