//! From `.proto` text to a descriptor whose names and options are still as they were written.

use crate::error::SchemaError;
use crate::limits::{Budget, PROTO_DEPTH_MAX};
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

/// Takes the file's size from `declarations`.
pub(super) fn parse(name: &str, text: &str, declarations: &mut Budget) -> Result<FileDescriptorProto, SchemaError> {
    let text = without_comments(text, declarations)?;
    if text.trim_start().starts_with("edition") || text.starts_with("syntax = \"editions\"") {
        return Err(SchemaError::invalid("Protobuf editions are not supported; use the syntax proto2 or proto3"));
    }
    // Only the debug form has the position, as "name:line:column: message".
    let parsed = protox::file::File::from_source("", &text).map_err(|error| {
        let error = format!("{error:?}");
        SchemaError::invalid(error.strip_prefix(':').map_or(error.clone(), |rest| format!("line {rest}")))
    })?;
    let mut file = FileDescriptorProto { name: Some(name.to_owned()), source_code_info: None, ..parsed.into() };
    file.message_type.iter_mut().for_each(move_map_entries_last);
    // protox drops the default.
    if file.syntax.is_none() && text.trim_start().starts_with("syntax") {
        file.syntax = Some("proto2".to_owned());
    }
    Ok(file)
}

/// Confluent's message indexes count only the messages that the text declares.
fn move_map_entries_last(message: &mut DescriptorProto) {
    message.nested_type.sort_by_key(|nested| nested.options.as_ref().is_some_and(|options| options.map_entry()));
    message.nested_type.iter_mut().for_each(move_map_entries_last);
}

/// Blanks the comments and checks the brackets, so that the parser sees no nesting that was not counted here.
fn without_comments(text: &str, declarations: &mut Budget) -> Result<String, SchemaError> {
    let refusal = |rest: &str, why: &str| {
        let line = text[..text.len() - rest.len()].matches('\n').count() + 1;
        SchemaError::invalid(format_args!("line {line}: {why}"))
    };
    let (mut out, mut closers, mut rest) = (String::new(), Vec::new(), text);
    while let Some(first) = rest.chars().next() {
        let comment_len = match rest.as_bytes() {
            [b'/', b'/', ..] => Some(rest.find('\n').unwrap_or(rest.len())),
            [b'/', b'*', ..] => {
                Some(rest[2..].find("*/").ok_or_else(|| refusal(rest, "the comment does not end"))? + 4)
            }
            _ => None,
        };
        if let Some(len) = comment_len {
            out.extend(rest[..len].chars().map(|c| if c == '\n' { c } else { ' ' }));
            rest = &rest[len..];
            continue;
        }
        let mut len = first.len_utf8();
        match first {
            '"' | '\'' => {
                len = string_len(rest).ok_or_else(|| refusal(rest, "the string is invalid or does not end"))?
            }
            '{' => closers.push('}'),
            '[' => closers.push(']'),
            '<' => closers.push('>'),
            '}' | ']' | '>' if closers.last() == Some(&first) => _ = closers.pop(),
            '}' | ']' | '>' | '#' => return Err(refusal(rest, &format!("unexpected '{first}'"))),
            _ if !first.is_ascii() => return Err(refusal(rest, &format!("unexpected character {first:?}"))),
            _ => {}
        }
        if closers.len() > PROTO_DEPTH_MAX {
            return Err(SchemaError::TooLarge(format!("the schema nests deeper than {PROTO_DEPTH_MAX} levels")));
        }
        if matches!(first, ';' | ',' | '{' | '<' | ':') && !declarations.spend(1) {
            return Err(SchemaError::too_many_declarations());
        }
        out.push_str(&rest[..len]);
        rest = &rest[len..];
    }
    Ok(out)
}

/// The length of the string literal at the start of `text`, with its quotes.
pub(super) fn string_len(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let has_digits =
        |at: usize, count: usize| bytes.get(at..at + count).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
    let mut at = 1;
    loop {
        at += match bytes.get(at..)? {
            [quote, ..] if *quote == bytes[0] => return Some(at + 1),
            [b'\\', b'x' | b'X', ..] if has_digits(at + 2, 1) => 2,
            [b'\\', b'u', ..] if has_digits(at + 2, 4) => 2,
            [b'\\', b'U', ..] if has_digits(at + 2, 8) => 2,
            [b'\\', escaped, ..] if b"abfnrtv?\\'\"01234567".contains(escaped) => 2,
            [] | [b'\\' | b'\n' | 0, ..] => return None,
            _ => 1,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_tokens_take_no_stack() {
        let long = |part: &str| part.repeat(50_000);
        let strings = ["注", "é", "a", "\\n", "\\x41", "\\u00e9", "\" \""];
        let mut files = Vec::from(strings.map(|part| format!("option java_package = \"{}\";", long(part))));
        files.push(format!("message {} {{}}", long("a_1")));
        files.push(format!("package a{};", long(".a")));
        files.push(format!("option (a) = 0.{};", long("1")));
        files.push(format!("{}/*{}*/", long(" \n\t"), long("é")));
        let parse_all = move || files.iter().for_each(|text| _ = parse("a", text, &mut Budget::new(10)).unwrap());
        std::thread::Builder::new().stack_size(256 << 10).spawn(parse_all).unwrap().join().unwrap();
    }
}
