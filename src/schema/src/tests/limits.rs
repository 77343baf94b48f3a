//! These run on a test thread's 2 MiB of stack, without optimization.

use super::*;
use crate::limits::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::encoding::bytes;

fn listed(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

fn nested(open: &str, inner: &str, close: &str, depth: usize) -> String {
    [&open.repeat(depth), inner, &close.repeat(depth)].concat()
}

#[test]
fn a_schema_beyond_a_limit_is_too_large() {
    let long = "a".repeat(NAME_BYTES_MAX + 1);
    for (format, text) in [
        (Format::Avro, " ".repeat(TEXT_BYTES_MAX) + "'int'"),
        (Format::Avro, "[".repeat(100_000)),
        (Format::Avro, format!("'{long}'")),
        (Format::Json, format!("{{'$ref':'{long}'}}")),
        (Format::Json, format!("{{'enum':[{}0]}}", "0,".repeat(JSON_VALUES_MAX))),
        (Format::Json, format!("{{'items':[{}true]}}", "true,".repeat(NODES_MAX))),
        (Format::Protobuf, "message A {".repeat(100_000)),
        (Format::Protobuf, format!("option (a) = {{ {} }};", "a < ".repeat(100_000))),
        (Format::Protobuf, ";".repeat(PROTO_DECLARATIONS_MAX + 1)),
        (Format::Protobuf, format!("package {long};")),
        (Format::Protobuf, format!("option a{} = 1;", ".a".repeat(PROTO_DEPTH_MAX))),
        (Format::Protobuf, format!("package a{}; {}", ".a".repeat(250), "option (b) = 1;".repeat(1000))),
        (Format::Protobuf, format!("message A {{ extensions {}1 [a = '{long}']; }}", "1,".repeat(100))),
        (Format::Protobuf, BASE64_STANDARD.encode(field(4, Vec::new()).repeat(PROTO_DECLARATIONS_MAX + 1))),
        (Format::Protobuf, BASE64_STANDARD.encode(field(4, (0..1000).fold(Vec::new(), |inner, _| field(3, inner))))),
        // A field whose option `targets` is a long packed list.
        (
            Format::Protobuf,
            BASE64_STANDARD.encode([19, 8, 7].iter().fold(vec![1; 200_000], |inner, &it| field(it, inner))),
        ),
        (Format::Protobuf, format!("message A {{ reserved {}; }}", listed(1001, |n| (n + 1).to_string()))),
    ] {
        let result = parse_with(format, &text, &[]).map(drop);
        assert!(matches!(result, Err(SchemaError::TooLarge(_))), "{}: {result:?}", &text[..30]);
    }
}

#[test]
fn references_are_limited_in_number_and_depth() {
    for (count, cause) in [(REFERENCES_MAX + 1, "more than 1000 references"), (200, "imports nest deeper")] {
        let files: Vec<_> = (0..count).map(|n| (n.to_string(), format!("import '{}';", n + 1))).collect();
        let references: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        assert!(parse_with(Format::Protobuf, "import '0';", &references).unwrap_err().to_string().contains(cause));
    }
}

#[test]
fn the_deepest_schemas_and_records_fit_the_stack() {
    let depth = DEPTH_MAX - 1;
    for (format, text, record) in [
        (Format::Avro, nested("{'type':'array','items':", "'int'", "}", depth), nested("[", "1", "]", depth)),
        (Format::Json, nested("{'items':", "{}", "}", depth), nested("[", "1", "]", depth)),
        (Format::Protobuf, nested("message A { optional .A a = 1;", "", "}", 30), nested("{'a':", "{}", "}", 60)),
    ] {
        let schema = parse(format, &text);
        assert_eq!(findings(&schema, &schema, Policy::Strict), "");
        assert_eq!(decode(&schema, &encode(&schema, &record).unwrap(), JsonStyle::Confluent).unwrap(), json(&record));
    }
}

#[test]
fn long_chains_and_shared_parts_are_compared_once() {
    let chain = |last: &str| {
        let link =
            |n| format!("'{n}':{{'properties':{{'a':{{'$ref':'#/$defs/{0}'}},'b':{{'$ref':'#/$defs/{0}'}}}}}}", n + 1);
        parse(Format::Json, &format!("{{'$ref':'#/$defs/0','$defs':{{{},'1000':{last}}}}}", listed(1000, link)))
    };
    assert_eq!(findings(&chain("{'const':1}"), &chain("{}"), Policy::Strict), "");
    assert!(findings(&chain("{}"), &chain("{'const':1}"), Policy::Strict).starts_with("TYPE_CHANGED"));
}

#[test]
fn a_comparison_gives_up_after_its_steps() {
    let union = |from: usize| {
        parse(Format::Json, &format!("{{'oneOf':[{}]}}", listed(1100, |n| format!("{{'const':{}}}", from + n))))
    };
    assert_eq!(findings(&union(0), &union(0), Policy::Strict), "");
    assert_eq!(incompatibilities(&union(0), &union(5000), Level::Backward, Policy::Strict)[0].rule, "TOO_COMPLEX");
}

#[test]
fn a_small_record_cannot_take_unbounded_stack_memory_or_time() {
    let refusal = |format, text: &str, data: &[u8]| decode(&parse(format, text), data, JsonStyle::Plain).unwrap_err();
    assert!(
        refusal(Format::Avro, "{'type':'array','items':'null'}", &[0xfe, 0xff, 0xff, 0xff, 0x7f]).contains("16 MiB")
    );
    assert!(
        refusal(Format::Avro, "{'type':'record','name':'R','fields':[{'name':'r','type':'R'}]}", &[])
            .contains("nests deeper")
    );
    assert!(refusal(Format::Json, "{}", &[b'['; 1000]).contains("nests deeper"));
    let groups = [&[0][..], &[11; 1000]].concat();
    assert!(refusal(Format::Protobuf, "message A {}", &groups).contains("nests deeper"));
    let packed = [&[0][..], &field(1, vec![0; JSON_VALUES_MAX + 1])].concat();
    assert!(refusal(Format::Protobuf, "message A { repeated int32 a = 1; }", &packed).contains("too many values"));
    // The type and the value of each Any stand in different occurrences of the field.
    let any =
        (0..200).fold(Vec::new(), |inner, _| [field(1, field(1, b"a/A".to_vec())), field(1, field(2, inner))].concat());
    let text = "import 'google/protobuf/any.proto'; message A { optional google.protobuf.Any a = 1; }";
    assert!(refusal(Format::Protobuf, text, &[&[0][..], &any].concat()).contains("nests deeper"));
    let large =
        [vec![0], field(1, field(2, [10, 0].repeat(JSON_VALUES_MAX))), field(1, field(1, b"a/A".to_vec()))].concat();
    assert!(refusal(Format::Protobuf, text, &large).contains("too many values"));
    assert!(encode(&parse(Format::Json, "{'allOf':[{'$ref':'#'}]}"), "1").unwrap_err().contains("nests deeper"));
    let link = |n| format!("'{n}':{{'allOf':[{{'$ref':'#/$defs/{0}'}},{{'$ref':'#/$defs/{0}','title':''}}]}}", n + 1);
    let doubling = parse(Format::Json, &format!("{{'$ref':'#/$defs/0','$defs':{{{},'60':{{}}}}}}", listed(60, link)));
    assert!(encode(&doubling, "1").unwrap_err().contains("too many steps"));
}

#[test]
fn long_tokens_take_no_stack() {
    let long = |part: &str| part.repeat(50_000);
    for part in ["注", "é", "a", "\\n", "\\x41", "\\u00e9", "\" \""] {
        parse(Format::Protobuf, &format!("option java_package = \"{}\";", long(part)));
    }
    parse(Format::Protobuf, &format!("option (a) = 0.{}; {}/*{}*/", long("1"), long(" \n\t"), long("é")));
}

fn field(number: u32, value: Vec<u8>) -> Vec<u8> {
    let mut encoded = Vec::new();
    bytes::encode(number, &value, &mut encoded);
    encoded
}
