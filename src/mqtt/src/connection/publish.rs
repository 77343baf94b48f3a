//! PUBLISH from a client.
//!
//! Most messages join a batch of the producer at once. The others need a write before their own, and wait in a
//! [`Batch`]: a retained one, and one with QoS 2 in a persistent session. For that the session first stores an intent:
//! the producer id under which the message will be appended, and an offset before it. Whoever resumes the session
//! fences that producer id, and then knows from the log whether the message is there.

use super::inbound::{Ack, Gate, PENDING_BYTES_MAX};
use super::rounds::{self, Round};
use super::{Connection, End};
use crate::buffers::Charge;
use crate::codec::{AckKind, ProtocolError, Publish, Qos, Reason, Version};
use crate::context::{Context, OPERATION_TIMEOUT, Unavailable, back_off};
use crate::log::{self, AppendError, Position};
use crate::message::{Message, Publisher, SEQUENCE, header};
use crate::publishing::Author;
use crate::sessions::{Intent, SAVED_MESSAGES_GUARANTEED};
use crate::stats::DropReason;
use crate::topics::{is_name, is_valid_name};
use corelog_base::topic::MQTT_RETAINED_TOPIC;
use corelog_base::{Offset, ProducerId, TopicIdPartition};
use corelog_cluster::peer::leader::OffsetSpec;
use corelog_record::Record;
use corelog_ring::{clock, runtime};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// How often messages are bound to a new producer id because other sessions have fenced theirs.
const BINDINGS_MAX: usize = 10;

/// Messages that wait for earlier writes, and all that follow them.
pub(super) struct Batch {
    /// A message that is not appended has its answer instead.
    entries: Vec<(Ack, Result<Message, Reason>)>,
    /// The packet ids of its new QoS 2 messages.
    exactly_once: BTreeSet<u16>,
    charge: Charge,
}

/// A message of a batch, with its partition.
type Routed = (Ack, Result<(Message, TopicIdPartition), Reason>);

impl Batch {
    pub fn new(context: &Context) -> Self {
        Self { entries: Vec::new(), exactly_once: BTreeSet::new(), charge: context.inbound.charge() }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl Connection {
    pub(super) fn has_room_in(&self, batch: &Batch) -> bool {
        batch.charge.has_room(PENDING_BYTES_MAX)
            && (batch.exactly_once.len() < SAVED_MESSAGES_GUARANTEED || self.subscriber.may_save_more())
    }

    pub(super) fn publish(&self, mut publish: Publish, is_too_large: bool, batch: &mut Batch) -> Result<(), End> {
        let (context, publishing, mut inbound) = (self.context(), &self.clients.publishing, self.inbound.borrow_mut());
        inbound.apply_alias(&mut publish)?;
        let route =
            Some(&publish.topic).filter(|it| is_name(it.as_bytes())).and_then(|it| context.shared.routing.route(it));
        let invalid = "a topic name is empty, or has wildcards, control characters or more than 200 levels";
        // In version 3.1.1 a topic with too many levels is refused like any other message.
        if route.is_none() && !(self.version == Version::V3 && is_valid_name(publish.topic.as_bytes())) {
            return Err(ProtocolError::new(Reason::TopicNameInvalid, invalid).into());
        }
        context.counts().received[publish.qos as usize] += 1;
        let (packet_id, is_exactly_once) = (publish.packet_id, publish.qos == Qos::ExactlyOnce);
        let kind = if is_exactly_once { AckKind::PubRec } else { AckKind::PubAck };
        let ack = (publish.qos != Qos::AtMostOnce).then_some((kind, packet_id));
        if is_exactly_once && self.session.is_persistent() && !batch.exactly_once.contains(&packet_id) {
            inbound.forget_if_different(&publish);
        }
        let known = inbound.received.get(&packet_id).copied().filter(|_| is_exactly_once);
        let message = if known == Some(None) || is_exactly_once && batch.exactly_once.contains(&packet_id) {
            Err(Reason::Success)
        } else if self.drops_topic(&publish.topic) {
            context.count_dropped(DropReason::PublishDenied, 1);
            Err(Reason::Success)
        } else if is_too_large || route.is_none() {
            Err(Reason::QuotaExceeded)
        } else if let Some(route) = route.filter(|it| self.clients.access.may_publish(&self.user, &publish.topic, *it))
        {
            let needs_checksum = self.is_bridge || self.subscriber.has_had_no_local();
            Ok(Message { needs_checksum, ..Message::new(publish, route, || clock::now().wall) })
        } else {
            context.count_dropped(DropReason::PublishDenied, 1);
            Err(Reason::NotAuthorized)
        };
        let is_new = is_exactly_once && message.is_ok();
        // Version 3.1.1 cannot tell the client of a limit, so it has one only while memory is short.
        let is_limited = || self.version == Version::V5 || !self.subscriber.may_save_more();
        let unreleased = inbound.received.len() + batch.exactly_once.len();
        if is_new && known.is_none() && unreleased >= context.config().receive_maximum.into() && is_limited() {
            return Err(
                ProtocolError::new(Reason::ReceiveMaximumExceeded, "too many QoS 2 messages are not released").into()
            );
        }
        let closes = self.closes_on_refusal(ack);
        inbound.refusal = message.as_ref().err().copied().filter(|reason| closes && *reason != Reason::Success);
        let is_plain = |it: &&Message| {
            let needs_validation = closes && publishing.topics.limits(it.route).validates_schemas;
            batch.is_empty()
                && !needs_validation
                && !it.retain
                && known.is_none()
                && !(is_exactly_once && self.session.is_persistent())
        };
        match message.as_ref().ok().filter(is_plain).and_then(|it| Some((it, publishing.topics.partition_of(it)?))) {
            Some((message, partition)) => {
                inbound.received.extend(is_new.then_some((packet_id, None)));
                self.user.note_topic(partition.topic_id, message.bytes());
                let receipt = publishing.append(partition, message, self.author(), None);
                if closes && receipt.result() == Some(Err(AppendError::Refused)) {
                    inbound.refusal = Some(Reason::QuotaExceeded);
                }
                inbound.push(Gate::Append(receipt), ack, message.bytes());
            }
            None => {
                batch.charge.add(message.as_ref().map_or(size_of::<Message>(), Message::bytes));
                batch.exactly_once.extend(is_new.then_some(packet_id));
                batch.entries.push((ack, message));
            }
        }
        Ok(())
    }

    /// Whether a message is acknowledged although it is dropped. No retry can pass the templates, and a bridge would
    /// send it again for ever, before all later ones. Mosquitto does the same. The denial is audited.
    fn drops_topic(&self, name: &str) -> bool {
        self.version == Version::V3
            && self.context().config().closes_on_refusal != Some(true)
            && !self.clients.access.fits_publish_templates(&self.user, name)
    }

    fn publisher(&self) -> Publisher<'_> {
        self.subscriber.key.publisher().unwrap_or(Publisher::NONE)
    }

    fn author(&self) -> Author<'_> {
        (self.publisher(), &self.writer)
    }

