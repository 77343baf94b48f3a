//! A file as text, in Confluent's layout.

use super::options::{self, quoted};
use super::{camel_case, capitalized, qualified};
use crate::error::SchemaError;
use crate::limits::EXPANDED_BYTES_MAX;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Display;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Stored,
    /// Imports, options, fields and values are sorted. Messages keep their order, which records refer to.
    Normalized,
}

/// The options must be uninterpreted.
pub(super) fn text(file: &FileDescriptorProto, form: Form) -> Result<String, SchemaError> {
    let is_normalized = form == Form::Normalized;
    let mut printer = Printer { is_normalized, is_proto3: file.syntax() == "proto3", depth: 0, out: String::new() };
    printer.file(file);
    if printer.out.len() > EXPANDED_BYTES_MAX { Err(SchemaError::expands_too_much()) } else { Ok(printer.out) }
}

/// The options of any descriptor, each as `name = value`.
macro_rules! options_of {
    ($element:expr) => {
        $element.options.iter().flat_map(|it| &it.uninterpreted_option).map(options::to_text).collect::<Vec<_>>()
    };
}

/// The messages of a file or message.
struct Scope<'a> {
    name: String,
    /// Those that have not been printed as part of a map or group field.
    messages: HashMap<&'a str, &'a DescriptorProto>,
}

impl<'a> Scope<'a> {
    fn new(name: String, messages: &'a [DescriptorProto]) -> Self {
        Self { name, messages: messages.iter().map(|message| (message.name(), message)).collect() }
    }

    fn take_type_of(
        &mut self,
        field: &FieldDescriptorProto,
        is_wanted: impl Fn(&DescriptorProto) -> bool,
    ) -> Option<&'a DescriptorProto> {
        let short = field.type_name().rsplit('.').next()?;
        let is_here =
            field.type_name() == short || field.type_name().strip_prefix('.') == Some(&qualified(&self.name, short));
        self.messages.get(short).filter(|message| is_here && is_wanted(message))?;
        self.messages.remove(short)
    }
}

struct Printer {
    is_normalized: bool,
    is_proto3: bool,
    depth: usize,
    out: String,
}

impl Printer {
    fn file(&mut self, file: &FileDescriptorProto) {
        if let Some(syntax) =
            file.syntax.as_ref().filter(|it| !it.is_empty() && (*it != "proto2" || !self.is_normalized))
        {
            self.line(format_args!("syntax = {};", quoted(syntax.as_bytes())));
        }
        if !file.package().is_empty() {
            self.line(format_args!("package {};", file.package()));
        }
        let public: HashSet<i32> = file.public_dependency.iter().copied().collect();
        let mut imports: Vec<_> =
            (0..).zip(&file.dependency).map(|(index, name)| (public.contains(&index), name)).collect();
        imports.sort_by_key(|&(is_public, name)| (is_public, self.is_normalized.then_some(name)));
        imports.dedup();
        self.gap(!imports.is_empty());
        for (is_public, name) in imports {
            self.line(format_args!("import {}{};", if is_public { "public " } else { "" }, quoted(name.as_bytes())));
        }
        self.options(options_of!(file), true);
        // Extensions stand after the types, but may take a group from them.
        let mut scope = Scope::new(file.package().to_owned(), &file.message_type);
        let start = self.out.len();
        self.extensions(&file.extension, &mut scope);
        let extensions = self.out.split_off(start);
        self.types(&file.message_type, &file.enum_type, &scope);
        self.out.push_str(&extensions);
        self.gap(!file.service.is_empty());
        file.service.iter().for_each(|service| self.service(service));
    }

    fn types(&mut self, messages: &[DescriptorProto], enums: &[EnumDescriptorProto], scope: &Scope<'_>) {
        let messages: Vec<_> = messages.iter().filter(|message| scope.messages.contains_key(message.name())).collect();
        self.gap(messages.len() + enums.len() > 0);
        for message in messages {
            self.message(format_args!("message {}", message.name()), message, &scope.name);
        }
        enums.iter().for_each(|declared| self.enumeration(declared));
    }

