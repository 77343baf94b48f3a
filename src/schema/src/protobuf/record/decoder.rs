//! Prints a record as JSON straight from its encoding, without a tree of its values.

use super::{DURATION_SECONDS, NULL_VALUE, TIMESTAMP_SECONDS, WellKnown, snake_case};
use crate::error::RecordError;
use crate::format::JsonStyle;
use crate::json::{write_name, write_separator, write_string};
use crate::limits::{BYTES_PER_STEP, Budget, JSON_BYTES_MAX, JSON_VALUES_MAX, PROTO_RECORD_DEPTH_MAX};
use crate::protobuf::encoding::{Index, Raw, Run, number_text};
use crate::protobuf::pool::{FieldType, Kind, MessageType, Pool};
use crate::protobuf::syntax::{Type, camel_case};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost_types::{Duration, Timestamp};
use std::collections::BTreeMap;

type Result<T = ()> = std::result::Result<T, RecordError>;

pub(in crate::protobuf) fn decode(pool: &Pool, message: &MessageType, body: &[u8], style: JsonStyle) -> Result<String> {
    if body.len() > JSON_BYTES_MAX {
        return Err(RecordError::too_large());
    }
    let is_plain = style == JsonStyle::Plain;
    let mut decoder = Decoder { pool, is_plain, values: Budget::new(JSON_VALUES_MAX), out: String::new() };
    decoder.message(message, &Index::new(body)?, 0)?;
    decoder.spend(0).map(|()| decoder.out)
}

struct Decoder<'a> {
    pool: &'a Pool,
    is_plain: bool,
    values: Budget,
    out: String,
}

