//! The packets that clients send.

use super::properties::{self as property, Value};
use super::{
    AckKind, Connect, Frame, Packet, ProtocolError, Publish, Qos, Reader, Reason, SubscriptionOptions, Version, is_text,
};
use bytes::Bytes;

const CONNECT: u8 = 0x10;
const BRIDGE_BIT: u8 = 0x80;
const PUBLISH_PROPERTIES: [u8; 6] = message_properties(property::TOPIC_ALIAS);
const WILL_PROPERTIES: [u8; 6] = message_properties(property::WILL_DELAY);
const CONNECT_PROPERTIES: [u8; 8] = [
    property::SESSION_EXPIRY,
    property::RECEIVE_MAXIMUM,
    property::MAXIMUM_PACKET_SIZE,
    property::TOPIC_ALIAS_MAXIMUM,
    property::REQUEST_RESPONSE_INFORMATION,
    property::REQUEST_PROBLEM_INFORMATION,
    property::AUTHENTICATION_METHOD,
    property::AUTHENTICATION_DATA,
];

const fn message_properties(own: u8) -> [u8; 6] {
    use property::{CONTENT_TYPE, CORRELATION_DATA, MESSAGE_EXPIRY, PAYLOAD_FORMAT, RESPONSE_TOPIC};
    [PAYLOAD_FORMAT, MESSAGE_EXPIRY, CONTENT_TYPE, RESPONSE_TOPIC, CORRELATION_DATA, own]
}

/// The version that a connection's first packet asks for.
pub fn version_of(frame: &Frame) -> Result<Version, ProtocolError> {
    let mut reader = Reader(&frame.body);
    if frame.first_byte != CONNECT {
        return Err(ProtocolError::violation("the first packet is not CONNECT"));
    }
    match (reader.binary()?, reader.u8()? & !BRIDGE_BIT) {
        (b"MQTT", 4) | (b"MQIsdp", 3) => Ok(Version::V3),
        (b"MQTT", 5) => Ok(Version::V5),
        (b"MQTT" | b"MQIsdp", _) => {
            Err(ProtocolError::new(Reason::UnsupportedProtocolVersion, "only MQTT 3.1, 3.1.1 and 5 are supported"))
        }
        _ => Err(ProtocolError::malformed("the protocol name is not MQTT")),
    }
}

/// Decodes a connection's first packet. The result does not refer to the frame.
pub fn decode_connect(frame: &Frame) -> Result<Connect, ProtocolError> {
    let (version, mut reader) = (version_of(frame)?, Reader(&frame.body));
    let (is_3_1, is_bridge) = (reader.binary()? != b"MQTT", reader.u8()? & BRIDGE_BIT != 0);
    let flags = reader.u8()?;
    let [reserved, clean_start, has_will, will_retain, has_password, has_user] =
        [0, 1, 2, 5, 6, 7].map(|bit| flags >> bit & 1 == 1);
    let will_qos = Qos::from_number(flags >> 3 & 3)?;
    let has_stray_flags = !has_will && (will_retain || will_qos != Qos::AtMostOnce);
    if reserved || has_stray_flags || version == Version::V3 && has_password && !has_user {
        return Err(ProtocolError::malformed("invalid flags in CONNECT"));
    }
    let mut connect = Connect {
        version,
        is_3_1,
        is_bridge: is_bridge && version == Version::V3,
        client_id: String::new(),
        clean_start,
        keep_alive_seconds: reader.u16()?,
        session_expiry_seconds: if version == Version::V3 && !clean_start { u32::MAX } else { 0 },
        receive_maximum: u16::MAX,
        packet_bytes_max: u32::MAX,
        has_authentication_method: false,
        will: None,
        user: None,
        password: None,
    };
    if version == Version::V5 {
        connect_properties(&mut reader, &mut connect)?;
    }
    connect.client_id = reader.text()?.into();
    connect.will = has_will.then(|| will(&mut reader, version, will_qos, will_retain)).transpose()?;
    connect.user = has_user.then(|| reader.text().map(String::from)).transpose()?;
    connect.password = has_password.then(|| reader.binary().map(|it| it.to_vec().into())).transpose()?;
    reader.finish().map(|()| connect)
}

