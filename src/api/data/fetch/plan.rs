//! What a fetch reads: its session's partitions, resolved to owners.

use super::BY_TOPIC_ID;
use super::access::ReadAccess;
use crate::api::RequestContext;
use crate::base::topic::validate_topic_name;
use crate::base::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicIdPartition, Uuid};
use crate::config::ReplicaSelector;
use crate::metadata::MetadataImage;
use crate::partition::{ConsumerAsk, Fetched, ReadAsk, Reader};
use crate::protocol::messages::FetchRequest;
use crate::router::Item;
use crate::shard::fetch_session::{Cached, Key, NO_SESSION, SessionError, SessionPlan, SessionRequest};
use crate::shard::{Shard, ShardIndex};
use std::sync::Arc;

/// First version in which a consumer may fetch from a follower (KIP-392).
const WITH_RACK: i16 = 11;
/// Unknown partitions that one request may add to a session. A client can be ahead of this broker's metadata.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;

/// The partitions of one fetch, in the order in which they are served.
pub struct Plan {
    /// 0 without a session.
    pub session_id: i32,
    /// Only what changed is answered.
    pub incremental: bool,
    /// The partitions and what is asked of each.
    pub partitions: Vec<(Key, Cached)>,
    /// How many of them, at the end, this request added to the session.
    pub added: usize,
}

impl Plan {
    /// Applies the request to its session.
    pub fn make(ctx: &RequestContext, request: &FetchRequest) -> Result<Self, SessionError> {
        let by_id = ctx.api_version >= BY_TOPIC_ID;
        let session_request = SessionRequest {
            id: request.session_id,
            epoch: request.session_epoch,
            uses_ids: by_id,
            asked: asked(request, by_id),
            forgotten: forgotten(request, by_id),
        };
        let mut sessions = ctx.shard.fetch_sessions.borrow_mut();
        let fresh =
            if request.session_epoch == 0 { fresh_session_id(&ctx.shard, |id| sessions.contains(id)) } else { 0 };
        if ctx.shard.shard_count() > 1 && request.session_epoch <= 0 && !sessions.contains(request.session_id) {
            // After a new connection the client ends the session of the one before.
            end_elsewhere(&ctx.shard, request.session_id);
        }
        let planned = sessions.begin(session_request, fresh, ctx.now.mono);
        if let Some(partitions) = sessions.take_without_slot() {
            make_room_elsewhere(&ctx.shard, partitions, ctx.shard.shard_count() - 1);
        }
        let (session_id, added) = match planned? {
            SessionPlan::Sessionless(partitions) => {
                return Ok(Self { session_id: NO_SESSION, incremental: false, partitions, added: 0 });
            }
            SessionPlan::Full(id) => (id, None),
            SessionPlan::Incremental(id, added) => (id, Some(added)),
        };
        let partitions: Vec<_> = sessions
            .get_mut(session_id)
            .map(|session| session.partitions().map(|(k, c)| (k.clone(), c.clone())).collect())
            .unwrap_or_default();
        Ok(Self { session_id, incremental: added.is_some(), added: added.unwrap_or(partitions.len()), partitions })
    }

    /// Ends the session if the request added denied, invalid or very many unknown partitions; `early` is from
    /// [`items`](Self::items). Leaving them out would stall a client that believes they are in the session. Without a
    /// session it names all partitions in each fetch, and gets their errors.
    pub fn end_session_if_refused(&mut self, shard: &Shard, early: &[Option<Fetched>]) -> Result<(), SessionError> {
        let added = self.partitions.iter().zip(early).rev().take(self.added);
        let failed = added.filter_map(|((key, _), early)| Some((key, early.as_ref()?.error)));
        let is_refused = failed.enumerate().any(|(count, (key, error))| {
            error == ErrorCode::TopicAuthorizationFailed
                || (key.topic_id.is_zero() && validate_topic_name(&key.topic).is_err())
                || count >= UNKNOWN_PARTITIONS_MAX
        });
        if !is_refused {
            return Ok(());
        }
        drop(shard.fetch_sessions.borrow_mut().take(self.session_id));
        self.session_id = NO_SESSION;
        if self.incremental { Err(SessionError::IdNotFound) } else { Ok(()) }
    }