impl Decoder<'_> {
    fn spend(&mut self, values: usize) -> Result {
        if self.out.len() > JSON_BYTES_MAX {
            return Err(RecordError::too_large());
        }
        if self.values.spend(values) { Ok(()) } else { Err(RecordError::fatal("the message has too many values")) }
    }

    fn message(&mut self, message: &MessageType, index: &Index<'_>, depth: usize) -> Result {
        if depth >= PROTO_RECORD_DEPTH_MAX {
            return Err(RecordError::deep_message());
        }
        self.spend(index.value_count())?;
        let text = match WellKnown::of(message) {
            Some(WellKnown::Any) if index.value_count() > 0 => return self.any(index, depth),
            Some(WellKnown::Wrapper) => {
                return self.field(&message.fields[0], index.get(message.fields[0].number), depth);
            }
            Some(WellKnown::Value) => {
                match present(self.pool, message, index).first() {
                    Some(&(field, run)) => self.field(field, run, depth)?,
                    None => self.out.push_str("null"),
                }
                return Ok(());
            }
            Some(WellKnown::Timestamp) => timestamp(index),
            Some(WellKnown::Duration) => duration(index),
            Some(WellKnown::FieldMask) => field_mask(index),
            Some(WellKnown::Any) | None => None,
        };
        // A value that its JSON form cannot express is shown with its fields, so that it does not hide the record.
        if let Some(text) = text {
            write_string(&text, &mut self.out);
        } else {
            self.out.push('{');
            self.members(message, index, depth)?;
            self.out.push('}');
        }
        Ok(())
    }

    fn members(&mut self, message: &MessageType, index: &Index<'_>, depth: usize) -> Result {
        let mut fields = present(self.pool, message, index);
        if self.is_plain && fields.iter().filter(|(it, _)| !it.name.starts_with('[')).count() < message.fields.len() {
            fields.extend(message.fields_at(&message.implicit).map(|field| (field, Run::default())));
            fields.sort_by_key(|(field, _)| field.number);
            fields.dedup_by_key(|(field, _)| field.number);
        }
        for (field, run) in fields {
            let start = self.out.len();
            write_name(if self.is_plain { &field.name } else { &field.json_name }, &mut self.out);
            self.field(field, run, depth).map_err(|error| error.within(&field.name))?;
            let is_zero = || if field.is_repeated() { self.out.ends_with(":[]") } else { run.last().bits == 0 };
            if !self.is_plain && !field.has_presence && is_zero() {
                self.discard_from(start)?;
            }
        }
        Ok(())
    }

    /// The limit on the output does not see discarded text, so that counts as values.
    fn discard_from(&mut self, start: usize) -> Result {
        let len = self.out.len() - start;
        self.out.truncate(start);
        self.spend(len / BYTES_PER_STEP)
    }

    fn field(&mut self, field: &FieldType, run: Run<'_>, depth: usize) -> Result {
        if let Some(entry) = self.pool.map_of(field) {
            return self.map(field, entry, run, depth);
        }
        if !field.is_repeated() {
            run.for_each(field, |_| Ok(()))?;
            return match self.pool.message_of(field.kind) {
                Some(message) => self.message(message, &run.merged()?, depth + 1),
                None => self.value(field.kind, run.last(), depth),
            };
        }
        self.out.push('[');
        // The index has counted a packed list as one value.
        let mut counted = Budget::new(run.offsets.len());
        run.for_each(field, |raw| {
            self.spend(usize::from(!counted.spend(1)))?;
            write_separator(&mut self.out);
            self.value(field.kind, raw, depth)
        })?;
        self.out.push(']');
        Ok(())
    }

    fn map(&mut self, field: &FieldType, [key, value]: &[FieldType; 2], run: Run<'_>, depth: usize) -> Result {
        // The last entry of a key counts.
        let (mut entries, mut offsets) = (BTreeMap::new(), run.offsets.iter());
        run.for_each(field, |raw| {
            let entry = Index::new(raw.bytes)?;
            let name = entry.last(key.number);
            entries.extend(offsets.next().map(|&at| (if name.bits == 0 { &[][..] } else { name.bytes }, at)));
            self.spend(entry.value_count())
        })?;
        self.out.push('{');
        for (_, raw) in entries.into_values().filter_map(|at| run.since(at).entries().next()) {
            let entry = Index::new(raw.bytes)?;
            write_separator(&mut self.out);
            let start = self.out.len();
            self.field(key, entry.get(key.number), depth)?;
            if !self.out.ends_with('"') {
                self.out.insert(start, '"');
                self.out.push('"');
            }
            self.out.push(':');
            self.field(value, entry.get(value.number), depth)?;
        }
        self.out.push('}');
        Ok(())
    }

    fn value(&mut self, kind: Kind, Raw { bits, bytes }: Raw<'_>, depth: usize) -> Result {
        let out = &mut self.out;
        match kind {
            Kind::Message(id) => return self.message(self.pool.message(id), &Index::new(bytes)?, depth + 1),
            Kind::Enum(id) => {
                let declared = self.pool.enumeration(id);
                match declared.names.get(&(bits as i32)) {
                    _ if declared.full_name == NULL_VALUE => out.push_str("null"),
                    Some(name) => write_string(name, out),
                    None => out.push_str(&number_text(Type::Int32, bits)),
                }
            }
            Kind::Scalar(Type::String) => {
                write_string(str::from_utf8(bytes).map_err(|_| RecordError::new("the string is not UTF-8"))?, out);
            }
            Kind::Scalar(Type::Bytes) | Kind::Undefined => {
                out.push('"');
                BASE64_STANDARD.encode_string(bytes, out);
                out.push('"');
            }
            Kind::Scalar(scalar) => {
                let is_long =
                    matches!(scalar, Type::Int64 | Type::Uint64 | Type::Sint64 | Type::Fixed64 | Type::Sfixed64);
                match number_text(scalar, bits).as_str() {
                    "nan" => out.push_str("\"NaN\""),
                    "inf" => out.push_str("\"Infinity\""),
                    "-inf" => out.push_str("\"-Infinity\""),
                    text if is_long && !self.is_plain => write_string(text, out),
                    text => out.push_str(text),
                }
            }
        }
        self.spend(0)
    }

    /// Content of an unknown type, or that does not fit its type, is shown in base64.
    fn any(&mut self, index: &Index<'_>, depth: usize) -> Result {
        let (url, content) = (String::from_utf8_lossy(index.last(1).bytes), index.last(2));
        self.out.push_str("{\"@type\":");
        write_string(&url, &mut self.out);
        let start = self.out.len();
        match self.pool.message_at_url(&url).map(|message| self.unpack(message, content.bytes, depth + 1)) {
            Some(Ok(())) => {}
            Some(Err(error)) if error.is_limit() => return Err(error),
            _ => {
                self.discard_from(start)?;
                write_name("value", &mut self.out);
                self.value(Kind::Undefined, content, depth)?;
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn unpack(&mut self, message: &MessageType, content: &[u8], depth: usize) -> Result {
        let index = Index::new(content)?;
        if WellKnown::of(message).is_some() {
            write_name("value", &mut self.out);
            return self.message(message, &index, depth);
        }
        self.spend(index.value_count())?;
        self.members(message, &index, depth)
    }
}

/// The known fields of a message, by number. A member of a oneof clears what the others have set before it.
fn present<'a>(pool: &'a Pool, message: &'a MessageType, index: &'a Index<'_>) -> Vec<(&'a FieldType, Run<'a>)> {
    let mut fields: Vec<_> =
        index.runs().filter_map(|(number, run)| Some((pool.field(message, number)?, run))).collect();
    if message.oneofs.is_empty() {
        return fields;
    }
    // For each oneof, one past the last offset of the two members that end latest.
    let mut ends = BTreeMap::<usize, [u32; 2]>::new();
    for (oneof, end) in fields.iter().filter_map(|(field, run)| Some((field.oneof?, run.offsets.last()? + 1))) {
        let latest = ends.entry(oneof).or_default();
        latest[0] = latest[0].max(end);
        latest.sort_unstable();
    }
    fields.retain_mut(|(field, run)| {
        *run = run.since(field.oneof.map_or(0, |oneof| ends[&oneof][0]));
        !run.offsets.is_empty()
    });
    fields
}

fn timestamp(index: &Index<'_>) -> Option<String> {
    let (seconds, nanos) = (index.last(1).bits as i64, index.last(2).bits as i32);
    let is_valid = TIMESTAMP_SECONDS.contains(&seconds) && (0..1_000_000_000).contains(&nanos);
    is_valid.then(|| Timestamp { seconds, nanos }.to_string())
}

fn duration(index: &Index<'_>) -> Option<String> {
    let (seconds, nanos) = (index.last(1).bits as i64, index.last(2).bits as i32);
    let is_valid = DURATION_SECONDS.contains(&seconds) && nanos.unsigned_abs() < 1_000_000_000;
    is_valid.then(|| Duration { seconds, nanos }.to_string())
}

fn field_mask(index: &Index<'_>) -> Option<String> {
    let mut text = String::new();
    for (_, raw) in index.get(1).entries() {
        let path = str::from_utf8(raw.bytes).ok().filter(|path| !path.is_empty() && !path.contains(','))?;
        text.extend([Some(camel_case(path)).filter(|json| snake_case(json) == path)?.as_str(), ","]);
    }
    text.pop();
    Some(text)
}