fn connect_properties(reader: &mut Reader<'_>, connect: &mut Connect) -> Result<(), ProtocolError> {
    let mut has_authentication_data = false;
    property::read_all(reader, &CONNECT_PROPERTIES, &mut |id, value| match (id, value) {
        (property::SESSION_EXPIRY, Value::Number(seconds)) => connect.session_expiry_seconds = seconds,
        (property::RECEIVE_MAXIMUM, Value::Number(count)) => connect.receive_maximum = count as u16,
        (property::MAXIMUM_PACKET_SIZE, Value::Number(bytes)) => connect.packet_bytes_max = bytes,
        (property::AUTHENTICATION_METHOD, _) => connect.has_authentication_method = true,
        (property::AUTHENTICATION_DATA, _) => has_authentication_data = true,
        _ => {}
    })?;
    if has_authentication_data && !connect.has_authentication_method {
        return Err(ProtocolError::violation("Authentication Data without a method"));
    }
    Ok(())
}

fn will(reader: &mut Reader<'_>, version: Version, qos: Qos, retain: bool) -> Result<(Publish, u32), ProtocolError> {
    let mut will = empty_publish(qos, retain);
    let delay_seconds =
        if version == Version::V5 { read_message_properties(reader, &WILL_PROPERTIES, &mut will)? } else { 0 };
    will.topic = reader.text()?.into();
    will.payload = Bytes::copy_from_slice(reader.binary()?);
    Ok((will, delay_seconds))
}

pub(crate) fn empty_publish(qos: Qos, retain: bool) -> Publish {
    let (topic, payload, properties) = Default::default();
    Publish {
        topic,
        payload,
        qos,
        retain,
        packet_id: 0,
        is_duplicate: false,
        alias: None,
        expiry_seconds: None,
        properties,
    }
}

/// Returns the Will Delay Interval.
fn read_message_properties(
    reader: &mut Reader<'_>,
    allowed: &[u8],
    publish: &mut Publish,
) -> Result<u32, ProtocolError> {
    let (mut forwarded, mut delay_seconds, mut is_valid) = (Vec::new(), 0, true);
    property::read_all(reader, allowed, &mut |id, value| {
        is_valid &= match (id, value) {
            (property::RESPONSE_TOPIC, Value::Bytes(name)) => {
                is_text(name) && !name.iter().any(|it| b"+#".contains(it))
            }
            (property::CONTENT_TYPE, Value::Bytes(text)) => is_text(text),
            (_, Value::Pair(name, value)) => is_text(name.as_bytes()) && is_text(value.as_bytes()),
            _ => true,
        };
        match (id, value) {
            (property::TOPIC_ALIAS, Value::Number(alias)) => publish.alias = Some(alias as u16),
            (property::MESSAGE_EXPIRY, Value::Number(seconds)) => publish.expiry_seconds = Some(seconds),
            (property::WILL_DELAY, Value::Number(seconds)) => delay_seconds = seconds,
            _ => property::write(&mut forwarded, id, value),
        }
    })?;
    if !is_valid {
        return Err(ProtocolError::violation("a wildcard in a Response Topic, or a control character in a property"));
    }
    publish.properties = forwarded.into();
    Ok(delay_seconds)
}

/// Decodes any later packet.
pub fn decode(frame: &Frame, version: Version) -> Result<Packet, ProtocolError> {
    let mut reader = Reader(&frame.body);
    let packet = match frame.first_byte {
        0x30..=0x3f => return publish(frame, version).map(Packet::Publish),
        0x40 => ack(&mut reader, version, AckKind::PubAck)?,
        0x50 => ack(&mut reader, version, AckKind::PubRec)?,
        0x62 => ack(&mut reader, version, AckKind::PubRel)?,
        0x70 => ack(&mut reader, version, AckKind::PubComp)?,
        0x82 => subscribe(&mut reader, version)?,
        0xa2 => unsubscribe(&mut reader, version)?,
        0xc0 => Packet::PingRequest,
        0xe0 => disconnect(&mut reader, version)?,
        CONNECT => return Err(ProtocolError::violation("a second CONNECT")),
        0x20 | 0x90 | 0xb0 | 0xd0 | 0xf0 => {
            return Err(ProtocolError::violation("a packet that the server does not expect"));
        }
        _ => return Err(ProtocolError::malformed("an invalid packet type, or invalid flags")),
    };
    reader.finish().map(|()| packet)
}

