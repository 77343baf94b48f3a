//! A file as text, in Confluent's layout.

use super::syntax::*;
use crate::error::SchemaError;
use crate::limits::EXPANDED_BYTES_MAX;
use std::collections::{BTreeMap, HashMap};
use std::fmt::{Display, Write};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Stored,
    /// For a normalized file. Its options and oneofs are sorted here.
    Normalized,
}

pub(super) fn text(file: &File, form: Form) -> Result<String, SchemaError> {
    let mut printer = Printer { is_normalized: form == Form::Normalized, depth: 0, out: String::new() };
    printer.file(file);
    if printer.out.len() > EXPANDED_BYTES_MAX { Err(SchemaError::expands_too_much()) } else { Ok(printer.out) }
}

/// Statements that declare fields.
enum Block<'a> {
    Field(&'a Field),
    Oneof(&'a Oneof, Vec<&'a Field>),
    Extend(Vec<&'a Field>),
}

/// The messages of a file or message.
struct Nested<'a> {
    scope: &'a Scope,
    name: String,
    /// The indexes of those that have not been printed as part of a map or group field.
    unprinted: HashMap<&'a str, usize>,
    /// A group has a message index, so its block is printed at that place among the messages.
    postponed: BTreeMap<usize, Vec<Block<'a>>>,
}

impl<'a> Nested<'a> {
    fn new(name: String, scope: &'a Scope) -> Self {
        let unprinted = scope.messages.iter().map(|message| message.name.as_str()).zip(0..).collect();
        Self { scope, name, unprinted, postponed: BTreeMap::new() }
    }

    fn group_index(&self, field: &Field) -> Option<usize> {
        if field.is_group { self.unprinted.get(short_name(&field.type_name)).copied() } else { None }
    }

    /// The body of a group, or the entry of a map.
    fn take_type_of(&mut self, field: &Field) -> Option<&'a Message> {
        let short = short_name(&field.type_name);
        let message = &self.scope.messages[*self.unprinted.get(short)?];
        let is_here =
            field.type_name == short || field.type_name.strip_prefix('.') == Some(&qualified(&self.name, short));
        let is_map =
            message.is_generated && field.label == Some(Label::Repeated) && map_entry_name(&field.name) == short;
        (is_here && (field.is_group || is_map)).then(|| self.unprinted.remove(short)).map(|_| message)
    }

    /// Postpones the blocks that have a group, and returns the others.
    fn without_groups(&mut self, blocks: impl Iterator<Item = Block<'a>>) -> Vec<Block<'a>> {
        let mut others = Vec::new();
        for mut block in blocks {
            let index = match &mut block {
                Block::Field(field) => self.group_index(field),
                Block::Extend(fields) => self.group_index(fields[0]),
                Block::Oneof(_, members) => {
                    members.sort_by_key(|field| self.group_index(field));
                    members.iter().find_map(|field| self.group_index(field))
                }
            };
            index.map_or(&mut others, |index| self.postponed.entry(index).or_default()).push(block);
        }
        others
    }

    fn extensions(&mut self) -> Vec<Block<'a>> {
        let mut fields: Vec<_> = self.scope.extensions.iter().collect();
        fields.sort_by_key(|field| field.is_group);
        let blocks = fields.chunk_by(|a, b| a.extendee == b.extendee && !b.is_group);
        self.without_groups(blocks.map(|fields| Block::Extend(fields.to_vec())))
    }
}

struct Printer {
    is_normalized: bool,
    depth: usize,
    out: String,
}

