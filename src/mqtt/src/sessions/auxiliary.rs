//! The records of `__mqtt_sessions` whose keys have version 1. Brokers that know only version 0 skip them. Pure.

use super::record::{Holder, Key, UNKNOWN, read_i64, read_list};
use super::state::{
    put_epochs, put_list, put_position, put_positions, put_subscription, read_epochs, read_position, read_positions,
    read_subscription, read_u64,
};
use crate::codec::encode::put_binary;
use crate::codec::{ProtocolError, Reader, SubscriptionOptions};
use crate::log::{Epochs, Position};
use crate::topics::Period;
use bytes::{BufMut, Bytes};
use corelog_base::{BrokerId, ProducerId, TimestampMs, TopicIdPartition, Uuid};
use corelog_config::mqtt::MappingText;
use std::sync::{Arc, OnceLock};

pub(super) const VERSION: u8 = 1;
const PROGRESS: u8 = 0;
const PRODUCER: u8 = 1;
const MAPPING: u8 = 2;
const REVOKE: u8 = 3;
const DEAL: u8 = 4;
const SETTLE: u8 = 5;

/// One record. `None` in its last field is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Auxiliary {
    /// Replaces a holder's state from this byte on.
    Progress(Key, Holder, Option<(u32, Bytes)>),
    /// A process appends to a partition under this id.
    Producer(u64, ProducerId, Option<(BrokerId, TopicIdPartition)>),
    /// By the broker and the process that began it, with the time of its last change.
    Mapping(BrokerId, u64, Option<(Arc<Period>, TimestampMs)>),
    /// Its key is only its kind, so compaction removes it.
    Notice(Holder, Notice),
}

/// A message to a holder in another process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// It must append nothing more.
    Revoke,
    /// To a member of a shared subscription.
    Deal(Deal),
    /// To a slice: the numbers of messages that are acknowledged, of those that it has to deal again, and of those with QoS 2
    /// that stay with a member's session. Format version 4 has no third list.
    Settle { finished: Vec<u64>, returned: Vec<u64>, begun: Vec<u64> },
}

/// Messages of one slice for one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deal {
    pub slice: Holder,
    pub index: u8,
    pub group: Arc<str>,
    pub options: SubscriptionOptions,
    /// With their numbers, in order.
    pub messages: Vec<(u64, Position)>,
    /// In which the slice has read them. Format version 4 has none.
    pub epochs: Epochs,
}

impl Auxiliary {
    /// Its key and its value.
    pub fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let (mut key, mut value) = (vec![VERSION, 0], Vec::new());
        key[1] = match self {
            Self::Progress(session, holder, progress) => {
                key.extend(session.encode(*holder));
                if let Some((from, bytes)) = progress {
                    value.put_u32(*from);
                    value.extend_from_slice(bytes);
                }
                PROGRESS
            }
            Self::Producer(process, producer, target) => {
                key.put_u64(*process);
                key.put_i64(producer.0);
                if let Some((broker, id)) = target {
                    value.put_i32(broker.0);
                    value.extend(id.topic_id.0);
                    value.put_i32(id.partition);
                }
                PRODUCER
            }
            Self::Mapping(broker, process, period) => {
                key.put_i32(broker.0);
                key.put_u64(*process);
                if let Some((period, time)) = period {
                    put_period(&mut value, period);
                    value.put_i64(time.0);
                }
                MAPPING
            }
            Self::Notice(holder, notice) => {
                put_holder(&mut value, *holder);
                put_notice(&mut value, notice)
            }
        };
        (key, Some(value).filter(|it| !it.is_empty()))
    }

    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, ProtocolError> {
        let (key, is_set, value) = (&mut Reader(key), value.is_some(), &mut Reader(value.unwrap_or_default()));
        Ok(match (key.u8()?, key.u8()?) {
            (VERSION, PROGRESS) => {
                let (session, holder) = Key::decode(key.0)?;
                Self::Progress(
                    session,
                    holder,
                    if is_set { Some((value.u32()?, Bytes::copy_from_slice(value.0))) } else { None },
                )
            }
            (VERSION, PRODUCER) => {
                let target = if is_set {
                    Some((
                        BrokerId(value.u32()? as i32),
                        TopicIdPartition { topic_id: Uuid(value.array()?), partition: value.u32()? as i32 },
                    ))
                } else {
                    None
                };
                Self::Producer(read_u64(key)?, ProducerId(read_i64(key)?), target)
            }
            (VERSION, MAPPING) => {
                let period = if is_set { Some((read_period(value)?, TimestampMs(read_i64(value)?))) } else { None };
                Self::Mapping(BrokerId(key.u32()? as i32), read_u64(key)?, period)
            }
            (VERSION, kind) => Self::Notice(read_holder(value)?, read_notice(kind, value)?),
            _ => return Err(UNKNOWN),
        })
    }
}

