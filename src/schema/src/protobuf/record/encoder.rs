//! Checks a record in JSON, and encodes it.

use super::{DURATION_SECONDS, NULL_VALUE, TIMESTAMP_SECONDS, WellKnown, snake_case};
use crate::error::RecordError;
use crate::json::Json;
use crate::limits::PROTO_RECORD_DEPTH_MAX;
use crate::protobuf::encoding::{Encoded, Output, number_bits, number_text};
use crate::protobuf::pool::{FieldType, Kind, MessageType, Pool};
use crate::protobuf::syntax::{Type, scalar_name};
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{Duration, FieldMask, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

type Result<T = Vec<u8>> = std::result::Result<T, RecordError>;

pub(in crate::protobuf) fn encode(pool: &Pool, message: &MessageType, json: &Json) -> Result {
    Encoder { pool }.message(message, json, 0)
}

struct Encoder<'a> {
    pool: &'a Pool,
}

impl Encoder<'_> {
    fn message(&self, message: &MessageType, json: &Json, depth: usize) -> Result {
        if depth >= PROTO_RECORD_DEPTH_MAX {
            return Err(RecordError::deep_message());
        }
        let only = |field: &FieldType| {
            let mut out = Output::default();
            self.field(&mut out, field, json, depth).map(|()| out.0)
        };
        let encoded = match (WellKnown::of(message), json) {
            (Some(WellKnown::Wrapper), _) => Some(only(&message.fields[0])?),
            (Some(WellKnown::Value), _) => message.field(value_field(json)).map(only).transpose()?,
            (Some(WellKnown::Timestamp), Json::String(text)) => {
                // The library also takes a time without a zone, as UTC.
                let has_zone = text.get(19..).is_some_and(|rest| rest.contains(['Z', '+', '-']));
                let parsed = text.parse::<Timestamp>().ok().filter(|_| has_zone);
                parsed.filter(|it| TIMESTAMP_SECONDS.contains(&it.seconds)).map(|it| it.encode_to_vec())
            }
            (Some(WellKnown::Duration), Json::String(text)) => text
                .parse::<Duration>()
                .ok()
                .filter(|it| DURATION_SECONDS.contains(&it.seconds))
                .map(|it| it.encode_to_vec()),
            (Some(WellKnown::FieldMask), Json::String(text)) if !text.contains('_') => {
                let paths = text.split(',').filter(|path| !path.is_empty()).map(snake_case).collect();
                Some(FieldMask { paths }.encode_to_vec())
            }
            (Some(WellKnown::Any), Json::Object(object)) if !object.members().is_empty() => {
                let url = object.text("@type").ok_or_else(|| RecordError::new("an Any needs the member @type"))?;
                let members: Vec<_> = object.members().iter().filter(|(name, _)| name != "@type").collect();
                Some(self.any(url, &members, depth + 1)?)
            }
            (_, Json::Object(object)) => Some(self.members(message, &Vec::from_iter(object.members()), depth)?),
            _ => None,
        };
        encoded.ok_or_else(|| mismatch(json, &message.full_name))
    }

    fn any(&self, url: &str, members: &[&(String, Json)], depth: usize) -> Result {
        let value = if let [(name, value)] = members { (name == "value").then_some(value) } else { None };
        let content = match (self.pool.message_at_url(url), value) {
            (Some(message), Some(value))
                if WellKnown::of(message).is_some() || message.full_name == "google.protobuf.Empty" =>
            {
                self.message(message, value, depth)?
            }
            (Some(message), _) => self.members(message, members, depth)?,
            (None, value) => value.and_then(Json::as_str).and_then(from_base64).ok_or_else(|| {
                RecordError::new(format_args!("the schema has no type {url}: give the content as \"value\" in base64"))
            })?,
        };
        let mut out = Output::default();
        out.bytes(1, url);
        if !content.is_empty() {
            out.bytes(2, content);
        }
        Ok(out.0)
    }

    fn members(&self, message: &MessageType, members: &[&(String, Json)], depth: usize) -> Result {
        let (mut given, mut oneofs, mut out) = (BTreeMap::new(), BTreeSet::new(), Output::default());
        for (name, json) in members {
            let own = message.by_json_name.get(name).or_else(|| message.by_name.get(name));
            let extension = || self.pool.extension(message, name.strip_prefix('[')?.strip_suffix(']')?);
            let unknown = || RecordError::new(format_args!("{} has no such field", message.full_name)).within(name);
            let field = own.map(|&index| &message.fields[index]).or_else(extension).ok_or_else(unknown)?;
            if *json == Json::Null && (field.is_repeated() || !self.has_null(field.kind)) {
                continue;
            }
            if field.oneof.is_some_and(|oneof| !oneofs.insert(oneof)) {
                return Err(RecordError::new("another field of its oneof is set too").within(name));
            }
            given.insert(field.number, (field, json));
        }
        if let Some(field) = message.fields_at(&message.required).find(|field| !given.contains_key(&field.number)) {
            return Err(RecordError::new("it is required, but missing").within(&field.name));
        }
        for (field, json) in given.into_values() {
            self.field(&mut out, field, json, depth).map_err(|error| error.within(&field.name))?;
        }
        Ok(out.0)
    }

    /// Whether `null` is a value of the type. Otherwise it means that the field is not set.
    fn has_null(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Enum(id) if self.pool.enumeration(id).full_name == NULL_VALUE)
            || self.pool.message_of(kind).and_then(WellKnown::of) == Some(WellKnown::Value)
    }

    fn field(&self, out: &mut Output, field: &FieldType, json: &Json, depth: usize) -> Result<()> {
        if let Some([key, value]) = self.pool.map_of(field) {
            for (name, item) in json.as_object().ok_or_else(|| mismatch(json, "map"))?.members() {
                let flag = name.parse().ok().filter(|_| key.kind == Kind::Scalar(Type::Bool));
                let mut entry = Output::default();
                entry.field(
                    key,
                    &self.value(key.kind, &flag.map_or_else(|| Json::String(name.clone()), Json::Bool), depth)?,
                );
                entry.field(value, &self.value(value.kind, item, depth).map_err(|error| error.within(name))?);
                out.bytes(field.number, entry.0);
            }
        } else if field.is_repeated() {
            let mut packed = Output::default();
            for item in json.as_array().ok_or_else(|| mismatch(json, "list"))? {
                let value = self.value(field.kind, item, depth)?;
                if field.is_packed { packed.without_key(field, &value) } else { out.field(field, &value) }
            }
            if !packed.0.is_empty() {
                out.bytes(field.number, packed.0);
            }
        } else {
            match self.value(field.kind, json, depth)? {
                Encoded::Bits(0) if !field.has_presence => {}
                Encoded::Bytes(bytes) if !field.has_presence && bytes.is_empty() => {}
                value => out.field(field, &value),
            }
        }
        Ok(())
    }

    fn value(&self, kind: Kind, json: &Json, depth: usize) -> Result<Encoded> {
        match kind {
            Kind::Message(id) => self.message(self.pool.message(id), json, depth + 1).map(Encoded::Bytes),
            Kind::Scalar(kind) => scalar(kind, json).ok_or_else(|| mismatch(json, scalar_name(kind))),
            Kind::Enum(id) => {
                let declared = self.pool.enumeration(id);
                let encoded = match json {
                    Json::Null if self.has_null(kind) => Some(Encoded::Bits(0)),
                    Json::String(name) => declared.numbers.get(name).map(|&number| Encoded::Bits(number as u64)),
                    _ => scalar(Type::Int32, json),
                };
                encoded.ok_or_else(|| mismatch(json, &declared.full_name))
            }
            Kind::Undefined => Err(RecordError::new("the schema does not define its type")),
        }
    }
}

