//! Confluent's rules for Protobuf: messages are matched by name, and fields by number.

use super::Protobuf;
use super::pool::{FieldType, Kind, MessageType, OneofType, Pool};
use super::syntax::{Label, Type, label_name, qualified, scalar_name, short_name};
use crate::comparison::{Comparison, Pair, PairRules};
use std::collections::HashSet;

/// In place of a message's position.
const FILE: usize = usize::MAX;

/// Types whose encodings can be read as each other.
const VARINTS: &str = "int32, int64, uint32, uint64, bool and enums";
const LENGTH_DELIMITED: &str = "string and bytes";

pub(crate) struct Rules<'a> {
    pub reader: &'a Protobuf,
    pub writer: &'a Protobuf,
}

impl PairRules for Rules<'_> {
    fn root(&self) -> (Pair, &'static str) {
        (Pair::new(FILE, FILE), "#")
    }

    fn compare(&self, pair: Pair, c: &mut Comparison<'_>) {
        if pair.reader == FILE {
            let (reader, writer) = (&self.reader.package, &self.writer.package);
            if reader != writer {
                let (new, old) = c.direction.choose((reader, writer), (writer, reader));
                c.refuse(
                    "PACKAGE_CHANGED",
                    "",
                    format_args!("The package changed from \"{old}\" to \"{new}\""),
                    "Keep the package",
                );
            }
            return self.messages(reader, &self.writer.messages, c);
        }
        let (reader, writer) = (self.reader.pool.message(pair.reader), self.writer.pool.message(pair.writer));
        // Versions with the same imports share those types.
        if !std::ptr::eq(reader, writer) && c.spend(2 * (reader.fields.len() + writer.fields.len())) {
            self.fields(reader, writer, c);
            removed_fields(reader, writer, c);
            reader.oneofs.iter().for_each(|oneof| joined_fields(oneof, reader, writer, c));
            self.messages(&reader.full_name, &writer.nested, c);
        }
    }
}

impl Rules<'_> {
    /// Each of the writer's messages needs one of its name in the reader's `scope`.
    fn messages(&self, scope: &str, written: &[usize], c: &mut Comparison<'_>) {
        let direction = c.direction;
        for &id in written.iter().filter(|&&id| !self.writer.pool.message(id).is_map_entry) {
            let full_name = &self.writer.pool.message(id).full_name;
            let name = short_name(full_name);
            if !c.spend_on(full_name) {
                return;
            }
            match self.reader.pool.kind(&qualified(scope, name)) {
                Some(Kind::Message(read)) => c.require(format_args!("/{name}"), Pair::new(read, id)),
                _ => c.refuse(
                    "MESSAGE_REMOVED",
                    format_args!("/{name}"),
                    format_args!("The message {name} of {} is missing in {}", direction.writer(), direction.reader()),
                    direction.choose(
                        "Keep the message. Messages may be added and reordered",
                        "Adding a message is only backward compatible: use the level BACKWARD, or another subject",
                    ),
                ),
            }
        }
    }

    fn fields(&self, reader: &MessageType, writer: &MessageType, c: &mut Comparison<'_>) {
        for field in &reader.fields {
            match writer.field(field.number) {
                Some(written) => self.types(field, field, written, c),
                None if field.label == Some(Label::Required) => {
                    refuse_required("REQUIRED_FIELD_ADDED", field, c.direction.reader(), c);
                }
                None => {}
            }
        }
    }

    /// `reader` and `writer` are `field` in both schemas, or its keys or values.
    fn types(&self, field: &FieldType, reader: &FieldType, writer: &FieldType, c: &mut Comparison<'_>) {
        let (pools, is_whole) = ((&self.reader.pool, &self.writer.pool), std::ptr::eq(field, reader));
        let rule = match (reader.kind, writer.kind) {
            (Kind::Message(read_id), Kind::Message(written_id)) => {
                let (read, written) = (pools.0.message(read_id), pools.1.message(written_id));
                if read.is_map_entry != written.is_map_entry {
                    "FIELD_KIND_CHANGED"
                } else if read.is_map_entry && is_whole {
                    return read.fields.iter().zip(&written.fields).for_each(|(a, b)| self.types(field, a, b, c));
                } else if read.local_name() == written.local_name() {
                    // The files' own messages are compared where they are declared.
                    if read_id < pools.0.first_message || written_id < pools.1.first_message {
                        c.require(format_args!("/{}", field.number), Pair::new(read_id, written_id));
                    }
                    return;
                } else {
                    "FIELD_NAMED_TYPE_CHANGED"
                }
            }
            // A later version may add the reference that a stored one lacks.
            (Kind::Undefined, Kind::Message(_) | Kind::Enum(_) | Kind::Undefined)
            | (Kind::Message(_) | Kind::Enum(_), Kind::Undefined) => return,
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            (read, written) if group(read) != group(written) => "FIELD_SCALAR_KIND_CHANGED",
            (read, _) if is_whole && group(read) != LENGTH_DELIMITED => return labels(reader, writer, c),
            _ => return,
        };
        let (read, written) = (type_name(pools.0, reader.kind), type_name(pools.1, writer.kind));
        let (new, old) = c.direction.choose((read, written), (written, read));
        let allowed = match group(c.direction.choose(writer.kind, reader.kind)) {
            types if types.contains(' ') => format!(". These types may replace each other: {types}"),
            _ => String::new(),
        };
        c.refuse(
            rule,
            format_args!("/{}", field.number),
            format_args!("The type of {} changed from {old} to {new}", describe(field)),
            format_args!("Keep the type, or use a new field number{allowed}"),
        );
    }
}

