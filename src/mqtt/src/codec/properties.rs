//! The properties of MQTT 5.

use super::encode::{put_binary, put_varint};
use super::{ProtocolError, Reader};
use bytes::BufMut;

pub const PAYLOAD_FORMAT: u8 = 0x01;
pub const MESSAGE_EXPIRY: u8 = 0x02;
pub const CONTENT_TYPE: u8 = 0x03;
pub const RESPONSE_TOPIC: u8 = 0x08;
pub const CORRELATION_DATA: u8 = 0x09;
pub const SUBSCRIPTION_ID: u8 = 0x0b;
pub const SESSION_EXPIRY: u8 = 0x11;
pub const ASSIGNED_CLIENT_ID: u8 = 0x12;
pub const AUTHENTICATION_METHOD: u8 = 0x15;
pub const AUTHENTICATION_DATA: u8 = 0x16;
pub const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
pub const WILL_DELAY: u8 = 0x18;
pub const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
pub const SERVER_REFERENCE: u8 = 0x1c;
pub const REASON_STRING: u8 = 0x1f;
pub const RECEIVE_MAXIMUM: u8 = 0x21;
pub const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
pub const TOPIC_ALIAS: u8 = 0x23;
pub const USER_PROPERTY: u8 = 0x26;
pub const MAXIMUM_PACKET_SIZE: u8 = 0x27;

/// The value of a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    Number(u32),
    /// A string or binary data.
    Bytes(&'a [u8]),
    Pair(&'a str, &'a str),
}

/// Reads one property.
pub fn read<'a>(reader: &mut Reader<'a>) -> Result<(u8, Value<'a>), ProtocolError> {
    let id = reader.u8()?;
    let value = match id {
        PAYLOAD_FORMAT | REQUEST_PROBLEM_INFORMATION | REQUEST_RESPONSE_INFORMATION => match reader.u8()? {
            flag @ (0 | 1) => Value::Number(flag.into()),
            _ => return Err(ProtocolError::violation("a property must be 0 or 1")),
        },
        RECEIVE_MAXIMUM | TOPIC_ALIAS_MAXIMUM | TOPIC_ALIAS => Value::Number(reader.u16()?.into()),
        MESSAGE_EXPIRY | SESSION_EXPIRY | WILL_DELAY | MAXIMUM_PACKET_SIZE => Value::Number(reader.u32()?),
        SUBSCRIPTION_ID => Value::Number(reader.varint()?),
        CONTENT_TYPE | RESPONSE_TOPIC | AUTHENTICATION_METHOD | SERVER_REFERENCE | REASON_STRING => {
            Value::Bytes(reader.text()?.as_bytes())
        }
        CORRELATION_DATA | AUTHENTICATION_DATA => Value::Bytes(reader.binary()?),
        USER_PROPERTY => Value::Pair(reader.text()?, reader.text()?),
        _ => return Err(ProtocolError::malformed("an unknown property")),
    };
    if value == Value::Number(0) && matches!(id, RECEIVE_MAXIMUM | MAXIMUM_PACKET_SIZE | SUBSCRIPTION_ID) {
        return Err(ProtocolError::violation("a property must not be 0"));
    }
    Ok((id, value))
}

/// Reads a packet's properties with their length. User properties are allowed everywhere, and only they may repeat.
pub fn read_all<'a>(
    reader: &mut Reader<'a>,
    allowed: &[u8],
    take: &mut dyn FnMut(u8, Value<'a>),
) -> Result<(), ProtocolError> {
    let len = reader.varint()?;
    let mut block = Reader(reader.take(len as usize)?);
    let mut seen = 0_u64;
    while !block.is_empty() {
        let (id, value) = read(&mut block)?;
        if id != USER_PROPERTY && (!allowed.contains(&id) || seen & 1 << id != 0) {
            return Err(ProtocolError::violation("a property is repeated, or not allowed in its packet"));
        }
        seen |= 1 << id;
        take(id, value);
    }
    Ok(())
}

/// Writes one property. Strings and binary data have at most 65,535 bytes.
pub fn write(out: &mut Vec<u8>, id: u8, value: Value<'_>) {
    out.push(id);
    match value {
        Value::Number(number) => match id {
            PAYLOAD_FORMAT | REQUEST_PROBLEM_INFORMATION | REQUEST_RESPONSE_INFORMATION => out.push(number as u8),
            RECEIVE_MAXIMUM | TOPIC_ALIAS_MAXIMUM | TOPIC_ALIAS => out.put_u16(number as u16),
            SUBSCRIPTION_ID => put_varint(out, number as usize),
            _ => out.put_u32(number),
        },
        Value::Bytes(bytes) => put_binary(out, bytes),
        Value::Pair(name, value) => {
            put_binary(out, name.as_bytes());
            put_binary(out, value.as_bytes());
        }
    }
}
