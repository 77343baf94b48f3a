mod avro;
mod json_schema;
mod limits;
mod memory;
mod mutations;
mod protobuf;

use crate::wire::{self, SchemaId};
use crate::{Format, JsonStyle, Level, Policy, Reference, Schema, SchemaError, Strictness, incompatibilities};

/// JSON is written with single quotes in these tests.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse_with(format: Format, text: &str, references: &[(&str, &str)]) -> Result<Schema, SchemaError> {
    let texts: Vec<_> = references.iter().map(|(name, text)| (name, json(text))).collect();
    let references: Vec<_> = texts.iter().map(|(name, text)| Reference { name, text }).collect();
    Schema::parse(format, &json(text), &references, Strictness::Strict)
}

#[track_caller]
fn parse(format: Format, text: &str) -> Schema {
    parse_with(format, text, &[]).unwrap()
}

#[track_caller]
fn assert_refused(format: Format, text: &str, cause: &str) {
    let error = parse_with(format, text, &[]).unwrap_err().to_string();
    assert!(error.contains(cause), "{text}: {error}");
}

/// Each finding as its rule and path. The forward check of the swapped schemas must agree.
#[track_caller]
fn findings(old: &Schema, new: &Schema, policy: Policy) -> String {
    let short = |new, old, level| {
        let findings = incompatibilities(new, old, level, policy);
        findings.iter().map(|it| format!("{} {}", it.rule, it.path)).collect::<Vec<_>>().join(", ")
    };
    let backward = short(new, old, Level::Backward);
    assert_eq!(backward, short(old, new, Level::Forward));
    backward
}

/// Rows of the old schema, the new one, and the findings.
#[track_caller]
fn assert_verdicts(parse: impl Fn(&str) -> Schema, rows: &[(&str, &str, &str)]) {
    for (old, new, expected) in rows {
        assert_eq!(findings(&parse(old), &parse(new), Policy::Strict), *expected, "{old} -> {new}");
    }
}

/// What follows the schema id.
fn encode(schema: &Schema, record: &str) -> Result<Vec<u8>, String> {
    let payload = schema.encode(&json(record), None).map_err(|error| error.to_string())?;
    Ok(payload.with_prefix(SchemaId::Id(1)).split_off(5))
}

fn decode(schema: &Schema, data: &[u8], style: JsonStyle) -> Result<String, String> {
    let framed = [&[0, 0, 0, 0, 1], data].concat();
    schema.to_json(&wire::split(&framed, None).unwrap(), style).map_err(|error| error.to_string())
}

#[test]
fn an_id_is_found_in_the_prefix_or_the_header() {
    let id = |data, header| wire::split(data, header).map(|framed| framed.id.to_string());
    let guid = [&[1][..], &[0xab; 16]].concat();
    assert_eq!(id(&[0, 0, 0, 1, 2, 9], None).unwrap(), "258");
    assert_eq!(id(&[0, 0, 0, 1, 2], Some(&guid)).unwrap(), "abababab-abab-abab-abab-abababababab");
    assert_eq!(id(&[0, 0, 0, 1], None), Err(wire::FramingError::TooShort));
    assert_eq!(id(b"{}", None), Err(wire::FramingError::UnknownMagic(b'{')));
}

#[test]
fn a_change_of_format_passes_only_without_a_level() {
    let (avro, json) = (parse(Format::Avro, "'string'"), parse(Format::Json, "\u{feff}{'type':\r\n'string'}"));
    for level in Level::ALL {
        assert_eq!(incompatibilities(&avro, &json, level, Policy::Strict).is_empty(), level == Level::None);
    }
}

#[test]
fn a_difference_quotes_both_schemas() {
    let (given, registered) =
        (parse(Format::Avro, "{'type':'string','avro.java.string':'String'}"), parse(Format::Avro, "'string'"));
    assert!(given.difference(&registered).unwrap().description.contains("avro.java.string"));
    assert_eq!(registered.difference(&parse(Format::Avro, "{'type':'string'}")), None);
}
