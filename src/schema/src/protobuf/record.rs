//! Records in Protobuf's JSON mapping.

use super::{Protobuf, qualified};
use crate::error::RecordError;
use crate::format::JsonStyle;
use crate::limits::{Budget, JSON_BYTES_MAX, JSON_VALUES_MAX, PROTO_RECORD_DEPTH_MAX};
use crate::wire::Payload;
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{Cardinality, DynamicMessage, Kind, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use std::io::{self, Write};

/// A decoded value in a list, and the first node of the B-tree that holds a message's fields.
const VALUE_BYTES: usize = 64;
const MESSAGE_BYTES: usize = 640;

impl Protobuf {
    /// The memory of the decoded message. `None` for a record that [`Self::decode`] refuses before it allocates.
    pub fn decoding_bytes(&self, indexes: &[usize], body: &[u8]) -> Option<usize> {
        let bytes = count_values(&self.message_at(indexes)?, body, &mut Budget::new(JSON_VALUES_MAX), 0).ok()?;
        Some(body.len() + bytes)
    }

    pub fn decode(&self, indexes: &[usize], body: &[u8], style: JsonStyle) -> Result<String, RecordError> {
        let unknown = || RecordError::new(format_args!("the schema has no message with the indexes {indexes:?}"));
        let descriptor = self.message_at(indexes).ok_or_else(unknown)?;
        if body.len() > JSON_BYTES_MAX {
            return Err(RecordError::too_large());
        }
        count_values(&descriptor, body, &mut Budget::new(JSON_VALUES_MAX), 0)?;
        let message = DynamicMessage::decode(descriptor, body).map_err(RecordError::new)?;
        let is_plain = style == JsonStyle::Plain;
        let options = SerializeOptions::new()
            .use_proto_field_name(is_plain)
            .skip_default_fields(!is_plain)
            .stringify_64_bit_integers(!is_plain);
        let mut serializer = serde_json::Serializer::with_formatter(BoundedOutput(Vec::new()), BoundedDepth(0));
        message.serialize_with_options(&mut serializer, &options).map_err(RecordError::new)?;
        String::from_utf8(serializer.into_inner().0).map_err(RecordError::new)
    }

    pub fn encode(&self, json: &str, name: Option<&str>) -> Result<Payload, RecordError> {
        let descriptor = match name {
            None => self.message_at(&[0]),
            Some(name) => {
                let find = |name: &str| self.file.parent_pool().get_message_by_name(name).filter(|it| self.defines(it));
                find(name).or_else(|| find(&qualified(self.file.package_name(), name)))
            }
        };
        let unknown = || RecordError::new(format!("the schema has no message {}", name.unwrap_or_default()).trim_end());
        let descriptor = descriptor.ok_or_else(unknown)?;
        // The path alternates between a field of the descriptor and an index.
        let indexes: Vec<usize> = descriptor.path().iter().skip(1).step_by(2).map(|&index| index as usize).collect();
        let mut deserializer = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(descriptor, &mut deserializer).map_err(RecordError::new)?;
        check_required(&message)?;
        Ok(Payload::of_message(&indexes, message.encode_to_vec()))
    }
}

fn check_required(message: &DynamicMessage) -> Result<(), RecordError> {
    let descriptor = message.descriptor();
    if let Some(field) =
        descriptor.fields().find(|it| it.cardinality() == Cardinality::Required && !message.has_field(it))
    {
        return Err(RecordError::new("it is required, but missing").within(field.name()));
    }
    for (field, value) in message.fields() {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value)).iter();
        let mut nested =
            values.chain(value.as_map().into_iter().flat_map(|map| map.values())).filter_map(Value::as_message);
        nested.try_for_each(check_required).map_err(|error| error.within(field.name()))?;
    }
    Ok(())
}

/// Bounds the memory of a decoded message, in which two bytes can become a hundred. Returns an estimate of it.
pub(super) fn count_values(
    descriptor: &MessageDescriptor,
    mut data: &[u8],
    values: &mut Budget,
    depth: usize,
) -> Result<usize, RecordError> {
    count_fields(Some(descriptor), &mut data, values, depth)
}

/// Reads to the end of the data or of a group.
fn count_fields(
    descriptor: Option<&MessageDescriptor>,
    data: &mut &[u8],
    values: &mut Budget,
    depth: usize,
) -> Result<usize, RecordError> {
    if depth >= PROTO_RECORD_DEPTH_MAX {
        return Err(RecordError::fatal(too_deep()));
    }
    let is_any = descriptor.is_some_and(|message| message.full_name() == "google.protobuf.Any");
    let mut bytes = if data.is_empty() { 0 } else { MESSAGE_BYTES };
    while !data.is_empty() {
        let (number, wire_type) = decode_key(data).map_err(RecordError::new)?;
        let kind = descriptor.and_then(|message| kind_of(message, number));
        let len = match wire_type {
            WireType::Varint => decode_varint(data).map(|_| 0).map_err(RecordError::new)?,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::LengthDelimited => decode_varint(data).map_err(RecordError::new)? as usize,
            WireType::StartGroup => {
                bytes += count_fields(kind.as_ref().and_then(Kind::as_message), data, values, depth + 1)?;
                0
            }
            WireType::EndGroup => break,
        };
        let (value, rest) = data.split_at_checked(len).ok_or_else(|| RecordError::new("the data ends early"))?;
        *data = rest;
        let count = match &kind {
            _ if wire_type != WireType::LengthDelimited => 1,
            // Its type may follow in another occurrence of the field, so any byte may become a value.
            _ if is_any => {
                bytes += len / 4 * MESSAGE_BYTES;
                len
            }
            Some(Kind::Message(nested)) => {
                bytes += count_values(nested, value, values, depth + 1)?;
                1
            }
            None | Some(Kind::String | Kind::Bytes) => 1,
            Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => len / 8,
            Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => len / 4,
            Some(_) => value.iter().filter(|&&byte| byte < 0x80).count(),
        };
        if !values.spend(count.max(1)) {
            return Err(RecordError::fatal("the message has too many values"));
        }
        bytes += count * VALUE_BYTES;
    }
    Ok(bytes)
}

fn kind_of(message: &MessageDescriptor, number: u32) -> Option<Kind> {
    message.get_field(number).map(|field| field.kind()).or_else(|| Some(message.get_extension(number)?.kind()))
}

fn too_deep() -> String {
    format!("the message nests deeper than {PROTO_RECORD_DEPTH_MAX} levels")
}

struct BoundedOutput(Vec<u8>);

impl Write for BoundedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > JSON_BYTES_MAX {
            return Err(io::Error::other(RecordError::too_large()));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An `Any` is decoded while it is printed, so [`count_values`] has not seen its depth.
struct BoundedDepth(usize);

impl serde_json::ser::Formatter for BoundedDepth {
    fn begin_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > PROTO_RECORD_DEPTH_MAX { Err(io::Error::other(too_deep())) } else { writer.write_all(b"{") }
    }

    fn end_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 -= 1;
        writer.write_all(b"}")
    }
}
