//! The answer of a fetch: headers from memory, records as file ranges in the gaps.

use super::plan::{Plan, Planned};
use crate::api::RequestContext;
use crate::api::reply::{Reply, Response};
use crate::partition::Fetched;
use crate::shard::fetch_session::{Answer, Key, SessionWatch, TopicKey};
use bytes::Bytes;
use corelog_base::logging::REQUEST;
use corelog_base::{BrokerId, ErrorCode, TopicIdPartition, Uuid};
use corelog_cluster::replication::ReadPosition;
use corelog_log::FileRange;
use corelog_protocol::messages::FetchResponse;
use corelog_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use corelog_protocol::{Records, Str};

/// First version that tells endpoints of the current leader (KIP-951).
const WITH_ENDPOINTS: i16 = 16;
/// First version with the tagged current leader and diverging epoch.
const WITH_LEADER: i16 = 12;

/// A fetch that fails as a whole.
pub fn failed(ctx: &RequestContext, error: ErrorCode) -> Reply {
    without_records(ctx, FetchResponse { error_code: error.code(), ..FetchResponse::default() })
}

/// A fetch that only tells its throttle time. Clients take such a response to a full fetch to open no session.
pub fn throttled(ctx: &RequestContext, plan: &Plan) -> Reply {
    let mut response = FetchResponse { throttle_time_ms: 1, ..FetchResponse::default() };
    if plan.incremental {
        response.session_id = plan.session_id;
    } else {
        drop(ctx.shard.fetch_sessions.borrow_mut().take(plan.session_id));
    }
    without_records(ctx, response)
}

fn without_records(ctx: &RequestContext, mut response: FetchResponse) -> Reply {
    ctx.count_errors(&response);
    ctx.throttle(&mut response);
    match Response::of(&response, ctx.api_version) {
        Ok(response) => Reply::Send(response),
        Err(close) => Reply::Close(close),
    }
}

/// The answer to `plan`, at most `max_bytes` of records beside the first partition's.
pub fn answer(ctx: &RequestContext, mut plan: Plan, watch: Option<SessionWatch>, max_bytes: u32) -> ResponseBuilder {
    trim(&mut plan, max_bytes);
    // Only now: as in Kafka, a partial batch counts towards `min_bytes` and `max_bytes`.
    plan.partitions.iter_mut().flat_map(|it| &mut it.answer.records).for_each(FileRange::drop_known_partial_batch);
    if let Some(mut session) = plan.implicit.take() {
        session.watch = watch;
        return super::implicit::answer(ctx, plan, session);
    }
    let mut builder =
        ResponseBuilder::new(plan.session_id, plan.partitions.iter().filter(|it| !it.answer.is_empty()).count());
    let mut sessions = ctx.shard.fetch_sessions.borrow_mut();
    let mut session = plan.session(&mut sessions).map(|(session, kept)| {
        *kept = watch;
        session
    });
    let mut partitions = std::mem::take(&mut plan.partitions);
    for Planned { key, slot, id, is_watched, answer: fetched, .. } in &mut partitions {
        let answer = Answer {
            high_watermark: fetched.high_watermark,
            log_start: fetched.log_start_offset,
            has_data: !fetched.is_empty(),
            is_urgent: fetched.is_urgent(),
            is_watched: *is_watched,
            idle_at: plan.idle_at(fetched),
        };
        if session.as_mut().is_none_or(|session| session.note_answer(*slot, answer)) || !plan.incremental {
            count(ctx, *id, fetched);
            builder.add(ctx, key, fetched);
        }
    }
    drop(sessions);
    builder
}

/// A response, and the file ranges for its gaps.
pub struct ResponseBuilder {
    response: FetchResponse,
    files: Vec<FileRange>,
    leaders: Vec<BrokerId>,
}

