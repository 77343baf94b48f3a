//! From a linked syntax tree to a descriptor.

use super::{ENUM_RESERVED, FILE_SCOPE, MESSAGE_RESERVED, MESSAGE_SCOPE, ReservedFields, ScopeFields};
use crate::protobuf::encoding::Output;
use crate::protobuf::options::{Options, Owner};
use crate::protobuf::pool::{Kind, Pool};
use crate::protobuf::syntax::*;
use std::collections::HashSet;

/// As Confluent calls the file that has no name.
const FILE_NAME: &str = "default";

pub(in crate::protobuf) fn write(file: &File, pool: &Pool) -> Vec<u8> {
    let (mut writer, mut out) =
        (Writer { options: Options::new(pool), is_proto3: file.is_proto3() }, Output::default());
    out.bytes(1, FILE_NAME);
    if !file.package.is_empty() {
        out.bytes(2, &file.package);
    }
    for (index, import) in (0_i32..).zip(&file.imports) {
        out.bytes(3, &import.name);
        if import.is_public {
            out.integer(10, index);
        }
    }
    writer.scope(&mut out, &FILE_SCOPE, &file.package, &file.scope);
    file.services.iter().for_each(|service| out.message(6, |out| writer.service(out, &file.package, service)));
    writer.settings(&mut out, 8, Owner::File, &file.package, &file.options);
    if let Some(syntax) = &file.syntax {
        out.bytes(12, syntax);
    }
    out.0
}

struct Writer<'a> {
    options: Options<'a>,
    is_proto3: bool,
}

impl Writer<'_> {
    fn scope(&mut self, out: &mut Output, fields: &ScopeFields, name: &str, scope: &Scope) {
        scope.messages.iter().for_each(|it| out.message(fields.messages, |out| self.message(out, name, it)));
        scope.enums.iter().for_each(|it| out.message(fields.enums, |out| self.enumeration(out, name, it)));
        scope.extensions.iter().for_each(|it| out.message(fields.extensions, |out| self.field(out, name, it, None)));
    }

    fn message(&mut self, out: &mut Output, outer: &str, message: &Message) {
        let name = &qualified(outer, &message.name);
        out.bytes(1, &message.name);
        // An optional field of proto3 has a oneof of its own, after the declared ones.
        let mut optional = Vec::new();
        for field in &message.fields {
            let mut oneof = field.oneof;
            if self.is_proto3_optional(field) {
                oneof = Some(message.oneofs.len() + optional.len());
                optional.push(&field.name);
            }
            out.message(2, |out| self.field(out, name, field, oneof));
        }
        self.scope(out, &MESSAGE_SCOPE, name, &message.scope);
        let is_set = flag(&message.options, "message_set_wire_format") == Some(true);
        for ((first, last), options) in &message.extension_ranges {
            out.message(5, |out| {
                out.integer(1, *first);
                out.integer(2, if is_set && *last == FIELD_NUMBER_MAX { i32::MAX } else { last.saturating_add(1) });
                self.settings(out, 3, Owner::ExtensionRange, outer, options);
            });
        }
        self.settings(out, 7, Owner::Message, outer, &message.options);
        for oneof in &message.oneofs {
            out.message(8, |out| {
                out.bytes(1, &oneof.name);
                self.settings(out, 2, Owner::Oneof, name, &oneof.options);
            });
        }
        let names = message.fields.iter().map(|it| &it.name).chain(message.oneofs.iter().map(|it| &it.name));
        let mut taken: HashSet<_> = names.cloned().collect();
        for field in optional {
            let mut name = format!("_{}", field.strip_prefix('_').unwrap_or(field));
            while !taken.insert(name.clone()) && self.options.steps.spend(name.len()) {
                name.insert(0, 'X');
            }
            out.message(8, |out| out.bytes(1, name));
        }
        reserved(out, &MESSAGE_RESERVED, &message.reserved);
    }

    fn is_proto3_optional(&self, field: &Field) -> bool {
        self.is_proto3 && field.label == Some(Label::Optional) && field.oneof.is_none()
    }

    fn field(&mut self, out: &mut Output, scope: &str, field: &Field, oneof: Option<usize>) {
        out.bytes(1, &field.name);
        if !field.extendee.is_empty() {
            out.bytes(2, &field.extendee);
        }
        out.integer(3, field.number);
        out.integer(4, field.label.unwrap_or(Label::Optional) as i32);
        if let Some(scalar) = scalar(&field.type_name) {
            out.integer(5, scalar as i32);
        } else {
            match field.type_name.strip_prefix('.').and_then(|name| self.options.pool.kind(name)) {
                Some(Kind::Enum(_)) => out.integer(5, Type::Enum as i32),
                Some(_) => out.integer(5, if field.is_group { Type::Group } else { Type::Message } as i32),
                None => {}
            }
            out.bytes(6, &field.type_name);
        }
        match &field.default {
            Some(Value::Bytes(bytes)) if field.type_name == "bytes" => out.bytes(7, escaped(bytes)),
            Some(Value::Bytes(bytes)) => out.bytes(7, bytes),
            Some(Value::Word(word)) => out.bytes(7, word),
            _ => {}
        }
        self.settings(out, 8, Owner::Field, scope, &field.options);
        if let Some(oneof) = oneof {
            out.integer(9, oneof as i64);
        }
        out.bytes(10, field.json_name.clone().unwrap_or_else(|| camel_case(&field.name)));
        if self.is_proto3_optional(field) {
            out.integer(17, true);
        }
    }

    fn enumeration(&mut self, out: &mut Output, scope: &str, declared: &Enum) {
        out.bytes(1, &declared.name);
        for value in &declared.values {
            out.message(2, |out| {
                out.bytes(1, &value.name);
                out.integer(2, value.number);
                self.settings(out, 3, Owner::EnumValue, scope, &value.options);
            });
        }
        self.settings(out, 3, Owner::Enum, scope, &declared.options);
        reserved(out, &ENUM_RESERVED, &declared.reserved);
    }

    fn service(&mut self, out: &mut Output, scope: &str, service: &Service) {
        out.bytes(1, &service.name);
        for method in &service.methods {
            out.message(2, |out| {
                out.bytes(1, &method.name);
                for (argument, type_field, stream_field) in [(&method.input, 2, 5), (&method.output, 3, 6)] {
                    out.bytes(type_field, &argument.type_name);
                    if argument.is_stream {
                        out.integer(stream_field, true);
                    }
                }
                self.settings(out, 4, Owner::Method, scope, &method.options);
            });
        }
        self.settings(out, 3, Owner::Service, scope, &service.options);
    }

    fn settings(&mut self, out: &mut Output, number: u32, owner: Owner, scope: &str, settings: &[Setting]) {
        let encoded: Vec<_> = settings.iter().filter_map(|it| self.options.encode(owner, scope, it)).collect();
        if !encoded.is_empty() {
            out.bytes(number, encoded.concat());
        }
    }
}

fn reserved(out: &mut Output, fields: &ReservedFields, reserved: &Reserved) {
    for &(first, last) in &reserved.ranges {
        out.message(fields.ranges, |out| {
            out.integer(1, first);
            out.integer(2, last.saturating_add(fields.excess));
        });
    }
    reserved.names.iter().for_each(|name| out.bytes(fields.names, name));
}

/// In octal, because some readers take any number of digits after `\x`.
fn escaped(bytes: &[u8]) -> String {
    let escape = |byte: &u8| match byte.escape_ascii() {
        short if short.len() <= 2 => short.to_string(),
        _ => format!("\\{byte:03o}"),
    };
    bytes.iter().map(escape).collect()
}
