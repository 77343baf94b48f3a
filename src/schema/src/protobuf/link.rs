//! Adds a file's types to a pool, and resolves the names that it uses.

use super::pool::{EnumType, FieldType, Kind, MessageType, OneofType, Pool};
use super::syntax::*;
use crate::error::SchemaError;
use crate::limits::{BYTES_PER_STEP, Budget, PROTO_NAME_BYTES_MAX};
use std::collections::{BTreeSet, HashMap};
use std::fmt::Arguments;

type Result<T = ()> = std::result::Result<T, SchemaError>;

pub(super) struct Linked {
    /// The ids of the file's top-level messages.
    pub messages: Vec<usize>,
    pub exports: BTreeSet<usize>,
    /// The first fault that only a stored schema may have.
    pub flaw: Option<SchemaError>,
}

/// The file's imports must be in the pool already. Those that are not count as empty.
pub(super) fn add(pool: &mut Pool, file: &mut File, steps: &mut Budget) -> Result<Linked> {
    let id = pool.next_file;
    pool.next_file += 1;
    let (mut visible, mut exports, mut missing) = (BTreeSet::from([id]), BTreeSet::from([id]), None);
    for import in &file.imports {
        match pool.exports_of(&import.name) {
            Some(files) if steps.spend(files.len()) => {
                visible.extend(files);
                exports.extend(files.iter().filter(|_| import.is_public));
            }
            Some(_) => {}
            None => missing = missing.or(Some(import.name.as_str())),
        }
    }
    let (package, is_proto3) = (file.package.as_str(), file.is_proto3());
    let mut linker = Linker { pool, steps, file: id, package, is_proto3, visible, missing, flaw: None };
    let messages = linker.declare(package, &file.scope)?;
    linker.define(package, &mut file.scope, &messages);
    for method in file.services.iter_mut().flat_map(|service| &mut service.methods) {
        linker.resolve_message(package, &mut method.input.type_name);
        linker.resolve_message(package, &mut method.output.type_name);
    }
    if linker.steps.is_exhausted() {
        return Err(SchemaError::too_many_lookups());
    }
    Ok(Linked { messages, exports, flaw: linker.flaw })
}

/// Tries the full names that `name` can mean in `scope`, the innermost first, for as long as there are `steps`.
pub(super) fn search<T>(
    mut scope: &str,
    name: &str,
    steps: &mut Budget,
    find: impl Fn(&str) -> Option<T>,
) -> Option<T> {
    if let Some(full_name) = name.strip_prefix('.') {
        return find(full_name);
    }
    while steps.spend(1 + (scope.len() + name.len()) / BYTES_PER_STEP) {
        let found = find(&qualified(scope, name));
        if found.is_some() || scope.is_empty() {
            return found;
        }
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
    None
}

struct Linker<'a> {
    pool: &'a mut Pool,
    steps: &'a mut Budget,
    file: usize,
    package: &'a str,
    is_proto3: bool,
    visible: BTreeSet<usize>,
    /// An import without a reference.
    missing: Option<&'a str>,
    flaw: Option<SchemaError>,
}