    /// What to ask the owners, and the answers that are clear without asking.
    pub fn items(
        &self,
        ctx: &RequestContext,
        reader: Reader,
        rack: &str,
    ) -> (Vec<Item<ConsumerAsk>>, Vec<Option<Fetched>>) {
        let image = ctx.shard.borrow_image();
        let or_follower = ctx.api_version >= WITH_RACK;
        let same_rack = brokers_in_rack(ctx, &image, rack);
        let mut items = Vec::with_capacity(self.partitions.len());
        let mut early = Vec::with_capacity(self.partitions.len());
        let mut access = ReadAccess::new(ctx, reader);
        for (slot, (key, cached)) in self.partitions.iter().enumerate() {
            match access.check(&image, key).and_then(|()| resolve(&image, key)) {
                Ok(id) => {
                    let ask = ConsumerAsk { read: ask(cached, reader), or_follower, same_rack: same_rack.clone() };
                    items.push(Item { slot, id, ask });
                    early.push(None);
                }
                Err(error) => early.push(Some(Fetched::failed(error))),
            }
        }
        (items, early)
    }
}

/// The brokers to which a consumer in `rack` may be sent; `None` where it is best served here.
fn brokers_in_rack(ctx: &RequestContext, image: &MetadataImage, rack: &str) -> Option<Arc<[BrokerId]>> {
    let is_here = rack.is_empty() || ctx.shard.shared.config.node.rack.as_deref() == Some(rack);
    if is_here || ctx.shard.live().replication.selector != ReplicaSelector::RackAware {
        return None;
    }
    let in_rack = image.live_brokers().filter(|broker| broker.rack.as_deref() == Some(rack));
    let reachable = in_rack.filter(|broker| broker.endpoints.iter().any(|it| it.listener == ctx.connection.listener));
    Some(reachable.map(|broker| broker.id).collect())
}

fn ask(cached: &Cached, reader: Reader) -> ReadAsk {
    ReadAsk {
        offset: cached.fetch_offset,
        max_bytes: cached.max_bytes.max(0) as u32,
        current_leader_epoch: LeaderEpoch(cached.current_leader_epoch),
        last_fetched_epoch: LeaderEpoch(cached.last_fetched_epoch),
        reader,
    }
}

fn resolve(image: &MetadataImage, key: &Key) -> Result<TopicIdPartition, ErrorCode> {
    let topic = if key.topic_id.is_zero() {
        image.topic_by_name(&key.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?
    } else {
        image.topic_by_id(&key.topic_id).ok_or(ErrorCode::UnknownTopicId)?
    };
    let id = TopicIdPartition { topic_id: topic.id, partition: key.partition };
    image.partition(&id).map(|_| id).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn asked(request: &FetchRequest, by_id: bool) -> Vec<(Key, Cached)> {
    let mut asked = Vec::new();
    for topic in request.topics.iter() {
        let name: Arc<str> = if by_id { "".into() } else { Arc::from(&*topic.topic) };
        let topic_id = if by_id { topic.topic_id } else { Uuid::ZERO };
        for p in topic.partitions.iter() {
            let key = Key { topic: name.clone(), topic_id, partition: p.partition };
            let cached = Cached {
                fetch_offset: Offset(p.fetch_offset),
                max_bytes: p.partition_max_bytes,
                current_leader_epoch: p.current_leader_epoch,
                last_fetched_epoch: p.last_fetched_epoch,
                log_start_offset: p.log_start_offset,
                told_high_watermark: -1,
                told_log_start: -1,
            };
            asked.push((key, cached));
        }
    }
    asked
}

fn forgotten(request: &FetchRequest, by_id: bool) -> Vec<Key> {
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics_data.iter() {
        let name: Arc<str> = if by_id { "".into() } else { Arc::from(&*topic.topic) };
        let topic_id = if by_id { topic.topic_id } else { Uuid::ZERO };
        for partition in topic.partitions.iter() {
            forgotten.push(Key { topic: name.clone(), topic_id, partition });
        }
    }
    forgotten
}

/// Ends the session `id` on whichever other core has it.
fn end_elsewhere(shard: &Shard, id: i32) {
    if id == NO_SESSION {
        return;
    }
    for core in (0..shard.shard_count()).map(ShardIndex).filter(|core| *core != shard.index) {
        shard.post(core, move |shard| drop(shard.fetch_sessions.borrow_mut().take(id)));
    }
}

/// Asks the next cores in turn, so many, until one has ended a session for a new one of so many partitions. The client
/// asks for its session again with the next fetch.
fn make_room_elsewhere(shard: &Shard, partitions: usize, cores: usize) {
    if cores == 0 {
        return;
    }
    let next = ShardIndex((shard.index.0 + 1) % shard.shard_count());
    shard.post(next, move |shard| {
        if !shard.fetch_sessions.borrow_mut().make_room(partitions, shard.now().mono) {
            make_room_elsewhere(shard, partitions, cores - 1);
        }
    });
}

/// A random positive id that no session of this core has.
pub fn fresh_session_id(shard: &Shard, taken: impl Fn(i32) -> bool) -> i32 {
    loop {
        let id = (shard.random_u64() >> 33) as i32;
        if id != NO_SESSION && !taken(id) {
            return id;
        }
    }
}