    fn message(&mut self, head: impl Display, message: &DescriptorProto, outer: &str) {
        let start = self.open(head);
        let mut scope = Scope::new(qualified(outer, message.name()), &message.nested_type);
        let ranges = message.reserved_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)));
        self.reserved(ranges.collect(), &message.reserved_name, FIELD_NUMBER_MAX);
        self.options(options_of!(message), true);
        let mut fields: Vec<_> = message.field.iter().collect();
        self.sort(&mut fields, |field| field.number());
        let (plain, oneofs) = by_oneof(fields);
        self.gap(!plain.is_empty());
        plain.into_iter().for_each(|field| self.field(field, &mut scope));
        let mut oneofs: Vec<_> = oneofs.into_iter().collect();
        self.sort(&mut oneofs, |(_, members)| members[0].number());
        self.gap(!oneofs.is_empty());
        for (oneof, members) in oneofs.into_iter().filter_map(|(index, it)| Some((message.oneof_decl.get(index)?, it)))
        {
            let start = self.open(format_args!("oneof {}", oneof.name()));
            self.options(options_of!(oneof), true);
            self.gap(true);
            members.into_iter().for_each(|field| self.field(field, &mut scope));
            self.close(start, "}");
        }
        let mut ranges: Vec<_> = message.extension_range.iter().collect();
        self.sort(&mut ranges, |range| range.start());
        self.gap(!ranges.is_empty());
        for it in ranges {
            let (mut numbers, options) =
                (range(it.start(), it.end().saturating_sub(1), FIELD_NUMBER_MAX), options_of!(it));
            // protox reads options only after a range.
            if !options.is_empty() && !numbers.contains(' ') {
                numbers = format!("{numbers} to {numbers}");
            }
            self.line(format_args!("extensions {numbers}{};", self.bracketed(options)));
        }
        self.extensions(&message.extension, &mut scope);
        self.types(&message.nested_type, &message.enum_type, &scope);
        self.close(start, "}");
    }

    fn field(&mut self, field: &FieldDescriptorProto, scope: &mut Scope<'_>) {
        let (name, number, options) = (field.name(), field.number(), self.bracketed(self.field_options(field)));
        let label = match field.label() {
            Label::Repeated => "repeated ",
            _ if field.proto3_optional() => "optional ",
            _ if self.is_proto3 || field.oneof_index.is_some() => "",
            Label::Required => "required ",
            Label::Optional => "optional ",
        };
        // A map entry that was written out stays so in the stored text, because message indexes count it.
        let is_own_entry = |entry: &DescriptorProto| {
            let is_generated = entry.options.as_ref().is_some_and(|options| options.map_entry());
            field.label() == Label::Repeated
                && entry.field.len() == 2
                && (is_generated || self.is_normalized && options::is_map_entry(entry))
                && entry.name() == capitalized(&camel_case(name)) + "Entry"
        };
        if let Some(entry) = scope.take_type_of(field, is_own_entry) {
            let (key, value) = (type_name(&entry.field[0]), type_name(&entry.field[1]));
            self.line(format_args!("map<{key}, {value}> {name} = {number}{options};"));
        } else if let Some(group) = scope.take_type_of(field, |_| field.r#type() == Type::Group) {
            self.message(format_args!("{label}group {} = {number}{options}", group.name()), group, &scope.name);
        } else {
            self.line(format_args!("{label}{} {name} = {number}{options};", type_name(field)));
        }
    }

    fn field_options(&self, field: &FieldDescriptorProto) -> Vec<String> {
        let mut options = options_of!(field);
        options.extend(field.default_value.as_ref().map(|value| match field.r#type() {
            Type::String => format!("default = {}", quoted(value.as_bytes())),
            // These are already escaped.
            Type::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        }));
        let is_needed = |name: &&String| !self.is_normalized || **name != camel_case(field.name());
        let json_name = field.json_name.as_ref().filter(|_| field.extendee.is_none()).filter(is_needed);
        options.extend(json_name.map(|name| format!("json_name = {}", quoted(name.as_bytes()))));
        options
    }

    fn extensions(&mut self, extensions: &[FieldDescriptorProto], scope: &mut Scope<'_>) {
        let mut extensions: Vec<_> = extensions.iter().collect();
        self.sort(&mut extensions, |&field| (field.extendee(), field.number()));
        self.gap(!extensions.is_empty());
        for fields in extensions.chunk_by(|a, b| a.extendee == b.extendee) {
            let start = self.open(format_args!("extend {}", fields[0].extendee()));
            self.gap(true);
            fields.iter().for_each(|field| self.field(field, scope));
            self.close(start, "}");
        }
    }

    fn enumeration(&mut self, declared: &EnumDescriptorProto) {
        let start = self.open(format_args!("enum {}", declared.name()));
        let ranges = declared.reserved_range.iter().map(|it| (it.start(), it.end()));
        self.reserved(ranges.collect(), &declared.reserved_name, i32::MAX);
        self.options(options_of!(declared), false);
        let mut values: Vec<_> = declared.value.iter().collect();
        // proto3 needs its zero first, even before negative numbers.
        let is_proto3 = self.is_proto3;
        self.sort(&mut values, |&value| (is_proto3 && value.number() != 0, value.number(), value.name()));
        for value in values {
            self.line(format_args!("{} = {}{};", value.name(), value.number(), self.bracketed(options_of!(value))));
        }
        self.close(start, "}");
    }

    fn service(&mut self, service: &ServiceDescriptorProto) {
        let start = self.open(format_args!("service {}", service.name()));
        self.options(options_of!(service), true);
        self.gap(!service.method.is_empty());
        for method in &service.method {
            let stream = |is_stream| if is_stream { "stream " } else { "" };
            let (input, output) = (stream(method.client_streaming()), stream(method.server_streaming()));
            let head = format!(
                "rpc {} ({input}{}) returns ({output}{})",
                method.name(),
                method.input_type(),
                method.output_type()
            );
            let options = options_of!(method);
            if options.is_empty() {
                self.line(head + ";");
            } else {
                let start = self.open(head);
                self.options(options, false);
                self.close(start, "};");
            }
        }
        self.close(start, "}");
    }

    fn reserved(&mut self, mut ranges: Vec<(i32, i32)>, names: &[String], max: i32) {
        let mut names: Vec<_> = names.iter().collect();
        self.sort(&mut ranges, |&range| range);
        self.sort(&mut names, |&name| name);
        self.gap(ranges.len() + names.len() > 0);
        let ranges = ranges.into_iter().map(|(first, last)| range(first, last, max));
        for reserved in ranges.chain(names.into_iter().map(|name| quoted(name.as_bytes()))) {
            self.line(format_args!("reserved {reserved};"));
        }
    }

    fn options(&mut self, options: Vec<String>, has_gap: bool) {
        self.gap(has_gap && !options.is_empty());
        for option in self.in_order(options) {
            self.line(format_args!("option {option};"));
        }
    }

    fn bracketed(&self, options: Vec<String>) -> String {
        match &self.in_order(options)[..] {
            [] => String::new(),
            [only] => format!(" [{only}]"),
            several => format!(" [\n  {}\n]", several.join(",\n").replace('\n', "\n  ")),
        }
    }

    fn in_order(&self, mut options: Vec<String>) -> Vec<String> {
        let name = |option: &String| option.trim_start_matches('(').split([')', ' ']).next().map(str::to_owned);
        self.sort(&mut options, name);
        options
    }

    fn sort<T, K: Ord>(&self, items: &mut [T], key: impl FnMut(&T) -> K) {
        if self.is_normalized {
            items.sort_by_cached_key(key);
        }
    }

    /// Returns where the body starts.
    fn open(&mut self, head: impl Display) -> usize {
        self.line(format_args!("{head} {{"));
        self.depth += 1;
        self.out.len()
    }

    fn close(&mut self, start: usize, end: &str) {
        self.depth -= 1;
        if self.out.len() == start && self.out.ends_with("{\n") {
            self.out.pop();
            self.out.extend([end, "\n"]);
        } else {
            self.line(end);
        }
    }

    /// An empty line before a section, unless that is the first of its block.
    fn gap(&mut self, has_section: bool) {
        if has_section && !self.out.ends_with("{\n") {
            self.line("");
        }
    }

    fn line(&mut self, text: impl Display) {
        if self.out.len() > EXPANDED_BYTES_MAX {
            return;
        }
        // Confluent indents the text of a nested block as a whole, with its empty lines.
        let text = text.to_string();
        let depth = if text.is_empty() { self.depth.saturating_sub(1) } else { self.depth };
        for line in text.split('\n') {
            self.out.extend(std::iter::repeat_n("  ", depth).chain([line, "\n"]));
        }
    }
}

type Fields<'a> = Vec<&'a FieldDescriptorProto>;

/// The fields outside of oneofs, and the others by the index of their oneof.
fn by_oneof(fields: Fields<'_>) -> (Fields<'_>, BTreeMap<usize, Fields<'_>>) {
    let (mut plain, mut oneofs) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for field in fields {
        match field.oneof_index.filter(|_| !field.proto3_optional()) {
            Some(index) => oneofs.entry(index as usize).or_default().push(field),
            None => plain.push(field),
        }
    }
    (plain, oneofs)
}

fn type_name(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase(),
        name => name.to_owned(),
    }
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
