//! Writes messages: to their Kafka topic, and before that to the retained messages.
//!
//! In this order a new subscriber cannot miss both: it starts at the end of the topic, and then reads the retained
//! ones.

mod reconcile;

use crate::codec::Publish;
use crate::context::{Context, Unavailable};
use crate::log::{
    AppendError, Cache, NewRecord, Position, Producer, Receipt, Register, Topics, Writer, is_leaderless,
    state_partition,
};
use crate::message::{Message, Publisher};
use crate::retained::{Retained, charge_of};
use crate::stats::DropReason;
use crate::topics::TopicIndex;
use corelog_base::topic::MQTT_RETAINED_TOPIC;
use corelog_base::{Offset, ProducerId, TopicIdPartition};
use corelog_record::schema_id::SchemaId;
use corelog_record::{BatchBuilder, BatchView};
use corelog_ring::clock;
use corelog_security::Principal;
use corelog_security::acl::{Authorizer, Operation, ResourceType};
use corelog_server::local::ValidationError;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

/// Whose message it is, and the holder that appends it.
pub type Author<'a> = (Publisher<'a>, &'a Writer);

/// One core's means to write.
pub struct Publishing {
    pub context: Rc<Context>,
    pub producer: Rc<Producer>,
    pub topics: Topics,
    pub cache: Arc<Cache>,
}

impl Publishing {
    pub fn start(context: &Rc<Context>, cache: Arc<Cache>, register: Register) -> Rc<Self> {
        let (producer, topics) = (Producer::start(context.clone(), register), Topics::new(context.clone()));
        Rc::new(Self { context: context.clone(), producer, topics, cache })
    }

    /// Appends the message to `partition`. With `binding`, only under that producer id, and marked with that number.
    pub fn append(
        &self,
        partition: TopicIdPartition,
        message: &Message,
        (publisher, writer): Author<'_>,
        binding: Option<(ProducerId, u64)>,
    ) -> Receipt {
        let bytes_max = self.topics.limits(message.route).batch_bytes_max;
        with_record(message, publisher, binding, |record| match record.fits(bytes_max) {
            true => self.producer.append(partition, &record, bytes_max).written_by(writer),
            false => Receipt::failed(AppendError::Refused),
        })
    }

    /// Whether the message fits its Kafka topic, and has the schemas that the topic demands.
    pub async fn topic_takes(&self, message: &Message, publisher: Publisher<'_>) -> Result<bool, Unavailable> {
        let limits = self.topics.limits(message.route);
        if !with_record(message, publisher, None, |record| record.fits(limits.batch_bytes_max)) {
            return Ok(false);
        }
        // An empty message has no schema, and must still remove the retained one.
        let removes = message.retain && message.payload.is_empty();
        Ok(!limits.validates_schemas || removes || self.has_valid_schemas(message, publisher).await?)
    }

    /// Whether its Kafka topic takes the message, and it fits the memory for retained messages. One that replaces a
    /// larger one does.
    pub async fn may_retain(&self, message: &Message, publisher: Publisher<'_>) -> Result<bool, Unavailable> {
        if !self.topic_takes(message, publisher).await? {
            return Ok(false);
        }
        let (shared, bytes, user) = (&self.context.shared, charge_of(message), publisher.user_name());
        if message.payload.is_empty() || shared.retained.has_room(Some(user), bytes) {
            return Ok(true);
        }
        let (topic, owner) = (message.topic.clone(), user.to_owned());
        let replaced =
            self.context.ask(shared.home_core, move |it: Rc<Retained>| async move { it.charge_for(&topic, &owner) });
        let growth = bytes.saturating_sub(replaced.await?);
        let fits = growth == 0 || shared.retained.has_room(Some(user), growth);
        if !fits {
            tracing::warn!(
                user,
                "refusing a retained MQTT message: corelog.mqtt.retained.max.bytes or the user's share of it is reached"
            );
        }
        Ok(fits)
    }

    async fn has_valid_schemas(&self, message: &Message, publisher: Publisher<'_>) -> Result<bool, Unavailable> {
        let ids = with_record(message, publisher, None, |record| {
            let mut batch = BatchBuilder::new(Offset::ZERO);
            batch.append(record.timestamp, Some(record.key), record.value, record.headers);
            Some(SchemaId::of(&BatchView::parse(&batch.build()).ok()?.records().next()?.ok()?))
        });
        let topic = self.context.shared.routing.name(message.route);
        match self.context.node.validate_schemas(topic, ids.ok_or(Unavailable)?).await {
            Ok(()) => Ok(true),
            Err(ValidationError::Invalid(_)) => Ok(false),
            Err(ValidationError::Unavailable(_)) => Err(Unavailable),
        }
    }