impl Printer {
    fn file(&mut self, file: &File) {
        if let Some(syntax) = &file.syntax {
            self.line(format_args!("syntax = {};", quoted(syntax.as_bytes())));
        }
        if !file.package.is_empty() {
            self.line(format_args!("package {};", file.package));
        }
        let mut imports: Vec<_> = file.imports.iter().collect();
        imports.sort_by_key(|import| import.is_public);
        imports.dedup();
        self.gap(!imports.is_empty());
        for Import { is_public, name } in imports {
            self.line(format_args!("import {}{};", if *is_public { "public " } else { "" }, quoted(name.as_bytes())));
        }
        self.options(&file.options, true);
        let nested = &mut Nested::new(file.package.clone(), &file.scope);
        let extensions = nested.extensions();
        self.types(nested);
        self.section(&extensions, nested);
        self.gap(!file.services.is_empty());
        file.services.iter().for_each(|service| self.service(service));
    }

    fn types(&mut self, nested: &mut Nested<'_>) {
        let scope = nested.scope;
        self.gap(nested.unprinted.len() + scope.enums.len() > 0);
        for (index, message) in scope.messages.iter().enumerate() {
            nested.postponed.remove(&index).iter().flatten().for_each(|block| self.block(block, nested));
            if nested.unprinted.contains_key(message.name.as_str()) {
                self.message(format_args!("message {}", message.name), message, &nested.name);
            }
        }
        scope.enums.iter().for_each(|declared| self.enumeration(declared));
    }

    fn message(&mut self, head: impl Display, message: &Message, outer: &str) {
        let start = self.open(head);
        let nested = &mut Nested::new(qualified(outer, &message.name), &message.scope);
        self.reserved(&message.reserved, FIELD_NUMBER_MAX);
        self.options(&message.options, true);
        let mut oneofs: Vec<_> = message.oneofs.iter().map(|oneof| (oneof, Vec::new())).collect();
        let mut plain = Vec::new();
        for field in &message.fields {
            field.oneof.map_or(&mut plain, |index| &mut oneofs[index].1).push(field);
        }
        oneofs.retain(|(_, members)| !members.is_empty());
        if self.is_normalized {
            oneofs.sort_by_key(|(_, members)| members[0].number);
        }
        self.section(&nested.without_groups(plain.into_iter().map(Block::Field)), nested);
        self.section(&nested.without_groups(oneofs.into_iter().map(|(oneof, it)| Block::Oneof(oneof, it))), nested);
        self.gap(!message.extension_ranges.is_empty());
        for (numbers, options) in &message.extension_ranges {
            self.line(format_args!(
                "extensions {}{};",
                range(*numbers, FIELD_NUMBER_MAX),
                self.bracketed(texts(options))
            ));
        }
        self.section(&nested.extensions(), nested);
        self.types(nested);
        self.close(start, "}");
    }