fn publish(frame: &Frame, version: Version) -> Result<Publish, ProtocolError> {
    let (flags, mut reader) = (frame.first_byte, Reader(&frame.body));
    let mut publish = empty_publish(Qos::from_number(flags >> 1 & 3)?, flags & 1 == 1);
    publish.topic = reader.text()?.into();
    if publish.qos != Qos::AtMostOnce {
        (publish.packet_id, publish.is_duplicate) = (reader.packet_id()?, flags & 8 != 0);
    } else if flags & 8 != 0 {
        return Err(ProtocolError::malformed("DUP with QoS 0"));
    }
    if version == Version::V5 {
        read_message_properties(&mut reader, &PUBLISH_PROPERTIES, &mut publish)?;
    }
    publish.payload = frame.body.slice_ref(reader.0);
    Ok(publish)
}

/// The reason code and the properties, either of which may be left out.
fn reason_and_properties<'a>(
    reader: &mut Reader<'a>,
    version: Version,
    allowed: &[u8],
    take: &mut dyn FnMut(u8, Value<'a>),
) -> Result<u8, ProtocolError> {
    if version == Version::V3 || reader.is_empty() {
        return Ok(0);
    }
    let reason = reader.u8()?;
    if !reader.is_empty() {
        property::read_all(reader, allowed, take)?;
    }
    Ok(reason)
}

fn ack(reader: &mut Reader<'_>, version: Version, kind: AckKind) -> Result<Packet, ProtocolError> {
    let packet_id = reader.packet_id()?;
    let reason = reason_and_properties(reader, version, &[property::REASON_STRING], &mut |_, _| {})?;
    Ok(Packet::Ack { kind, packet_id, is_failure: reason >= Reason::UnspecifiedError as u8 })
}

fn disconnect(reader: &mut Reader<'_>, version: Version) -> Result<Packet, ProtocolError> {
    let allowed = [property::SESSION_EXPIRY, property::REASON_STRING, property::SERVER_REFERENCE];
    let mut session_expiry_seconds = None;
    let reason = reason_and_properties(reader, version, &allowed, &mut |_, value| {
        if let Value::Number(seconds) = value {
            session_expiry_seconds = Some(seconds);
        }
    })?;
    Ok(Packet::Disconnect { keeps_will: reason != 0, session_expiry_seconds })
}

fn subscribe(reader: &mut Reader<'_>, version: Version) -> Result<Packet, ProtocolError> {
    let (packet_id, mut id) = (reader.packet_id()?, 0);
    if version == Version::V5 {
        property::read_all(reader, &[property::SUBSCRIPTION_ID], &mut |_, value| {
            if let Value::Number(number) = value {
                id = number;
            }
        })?;
    }
    let filters = filters(reader, |reader| {
        let (filter, options) = (reader.text()?, reader.u8()?);
        if version == Version::V3 && options > 3 {
            return Err(ProtocolError::malformed("reserved bits in a subscription's options"));
        }
        Ok((filter.into(), SubscriptionOptions::from_byte(options, id)?))
    })?;
    Ok(Packet::Subscribe { packet_id, filters })
}

fn unsubscribe(reader: &mut Reader<'_>, version: Version) -> Result<Packet, ProtocolError> {
    let packet_id = reader.packet_id()?;
    if version == Version::V5 {
        property::read_all(reader, &[], &mut |_, _| {})?;
    }
    Ok(Packet::Unsubscribe { packet_id, filters: filters(reader, |reader| reader.text().map(String::from))? })
}

fn filters<T>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, ProtocolError>,
) -> Result<Vec<T>, ProtocolError> {
    /// The default of `corelog.mqtt.max.subscriptions`. A decoded filter takes many times its bytes.
    const FILTERS_MAX: usize = 10_000;
    let mut filters = Vec::new();
    while !reader.is_empty() {
        if filters.len() == FILTERS_MAX {
            return Err(ProtocolError::new(Reason::QuotaExceeded, "more than 10,000 topic filters in a packet"));
        }
        filters.push(read(reader)?);
    }
    if filters.is_empty() { Err(ProtocolError::violation("no topic filter")) } else { Ok(filters) }
}