    /// Makes it the retained message of its topic. One without a payload removes that. The publisher's earlier messages
    /// to this topic must be before `follows`, and its own record must not.
    pub fn retain(&self, follows: Position, message: &Message, (publisher, writer): Author<'_>) -> Receipt {
        let Ok(partition) = state_partition(&self.context, MQTT_RETAINED_TOPIC) else {
            return Receipt::failed(AppendError::Unavailable);
        };
        let follows = Some(Box::new((follows.partition, follows.offset)));
        with_record(&Message { follows, ..message.clone() }, publisher, None, |record| {
            let value = record.value.filter(|value| !value.is_empty());
            self.producer.append(partition, &NewRecord { value, ..record }, usize::MAX).written_by(writer)
        })
    }

    /// Whether the partition of a message with this MQTT topic is known to take no writes.
    pub fn is_unwritable(&self, name: &str) -> bool {
        let Some(route) = self.context.shared.routing.route(name) else { return false };
        let Some(id) = self.topics.partition_of_name(route, name) else { return false };
        let limits = self.topics.limits(route);
        let is_below_min_isr = self.context.node.with_image(|image| {
            let partition = image.partition(&id).filter(|it| !limits.has_default_min_isr || it.takes_default_min_isr());
            partition.is_some_and(|it| it.isr.len() < limits.min_insync_replicas.min(it.replicas.len()))
        });
        is_below_min_isr || is_leaderless(&self.context, &id) || self.producer.has_timed_out(&id)
    }

    /// A stored will outlasts its connection, and does not have the client's address.
    fn may_publish_will(&self, publisher: Publisher<'_>, login: Option<Principal>, route: TopicIndex) -> bool {
        let Some(config) = &self.context.node.shared().config.authorizer else { return true };
        let stored = || publisher.user.map_or_else(Principal::anonymous, |_| Principal::user(publisher.user_name()));
        let principal = &login.unwrap_or_else(stored);
        let (host, topic) = (SocketAddr::from(([0, 0, 0, 0], 0)).into(), self.context.shared.routing.name(route));
        self.context.node.with_image(|image| {
            let authorizer = Authorizer { config, acls: image.acls(), principal, host };
            authorizer.may_allow_from_any_host(Operation::Write, ResourceType::Topic, topic)
        })
    }

    /// All steps for a will. It is not retained if there is no room, and dropped if its topic refuses it.
    /// `login` is the client's principal, unless its connection is long gone.
    pub async fn publish_will(
        &self,
        will: &Publish,
        author: Author<'_>,
        login: Option<Principal>,
    ) -> Result<(), Unavailable> {
        let Some(route) = self.context.shared.routing.route(&will.topic) else {
            self.context.count_dropped(DropReason::PublishRefused, 1);
            return Ok(());
        };
        if !self.may_publish_will(author.0, login, route) {
            self.context.count_dropped(DropReason::PublishDenied, 1);
            return Ok(());
        }
        let message = &Message { needs_checksum: true, ..Message::new(will.clone(), route, || clock::now().wall) };
        let Some(partition) = self.topics.create_partition_of(message).await? else {
            self.context.count_dropped(DropReason::PublishRefused, 1);
            return Ok(());
        };
        let mut copies = Vec::new();
        if message.retain && self.may_retain(message, author.0).await? {
            self.topics.create(MQTT_RETAINED_TOPIC).await?;
            let follows = Position { partition, offset: self.producer.committed_end(partition).await? };
            self.retain(follows, message, author).await.map_err(|_| Unavailable)?;
            copies.push((message.clone(), follows));
        }
        match self.append(partition, message, author, None).await {
            Ok(_) => self.context.counts().wills += 1,
            Err(AppendError::Refused) => self.context.count_dropped(DropReason::PublishRefused, 1),
            Err(AppendError::Fenced | AppendError::Unavailable) => return Err(Unavailable),
        }
        self.reconcile(copies, author.1).await
    }
}

fn with_record<T>(
    message: &Message,
    publisher: Publisher<'_>,
    binding: Option<(ProducerId, u64)>,
    write: impl FnOnce(NewRecord<'_>) -> T,
) -> T {
    let (bound_to, sequence) = binding.unzip();
    message.with_headers(publisher, sequence, |headers| {
        let (key, value) = (message.topic.as_bytes(), Some(&message.payload[..]));
        write(NewRecord { timestamp: clock::now().wall, key, value, headers, bound_to })
    })
}
