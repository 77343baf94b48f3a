//! A message, and the record that holds it (docs/reference/MQTT.md). Pure.

use crate::codec::properties::{self as property, Value};
use crate::codec::{Publish, Qos, Reader, is_text};
use crate::topics::{TopicIndex, is_name};
use bytes::Bytes;
use corelog_base::{Offset, TimestampMs, TopicIdPartition, Uuid};
use corelog_record::Record;
use smallvec::SmallVec;
use std::borrow::Cow;

const PREFIX: &str = "mqtt.";
const QOS: &str = "mqtt.qos";
const RETAIN: &str = "mqtt.retain";
const CLIENT_ID: &str = "mqtt.client.id";
const USER: &str = "mqtt.user";
const EXPIRES_AT: &str = "mqtt.expires.at";
const PAYLOAD_FORMAT: &str = "mqtt.payload.format";
const CONTENT_TYPE: &str = "mqtt.content.type";
const RESPONSE_TOPIC: &str = "mqtt.response.topic";
const CORRELATION_DATA: &str = "mqtt.correlation.data";
/// Marks a QoS 2 message of a persistent session, so that it can be found after a failover.
pub const SEQUENCE: &str = "mqtt.sequence";
/// Of the key and the value. A Kafka client that passes the headers on to a record of its own does not get it right.
const CHECKSUM: &str = "mqtt.checksum";
/// Of a retained copy: [`Message::follows`], as a topic id, a partition and an offset.
const FOLLOWS: &str = "mqtt.follows";
/// Precedes a user property whose name begins with [`PREFIX`], so that no client can set the broker's headers.
const ESCAPE: &str = "mqtt.property.";
const DIGITS: [&[u8]; 3] = [b"0", b"1", b"2"];

/// An application message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub topic: String,
    /// The Kafka topic that `topic` maps to.
    pub route: TopicIndex,
    pub payload: Bytes,
    /// Encoded as in a PUBLISH, without expiry, alias and subscription identifiers.
    pub properties: Bytes,
    pub qos: Qos,
    pub retain: bool,
    /// Its publisher may have to be [verified](Publisher::verified). A message that is retained, expires or has QoS 0
    /// gets a checksum in any case.
    pub needs_checksum: bool,
    pub expires_at: Option<TimestampMs>,
    /// Of a retained copy: its publisher's earlier messages are before this offset, and its own record is not.
    pub follows: Option<Box<(TopicIdPartition, Offset)>>,
}

/// Who published a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publisher<'a> {
    /// `None` for an anonymous client.
    pub user: Option<&'a [u8]>,
    pub client_id: &'a [u8],
}

impl<'a> Publisher<'a> {
    /// For a message that no client has published.
    pub const NONE: Self = Self { user: None, client_id: b"" };

    /// Whose share of the memory it uses. Anonymous clients have one together.
    pub fn user_name(self) -> &'a str {
        self.user.and_then(|user| std::str::from_utf8(user).ok()).unwrap_or_default()
    }

    /// As [`Self::of`], if the listener has written these headers for this record.
    pub fn verified(record: &Record<'a>, may_lack_checksum: bool) -> Option<Self> {
        Self::of(record).filter(|_| checksum_matches(record).unwrap_or(may_lack_checksum))
    }

    /// What the headers say. `None` if they name no client.
    pub fn of(record: &Record<'a>) -> Option<Self> {
        Some(Self { user: header(record, USER), client_id: header(record, CLIENT_ID)? })
    }
}

/// The value of a record's first header of this name.
pub fn header<'a>(record: &Record<'a>, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|(it, _)| *it == name.as_bytes())?.1
}

/// `None` if the record has no checksum.
fn checksum_matches(record: &Record<'_>) -> Option<bool> {
    let stored = header(record, CHECKSUM)?;
    Some(stored == checksum(record.key.unwrap_or_default(), record.value.unwrap_or_default()).as_bytes())
}

fn checksum(key: &[u8], value: &[u8]) -> String {
    format!("{:08x}", crc32c::crc32c_append(crc32c::crc32c(key), value))
}

/// Tells a stored message from another that a truncation has put in its place. It reads little of a large one, and is never 0.
pub fn fingerprint(topic: &str, payload: &[u8]) -> u32 {
    const END_BYTES: usize = 128;
    let (head, rest) = payload.split_at(payload.len().min(END_BYTES));
    let parts = [topic.as_bytes(), head, &rest[rest.len().saturating_sub(END_BYTES)..]];
    parts.into_iter().fold(payload.len() as u32, crc32c::crc32c_append).max(1)
}

pub fn is_retained(record: &Record<'_>) -> bool {
    header(record, RETAIN) == Some(b"true")
}

impl Message {
    /// What a client publishes. Few messages expire, and only those need the time.
    pub fn new(publish: Publish, route: TopicIndex, now: impl FnOnce() -> TimestampMs) -> Self {
        let Publish { topic, payload, qos, retain, properties, expiry_seconds, .. } = publish;
        let expires_at = expiry_seconds.map(|seconds| TimestampMs(now().0 + i64::from(seconds) * 1000));
        Self { topic, route, payload, properties, qos, retain, needs_checksum: false, expires_at, follows: None }
    }

