//! Converts options between their text and their encoding in a descriptor.

use super::encoding::{Encoded, Index, Output, Raw, number_bits, number_text};
use super::link::search;
use super::pool::{FieldType, Kind, MessageType, Pool};
use super::syntax::{Setting, Type, Value, short_name};
use crate::error::RecordError;
use crate::limits::{BYTES_PER_STEP, Budget, PROTO_DECLARATIONS_MAX, PROTO_DEPTH_MAX, PROTO_LOOKUP_STEPS_MAX};

/// What has the options. Their message in descriptor.proto is named after it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

/// For the options of one file.
pub(super) struct Options<'a> {
    pub pool: &'a Pool,
    pub steps: Budget,
    values: Budget,
    /// Whether decoding leaves out the options with `RETENTION_SOURCE`, and whether it has met one.
    pub omits_source_only: bool,
    pub has_source_only: bool,
}

impl<'a> Options<'a> {
    pub fn new(pool: &'a Pool) -> Self {
        Self {
            pool,
            steps: Budget::new(PROTO_LOOKUP_STEPS_MAX),
            values: Budget::new(8 * PROTO_DECLARATIONS_MAX),
            omits_source_only: false,
            has_source_only: false,
        }
    }

    /// A file that defines such a message itself does not change the standard options.
    fn message_of(&self, owner: Owner) -> Option<&'a MessageType> {
        let standard = self.pool.layers().last()?;
        standard.message_of(standard.kind(&format!("google.protobuf.{owner:?}Options"))?)
    }

    /// `None` if the option is not defined, or the value does not fit it. Confluent accepts both.
    pub fn encode(&mut self, owner: Owner, scope: &str, setting: &Setting) -> Option<Vec<u8>> {
        self.encode_path(self.message_of(owner)?, scope, &setting.path, &setting.value)
    }

    fn encode_path(
        &mut self,
        message: &'a MessageType,
        scope: &str,
        path: &[String],
        value: &Value,
    ) -> Option<Vec<u8>> {
        let ((name, rest), pool, mut out) = (path.split_first()?, self.pool, Output::default());
        let bare = name.trim_matches(['(', ')', '[', ']']);
        if let Some(packed) = pool.message_at_url(bare).filter(|_| message.full_name == "google.protobuf.Any") {
            out.bytes(1, bare);
            out.bytes(2, self.encode_message(packed, scope, value)?);
            return Some(out.0);
        }
        let named = |name: &str| message.by_name.get(name).map(|&index| &message.fields[index]);
        let field = match bare == name {
            true => named(name).or_else(|| named(&name.to_ascii_lowercase()).filter(|field| field.is_group))?,
            false => search(scope, bare, &mut self.steps, |name| pool.extension(message, name))?,
        };
        if rest.is_empty() {
            for item in value.items() {
                out.field(field, &self.encode_value(field.kind, scope, item)?);
            }
        } else {
            out.field(field, &Encoded::Bytes(self.encode_path(pool.message_of(field.kind)?, scope, rest, value)?));
        }
        Some(out.0)
    }

    fn encode_message(&mut self, message: &'a MessageType, scope: &str, value: &Value) -> Option<Vec<u8>> {
        let Value::Message(members) = value else { return None };
        let mut out = Vec::new();
        for (name, value) in members {
            out.extend(self.encode_path(message, scope, std::slice::from_ref(name), value)?);
        }
        Some(out)
    }

    fn encode_value(&mut self, kind: Kind, scope: &str, value: &Value) -> Option<Encoded> {
        match (kind, value) {
            (Kind::Message(id), _) => self.encode_message(self.pool.message(id), scope, value).map(Encoded::Bytes),
            (Kind::Scalar(Type::String | Type::Bytes), Value::Bytes(bytes)) => Some(Encoded::Bytes(bytes.clone())),
            (Kind::Scalar(scalar), Value::Word(word)) => number_bits(scalar, word).map(Encoded::Bits),
            (Kind::Enum(id), Value::Word(word)) => {
                let number = self.pool.enumeration(id).numbers.get(word).copied().or_else(|| word.parse().ok())?;
                Some(Encoded::Bits(number as u64))
            }
            _ => None,
        }
    }

    /// Leaves out those that are not defined, which have no name.
    pub fn decode(&mut self, owner: Owner, encoded: &Index<'_>) -> Result<Vec<Setting>, RecordError> {
        let Some(message) = self.message_of(owner) else { return Ok(Vec::new()) };
        let mut settings = Vec::new();
        for (field, values) in self.decode_fields(message, encoded, 0)? {
            let name = field.name.replace('[', "(").replace(']', ")");
            settings.extend(values.into_iter().map(|value| Setting { path: vec![name.clone()], value }));
        }
        Ok(settings)
    }

    fn decode_fields(
        &mut self,
        message: &'a MessageType,
        index: &Index<'_>,
        depth: usize,
    ) -> Result<Vec<(&'a FieldType, Vec<Value>)>, RecordError> {
        let mut fields = Vec::new();
        for (number, run) in index.runs() {
            let Some(field) = self.pool.field(message, number) else { continue };
            self.has_source_only |= field.is_source_only;
            if field.is_source_only && self.omits_source_only {
                continue;
            }
            let mut values = Vec::new();
            run.for_each(field, |raw| {
                self.spend(&field.name)?;
                if field.is_repeated() {
                    values.push(self.decode_value(field.kind, raw, depth)?);
                }
                Ok(())
            })?;
            if let Some(nested) = self.pool.message_of(field.kind).filter(|_| !field.is_repeated()) {
                values.push(self.decode_message(nested, &run.merged()?, depth + 1)?);
            } else if !field.is_repeated() && (field.has_presence || message.is_map_entry || run.last().bits != 0) {
                values.push(self.decode_value(field.kind, run.last(), depth)?);
            }
            fields.extend((!values.is_empty()).then_some((field, values)));
        }
        Ok(fields)
    }

    /// One encoded byte can stand for a long name.
    fn spend(&mut self, name: &str) -> Result<(), RecordError> {
        let has_room = self.values.spend(1 + name.len() / BYTES_PER_STEP);
        if has_room { Ok(()) } else { Err(RecordError::fatal("the options have too many values")) }
    }

    fn decode_message(
        &mut self,
        message: &'a MessageType,
        index: &Index<'_>,
        depth: usize,
    ) -> Result<Value, RecordError> {
        if depth > PROTO_DEPTH_MAX {
            return Err(RecordError::fatal(format_args!("an option nests deeper than {PROTO_DEPTH_MAX} levels")));
        }
        let mut members = Vec::new();
        for (field, mut values) in self.decode_fields(message, index, depth)? {
            let is_map = self.pool.map_of(field).is_some();
            if is_map {
                values.sort();
            }
            let group = self.pool.message_of(field.kind).filter(|_| field.is_group && !field.name.starts_with('['));
            let name = group.map_or(&*field.name, |group| short_name(&group.full_name)).to_owned();
            members.push((name, if values.len() == 1 && !is_map { values.remove(0) } else { Value::List(values) }));
        }
        members.sort();
        Ok(Value::Message(members))
    }

    fn decode_value(&mut self, kind: Kind, raw: Raw<'_>, depth: usize) -> Result<Value, RecordError> {
        Ok(match kind {
            Kind::Message(id) => self.decode_message(self.pool.message(id), &Index::new(raw.bytes)?, depth + 1)?,
            Kind::Scalar(Type::String | Type::Bytes) | Kind::Undefined => Value::Bytes(raw.bytes.to_vec()),
            Kind::Scalar(scalar) => Value::Word(number_text(scalar, raw.bits)),
            Kind::Enum(id) => {
                let number = raw.bits as i32;
                let name = self.pool.enumeration(id).names.get(&number).cloned().unwrap_or_else(|| number.to_string());
                self.spend(&name)?;
                Value::Word(name)
            }
        })
    }
}