impl ResponseBuilder {
    /// With room for so many `partitions`.
    pub fn new(session_id: i32, partitions: usize) -> Self {
        let response = FetchResponse { session_id, ..FetchResponse::default() };
        Self { response, files: Vec::with_capacity(partitions), leaders: Vec::new() }
    }

    /// Takes the records out of `fetched`.
    #[inline]
    pub fn add(&mut self, ctx: &RequestContext, key: &Key, fetched: &mut Fetched) {
        tracing::debug!(
            target: REQUEST,
            partition = format_args!("{}-{}", topic_name(ctx, &key.topic), key.partition),
            bytes = fetched.len(),
            high_watermark = fetched.high_watermark,
            error = fetched.error.name(),
            "fetch result"
        );
        if let Some((leader, _)) = fetched.current_leader {
            self.leaders.push(leader);
        }
        self.partitions_of(&key.topic).push(partition_data(ctx, key, fetched));
        if let Some(range) = fetched.records.take().filter(|range| range.len > 0) {
            self.files.push(range);
        }
    }

    /// Tells a follower that it may pipeline the session's requests.
    pub fn set_pipelined(&mut self, is_pipelined: bool) {
        self.response.pipelined = is_pipelined;
    }

    /// Says where the partition that was added last has been read.
    pub fn set_read_position(&mut self, position: ReadPosition) {
        if let Some(data) = self.response.responses.last_mut().and_then(|topic| topic.partitions.last_mut()) {
            (data.generation, data.read_offset) = (position.generation, position.offset);
        }
    }

    /// The list at the end of the response, or a new one for another topic.
    #[inline]
    fn partitions_of(&mut self, topic: &TopicKey) -> &mut Vec<PartitionData> {
        let topics = &mut self.response.responses;
        let is_same = |last: &FetchableTopicResponse| match topic {
            TopicKey::Id(id) => last.topic_id == *id,
            TopicKey::Name(name) => last.topic_id.is_zero() && last.topic == **name,
        };
        if !topics.last().is_some_and(is_same) {
            // Most responses have one topic.
            let partitions = Vec::with_capacity(if topics.is_empty() { self.files.capacity() } else { 1 });
            topics.push(FetchableTopicResponse { topic: Str::from(topic.name()), topic_id: topic.id(), partitions });
        }
        let last = topics.len() - 1;
        &mut topics[last].partitions
    }

    pub fn throttle_and_finish(mut self, ctx: &RequestContext) -> Reply {
        ctx.throttle(&mut self.response);
        self.finish(ctx)
    }

    pub fn finish(mut self, ctx: &RequestContext) -> Reply {
        if ctx.api_version >= WITH_ENDPOINTS {
            self.response.node_endpoints = ctx
                .leader_endpoints(self.leaders, |node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack });
        }
        ctx.count_errors(&self.response);
        match Response::with_files(&self.response, ctx.api_version, self.files) {
            Ok(response) => Reply::Send(response),
            Err(close) => Reply::Close(close),
        }
    }
}

/// The id stands for a topic that the metadata lacks.
#[cold]
fn topic_name(ctx: &RequestContext, topic: &TopicKey) -> String {
    match topic {
        TopicKey::Name(name) => name.to_string(),
        TopicKey::Id(id) => {
            ctx.shard.with_image(|image| image.topic_by_id(id).map_or_else(|| id.to_string(), |it| it.name.to_string()))
        }
    }
}

/// Counts what is answered for a partition. A topic that does not exist gets no counter: clients name what they like.
#[inline]
pub fn count(ctx: &RequestContext, id: Option<TopicIdPartition>, fetched: &Fetched) {
    let topic = id.filter(|_| fetched.error != ErrorCode::UnknownTopicOrPartition).map_or(Uuid::ZERO, |id| id.topic_id);
    let failed = fetched.error != ErrorCode::None;
    let bytes = if ctx.marks.is_inspection.get() { 0 } else { u64::from(fetched.len()) };
    ctx.shard.stats.fetched.answered(topic, bytes, failed);
    if bytes > 0 {
        ctx.connection.note_topic(topic, bytes);
    }
}

