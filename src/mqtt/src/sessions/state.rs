//! What a session needs to go on elsewhere. It holds no message, only positions in the log. Pure.

use super::record::{Holder, Key, SLICES, UNKNOWN, read_i64, read_list};
use crate::codec::encode::put_binary;
use crate::codec::{ProtocolError, Qos, Reader, SubscriptionOptions};
use crate::log::{Cursor, Cursors, Epochs, Position, Positions, TRUNCATED};
use bytes::{BufMut, Bytes};
use corelog_base::{LeaderEpoch, Offset, ProducerId, TopicIdPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Precedes the fields that version 0 lacks, and that its readers ignore.
const EXTENSION: u8 = 1;
/// Precedes the leader epochs and the fingerprints, which format version 4 ignores.
const EPOCHS: u8 = 2;
/// Precedes the inbound messages' fingerprints, which it ignores too.
const INBOUND_FINGERPRINTS: u8 = 3;
/// Precedes those of a slice's assignments.
const ASSIGNED_FINGERPRINTS: u8 = 4;

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Of a slice.
    pub assignments: Vec<Assignment>,
    /// Of the messages in `assignments`, by their numbers.
    pub assigned_fingerprints: BTreeMap<u64, u32>,
    /// Of a slice: the number of the next message that it deals.
    pub next_number: u64,
    pub shares: Vec<Share>,
    /// Without the shared ones.
    pub subscriptions: Vec<SavedSubscription>,
    /// The records before these are delivered, or in `outbound`.
    pub positions: Positions,
    /// In the order of sending.
    pub outbound: Vec<(u16, Option<SavedDelivery>)>,
    /// The ids of QoS 2 messages from the client that it has not released. One with an intent may not be in the log.
    pub inbound: Vec<(u16, Option<Intent>)>,
    /// By the packet ids of `inbound`.
    pub inbound_fingerprints: Vec<(u16, u32)>,
    /// Where a position is a commit marker, the first record of its transaction that is not delivered.
    pub inner_positions: Positions,
    /// The client's Receive Maximum. 0 if its broker is too old to take messages that other brokers deal.
    pub receive_maximum: u16,
    /// Those of `positions`. An older release stores none.
    pub epochs: Epochs,
}

/// QoS 2 messages that a slice has given to one session, and that no other member may get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub member: Key,
    pub share_id: u64,
    /// The connection that they were dealt to is gone, or the slice has moved. The member's broker reads them here.
    pub is_orphaned: bool,
    /// With their numbers, in order.
    pub messages: Vec<(u64, Position)>,
}

/// A session's shared subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub text: Arc<str>,
    pub options: SubscriptionOptions,
    /// Tells it from the client's earlier subscriptions and sessions.
    pub id: u64,
    /// For each slice, the number after that of the last QoS 2 message that the session has taken.
    pub taken: [u64; SLICES as usize],
}

/// One subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedSubscription {
    pub text: String,
    pub options: SubscriptionOptions,
    /// Where it began, in the partitions in which its session is further back.
    pub starts: Positions,
}

/// A message for the client, under its packet id, or under 0 before it has one. An id without a message awaits PUBCOMP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedDelivery {
    pub position: Position,
    pub qos: Qos,
    pub retain: bool,
    pub subscription_ids: Vec<u32>,
    /// Of a retained message that waits for the backlog: where it joins that.
    pub follows: Option<Position>,
    /// 0 if it is unknown.
    pub fingerprint: u32,
}

/// How to find a QoS 2 message that was about to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intent {
    /// It is not before this.
    pub from: Position,
    pub producer: ProducerId,
    /// Its header `mqtt.sequence`.
    pub sequence: u64,
}

pub(super) fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(out, item));
}

pub(super) fn put_position(out: &mut Vec<u8>, position: Position) {
    out.extend(position.partition.topic_id.0);
    out.put_i32(position.partition.partition);
    out.put_i64(position.offset.0);
}

pub(super) fn read_position(reader: &mut Reader<'_>) -> Result<Position, ProtocolError> {
    let partition = TopicIdPartition { topic_id: Uuid(reader.array()?), partition: reader.u32()? as i32 };
    Ok(Position { partition, offset: Offset(read_i64(reader)?) })
}

pub(super) fn put_positions(out: &mut Vec<u8>, positions: &Positions) {
    let all = Vec::from_iter(positions);
    put_list(out, &Vec::from_iter(all.chunk_by(|a, b| a.0.topic_id == b.0.topic_id)), |out, topic| {
        out.extend(topic[0].0.topic_id.0);
        put_list(out, topic, |out, (id, offset)| {
            out.put_i32(id.partition);
            out.put_i64(offset.0);
        });
    });
}

pub(super) fn read_positions(reader: &mut Reader<'_>) -> Result<Positions, ProtocolError> {
    let topics: Vec<Vec<_>> = read_list(reader, |reader| {
        let topic_id = Uuid(reader.array()?);
        read_list(reader, |it| Ok((TopicIdPartition { topic_id, partition: it.u32()? as i32 }, Offset(read_i64(it)?))))
    })?;
    Ok(topics.into_iter().flatten().collect())
}