fn put_holder(out: &mut Vec<u8>, holder: Holder) {
    out.put_u64(holder.process);
    out.put_u64(holder.id);
}

fn read_holder(reader: &mut Reader<'_>) -> Result<Holder, ProtocolError> {
    Ok(Holder { process: read_u64(reader)?, id: read_u64(reader)? })
}

fn put_period(out: &mut Vec<u8>, Period { mapping, from, until }: &Period) {
    put_binary(out, mapping.default_topic.as_bytes());
    for rules in [&mapping.filter_rules, &mapping.regex_rules] {
        put_list(out, rules, |out, rule| put_binary(out, rule.as_bytes()));
    }
    put_positions(out, from);
    out.push(until.get().is_some().into());
    until.get().into_iter().for_each(|ends| put_positions(out, ends));
}

fn read_period(reader: &mut Reader<'_>) -> Result<Arc<Period>, ProtocolError> {
    let text = |reader: &mut Reader<'_>| reader.text().map(String::from);
    Ok(Arc::new(Period {
        mapping: MappingText {
            default_topic: text(reader)?,
            filter_rules: read_list(reader, text)?,
            regex_rules: read_list(reader, text)?,
        },
        from: read_positions(reader)?,
        until: if reader.u8()? == 0 { OnceLock::new() } else { read_positions(reader)?.into() },
    }))
}

/// Returns its kind.
fn put_notice(out: &mut Vec<u8>, notice: &Notice) -> u8 {
    match notice {
        Notice::Revoke => REVOKE,
        Notice::Deal(deal) => {
            put_subscription(out, &deal.group, deal.options);
            put_holder(out, deal.slice);
            out.push(deal.index);
            put_list(out, &deal.messages, |out, (number, position)| {
                out.put_u64(*number);
                put_position(out, *position);
            });
            put_epochs(out, &deal.epochs);
            DEAL
        }
        Notice::Settle { finished, returned, begun } => {
            for numbers in [finished, returned, begun] {
                put_list(out, numbers, |out, number| out.put_u64(*number));
            }
            SETTLE
        }
    }
}

fn read_notice(kind: u8, reader: &mut Reader<'_>) -> Result<Notice, ProtocolError> {
    Ok(match kind {
        REVOKE => Notice::Revoke,
        DEAL => {
            let ((group, options), slice) = (read_subscription(reader)?, read_holder(reader)?);
            let index = Some(reader.u8()?).filter(|index| *index < super::SLICES).ok_or(UNKNOWN)?;
            let messages = read_list(reader, |reader| Ok((read_u64(reader)?, read_position(reader)?)))?;
            let epochs = if reader.0.is_empty() { Epochs::new() } else { read_epochs(reader)? };
            Notice::Deal(Deal { slice, index, group: group.into(), options, messages, epochs })
        }
        SETTLE => Notice::Settle {
            finished: read_list(reader, read_u64)?,
            returned: read_list(reader, read_u64)?,
            begun: if reader.0.is_empty() { Vec::new() } else { read_list(reader, read_u64)? },
        },
        _ => return Err(UNKNOWN),
    })
}