/// Drops the batch that a quota's limit has cut: the client would discard it, and pay for it again.
pub async fn trim_to_batches(plan: &mut Plan, max_bytes: u32) {
    trim(plan, max_bytes);
    let is_cut = plan.partitions.iter().map(|it| u64::from(it.answer.len())).sum::<u64>() == u64::from(max_bytes);
    let last = plan.partitions.iter_mut().rev().find_map(|it| it.answer.records.as_mut().filter(|range| range.len > 0));
    if let Some(range) = last.filter(|_| is_cut) {
        range.len = range.whole_batches_len().await.unwrap_or(range.len);
    }
}

/// Owners on several cores each filled the whole limit: the earlier partitions win. One that is left without records keeps
/// its turn in a session.
fn trim(plan: &mut Plan, max_bytes: u32) {
    let mut left = max_bytes;
    let mut first = true;
    for Planned { cached, answer, .. } in &mut plan.partitions {
        if answer.is_empty() {
            continue;
        }
        let limit = if first { u32::MAX } else { left.min(cached.max_bytes.max(0) as u32) };
        answer.records.iter_mut().for_each(|range| range.limit(limit));
        answer.limit_remote(limit, false);
        if answer.is_empty() {
            answer.aborted.iter_mut().for_each(Vec::clear);
        }
        first &= answer.is_empty();
        left = left.saturating_sub(answer.len());
    }
}

/// Of what is not there Kafka lists no aborted transactions; of what fails later it has no list.
fn absent(error: ErrorCode) -> Option<&'static Vec<(i64, i64)>> {
    const NONE: &Vec<(i64, i64)> = &Vec::new();
    use ErrorCode::{InconsistentTopicId, TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
    matches!(error, UnknownTopicOrPartition | UnknownTopicId | InconsistentTopicId | TopicAuthorizationFailed)
        .then_some(NONE)
}

fn partition_data(ctx: &RequestContext, key: &Key, fetched: &Fetched) -> PartitionData {
    let mut data = PartitionData {
        partition_index: key.partition,
        error_code: fetched.error.code(),
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start_offset: fetched.log_start_offset,
        preferred_read_replica: fetched.preferred_replica.unwrap_or(BrokerId::NONE).0,
        aborted_transactions: fetched.aborted.as_ref().or(absent(fetched.error)).map(|list| {
            list.iter()
                .map(|(producer_id, first_offset)| AbortedTransaction {
                    producer_id: *producer_id,
                    first_offset: *first_offset,
                })
                .collect()
        }),
        // Empty, not null, where there is nothing: librdkafka refuses null.
        records: Some(match (&fetched.remote, fetched.len()) {
            (_, 0) => Records::Bytes(Bytes::new()),
            (Some(remote), _) => Records::Bytes(Bytes::clone(remote)),
            (None, len) => Records::Gap(len),
        }),
        ..PartitionData::default()
    };
    if let Some(compaction) = &fetched.compaction {
        data.compaction_started_before = compaction.started_before.0;
        data.compaction_finished_before = compaction.finished_before.0;
        (data.lost_start, data.lost_end) = (compaction.lost.0.0, compaction.lost.1.0);
        (data.may_differ, data.is_loss_unaccepted) = (compaction.may_differ, compaction.is_loss_unaccepted);
        data.gaps_copied_before = compaction.copied_before.0;
        data.tombstones_removed_before = compaction.tombstones_removed_before.0;
    }
    if ctx.api_version >= WITH_LEADER {
        if let Some(&(epoch, end_offset)) = fetched.diverging.as_deref() {
            data.diverging_epoch = EpochEndOffset { epoch, end_offset };
        }
        if let Some((leader, epoch)) = fetched.current_leader {
            data.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
        }
    }
    data
}