    fn section(&mut self, blocks: &[Block<'_>], nested: &mut Nested<'_>) {
        self.gap(!blocks.is_empty());
        blocks.iter().for_each(|block| self.block(block, nested));
    }

    fn block(&mut self, block: &Block<'_>, nested: &mut Nested<'_>) {
        match block {
            Block::Field(field) => self.field(field, nested),
            Block::Oneof(oneof, members) => {
                let start = self.open(format_args!("oneof {}", oneof.name));
                self.options(&oneof.options, true);
                self.gap(true);
                members.iter().for_each(|field| self.field(field, nested));
                self.close(start, "}");
            }
            Block::Extend(fields) => {
                let start = self.open(format_args!("extend {}", fields[0].extendee));
                fields.iter().for_each(|field| self.field(field, nested));
                self.close(start, "}");
            }
        }
    }

    fn field(&mut self, field: &Field, nested: &mut Nested<'_>) {
        let (Field { name, number, type_name, .. }, options) = (field, self.bracketed(field_options(field)));
        let label = field.label.map(|label| format!("{} ", label_name(label))).unwrap_or_default();
        match nested.take_type_of(field) {
            Some(group) if field.is_group => {
                self.message(format_args!("{label}group {} = {number}{options}", group.name), group, &nested.name);
            }
            Some(Message { fields, .. }) => {
                self.line(format_args!(
                    "map<{}, {}> {name} = {number}{options};",
                    fields[0].type_name, fields[1].type_name
                ));
            }
            None => self.line(format_args!("{label}{type_name} {name} = {number}{options};")),
        }
    }

    fn enumeration(&mut self, declared: &Enum) {
        let start = self.open(format_args!("enum {}", declared.name));
        self.reserved(&declared.reserved, i32::MAX);
        self.options(&declared.options, false);
        for EnumValue { name, number, options } in &declared.values {
            self.line(format_args!("{name} = {number}{};", self.bracketed(texts(options))));
        }
        self.close(start, "}");
    }

    fn service(&mut self, service: &Service) {
        let start = self.open(format_args!("service {}", service.name));
        self.options(&service.options, true);
        self.gap(!service.methods.is_empty());
        for Method { name, input, output, options } in &service.methods {
            let argument = |it: &Argument| format!("{}{}", if it.is_stream { "stream " } else { "" }, it.type_name);
            let head = format!("rpc {name} ({}) returns ({})", argument(input), argument(output));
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

    fn reserved(&mut self, Reserved { ranges, names }: &Reserved, max: i32) {
        self.gap(ranges.len() + names.len() > 0);
        for reserved in ranges.iter().map(|it| range(*it, max)).chain(names.iter().map(|it| quoted(it.as_bytes()))) {
            self.line(format_args!("reserved {reserved};"));
        }
    }

    fn options(&mut self, options: &[Setting], has_gap: bool) {
        self.gap(has_gap && !options.is_empty());
        for option in self.in_order(texts(options)) {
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
        if self.is_normalized {
            options.sort_by_cached_key(|it| it.trim_start_matches('(').split([')', ' ']).next().map(str::to_owned));
        }
        options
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

fn field_options(field: &Field) -> Vec<String> {
    let mut options = texts(&field.options);
    options.extend(field.default.as_ref().map(|value| match (value, scalar(&field.type_name)) {
        (Value::Word(word), Some(Type::Float | Type::Double)) => {
            format!("default = {}", word.parse::<f64>().map_or(word.clone(), |it| it.to_string().to_lowercase()))
        }
        _ => assignment("default", value),
    }));
    let json_name = field.json_name.as_ref().filter(|_| field.extendee.is_empty());
    options.extend(json_name.map(|name| format!("json_name = {}", quoted(name.as_bytes()))));
    options
}

fn texts(options: &[Setting]) -> Vec<String> {
    options.iter().map(|option| assignment(&option.path.join("."), &option.value)).collect()
}

fn assignment(name: &str, value: &Value) -> String {
    let mut out = format!("{name} = ");
    write_value(value, 0, &mut out);
    out
}

/// With a line for each member and list item.
fn write_value(value: &Value, depth: usize, out: &mut String) {
    let ([open, close], items): (_, Vec<_>) = match value {
        Value::Word(word) => return out.push_str(word),
        Value::Bytes(bytes) => return out.push_str(&quoted(bytes)),
        Value::List(items) => (["[", "]"], items.iter().map(|item| ("", "", item)).collect()),
        Value::Message(members) => (["{", "}"], members.iter().map(|(name, it)| (name.as_str(), ": ", it)).collect()),
    };
    let indent = "  ".repeat(depth);
    out.push_str(open);
    for (index, (name, colon, item)) in items.into_iter().enumerate() {
        out.extend([if index == 0 { "\n  " } else { ",\n  " }, &indent, name, colon]);
        write_value(item, depth + 1, out);
    }
    out.extend(["\n", &indent, close]);
}

fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\'' | '\\' | '\n' | '\r' | '\t' => text.extend(c.escape_default()),
                _ if c.is_ascii_control() => _ = write!(text, "\\{:03o}", u32::from(c)),
                _ => text.push(c),
            }
        }
        chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\{byte:03o}"));
    }
    text + "\""
}

fn range((first, last): Range, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        // In a message set, `max` is larger.
        _ if last == max || (last > max && last == i32::MAX - 1) => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