    /// Empties the batch.
    pub(super) async fn publish_batch(self: &Rc<Self>, batch: &mut Batch) -> Result<(), End> {
        self.resolve_repeated(batch).await?;
        batch.exactly_once.clear();
        let mut routed = self.route_all(std::mem::take(&mut batch.entries)).await?;
        let retained = routed.iter().map(|(_, entry)| entry.as_ref().ok().map(|(it, _)| (&*it.topic, it.retain)));
        let rounds = rounds::plan(&Vec::from_iter(retained));
        for Round { range, copied } in rounds {
            let is_last = range.end == routed.len();
            let mut copies = self.retain_all(&routed, &copied).await?;
            let has_intent = |(ack, entry): &Routed| entry.is_ok() && exactly_once_id(*ack).is_some();
            if !is_last
                || !copies.is_empty()
                || self.session.is_persistent() && routed[range.clone()].iter().any(has_intent)
            {
                self.commit(&mut routed[range]).await?;
            }
            copies.retain(|index, _| routed[*index].1 == Err(Reason::Success));
            self.clients.publishing.reconcile(copies.into_values().collect(), &self.writer).await?;
        }
        self.settle(None);
        let mut inbound = self.inbound.borrow_mut();
        inbound.failure.map_or(Ok(()), Err)?;
        for (ack, entry) in routed {
            match entry {
                Ok((message, partition)) => {
                    inbound.received.extend(exactly_once_id(ack).map(|packet_id| (packet_id, None)));
                    let receipt = self.clients.publishing.append(partition, &message, self.author(), None);
                    inbound.push(Gate::Append(receipt), ack, message.bytes());
                }
                Err(reason) => inbound.push(Gate::Open(reason), ack, 0),
            }
        }
        batch.charge.set(0);
        Ok(())
    }