fn scalar(kind: Type, json: &Json) -> Option<Encoded> {
    match (kind, json) {
        (Type::String, _) => Some(Encoded::Bytes(json.as_str()?.into())),
        (Type::Bytes, _) => from_base64(json.as_str()?).map(Encoded::Bytes),
        (Type::Bool, _) => Some(Encoded::Bits(json.as_bool()?.into())),
        (Type::Float | Type::Double, Json::Number(text) | Json::String(text)) => {
            let overflows =
                |bits| text.ends_with(|c: char| c.is_ascii_digit()) && number_text(kind, bits).ends_with("inf");
            number_bits(kind, text).filter(|&bits| !overflows(bits)).map(Encoded::Bits)
        }
        (_, Json::Number(text) | Json::String(text)) => {
            // An integer may be written as 1.0 or 1e3. Adding zero drops the sign of -0.
            let respelled = || number_bits(kind, &(text.parse::<f64>().ok()? + 0.0).to_string());
            number_bits(kind, text).or_else(respelled).map(Encoded::Bits)
        }
        _ => None,
    }
}

/// The field of `google.protobuf.Value` that holds it.
fn value_field(json: &Json) -> u32 {
    match json {
        Json::Null => 1,
        Json::Number(_) => 2,
        Json::String(_) => 3,
        Json::Bool(_) => 4,
        Json::Object(_) => 5,
        Json::Array(_) => 6,
    }
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_end_matches('=');
    BASE64_STANDARD_NO_PAD.decode(text).or_else(|_| BASE64_URL_SAFE_NO_PAD.decode(text)).ok()
}

fn mismatch(json: &Json, expected: &str) -> RecordError {
    RecordError::new(format_args!("{} is not a valid {expected}", json.describe()))
}