fn labels(reader: &FieldType, writer: &FieldType, c: &mut Comparison<'_>) {
    if let (Some(read), Some(written)) = (reader.label.map(label_name), writer.label.map(label_name))
        && read != written
    {
        let (new, old) = c.direction.choose((read, written), (written, read));
        c.refuse(
            "FIELD_NUMERIC_LABEL_CHANGED",
            format_args!("/{}", reader.number),
            format_args!("The label of {} changed from {old} to {new}", describe(reader)),
            "Keep the label, or use a new field number",
        );
    }
}

fn removed_fields(reader: &MessageType, writer: &MessageType, c: &mut Comparison<'_>) {
    let direction = c.direction;
    let is_missing = |field: &FieldType| reader.field(field.number).is_none();
    for field in writer.fields_at(&writer.required).filter(|field| is_missing(field)) {
        refuse_required("REQUIRED_FIELD_REMOVED", field, direction.writer(), c);
    }
    let names: HashSet<_> = reader.oneofs.iter().map(|oneof| &oneof.name).collect();
    let remains = |it: &&OneofType| names.contains(&it.name) || !writer.fields_at(&it.members).all(is_missing);
    for oneof in writer.oneofs.iter().filter(remains) {
        for field in writer.fields_at(&oneof.members).filter(|field| is_missing(field)) {
            c.refuse(
                "ONEOF_FIELD_REMOVED",
                format_args!("/{}/{}", oneof.name, field.number),
                format_args!("The oneof {} has {} only in {}", oneof.name, describe(field), direction.writer()),
                direction.choose(
                    "Keep the field, or remove the whole oneof. Fields may be added to a oneof",
                    "Add the field outside of the oneof, or use the level BACKWARD",
                ),
            );
        }
    }
}

/// Fields that the writer can set together cannot exclude each other in the reader.
fn joined_fields(oneof: &OneofType, reader: &MessageType, writer: &MessageType, c: &mut Comparison<'_>) {
    let written: Vec<_> = reader.fields_at(&oneof.members).filter_map(|field| writer.field(field.number)).collect();
    let Some(first) = written.first() else { return };
    let origin = first.oneof;
    let Some(other) = written[1..].iter().find(|field| origin.is_none() || field.oneof != origin) else {
        return;
    };
    let independent = written.iter().filter(|field| field.oneof.is_none()).count();
    let direction = c.direction;
    c.refuse(
        if independent > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" },
        format_args!("/{}", oneof.name),
        format_args!(
            "In {}, {} and {} can both be set, but {} has them in the oneof {}",
            direction.writer(),
            describe(first),
            describe(other),
            direction.reader(),
            oneof.name
        ),
        direction.choose("Move at most one existing field into a new oneof", "Keep the fields in the oneof"),
    );
}

fn refuse_required(rule: &'static str, field: &FieldType, schema: &str, c: &mut Comparison<'_>) {
    c.refuse(
        rule,
        format_args!("/{}", field.number),
        format_args!("Only {schema} has the required {}", describe(field)),
        "Required fields cannot be added or removed. Optional and repeated ones can",
    );
}

fn group(kind: Kind) -> &'static str {
    match kind {
        Kind::Scalar(Type::Int32 | Type::Int64 | Type::Uint32 | Type::Uint64 | Type::Bool) | Kind::Enum(_) => VARINTS,
        Kind::Scalar(Type::Sint32 | Type::Sint64) => "sint32 and sint64",
        Kind::Scalar(Type::String | Type::Bytes) => LENGTH_DELIMITED,
        Kind::Scalar(Type::Fixed32 | Type::Sfixed32) => "fixed32 and sfixed32",
        Kind::Scalar(Type::Fixed64 | Type::Sfixed64) => "fixed64 and sfixed64",
        Kind::Scalar(other) => scalar_name(other),
        Kind::Message(_) | Kind::Undefined => "message",
    }
}

fn type_name(pool: &Pool, kind: Kind) -> &str {
    match kind {
        Kind::Message(id) if pool.message(id).is_map_entry => "a map",
        Kind::Message(id) => &pool.message(id).full_name,
        Kind::Enum(id) => &pool.enumeration(id).full_name,
        Kind::Scalar(scalar) => scalar_name(scalar),
        Kind::Undefined => "an undefined type",
    }
}

fn describe(field: &FieldType) -> String {
    format!("field {} = {}", corelog_base::pattern::excerpt(&field.name), field.number)
}
