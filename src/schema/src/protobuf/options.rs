//! Options in their uninterpreted form: names and values as a text has them.

use crate::limits::PROTO_DEPTH_MAX;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use std::fmt::Write;

/// The options that change which definitions are valid, or how records are encoded.
const ESSENTIAL: [&str; 3] = ["map_entry", "packed", "allow_alias"];

fn is_named(option: &UninterpretedOption, name: &str) -> bool {
    matches!(&option.name[..], [part] if !part.is_extension && part.name_part == name)
}

/// Whether the message was generated for a map field, or says that it was.
pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    let says_so = |option: &UninterpretedOption| is_named(option, "map_entry") && option.identifier_value() == "true";
    message.options.as_ref().is_some_and(|it| it.map_entry() || it.uninterpreted_option.iter().any(says_so))
}

/// Each part of an option's name nests a message.
pub(super) fn are_shallow(file: &mut FileDescriptorProto) -> bool {
    let mut parts = 0;
    for_each_list(file, &mut |options| parts = options.iter().map(|option| option.name.len()).fold(parts, usize::max));
    parts <= PROTO_DEPTH_MAX
}

pub(super) fn strip(file: &mut FileDescriptorProto, keeps_essential: bool) {
    for_each_list(file, &mut |options| {
        options.retain(|option| keeps_essential && ESSENTIAL.iter().any(|name| is_named(option, name)));
    });
    if !keeps_essential {
        file.message_type.iter_mut().for_each(unmark_map_entries);
    }
}

fn unmark_map_entries(message: &mut DescriptorProto) {
    message.options = None;
    message.nested_type.iter_mut().for_each(unmark_map_entries);
}

type Visit<'a> = &'a mut dyn FnMut(&mut Vec<UninterpretedOption>);

/// The `options` of the descriptors have different types with one field name.
macro_rules! visit_all {
    ($visit:ident, $elements:expr) => {
        for element in $elements {
            element.options.iter_mut().for_each(|options| $visit(&mut options.uninterpreted_option));
        }
    };
}

fn for_each_list(file: &mut FileDescriptorProto, visit: Visit<'_>) {
    visit_all!(visit, [&mut *file]);
    visit_all!(visit, &mut file.service);
    visit_all!(visit, file.service.iter_mut().flat_map(|service| &mut service.method));
    for_each_list_in_scope(&mut file.message_type, &mut file.enum_type, &mut file.extension, visit);
}

fn for_each_list_in_scope(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
    visit: Visit<'_>,
) {
    visit_all!(visit, extensions);
    visit_all!(visit, &mut *enums);
    visit_all!(visit, enums.iter_mut().flat_map(|declared| &mut declared.value));
    visit_all!(visit, &mut *messages);
    for message in messages {
        visit_all!(visit, &mut message.field);
        visit_all!(visit, &mut message.oneof_decl);
        visit_all!(visit, &mut message.extension_range);
        for_each_list_in_scope(&mut message.nested_type, &mut message.enum_type, &mut message.extension, visit);
    }
}

/// `name = value`
pub(super) fn to_text(option: &UninterpretedOption) -> String {
    let parts =
        option.name.iter().map(|it| if it.is_extension { format!("({})", it.name_part) } else { it.name_part.clone() });
    let value = match option {
        UninterpretedOption { identifier_value: Some(word), .. } => word.clone(),
        UninterpretedOption { positive_int_value: Some(number), .. } => number.to_string(),
        UninterpretedOption { negative_int_value: Some(number), .. } => number.to_string(),
        UninterpretedOption { double_value: Some(number), .. } => format!("{number:?}").to_lowercase(),
        UninterpretedOption { string_value: Some(bytes), .. } => quoted(bytes),
        _ => lay_out(option.aggregate_value()),
    };
    format!("{} = {value}", parts.collect::<Vec<_>>().join("."))
}

pub(super) fn quoted(bytes: &[u8]) -> String {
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

/// The inside of a message literal in braces, with a line for each field and list item.
fn lay_out(literal: &str) -> String {
    let mut out = String::from("{");
    let mut closers = vec!['}'];
    // The previous token ended a value, or was a field's name.
    let (mut after_value, mut after_name) = (false, false);
    let new_line = |out: &mut String, depth: usize| *out += &format!("\n{}", "  ".repeat(depth));
    let mut tokens = tokens(literal).peekable();
    while let Some(token) = tokens.next() {
        match token {
            "," | ";" | ":" => {}
            "}" | ">" | "]" => {
                let closer = closers.pop();
                new_line(&mut out, closers.len());
                out.extend(closer);
                (after_value, after_name) = (true, false);
            }
            _ if !after_name && closers.last() == Some(&'}') && !token.starts_with(['"', '\'']) => {
                out.extend(after_value.then_some(','));
                new_line(&mut out, closers.len());
                out.push_str(token);
                if token == "[" {
                    out.extend(tokens.by_ref().take_while(|&part| part != "]").chain(["]"]));
                }
                out.push_str(": ");
                (after_value, after_name) = (false, true);
            }
            _ => {
                if closers.last() == Some(&']') {
                    out.extend(after_value.then_some(','));
                    new_line(&mut out, closers.len());
                }
                closers.extend(matches!(token, "{" | "<").then_some('}').or((token == "[").then_some(']')));
                out.push_str(if token == "<" { "{" } else { token });
                out.extend(tokens.next_if(|_| token == "-"));
                (after_value, after_name) = (!matches!(token, "{" | "<" | "["), false);
            }
        }
    }
    out + "\n}"
}

fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    const PUNCTUATION: [char; 9] = ['{', '}', '<', '>', '[', ']', ',', ';', ':'];
    std::iter::from_fn(move || {
        text = text.trim_start();
        let len = match text.chars().next()? {
            '"' | '\'' => super::source::string_len(text)?,
            first if PUNCTUATION.contains(&first) => 1,
            _ => text.find(|c: char| c.is_whitespace() || PUNCTUATION.contains(&c)).unwrap_or(text.len()),
        };
        let (token, rest) = text.split_at(len);
        text = rest;
        Some(token)
    })
}