    /// For QoS 2 messages whose intents are from an earlier connection, and whose partitions took no writes at CONNECT.
    async fn resolve_repeated(&self, batch: &mut Batch) -> Result<(), Unavailable> {
        let intent_of = |id: &u16| Some((*id, Some((*self.inbound.borrow().received.get(id)?)?)));
        let repeated = Vec::from_iter(batch.exactly_once.iter().filter_map(intent_of));
        if repeated.is_empty() {
            return Ok(());
        }
        let stored = Box::pin(resolve_intents(self.context(), repeated.clone())).await?;
        let received = &mut self.inbound.borrow_mut().received;
        repeated.iter().for_each(|(id, _)| _ = received.remove(id));
        received.extend(stored.iter().map(|id| (*id, None)));
        for (_, entry) in
            batch.entries.iter_mut().filter(|(ack, _)| exactly_once_id(*ack).is_some_and(|id| stored.contains(&id)))
        {
            *entry = Err(Reason::Success);
        }
        Ok(())
    }

    /// Finds the partitions, and refuses the messages that cannot be retained. After a refusal that closes the
    /// connection, it leaves out the messages that the client will send again.
    async fn route_all(&self, entries: Vec<(Ack, Result<Message, Reason>)>) -> Result<Vec<Routed>, Unavailable> {
        let (publishing, mut routed) = (&self.clients.publishing, Vec::with_capacity(entries.len()));
        let mut refusal = None;
        for (ack, entry) in entries {
            if refusal.is_some() && ack.is_some() {
                continue;
            }
            let closes = self.closes_on_refusal(ack);
            let entry = match entry {
                Ok(message) => {
                    let partition = publishing.topics.create_partition_of(&message).await?;
                    partition.iter().for_each(|it| self.user.note_topic(it.topic_id, message.bytes()));
                    let is_taken = if message.retain {
                        publishing.may_retain(&message, self.publisher()).await?
                    } else {
                        !closes || publishing.topic_takes(&message, self.publisher()).await?
                    };
                    partition.filter(|_| is_taken).map(|partition| (message, partition)).ok_or(Reason::QuotaExceeded)
                }
                Err(reason) => Err(reason),
            };
            refusal = refusal.or(entry.as_ref().err().copied().filter(|reason| closes && *reason != Reason::Success));
            routed.push((ack, entry));
        }
        if refusal.is_some() {
            self.inbound.borrow_mut().refusal = refusal;
        }
        Ok(routed)
    }

    /// Commits the retained copies of the entries with these indexes, after the client's earlier messages. Returns
    /// each with the position that it follows.
    async fn retain_all(
        &self,
        routed: &[Routed],
        indexes: &[usize],
    ) -> Result<BTreeMap<usize, (Message, Position)>, End> {
        let mut copies = BTreeMap::new();
        if indexes.is_empty() {
            return Ok(copies);
        }
        let publishing = &self.clients.publishing;
        publishing.topics.create(MQTT_RETAINED_TOPIC).await?;
        self.await_replies().await;
        self.inbound.borrow().failure.map_or(Ok(()), Err)?;
        for (index, (message, partition)) in indexes.iter().filter_map(|it| Some((*it, routed[*it].1.clone().ok()?))) {
            let offset = publishing.producer.committed_end(partition).await?;
            copies.insert(index, (message, Position { partition, offset }));
        }
        for receipt in
            Vec::from_iter(copies.values().map(|(it, follows)| publishing.retain(*follows, it, self.author())))
        {
            receipt.await.map_err(|_| Unavailable)?;
        }
        Ok(copies)
    }

    /// Commits the messages, and replaces them by their answers.
    async fn commit(self: &Rc<Self>, routed: &mut [Routed]) -> Result<(), End> {
        for _ in 0..BINDINGS_MAX {
            if routed.iter().all(|(_, entry)| entry.is_err()) {
                return Ok(());
            }
            let intents =
                if self.session.is_persistent() { self.store_intents(routed).await? } else { BTreeMap::new() };
            self.settle(None);
            self.inbound.borrow().failure.map_or(Ok(()), Err)?;
            let append = |(ack, entry): &Routed| {
                let ((message, partition), intent) =
                    (entry.as_ref().ok()?, exactly_once_id(*ack).and_then(|id| intents.get(&id)));
                Some(self.clients.publishing.append(
                    *partition,
                    message,
                    self.author(),
                    intent.map(|it| (it.producer, it.sequence)),
                ))
            };
            let receipts = Vec::from_iter(routed.iter().map(append));
            for ((ack, entry), receipt) in
                routed.iter_mut().zip(receipts).filter_map(|(it, receipt)| Some((it, receipt?)))
            {
                let reason = match receipt.await {
                    Ok(_) => Reason::Success,
                    Err(AppendError::Refused) => Reason::QuotaExceeded,
                    Err(AppendError::Fenced) if !self.writer.revocation().is_revoked() => continue,
                    // The intents stay for the next connection.
                    Err(AppendError::Fenced | AppendError::Unavailable) => return Err(Unavailable.into()),
                };
                *entry = Err(reason);
                if let Some(packet_id) = exactly_once_id(*ack) {
                    let received = &mut self.inbound.borrow_mut().received;
                    received.remove(&packet_id);
                    received.extend((reason == Reason::Success).then_some((packet_id, None)));
                }
            }
        }
        Err(Unavailable.into())
    }

