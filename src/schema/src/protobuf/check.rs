//! Refuses definitions on which `prost-reflect` would panic, or spend time and memory without a bound.

use super::{options, qualified};
use crate::error::SchemaError;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use std::collections::HashSet;

/// Every field keeps copies of its message's and its type's full name.
pub(super) const NAME_BYTES_MAX: usize = 512;
/// Of one message or enum. Each field is compared with each range.
const RANGES_MAX: usize = 1000;

/// Sees all files of a schema.
#[derive(Default)]
pub(super) struct Checker {
    /// The short name of each extended message, with the number.
    extensions: HashSet<(String, i32)>,
    /// A file has its own version of a message like `google.protobuf.FieldOptions`.
    pub redefines_options: bool,
}

impl Checker {
    pub fn file(&mut self, file: &FileDescriptorProto) -> Result<(), SchemaError> {
        full_name("", file.package())?;
        file.service.iter().try_for_each(|service| full_name(file.package(), service.name()).map(drop))?;
        self.scope(file.package(), &file.message_type, &file.enum_type, &file.extension)
    }

    fn scope(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
    ) -> Result<(), SchemaError> {
        for extension in extensions {
            let (extended, number) = (extension.extendee().rsplit('.').next().unwrap_or_default(), extension.number());
            full_name("", extension.extendee())?;
            if !self.extensions.insert((extended.to_owned(), number)) {
                return Err(SchemaError::invalid(format_args!(
                    "two extensions of {extended} have the number {number}"
                )));
            }
        }
        for declared in enums {
            let ranges = declared.reserved_range.iter().map(|it| (it.start(), it.end()));
            check_ranges(&full_name(scope, declared.name())?, ranges)?;
        }
        for message in messages {
            let name = full_name(scope, message.name())?;
            self.redefines_options |= scope == "google.protobuf" && name.ends_with("Options");
            let reserved = message.reserved_range.iter().map(|it| (it.start(), it.end()));
            let ranges = reserved.chain(message.extension_range.iter().map(|it| (it.start(), it.end())));
            check_ranges(&name, ranges.map(|(start, end)| (start, end.saturating_sub(1))))?;
            if options::is_map_entry(message) && !is_valid_map_entry(message) {
                return Err(SchemaError::invalid(format_args!(
                    "the map entry {name} needs the fields key = 1, of an integer type, bool or string, and value = 2"
                )));
            }
            self.scope(&name, &message.nested_type, &message.enum_type, &message.extension)?;
        }
        Ok(())
    }
}

fn full_name(scope: &str, name: &str) -> Result<String, SchemaError> {
    match qualified(scope, name) {
        name if name.len() <= NAME_BYTES_MAX => Ok(name),
        _ => Err(SchemaError::TooLarge(format!("a full name is longer than {NAME_BYTES_MAX} bytes"))),
    }
}

/// The ranges include their ends.
fn check_ranges(name: &str, ranges: impl Iterator<Item = (i32, i32)>) -> Result<(), SchemaError> {
    let mut ranges: Vec<_> = ranges.collect();
    if ranges.len() > RANGES_MAX {
        return Err(SchemaError::TooLarge(format!("{name} has more than {RANGES_MAX} reserved or extension ranges")));
    }
    ranges.sort_unstable();
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(SchemaError::invalid(format_args!("two ranges of {name} contain the number {}", pair[1].0))),
        None => Ok(()),
    }
}

fn is_valid_map_entry(message: &DescriptorProto) -> bool {
    let [key, value] = &message.field[..] else { return false };
    let is_single = |field: &FieldDescriptorProto| field.label() != Label::Repeated && field.r#type() != Type::Group;
    (key.number(), value.number()) == (1, 2)
        && is_single(key)
        && is_single(value)
        && key.type_name.is_none()
        && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes)
}