    /// Copies a record, so that a waiting message does not keep its batch. Headers that MQTT cannot carry are left out.
    pub fn from_record(topic: &str, route: TopicIndex, record: &Record<'_>) -> Self {
        let (payload, properties) = (Bytes::copy_from_slice(record.value.unwrap_or_default()), Bytes::new());
        let mut message = Self {
            topic: topic.into(),
            route,
            payload,
            properties,
            qos: Qos::AtLeastOnce,
            retain: false,
            needs_checksum: false,
            expires_at: None,
            follows: None,
        };
        let (mut properties, mut seen) = (Vec::new(), 0_u64);
        for (name, value) in record.headers.iter() {
            let (Ok(name), Some(value)) = (std::str::from_utf8(name), value) else { continue };
            match (name, value) {
                (QOS, [digit]) => message.qos = Qos::from_number(digit.wrapping_sub(b'0')).unwrap_or(message.qos),
                (RETAIN, _) => message.retain = value == b"true",
                (EXPIRES_AT, _) => message.expires_at = text(value).and_then(|it| it.parse().ok()).map(TimestampMs),
                (FOLLOWS, _) => message.follows = read_follows(value),
                _ => {
                    let is_new = |(id, _): &(u8, Value<'_>)| *id == property::USER_PROPERTY || seen & 1 << id == 0;
                    if let Some((id, value)) = property_of(name, value).filter(is_new) {
                        seen |= 1 << id;
                        property::write(&mut properties, id, value);
                    }
                }
            }
        }
        // A Kafka client has passed on the headers of another message.
        if message.may_be_dropped() && checksum_matches(record) == Some(false) {
            (message.qos, message.expires_at) = (message.qos.max(Qos::AtLeastOnce), None);
        }
        Self { properties: properties.into(), ..message }
    }

    fn may_be_dropped(&self) -> bool {
        self.qos == Qos::AtMostOnce || self.expires_at.is_some()
    }

    /// Calls `write` with the headers of its record.
    pub fn with_headers<T>(
        &self,
        publisher: Publisher<'_>,
        sequence: Option<u64>,
        write: impl FnOnce(&[(&str, Option<&[u8]>)]) -> T,
    ) -> T {
        let (expires_at, sequence) = (self.expires_at.map(|it| it.to_string()), sequence.map(|it| it.to_string()));
        let follows = self
            .follows
            .as_deref()
            .map(|(id, at)| [&id.topic_id.0[..], &id.partition.to_be_bytes(), &at.0.to_be_bytes()].concat());
        let needs_checksum = self.needs_checksum || self.retain || self.may_be_dropped();
        let checksum = needs_checksum.then(|| checksum(self.topic.as_bytes(), &self.payload));
        let own = [
            (QOS, Some(DIGITS[self.qos as usize])),
            (CLIENT_ID, Some(publisher.client_id)),
            (USER, publisher.user),
            (RETAIN, self.retain.then_some(b"true")),
            (EXPIRES_AT, expires_at.as_deref().map(str::as_bytes)),
            (SEQUENCE, sequence.as_deref().map(str::as_bytes)),
            (FOLLOWS, follows.as_deref()),
            (CHECKSUM, checksum.as_deref().map(str::as_bytes)),
        ];
        let mut reader = Reader(&self.properties);
        let properties: Vec<_> =
            std::iter::from_fn(|| property::read(&mut reader).ok()).filter_map(header_of).collect();
        let mut headers: SmallVec<_, 6> = own.into_iter().filter(|(_, value)| value.is_some()).collect();
        headers.extend(properties.iter().map(|(name, value)| (&**name, Some(*value))));
        write(&headers)
    }

    /// Whether a subscriber could not tell them apart.
    pub fn has_content_of(&self, other: &Self) -> bool {
        (&self.payload, &self.properties, self.qos, self.expires_at)
            == (&other.payload, &other.properties, other.qos, other.expires_at)
    }

    pub fn fingerprint(&self) -> u32 {
        fingerprint(&self.topic, &self.payload)
    }

    /// An estimate of its memory.
    pub fn bytes(&self) -> usize {
        let follows = self.follows.as_deref().map_or(0, size_of_val);
        size_of::<Self>() + self.topic.len() + self.payload.len() + self.properties.len() + follows
    }

    pub fn is_expired(&self, now: TimestampMs) -> bool {
        self.expires_at.is_some_and(|at| at < now)
    }

    /// The rest of its lifetime, rounded up.
    pub fn expiry_seconds(&self, now: TimestampMs) -> Option<u32> {
        let left_ms = self.expires_at?.0.saturating_sub(now.0).max(0).unsigned_abs();
        Some(u32::try_from(left_ms.div_ceil(1000)).unwrap_or(u32::MAX))
    }
}

fn read_follows(bytes: &[u8]) -> Option<Box<(TopicIdPartition, Offset)>> {
    let reader = &mut Reader(bytes);
    let partition = TopicIdPartition { topic_id: Uuid(reader.array().ok()?), partition: reader.u32().ok()? as i32 };
    Some(Box::new((partition, Offset(i64::from_be_bytes(reader.array().ok()?)))))
}

fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|_| is_text(bytes))
}