impl Linker<'_> {
    fn note(&mut self, flaw: Arguments<'_>) {
        self.flaw.get_or_insert_with(|| SchemaError::invalid(flaw));
    }

    /// Gives each type its id, so that fields can refer to later ones.
    fn declare(&mut self, outer: &str, scope: &Scope) -> Result<Vec<usize>> {
        for Enum { name, values, .. } in &scope.enums {
            let full_name = self.add_name(outer, name, Kind::Enum(self.pool.first_enum + self.pool.enums.len()))?;
            let names = values.iter().rev().map(|it| (it.number, it.name.clone())).collect();
            let numbers = values.iter().rev().map(|it| (it.name.clone(), it.number)).collect();
            self.pool.enums.push(EnumType { full_name, names, numbers });
        }
        let mut ids = Vec::new();
        for message in &scope.messages {
            let index = self.pool.messages.len();
            let id = self.pool.first_message + index;
            let full_name = self.add_name(outer, &message.name, Kind::Message(id))?;
            self.pool.messages.push(MessageType::default());
            self.pool.messages[index] = MessageType {
                nested: self.declare(&full_name, &message.scope)?,
                full_name,
                package_len: self.package.len(),
                is_map_entry: message.is_map_entry(),
                ..MessageType::default()
            };
            ids.push(id);
        }
        Ok(ids)
    }

    fn add_name(&mut self, outer: &str, name: &str, kind: Kind) -> Result<String> {
        let full_name = qualified(outer, name);
        if full_name.len() > PROTO_NAME_BYTES_MAX {
            return Err(SchemaError::long_proto_name());
        }
        if self.pool.types.insert(full_name.clone(), (kind, self.file)).is_some() {
            self.note(format_args!("the name '{full_name}' is defined twice"));
        }
        Ok(full_name)
    }

    fn define(&mut self, outer: &str, scope: &mut Scope, ids: &[usize]) {
        for (message, id) in scope.messages.iter_mut().zip(ids) {
            let name = qualified(outer, &message.name);
            let fields = message.fields.iter_mut().map(|field| self.field(&name, field)).collect();
            let linked = &mut self.pool.messages[id - self.pool.first_message];
            set_fields(linked, fields, &message.oneofs);
            let nested = linked.nested.clone();
            self.define(&name, &mut message.scope, &nested);
        }
        scope.extensions.iter_mut().for_each(|field| self.extension(outer, field));
    }

    fn extension(&mut self, scope: &str, field: &mut Field) {
        self.resolve_message(scope, &mut field.extendee);
        let full_name = qualified(scope, &field.name);
        let (name, linked) = (format!("[{full_name}]"), self.field(scope, field));
        let (extended, number) = (field.extendee.trim_start_matches('.'), linked.number);
        let extensions = self.pool.extensions.entry(extended.to_owned()).or_default();
        if extensions.fields.contains_key(&number) {
            return self.note(format_args!("two extensions of {extended} have the number {number}"));
        }
        extensions.numbers.insert(full_name, number);
        let has_presence = !linked.is_repeated();
        extensions.fields.insert(number, FieldType { json_name: name.clone(), name, has_presence, ..linked });
    }

    fn field(&mut self, scope: &str, field: &mut Field) -> FieldType {
        let kind = scalar(&field.type_name).map_or_else(|| self.resolve(scope, &mut field.type_name), Kind::Scalar);
        if let (Kind::Enum(id), Some(Value::Word(word))) = (kind, &field.default)
            && !self.pool.enumeration(id).numbers.contains_key(word)
        {
            self.note(format_args!(
                "the default '{word}' of {} is no value of its enum",
                qualified(scope, &field.name)
            ));
        }
        let is_source = |it: &Setting| {
            it.path == ["retention"] && matches!(&it.value, Value::Word(word) if word == "RETENTION_SOURCE")
        };
        let is_repeated = field.label == Some(Label::Repeated);
        let is_message = matches!(kind, Kind::Message(_) | Kind::Undefined);
        let is_number = !is_message && !matches!(kind, Kind::Scalar(Type::String | Type::Bytes));
        FieldType {
            name: field.name.clone(),
            json_name: field.json_name.clone().unwrap_or_else(|| camel_case(&field.name)),
            number: field.number as u32,
            label: field.label,
            kind,
            oneof: field.oneof,
            is_group: field.is_group,
            is_source_only: field.options.iter().any(is_source),
            is_packed: is_repeated && is_number && flag(&field.options, "packed").unwrap_or(self.is_proto3),
            has_presence: !is_repeated
                && (!self.is_proto3 || is_message || field.label.is_some() || field.oneof.is_some()),
        }
    }

    fn resolve_message(&mut self, scope: &str, name: &mut String) {
        if let Kind::Enum(_) = self.resolve(scope, name) {
            self.note(format_args!("'{name}' is not a message"));
        }
    }

    fn resolve(&mut self, scope: &str, name: &mut String) -> Kind {
        let mut found = search(scope, name, self.steps, |full_name| {
            let mut types = self.pool.layers().filter_map(|pool| pool.types.get(full_name));
            types.find(|(_, file)| self.visible.contains(file)).map(|(kind, _)| *kind)
        });
        if found.is_none() {
            match self.missing {
                Some(import) => self.note(format_args!(
                    "the name '{name}' is not defined, and the import '{import}' is not one of the references: \
                     register it, and list it in 'references'"
                )),
                None => self.note(format_args!("the name '{name}' is not defined in the file or its imports")),
            }
            found = search(scope, name, self.steps, |full_name| self.pool.kind(full_name));
        }
        match found {
            Some(Kind::Message(id)) => *name = format!(".{}", self.pool.message(id).full_name),
            Some(Kind::Enum(id)) => *name = format!(".{}", self.pool.enumeration(id).full_name),
            _ => {}
        }
        found.unwrap_or(Kind::Undefined)
    }
}

fn set_fields(message: &mut MessageType, mut fields: Vec<FieldType>, oneofs: &[Oneof]) {
    fields.sort_by_key(|field| field.number);
    fields.dedup_by_key(|field| field.number);
    message.oneofs = oneofs.iter().map(|it| OneofType { name: it.name.clone(), members: Vec::new() }).collect();
    let by_json_name =
        |fields: &[FieldType]| fields.iter().map(|it| it.json_name.clone()).zip(0..).collect::<HashMap<_, _>>();
    message.by_json_name = by_json_name(&fields);
    // proto2 allows `user_id` beside `userId`. Only their own names tell them apart.
    if message.by_json_name.len() < fields.len() {
        fields.iter_mut().for_each(|field| field.json_name.clone_from(&field.name));
        message.by_json_name = by_json_name(&fields);
    }
    message.by_name = fields.iter().map(|field| field.name.clone()).zip(0..).collect();
    for (index, field) in fields.iter().enumerate() {
        if let Some(oneof) = field.oneof.and_then(|oneof| message.oneofs.get_mut(oneof)) {
            oneof.members.push(index);
        } else if !field.has_presence {
            message.implicit.push(index);
        } else if field.label == Some(Label::Required) {
            message.required.push(index);
        }
    }
    message.fields = fields;
}
