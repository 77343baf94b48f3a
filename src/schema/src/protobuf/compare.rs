//! Confluent's rules for Protobuf: messages are matched by name, and fields by number.

use super::{Protobuf, qualified};
use crate::comparison::{Comparison, Pair, PairRules};
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};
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
            let (reader, writer) = (self.reader.file.package_name(), self.writer.file.package_name());
            if reader != writer {
                let (new, old) = c.direction.choose((reader, writer), (writer, reader));
                let problem = format_args!("The package changed from \"{old}\" to \"{new}\"");
                c.refuse("PACKAGE_CHANGED", "", problem, "Keep the package");
            }
            return self.messages(reader, self.writer.file.messages(), c);
        }
        let (reader, writer) = (&self.reader.messages[pair.reader], &self.writer.messages[pair.writer]);
        if c.spend(2 * (reader.fields().len() + writer.fields().len())) {
            self.fields(reader, writer, c);
            removed_fields(reader, writer, c);
            reader.oneofs().for_each(|oneof| joined_fields(&oneof, writer, c));
            self.messages(reader.full_name(), writer.child_messages(), c);
        }
    }
}

impl Rules<'_> {
    /// Each of the writer's messages needs one of its name in the reader's `scope`.
    fn messages(&self, scope: &str, written: impl Iterator<Item = MessageDescriptor>, c: &mut Comparison<'_>) {
        let direction = c.direction;
        for message in written.filter(|message| !message.is_map_entry()) {
            let name = message.name();
            if !c.spend_on(message.full_name()) {
                return;
            }
            match self.pair(&qualified(scope, name), message.full_name()) {
                Some(pair) => c.require(format_args!("/{name}"), pair),
                None => c.refuse(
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

    fn pair(&self, reader: &str, writer: &str) -> Option<Pair> {
        Some(Pair::new(*self.reader.positions.get(reader)?, *self.writer.positions.get(writer)?))
    }

    fn fields(&self, reader: &MessageDescriptor, writer: &MessageDescriptor, c: &mut Comparison<'_>) {
        for field in reader.fields() {
            match writer.get_field(field.number()) {
                Some(written) => self.types(&field, &field, &written, c),
                None if field.cardinality() == Cardinality::Required => {
                    refuse_required("REQUIRED_FIELD_ADDED", &field, c.direction.reader(), c);
                }
                None => {}
            }
        }
    }

    /// `reader` and `writer` are `field` in both schemas, or its keys or values.
    fn types(
        &self,
        field: &FieldDescriptor,
        reader: &FieldDescriptor,
        writer: &FieldDescriptor,
        c: &mut Comparison<'_>,
    ) {
        let (reader_kind, writer_kind) = (reader.kind(), writer.kind());
        let rule = match (reader_kind.as_message(), writer_kind.as_message()) {
            (None, None) if group(&reader_kind) != group(&writer_kind) => "FIELD_SCALAR_KIND_CHANGED",
            (None, None) if field == reader && group(&reader_kind) != LENGTH_DELIMITED => {
                return labels(reader, writer, c);
            }
            (None, None) => return,
            (Some(read), Some(written)) if read.is_map_entry() && written.is_map_entry() && field == reader => {
                return read
                    .fields()
                    .zip(written.fields())
                    .for_each(|(read, written)| self.types(field, &read, &written, c));
            }
            (Some(read), Some(written)) if read.is_map_entry() == written.is_map_entry() => {
                if local_name(read) == local_name(written) {
                    // The files' own messages are compared where they are declared.
                    let pair = self.pair(read.full_name(), written.full_name());
                    if let Some(pair) = pair.filter(|_| !self.reader.defines(read) || !self.writer.defines(written)) {
                        c.require(format_args!("/{}", field.number()), pair);
                    }
                    return;
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            _ => "FIELD_KIND_CHANGED",
        };
        let (new, old) = c.direction.choose((&reader_kind, &writer_kind), (&writer_kind, &reader_kind));
        let allowed = match group(old) {
            types if types.contains(' ') => format!(". These types may replace each other: {types}"),
            _ => String::new(),
        };
        c.refuse(
            rule,
            format_args!("/{}", field.number()),
            format_args!("The type of {} changed from {} to {}", describe(field), type_name(old), type_name(new)),
            format_args!("Keep the type, or use a new field number{allowed}"),
        );
    }
}

fn labels(reader: &FieldDescriptor, writer: &FieldDescriptor, c: &mut Comparison<'_>) {
    if let (Some(read), Some(written)) = (written_label(reader), written_label(writer))
        && read != written
    {
        let (new, old) = c.direction.choose((read, written), (written, read));
        c.refuse(
            "FIELD_NUMERIC_LABEL_CHANGED",
            format_args!("/{}", reader.number()),
            format_args!("The label of {} changed from {old} to {new}", describe(reader)),
            "Keep the label, or use a new field number",
        );
    }
}

fn removed_fields(reader: &MessageDescriptor, writer: &MessageDescriptor, c: &mut Comparison<'_>) {
    let direction = c.direction;
    let is_missing = |field: &FieldDescriptor| reader.get_field(field.number()).is_none();
    for field in writer.fields().filter(|field| field.cardinality() == Cardinality::Required && is_missing(field)) {
        refuse_required("REQUIRED_FIELD_REMOVED", &field, direction.writer(), c);
    }
    let names: HashSet<String> = reader.oneofs().map(|oneof| oneof.name().to_owned()).collect();
    let remains = |oneof: &OneofDescriptor| names.contains(oneof.name()) || !oneof.fields().all(|it| is_missing(&it));
    for oneof in writer.oneofs().filter(remains) {
        for field in oneof.fields().filter(|field| is_missing(field) && declared_oneof(field).is_some()) {
            c.refuse(
                "ONEOF_FIELD_REMOVED",
                format_args!("/{}/{}", oneof.name(), field.number()),
                format_args!("The oneof {} has {} only in {}", oneof.name(), describe(&field), direction.writer()),
                direction.choose(
                    "Keep the field, or remove the whole oneof. Fields may be added to a oneof",
                    "Add the field outside of the oneof, or use the level BACKWARD",
                ),
            );
        }
    }
}

/// Fields that the writer can set together cannot exclude each other in the reader.
fn joined_fields(oneof: &OneofDescriptor, writer: &MessageDescriptor, c: &mut Comparison<'_>) {
    let written: Vec<_> = oneof.fields().filter_map(|field| writer.get_field(field.number())).collect();
    let Some(first) = written.first() else { return };
    let origin = declared_oneof(first);
    let Some(other) = written[1..].iter().find(|field| origin.is_none() || declared_oneof(field) != origin) else {
        return;
    };
    let independent = written.iter().filter(|field| declared_oneof(field).is_none()).count();
    let direction = c.direction;
    c.refuse(
        if independent > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" },
        format_args!("/{}", oneof.name()),
        format_args!(
            "In {}, {} and {} can both be set, but {} has them in the oneof {}",
            direction.writer(),
            describe(first),
            describe(other),
            direction.reader(),
            oneof.name()
        ),
        direction.choose("Move at most one existing field into a new oneof", "Keep the fields in the oneof"),
    );
}

fn refuse_required(rule: &'static str, field: &FieldDescriptor, schema: &str, c: &mut Comparison<'_>) {
    c.refuse(
        rule,
        format_args!("/{}", field.number()),
        format_args!("Only {schema} has the required {}", describe(field)),
        "Required fields cannot be added or removed. Optional and repeated ones can",
    );
}

/// Not the one that stands for `optional` in proto3.
fn declared_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

fn written_label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_proto2 = field.parent_file().syntax() == Syntax::Proto2;
    match field.cardinality() {
        Cardinality::Repeated => Some("repeated"),
        Cardinality::Required => Some("required"),
        Cardinality::Optional => {
            let is_written =
                field.field_descriptor_proto().proto3_optional() || is_proto2 && field.containing_oneof().is_none();
            is_written.then_some("optional")
        }
    }
}

fn group(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => VARINTS,
        Kind::Sint32 | Kind::Sint64 => "sint32 and sint64",
        Kind::String | Kind::Bytes => LENGTH_DELIMITED,
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32 and sfixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64 and sfixed64",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Message(_) => "message",
    }
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) if message.is_map_entry() => "a map".to_owned(),
        Kind::Message(message) => message.full_name().to_owned(),
        Kind::Enum(declared) => declared.full_name().to_owned(),
        scalar => format!("{scalar:?}"),
    }
}

/// Without the package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn describe(field: &FieldDescriptor) -> String {
    format!("field {} = {}", corelog_base::pattern::excerpt(field.name()), field.number())
}
