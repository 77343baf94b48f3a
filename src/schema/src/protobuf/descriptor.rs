//! From an encoded FileDescriptorProto to the form that a parsed text has.

use super::options::quoted;
use super::print::{self, Form};
use super::record::count_values;
use crate::error::SchemaError;
use crate::limits::{Budget, PROTO_DECLARATIONS_MAX};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, ReflectMessage, Value};

const VALUES_MAX: usize = 8 * PROTO_DECLARATIONS_MAX;

/// `None` for `.proto` text, which always has a character that base64 lacks.
pub(super) fn from_base64(text: &str) -> Result<Option<Vec<u8>>, SchemaError> {
    let Ok(encoded) = BASE64_STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')) else { return Ok(None) };
    count_values(&FileDescriptorProto::default().descriptor(), &encoded, &mut Budget::new(VALUES_MAX), 0)
        .map_err(|error| SchemaError::invalid(format_args!("neither .proto text nor a descriptor: {error}")))?;
    Ok(Some(encoded))
}

pub(super) fn to_text(encoded: &[u8], pool: Option<&DescriptorPool>) -> Result<String, SchemaError> {
    print::text(&decode(encoded, pool)?, Form::Stored)
}

/// Custom options that `pool` does not define are dropped.
pub(super) fn decode(encoded: &[u8], pool: Option<&DescriptorPool>) -> Result<FileDescriptorProto, SchemaError> {
    let plain = FileDescriptorProto::default().descriptor();
    let own = pool.filter(|pool| pool.get_file_by_name(plain.parent_file().name()).is_some());
    let descriptor = own.and_then(|pool| pool.get_message_by_name(plain.full_name())).unwrap_or(plain);
    count_values(&descriptor, encoded, &mut Budget::new(VALUES_MAX), 0).map_err(SchemaError::invalid)?;
    let mut file = DynamicMessage::decode(descriptor, encoded).map_err(SchemaError::invalid)?;
    file.clear_field_by_name("source_code_info");
    uninterpret(&mut file)?;
    file.transcode_to().map_err(SchemaError::invalid)
}

/// Replaces the options of a descriptor, and of all within it, by uninterpreted ones.
fn uninterpret(element: &mut DynamicMessage) -> Result<(), SchemaError> {
    for (field, value) in element.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => *options = as_uninterpreted(options)?,
            Value::List(children) => children.iter_mut().filter_map(Value::as_message_mut).try_for_each(uninterpret)?,
            _ => {}
        }
    }
    Ok(())
}

fn as_uninterpreted(options: &DynamicMessage) -> Result<DynamicMessage, SchemaError> {
    const FIELD: &str = "uninterpreted_option";
    let mut replaced = DynamicMessage::new(options.descriptor());
    let Some(Kind::Message(entry_type)) = options.descriptor().get_field_by_name(FIELD).map(|it| it.kind()) else {
        return Ok(replaced);
    };
    let standard = options.fields().filter(|(field, _)| field.name() != FIELD);
    let standard = standard.map(|(field, value)| (field.name().to_owned(), false, field.kind(), value));
    let custom = options.extensions().map(|(field, value)| (field.full_name().to_owned(), true, field.kind(), value));
    let mut entries = Vec::new();
    for (name_part, is_extension, kind, value) in standard.chain(custom) {
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let option = UninterpretedOption {
                name: vec![NamePart { name_part: name_part.clone(), is_extension }],
                aggregate_value: value.as_message().map(fields_literal),
                identifier_value: value.as_message().is_none().then(|| literal(value, &kind)),
                ..UninterpretedOption::default()
            };
            let mut entry = DynamicMessage::new(entry_type.clone());
            entry.transcode_from(&option).map_err(SchemaError::invalid)?;
            entries.push(Value::Message(entry));
        }
    }
    replaced.try_set_field_by_name(FIELD, Value::List(entries)).map_err(SchemaError::invalid)?;
    Ok(replaced)
}

/// In the text format, sorted by name. The library's printer has no fixed order for maps.
fn fields_literal(message: &DynamicMessage) -> String {
    let fields = message.fields().map(|(field, value)| format!("{}: {}", field.name(), literal(value, &field.kind())));
    let extensions =
        message.extensions().map(|(it, value)| format!("[{}]: {}", it.full_name(), literal(value, &it.kind())));
    sorted(fields.chain(extensions))
}

fn sorted(entries: impl Iterator<Item = String>) -> String {
    let mut entries: Vec<_> = entries.collect();
    entries.sort();
    entries.join(", ")
}

fn literal(value: &Value, kind: &Kind) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::EnumNumber(number) => {
            kind.as_enum().and_then(|it| it.get_value(*number)).map_or(number.to_string(), |it| it.name().to_owned())
        }
        Value::Message(message) => format!("{{ {} }}", fields_literal(message)),
        Value::List(items) if items.len() == 1 => literal(&items[0], kind),
        Value::List(items) => format!("[{}]", items.iter().map(|it| literal(it, kind)).collect::<Vec<_>>().join(", ")),
        Value::Map(entries) => {
            let value_kind = kind.as_message().map_or(Kind::Bytes, |entry| entry.map_entry_value_field().kind());
            let entry = |(key, value): (&MapKey, &Value)| {
                format!("{{ key: {}, value: {} }}", literal(&key.clone().into(), kind), literal(value, &value_kind))
            };
            format!("[{}]", sorted(entries.iter().map(entry)))
        }
    }
}
