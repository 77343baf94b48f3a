//! The rules for a new schema. They are fewer than protoc's, because Confluent's registry accepts, and its converters
//! generate, files that protoc refuses.

use super::encoding::number_bits;
use super::parse;
use super::print::{self, Form};
use super::syntax::*;
use crate::error::SchemaError;
use crate::limits::{Budget, PROTO_DECLARATIONS_MAX};
use std::collections::HashSet;

/// Of one message or enum. Each number is compared with each range.
const RANGES_MAX: usize = 1000;

pub(super) fn file(file: &File) -> Result<(), SchemaError> {
    scope(&file.scope, file.is_proto3())
}

/// `stored` is what is left of the given text.
pub(super) fn text(given: &str, stored: &str) -> Result<(), SchemaError> {
    if !given.contains('\n') && given.contains('\r') {
        let intended = parse::file(&given.replace('\r', "\n"), &mut Budget::new(PROTO_DECLARATIONS_MAX));
        if !intended.and_then(|file| print::text(&file, Form::Stored)).is_ok_and(|it| it == stored) {
            return Err(SchemaError::invalid(
                "its lines end with CR, which does not end a // comment: save it with LF or CRLF",
            ));
        }
    }
    if stored.trim().is_empty() { Err(SchemaError::invalid("the file declares nothing")) } else { Ok(()) }
}

fn scope(declared: &Scope, is_proto3: bool) -> Result<(), SchemaError> {
    for Enum { name, values, reserved, .. } in &declared.enums {
        if values.is_empty() {
            return Err(SchemaError::invalid(format_args!("the enum {name} has no values")));
        }
        members(name, values.iter().map(|it| (&*it.name, it.number)), reserved.ranges.clone(), &reserved.names)?;
    }
    for message @ Message { name, fields, .. } in &declared.messages {
        if flag(&message.options, "map_entry") == Some(true) && !message.is_map_entry() {
            return Err(SchemaError::invalid(format_args!(
                "the map entry {name} needs the fields key = 1, of an integer type, bool or string, and value = 2"
            )));
        }
        let ranges = message.extension_ranges.iter().map(|(range, _)| range).chain(&message.reserved.ranges);
        members(
            name,
            fields.iter().map(|it| (&*it.name, it.number)),
            ranges.copied().collect(),
            &message.reserved.names,
        )?;
        let mut numbers = HashSet::new();
        for field in fields.iter().filter(|_| !message.is_generated) {
            let fault =
                if numbers.insert(field.number) { fault(field, is_proto3) } else { Some("has the number of another") };
            if let Some(fault) = fault {
                return Err(SchemaError::invalid(format_args!("the field {name}.{} {fault}", field.name)));
            }
        }
        scope(&message.scope, is_proto3)?;
    }
    Ok(())
}

fn fault(field: &Field, is_proto3: bool) -> Option<&'static str> {
    let is_default_valid = match (scalar(&field.type_name), &field.default) {
        (_, None) | (None, Some(Value::Word(_))) | (Some(Type::String | Type::Bytes), Some(Value::Bytes(_))) => true,
        (Some(scalar), Some(Value::Word(word))) => number_bits(scalar, word).is_some(),
        _ => false,
    };
    match (field.label, field.oneof) {
        _ if !(1..=FIELD_NUMBER_MAX).contains(&field.number) => Some("needs a number from 1 to 536870911"),
        _ if !is_default_valid => Some("has a default of another type"),
        (Some(_), Some(_)) => Some("is in a oneof, and so cannot have a label"),
        (None, None) if !is_proto3 => Some("needs a label in proto2: optional, repeated or required"),
        (Some(Label::Required), _) if is_proto3 => Some("cannot be required in proto3"),
        _ => (field.is_group && is_proto3).then_some("cannot be a group in proto3"),
    }
}

fn members<'a>(
    owner: &str,
    members: impl Iterator<Item = (&'a str, i32)>,
    mut ranges: Vec<Range>,
    reserved_names: &[String],
) -> Result<(), SchemaError> {
    if ranges.len() > RANGES_MAX {
        return Err(SchemaError::TooLarge(format!("{owner} has more than {RANGES_MAX} reserved or extension ranges")));
    }
    let mut names = HashSet::new();
    for (name, number) in members {
        if !names.insert(name) {
            return Err(SchemaError::invalid(format_args!("the name '{owner}.{name}' is defined twice")));
        }
        if ranges.iter().any(|&(first, last)| (first..=last).contains(&number)) {
            return Err(SchemaError::invalid(format_args!("{owner} uses the reserved number {number}")));
        }
    }
    if let Some(name) = reserved_names.iter().find(|name| names.contains(name.as_str())) {
        return Err(SchemaError::invalid(format_args!("{owner} uses the reserved name '{name}'")));
    }
    ranges.sort_unstable();
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(SchemaError::invalid(format_args!("two ranges of {owner} contain the number {}", pair[1].0))),
        None => Ok(()),
    }
}