pub(super) fn put_epochs(out: &mut Vec<u8>, epochs: &Epochs) {
    put_positions(out, &epochs.iter().map(|(id, epoch)| (*id, Offset(epoch.0.into()))).collect());
}

pub(super) fn read_epochs(reader: &mut Reader<'_>) -> Result<Epochs, ProtocolError> {
    Ok(read_positions(reader)?.into_iter().map(|(id, it)| (id, LeaderEpoch(it.0 as i32))).collect())
}

fn put_by_id<T>(out: &mut Vec<u8>, items: &[(u16, Option<T>)], put: impl Fn(&mut Vec<u8>, &T)) {
    put_list(out, items, |out, (packet_id, item)| {
        out.put_u16(*packet_id);
        out.push(item.is_some().into());
        item.iter().for_each(|item| put(out, item));
    });
}

fn read_by_id<T>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, ProtocolError>,
) -> Result<Vec<(u16, Option<T>)>, ProtocolError> {
    read_list(reader, |reader| match (reader.u16()?, reader.u8()?) {
        (packet_id, 0) => Ok((packet_id, None)),
        (packet_id, 1) => Ok((packet_id, Some(read(reader)?))),
        _ => Err(UNKNOWN),
    })
}

pub(super) fn read_u64(reader: &mut Reader<'_>) -> Result<u64, ProtocolError> {
    reader.array().map(u64::from_be_bytes)
}

pub(super) fn put_subscription(out: &mut Vec<u8>, text: &str, options: SubscriptionOptions) {
    put_binary(out, text.as_bytes());
    out.push(options.to_byte());
    out.put_u32(options.id);
}

pub(super) fn read_subscription<'a>(reader: &mut Reader<'a>) -> Result<(&'a str, SubscriptionOptions), ProtocolError> {
    Ok((reader.text()?, SubscriptionOptions::from_byte(reader.u8()?, reader.u32()?)?))
}

impl Assignment {
    fn put(out: &mut Vec<u8>, this: &Self) {
        let key = this.member.encode(Holder { process: 0, id: 0 });
        out.put_u32(key.len() as u32);
        out.extend(key);
        out.put_u64(this.share_id);
        out.push(this.is_orphaned.into());
        put_list(out, &this.messages, |out, (number, position)| {
            out.put_u64(*number);
            put_position(out, *position);
        });
    }

    /// Reads only the assignments of an encoded state.
    pub(super) fn read_all(reader: &mut Reader<'_>) -> Result<Vec<Self>, ProtocolError> {
        read_list(reader, |reader| {
            let len = reader.u32()?;
            Ok(Self {
                member: Key::decode(reader.take(len as usize)?)?.0,
                share_id: read_u64(reader)?,
                is_orphaned: reader.u8()? != 0,
                messages: read_list(reader, |reader| Ok((read_u64(reader)?, read_position(reader)?)))?,
            })
        })
    }
}

impl Share {
    fn put(out: &mut Vec<u8>, this: &Self) {
        put_subscription(out, &this.text, this.options);
        out.put_u64(this.id);
        this.taken.iter().for_each(|number| out.put_u64(*number));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, ProtocolError> {
        let (text, options) = read_subscription(reader)?;
        let mut share = Self { text: text.into(), options, id: read_u64(reader)?, taken: Default::default() };
        for number in &mut share.taken {
            *number = read_u64(reader)?;
        }
        Ok(share)
    }
}

impl State {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_list(&mut out, &self.assignments, Assignment::put);
        out.put_u64(self.next_number);
        put_list(&mut out, &self.shares, Share::put);
        put_list(&mut out, &self.subscriptions, |out, subscription| {
            put_subscription(out, &subscription.text, subscription.options);
            put_positions(out, &subscription.starts);
        });
        put_positions(&mut out, &self.positions);
        put_by_id(&mut out, &self.outbound, |out, delivery| {
            put_position(out, delivery.position);
            out.extend([delivery.qos as u8, delivery.retain.into()]);
            put_list(out, &delivery.subscription_ids, |out, id| out.put_u32(*id));
            out.push(delivery.follows.is_some().into());
            delivery.follows.into_iter().for_each(|position| put_position(out, position));
        });
        put_by_id(&mut out, &self.inbound, |out, intent| {
            put_position(out, intent.from);
            out.put_i64(intent.producer.0);
            out.put_u64(intent.sequence);
        });
        out.push(EXTENSION);
        put_positions(&mut out, &self.inner_positions);
        out.put_u16(self.receive_maximum);
        let fingerprints = Vec::from_iter(self.outbound.iter().filter_map(|(_, it)| Some(it.as_ref()?.fingerprint)));
        if !self.epochs.is_empty() || fingerprints.iter().any(|it| *it != 0) {
            out.push(EPOCHS);
            put_epochs(&mut out, &self.epochs);
            put_list(&mut out, &fingerprints, |out, fingerprint| out.put_u32(*fingerprint));
        }
        if !self.inbound_fingerprints.is_empty() {
            out.push(INBOUND_FINGERPRINTS);
            put_list(&mut out, &self.inbound_fingerprints, |out, (packet_id, fingerprint)| {
                out.put_u16(*packet_id);
                out.put_u32(*fingerprint);
            });
        }
        if !self.assigned_fingerprints.is_empty() {
            out.push(ASSIGNED_FINGERPRINTS);
            put_list(&mut out, &Vec::from_iter(&self.assigned_fingerprints), |out, (number, fingerprint)| {
                out.put_u64(**number);
                out.put_u32(**fingerprint);
            });
        }
        out.into()
    }