fn header_of((id, value): (u8, Value<'_>)) -> Option<(Cow<'_, str>, &[u8])> {
    Some(match (id, value) {
        (property::PAYLOAD_FORMAT, Value::Number(format)) => (PAYLOAD_FORMAT.into(), DIGITS.get(format as usize)?),
        (property::CONTENT_TYPE, Value::Bytes(bytes)) => (CONTENT_TYPE.into(), bytes),
        (property::RESPONSE_TOPIC, Value::Bytes(bytes)) => (RESPONSE_TOPIC.into(), bytes),
        (property::CORRELATION_DATA, Value::Bytes(bytes)) => (CORRELATION_DATA.into(), bytes),
        (_, Value::Pair(name, value)) if name.starts_with(PREFIX) => ([ESCAPE, name].concat().into(), value.as_bytes()),
        (_, Value::Pair(name, value)) => (name.into(), value.as_bytes()),
        _ => return None,
    })
}

fn property_of<'a>(name: &'a str, value: &'a [u8]) -> Option<(u8, Value<'a>)> {
    Some(match (name, value) {
        (PAYLOAD_FORMAT, b"0" | b"1") => (property::PAYLOAD_FORMAT, Value::Number(u32::from(value == b"1"))),
        (CONTENT_TYPE, _) if is_text(value) => (property::CONTENT_TYPE, Value::Bytes(value)),
        (RESPONSE_TOPIC, _) if is_name(value) => (property::RESPONSE_TOPIC, Value::Bytes(value)),
        (CORRELATION_DATA, _) if value.len() <= u16::MAX.into() => (property::CORRELATION_DATA, Value::Bytes(value)),
        _ if name.starts_with(PREFIX) && !name.starts_with(ESCAPE) => return None,
        _ => {
            let name = text(name.strip_prefix(ESCAPE).unwrap_or(name).as_bytes())?;
            (property::USER_PROPERTY, Value::Pair(name, text(value)?))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_record::{BatchBuilder, BatchView};

    fn batch(headers: &[(&str, Option<&[u8]>)]) -> Bytes {
        let mut batch = BatchBuilder::new(Offset::ZERO);
        batch.append(TimestampMs(1), Some(b"a"), Some(b"x"), headers);
        batch.build()
    }

    fn record(batch: &Bytes) -> Record<'_> {
        BatchView::parse(batch).unwrap().records().next().unwrap().unwrap()
    }

    #[test]
    fn a_message_survives_its_record_and_cannot_name_another_publisher() {
        let mut properties = Vec::new();
        for (id, value) in [
            (property::USER_PROPERTY, Value::Pair("mqtt.user", "admin")),
            (property::PAYLOAD_FORMAT, Value::Number(1)),
            (property::USER_PROPERTY, Value::Pair("k", "1")),
            (property::CORRELATION_DATA, Value::Bytes(&[0, 255])),
            (property::USER_PROPERTY, Value::Pair("k", "")),
            (property::RESPONSE_TOPIC, Value::Bytes(b"r")),
            (property::CONTENT_TYPE, Value::Bytes(b"text")),
        ] {
            property::write(&mut properties, id, value);
        }
        let message = Message {
            topic: "a".into(),
            route: TopicIndex(0),
            payload: "x".into(),
            properties: properties.into(),
            qos: Qos::ExactlyOnce,
            retain: true,
            needs_checksum: false,
            expires_at: Some(TimestampMs(7)),
            follows: Some(Box::new((TopicIdPartition { topic_id: Uuid::ONE, partition: 2 }, Offset(9)))),
        };
        let publisher = Publisher { user: None, client_id: b"c" };
        let batch = message.with_headers(publisher, Some(3), batch);
        assert_eq!(Message::from_record("a", TopicIndex(0), &record(&batch)), message);
        assert_eq!(Publisher::verified(&record(&batch), false), Some(publisher));
        let answer = Message { payload: "y".into(), ..message }.with_headers(publisher, None, self::batch);
        assert_eq!(Publisher::verified(&record(&answer), true), None);
    }

    #[test]
    fn headers_that_would_make_an_invalid_packet_are_left_out() {
        let long = vec![b'a'; 1 << 16];
        let batch = batch(&[
            (CONTENT_TYPE, Some(b"a")),
            (CONTENT_TYPE, Some(b"b")),
            (RESPONSE_TOPIC, Some(b"#")),
            (CORRELATION_DATA, Some(&long)),
            (QOS, Some(b"7")),
            ("binary", Some(&[0xff])),
            ("long", Some(&long)),
            ("null", None),
        ]);
        let message = Message::from_record("a", TopicIndex(0), &record(&batch));
        assert_eq!((message.qos, &message.properties[..]), (Qos::AtLeastOnce, &b"\x03\x00\x01a"[..]));
    }
}