    /// For the QoS 2 messages that are not appended yet, by their packet ids.
    async fn store_intents(self: &Rc<Self>, routed: &[Routed]) -> Result<BTreeMap<u16, Intent>, End> {
        // One producer id for each partition, so that a later message cannot succeed where an earlier one is fenced.
        let (mut bindings, mut intents) = (BTreeMap::<_, (ProducerId, Offset)>::new(), BTreeMap::new());
        for (packet_id, partition) in
            routed.iter().filter_map(|(ack, it)| Some((exactly_once_id(*ack)?, it.as_ref().ok()?.1)))
        {
            let (producer, offset) = match bindings.get(&partition) {
                Some(binding) => *binding,
                None => self.clients.publishing.producer.prepare(partition).await?,
            };
            bindings.insert(partition, (producer, offset));
            intents.insert(
                packet_id,
                Intent { from: Position { partition, offset }, producer, sequence: self.context().next_id() },
            );
        }
        if !intents.is_empty() {
            self.inbound.borrow_mut().received.extend(intents.iter().map(|(id, intent)| (*id, Some(*intent))));
            self.save().await?;
        }
        Ok(intents)
    }
}

fn exactly_once_id(ack: Ack) -> Option<u16> {
    ack.filter(|(kind, _)| *kind == AckKind::PubRec).map(|(_, packet_id)| packet_id)
}

/// Of a stored session's packet ids, those whose messages are in the log. The others' messages never will be.
pub(super) async fn resolve_intents(
    context: &Context,
    stored: Vec<(u16, Option<Intent>)>,
) -> Result<Vec<u16>, Unavailable> {
    let mut searches: BTreeMap<(TopicIdPartition, ProducerId), (Offset, BTreeSet<u64>)> = BTreeMap::new();
    for intent in stored.iter().filter_map(|(_, intent)| *intent) {
        let (from, sequences) =
            searches.entry((intent.from.partition, intent.producer)).or_insert((intent.from.offset, BTreeSet::new()));
        *from = intent.from.offset.min(*from);
        sequences.insert(intent.sequence);
    }
    for ((partition, producer), (offset, missing)) in &mut searches {
        search(context, Position { partition: *partition, offset: *offset }, *producer, missing).await?;
    }
    let is_missing = |it: &Intent| {
        searches.get(&(it.from.partition, it.producer)).is_some_and(|(_, missing)| missing.contains(&it.sequence))
    };
    Ok(stored
        .iter()
        .filter(|(_, intent)| !intent.as_ref().is_some_and(is_missing))
        .map(|(packet_id, _)| *packet_id)
        .collect())
}

/// Removes from `missing` the sequence numbers that the producer has appended.
async fn search(
    context: &Context,
    mut from: Position,
    producer: ProducerId,
    missing: &mut BTreeSet<u64>,
) -> Result<(), Unavailable> {
    log::fence_producer(context, from.partition, producer).await?;
    if context.node.with_image(|image| image.topic_by_id(&from.partition.topic_id).is_none()) {
        return Ok(());
    }
    let (end, mut advanced_at) =
        (log::offset_at(context, from.partition, OffsetSpec::HighWatermark).await?, clock::mono());
    while from.offset < end
        && !missing.is_empty()
        && let Some(chunk) = log::read(context, from).await?
    {
        let visit = |_, appender, record: Record<'_>| {
            let sequence = if appender == producer { header(&record, SEQUENCE) } else { None };
            if let Some(sequence) = sequence.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()) {
                missing.remove(&sequence);
            }
        };
        chunk.for_each(visit).await;
        if chunk.next > from.offset {
            (from.offset, advanced_at) = (chunk.next, clock::mono());
            runtime::yield_now().await;
        } else if clock::mono().since(advanced_at) < OPERATION_TIMEOUT {
            // A new leader's high watermark lags.
            back_off().await;
        } else {
            return Err(Unavailable);
        }
    }
    Ok(())
}