    pub fn set_position(&mut self, partition: TopicIdPartition, next: Cursor, epoch: Option<LeaderEpoch>) {
        self.positions.insert(partition, next.offset);
        self.inner_positions.remove(&partition);
        self.inner_positions.extend((next.inner > Offset::ZERO).then_some((partition, next.inner)));
        self.epochs.remove(&partition);
        self.epochs.extend(epoch.map(|epoch| (partition, epoch)));
    }

    /// The logs have other records from these offsets on than the session has seen.
    pub fn truncate(&mut self, ends: &Positions) {
        let end = |id: &TopicIdPartition| ends.get(id).copied().unwrap_or(Offset(i64::MAX));
        self.inner_positions.retain(|id, _| self.positions.get(id).is_some_and(|marker| *marker < end(id)));
        let starts = self.subscriptions.iter_mut().flat_map(|it| &mut it.starts);
        self.positions.iter_mut().chain(starts).for_each(|(id, offset)| *offset = end(id).min(*offset));
        let mut records = Vec::from_iter(self.assignments.iter_mut().flat_map(|it| &mut it.messages).map(|(_, it)| it));
        for delivery in self.outbound.iter_mut().filter_map(|(_, delivery)| delivery.as_mut()) {
            delivery.follows.iter_mut().for_each(|it| it.offset = end(&it.partition).min(it.offset));
            records.push(&mut delivery.position);
        }
        records.into_iter().filter(|it| it.offset >= end(&it.partition)).for_each(|it| it.offset = TRUNCATED);
    }

    pub fn cursors(&self) -> Cursors {
        let inner = |id| self.inner_positions.get(id).copied().unwrap_or_default();
        self.positions.iter().map(|(id, offset)| (*id, Cursor { offset: *offset, inner: inner(id) })).collect()
    }

    /// The length of the part of an encoded state that ends with its subscriptions. The rest is its progress.
    pub(super) fn head_len(bytes: &[u8]) -> Option<usize> {
        let reader = &mut Reader(bytes);
        Self::read_head(reader).ok().map(|_| bytes.len() - reader.0.len())
    }

    fn read_head(reader: &mut Reader<'_>) -> Result<Self, ProtocolError> {
        Ok(Self {
            assignments: Assignment::read_all(reader)?,
            next_number: read_u64(reader)?,
            shares: read_list(reader, Share::read)?,
            subscriptions: read_list(reader, |reader| {
                let (text, options) = read_subscription(reader)?;
                Ok(SavedSubscription { text: text.into(), options, starts: read_positions(reader)? })
            })?,
            ..Self::default()
        })
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, ProtocolError> {
        let reader = &mut Reader(bytes);
        let head = Self::read_head(reader)?;
        let mut state = Self {
            positions: read_positions(reader)?,
            outbound: read_by_id(reader, |reader| {
                let (position, qos, retain) =
                    (read_position(reader)?, Qos::from_number(reader.u8()?)?, reader.u8()? != 0);
                let subscription_ids = read_list(reader, Reader::u32)?;
                let follows = (reader.u8()? != 0).then(|| read_position(reader)).transpose()?;
                Ok(SavedDelivery { position, qos, retain, subscription_ids, follows, fingerprint: 0 })
            })?,
            inbound: read_by_id(reader, |reader| {
                let (from, producer) = (read_position(reader)?, ProducerId(read_i64(reader)?));
                Ok(Intent { from, producer, sequence: read_u64(reader)? })
            })?,
            ..head
        };
        if reader.u8() == Ok(EXTENSION) {
            (state.inner_positions, state.receive_maximum) = (read_positions(reader)?, reader.u16()?);
        }
        let mut next = reader.u8();
        if next == Ok(EPOCHS) {
            state.epochs = read_epochs(reader)?;
            let fingerprints: Vec<u32> = read_list(reader, Reader::u32)?;
            let deliveries = state.outbound.iter_mut().filter_map(|(_, it)| it.as_mut());
            deliveries.zip(fingerprints).for_each(|(delivery, fingerprint)| delivery.fingerprint = fingerprint);
            next = reader.u8();
        }
        if next == Ok(INBOUND_FINGERPRINTS) {
            state.inbound_fingerprints = read_list(reader, |reader| Ok((reader.u16()?, reader.u32()?)))?;
            next = reader.u8();
        }
        if next == Ok(ASSIGNED_FINGERPRINTS) {
            let list: Vec<_> = read_list(reader, |reader| Ok((read_u64(reader)?, reader.u32()?)))?;
            state.assigned_fingerprints = list.into_iter().collect();
        }
        Ok(state)
    }
}
