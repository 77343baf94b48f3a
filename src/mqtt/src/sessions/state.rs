//! What a session needs to go on elsewhere. It holds no message, only positions in the log. Pure.

use super::record::{UNKNOWN, read_i64, read_list};
use crate::codec::encode::put_binary;
use crate::codec::{ProtocolError, Qos, Reader, SubscriptionOptions};
use crate::log::{Position, Positions};
use bytes::{BufMut, Bytes};
use corelog_base::{Offset, ProducerId, TopicIdPartition, Uuid};

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub subscriptions: Vec<SavedSubscription>,
    /// The records before these are delivered, or in `outbound`.
    pub positions: Positions,
    /// In the order of sending.
    pub outbound: Vec<(u16, Option<SavedDelivery>)>,
    /// The ids of QoS 2 messages from the client that it has not released. One with an intent may not be in the log.
    pub inbound: Vec<(u16, Option<Intent>)>,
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

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(out, item));
}

fn put_position(out: &mut Vec<u8>, position: Position) {
    out.extend(position.partition.topic_id.0);
    out.put_i32(position.partition.partition);
    out.put_i64(position.offset.0);
}

fn read_position(reader: &mut Reader<'_>) -> Result<Position, ProtocolError> {
    let partition = TopicIdPartition { topic_id: Uuid(reader.array()?), partition: reader.u32()? as i32 };
    Ok(Position { partition, offset: Offset(read_i64(reader)?) })
}

fn put_positions(out: &mut Vec<u8>, positions: &Positions) {
    let all = Vec::from_iter(positions);
    put_list(out, &Vec::from_iter(all.chunk_by(|a, b| a.0.topic_id == b.0.topic_id)), |out, topic| {
        out.extend(topic[0].0.topic_id.0);
        put_list(out, topic, |out, (id, offset)| {
            out.put_i32(id.partition);
            out.put_i64(offset.0);
        });
    });
}

fn read_positions(reader: &mut Reader<'_>) -> Result<Positions, ProtocolError> {
    let topics: Vec<Vec<_>> = read_list(reader, |reader| {
        let topic_id = Uuid(reader.array()?);
        read_list(reader, |it| Ok((TopicIdPartition { topic_id, partition: it.u32()? as i32 }, Offset(read_i64(it)?))))
    })?;
    Ok(topics.into_iter().flatten().collect())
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

impl State {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_list(&mut out, &self.subscriptions, |out, subscription| {
            put_binary(out, subscription.text.as_bytes());
            out.push(subscription.options.to_byte());
            out.put_u32(subscription.options.id);
            put_positions(out, &subscription.starts);
        });
        put_positions(&mut out, &self.positions);
        put_by_id(&mut out, &self.outbound, |out, delivery| {
            put_position(out, delivery.position);
            out.extend([delivery.qos as u8, delivery.retain.into()]);
            put_list(out, &delivery.subscription_ids, |out, id| out.put_u32(*id));
        });
        put_by_id(&mut out, &self.inbound, |out, intent| {
            put_position(out, intent.from);
            out.put_i64(intent.producer.0);
            out.put_u64(intent.sequence);
        });
        out.into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, ProtocolError> {
        let reader = &mut Reader(bytes);
        Ok(Self {
            subscriptions: read_list(reader, |reader| {
                let (text, options) =
                    (reader.text()?.into(), SubscriptionOptions::from_byte(reader.u8()?, reader.u32()?)?);
                Ok(SavedSubscription { text, options, starts: read_positions(reader)? })
            })?,
            positions: read_positions(reader)?,
            outbound: read_by_id(reader, |reader| {
                let (position, qos, retain) =
                    (read_position(reader)?, Qos::from_number(reader.u8()?)?, reader.u8()? != 0);
                Ok(SavedDelivery { position, qos, retain, subscription_ids: read_list(reader, Reader::u32)? })
            })?,
            inbound: read_by_id(reader, |reader| {
                let (from, producer) = (read_position(reader)?, ProducerId(read_i64(reader)?));
                Ok(Intent { from, producer, sequence: read_i64(reader)? as u64 })
            })?,
        })
    }
}
