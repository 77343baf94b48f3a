use super::*;

pub const SHOP: &str = "syntax = 'proto3'; package shop; // a comment
    import 'google/protobuf/timestamp.proto'; import 'confluent/meta.proto';
    option java_package = 'x'; option go_package = 'y';
    enum State { NEW = 0; OLD = 1 [deprecated = true]; }
    message Order {
      reserved 9, 11 to 12; reserved 'gone';
      map<string, Item> items = 2; /* another */
      int64 order_id = 1 [(confluent.field_meta) = { tags: ['PII', 'b'] params { key: 'k' value: 'v' } }];
      oneof paid { google.protobuf.Timestamp at = 4; State state = 3; }
      optional string note = 5 [json_name = 'n'];
      message Item { repeated sint32 sizes = 1; }
      message Empty {}
    }
    service Shop { rpc Get(Order) returns (stream Order); }";

pub const LEGACY: &str = "syntax = 'proto2'; import 'google/protobuf/descriptor.proto';
    extend google.protobuf.MessageOptions { optional A own = 5000; }
    message A {
      option (own).text = 'a\\n\\'b'; option (own).size = -1.5;
      optional string text = 1 [default = 'é']; optional bytes raw = 2 [default = '\\xff']; optional double size = 3;
      repeated group G = 4 { required int32 x = 1; }
      extensions 100 to max;
    }
    extend A { repeated int32 more = 100 [packed = true]; }";

fn file(body: &str) -> Schema {
    let syntax = if body.contains("required") { "proto2" } else { "proto3" };
    parse(Format::Protobuf, &format!("syntax = '{syntax}'; {body}"))
}

#[test]
fn the_text_has_confluents_layout() {
    let expected = "syntax = 'proto3';
package shop;

import 'google/protobuf/timestamp.proto';
import 'confluent/meta.proto';

option java_package = 'x';
option go_package = 'y';

message Order {
  reserved 9;
  reserved 11 to 12;
  reserved 'gone';

  map<string, Item> items = 2;
  int64 order_id = 1 [(confluent.field_meta) = {
    tags: [
      'PII',
      'b'
    ],
    params: {
      key: 'k',
      value: 'v'
    }
  }];
  optional string note = 5 [json_name = 'n'];

  oneof paid {
    google.protobuf.Timestamp at = 4;
    State state = 3;
  }

  message Item {
    repeated sint32 sizes = 1;
  }
  message Empty {}
}
enum State {
  NEW = 0;
  OLD = 1 [deprecated = true];
}

service Shop {
  rpc Get (Order) returns (stream Order);
}
";
    assert_eq!(parse(Format::Protobuf, SHOP).text(), json(expected));
    let normalized =
        file("option java_package = 'x'; option go_package = 'y'; message A { map<int32, A> b = 2; A a = 1; }");
    let expected = "option go_package = 'y';\noption java_package = 'x';\n\nmessage A {\n  .A a = 1;\n  map<int32, .A> b = 2;\n}\n";
    assert_eq!(normalized.normalized(), json(&format!("syntax = 'proto3';\n\n{expected}")));
}

#[test]
fn a_descriptor_has_the_identity_of_its_text() {
    for text in [SHOP, LEGACY] {
        let schema = parse(Format::Protobuf, text);
        let described = parse(Format::Protobuf, &schema.formatted("serialized").unwrap());
        assert_eq!(described.identity(), schema.identity());
        assert_eq!(described.text().contains("option map_entry = true;"), text == SHOP);
    }
}

/// The verdicts are those of protoc 35.1, except that it compiles a file of comments to an empty one.
#[test]
fn what_protoc_refuses_or_reads_as_nothing_is_refused_by_its_cause() {
    for (text, cause) in [
        ("// An order\rmessage Order {}\r", "CR"),
        ("message A {} // the first\rmessage B {}\r", "CR"),
        ("// nothing\n", "declares nothing"),
        ("message A { reserved 'a'; optional int32 a = 1; }", "reserved name 'a'"),
        ("enum E { reserved 'A'; A = 0; }", "reserved name 'A'"),
        ("enum E { A = 0; } message M { optional E e = 1 [default = B]; }", "no value of its enum"),
    ] {
        assert_refused(Format::Protobuf, text, cause);
    }
    assert_eq!(parse(Format::Protobuf, "message A {}\rmessage B {}").record_names(), ["A", "B"]);
}

#[test]
fn options_that_a_generated_descriptor_lacks_are_no_part_of_the_identity() {
    let with = |option: &str| {
        let head = "import 'google/protobuf/descriptor.proto'; message O { optional int32 a = 1; optional int32 b = 2; } \
            extend google.protobuf.MessageOptions { optional O o = 50000; optional int32 s = 50001 [retention = RETENTION_SOURCE]; }";
        parse(Format::Protobuf, &format!("{head} message M {{ {option} }}"))
    };
    let (source_only, plain) = (with("option (s) = 1;"), with(""));
    assert!(source_only.identity() == plain.identity() && source_only.normalized() != plain.normalized());
    assert_eq!(with("option (o) = { a: 1 # one\n b: 2 };").identity(), with("option (o).a = 1;").identity());
}

#[test]
fn an_undefined_option_is_kept() {
    assert!(
        file("message A { int32 a = 1 [(gogo.nullable) = false]; }").normalized().contains("[(gogo.nullable) = false]")
    );
}

#[test]
fn fields_are_compared_by_number() {
    assert_verdicts(
        |fields| file(&format!("message M {{ {fields} }} message N {{}} enum E {{ Z = 0; }}")),
        &[
            ("int32 a = 1; string b = 2;", "E renamed = 1; repeated bytes b = 2; N c = 3;", ""),
            ("int32 a = 1;", "repeated int32 a = 1;", ""),
            ("int32 a = 1;", "oneof o { int32 a = 1; int32 b = 2; }", ""),
            ("oneof o { int32 a = 1; } map<int32, N> m = 2;", "", ""),
            ("optional int32 a = 1;", "", ""),
            ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
            ("map<int32, string> a = 1;", "map<int64, float> b = 1;", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
            ("map<int32, N> a = 1;", "repeated N a = 1;", "FIELD_KIND_CHANGED #/M/1"),
            ("N a = 1;", "M a = 1;", "FIELD_NAMED_TYPE_CHANGED #/M/1"),
            ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED #/M/1"),
            ("required N a = 1;", "required N b = 2;", "REQUIRED_FIELD_ADDED #/M/2, REQUIRED_FIELD_REMOVED #/M/1"),
            ("oneof o { N a = 1; N b = 2; }", "oneof o { N a = 1; }", "ONEOF_FIELD_REMOVED #/M/o/2"),
            ("N a = 1; N b = 2;", "oneof o { N a = 1; N b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o"),
            ("oneof o { N a = 1; } N b = 2;", "oneof o { N a = 1; N b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF #/M/o"),
            ("message Inner {}", "", "MESSAGE_REMOVED #/M/Inner"),
        ],
    );
    assert_verdicts(file, &[("package a; message M {}", "package b; message M {}", "PACKAGE_CHANGED #/")]);
}

#[test]
fn a_change_is_found_through_public_imports() {
    let with = |field: &str| {
        let inner = format!("message C {{ optional {field} = 1; }}");
        let references = [("c", inner.as_str()), ("b", "import public 'c';"), ("a", "import public 'b';")];
        parse_with(Format::Protobuf, "import 'a'; message M { optional C c = 7; }", &references).unwrap()
    };
    assert_eq!(findings(&with("int32 x"), &with("string x"), Policy::Strict), "FIELD_SCALAR_KIND_CHANGED #/M/7/1");
    assert!(!with("int32 x").normalized().contains("import \"c\""));
}

#[test]
fn an_invalid_file_is_refused_with_its_cause() {
    for (text, cause) in [
        ("syntax = 'proto3';\nmessage A { int32 a = ; }", "line 2:"),
        ("message A { optional B b = 1; }", "'B' is not defined"),
        ("message A { reserved 1; optional A a = 1; }", "uses the reserved number 1"),
        ("message A { optional A a = 1; optional A b = 1; }", "A.b has the number of another"),
        ("message A { optional A a = 1; optional A a = 2; }", "'A.a' is defined twice"),
        ("message A {} enum A { B = 0; }", "'A' is defined twice"),
        ("message A { optional A a = 0; }", "needs a number from 1"),
        ("message A { A a = 1; }", "needs a label"),
        ("message A { optional bool a = 1 [default = 'x']; }", "default of another type"),
        ("message A {} /* a", "line 1:14: the comment does not end"),
        ("import 'b.proto'; message A { optional B b = 1; }", "the import 'b.proto' is not one of the references"),
        ("edition = '2023';", "editions are not supported"),
        ("message A { option map_entry = true; }", "the map entry A needs"),
        ("message A { reserved 1 to 5, 5; }", "two ranges of A"),
        ("message A { extensions 1; } extend A { optional A a = 1; optional bool b = 1; }", "two extensions"),
        ("garbage1", "neither .proto text nor a descriptor"),
    ] {
        assert_refused(Format::Protobuf, text, cause);
    }
    let cycle = parse_with(Format::Protobuf, "import 'a';", &[("a", "import 'a';")]);
    assert!(cycle.unwrap_err().to_string().contains("imports itself"));
    // This does not replace the standard options.
    file("package google.protobuf; message FieldOptions { string packed = 2 [packed = 'x']; map<int32, bool> m = 3; }");
}

#[test]
fn records_carry_the_indexes_of_their_message() {
    let schema = parse(Format::Protobuf, SHOP);
    let data = [0, 8, 7, 34, 2, 8, 60];
    for (style, text) in [
        (JsonStyle::Confluent, "{'orderId':'7','at':'1970-01-01T00:01:00Z'}"),
        (JsonStyle::Plain, "{'order_id':7,'items':{},'at':'1970-01-01T00:01:00Z'}"),
    ] {
        assert_eq!(decode(&schema, &data, style).unwrap(), json(text));
        assert_eq!(encode(&schema, text).unwrap(), data);
    }
    let (header, body) =
        schema.encode(&json("{'sizes':[-1]}"), Some("Order.Item")).unwrap().with_header(SchemaId::Id(1));
    assert_eq!((&header[5..], &body[..]), (&[4, 0, 0][..], &[10, 1, 1][..]));
    assert_eq!(schema.record_name(&wire::split(&body, Some(&header)).unwrap()).unwrap(), "shop.Order.Item");
    assert_eq!(schema.record_names(), ["shop.Order", "shop.Order.Item", "shop.Order.Empty"]);
    assert!(decode(&schema, &[2, 10], JsonStyle::Plain).unwrap_err().contains("no message with the indexes [5]"));
    assert!(encode(&schema, "{'typo':1}").unwrap_err().contains("typo"));
    assert!(encode(&parse(Format::Protobuf, LEGACY), "{'g':[{}]}").unwrap_err().contains("field g.x: it is required"));
}

#[test]
fn what_confluent_stores_is_read_served_and_compared() {
    for (body, is_valid_as_new) in [
        ("message B { string _id = 1; int32 id = 2; bool user_name = 3; bool username = 4; bool userName = 5; }", true),
        ("enum E { UNKNOWN = 0; } enum F { UNKNOWN = 0; } enum G { ONE = 1; UNO = 1; }", true),
        ("package shop-db.1st; message B { A a = 19001; int32 b = 1 [default = 2]; }", true),
        ("message B { oneof none {} oneof b { int32 b = 1; } }", true),
        ("option java_package = 'a\0b'; import 'gogo.proto';", true),
        ("message B { reserved 1, 1; int32 b = 1; }", false),
        ("import 'c.proto'; message B { c.C c = 1; }", false),
    ] {
        let text = format!("syntax = 'proto3'; message A {{ int32 a = 1; }} {body}");
        let read = |text: &str| Schema::parse(Format::Protobuf, text, &[], Strictness::Lenient).unwrap();
        let (stored, served) = (read(&text), read(&read(&text).formatted("serialized").unwrap()));
        assert_eq!(stored.identity(), served.identity());
        assert_eq!(findings(&stored, &served, Policy::Strict), "");
        assert_eq!(decode(&stored, &[0, 8, 7], JsonStyle::Plain).unwrap(), json("{'a':7}"));
        assert_eq!(parse_with(Format::Protobuf, &text, &[]).is_ok(), is_valid_as_new, "{body}");
    }
}

#[test]
fn forms_have_one_identity_only_if_their_records_read_alike() {
    let entry = "repeated MEntry m = 1; message MEntry { option map_entry = true; optional bool key = 1; optional bool value = 2; }";
    let map = "map<bool, bool> m = 1; message N {}";
    for (a, b, are_alike) in [
        (map, &*format!("message N {{}} {entry}"), true),
        (map, &format!("{entry} message N {{}}"), false),
        ("optional group G = 1 {} message N {}", "message N {} optional group G = 1 {}", false),
        ("optional group G = 1 {} optional group N = 2 {}", "optional group N = 2 {} optional group G = 1 {}", false),
        ("message N {} enum E { X = 1; Y = 2; }", "message N {} enum E { Y = 2; X = 1; }", false),
        (
            "message N {} option (a) = { b: 1 b: 2 c: 'x' 'y' };",
            "message N {} option (a) = { b: [1, 2], c: 'xy' };",
            true,
        ),
    ] {
        let [a, b] = [a, b].map(|body| parse(Format::Protobuf, &format!("message A {{ {body} }}")));
        assert_eq!(a.identity() == b.identity(), are_alike, "{}", b.text());
        for form in [b.text(), b.normalized(), &b.formatted("serialized").unwrap()] {
            assert_eq!(parse(Format::Protobuf, form).encode("{}", Some("A.N")), b.encode("{}", Some("A.N")), "{form}");
        }
    }
}

#[test]
fn a_value_without_a_json_form_is_shown_raw_and_can_be_written_again() {
    let schema = file(
        "import 'google/protobuf/any.proto'; import 'google/protobuf/timestamp.proto';
         message A { google.protobuf.Any a = 1; google.protobuf.Timestamp t = 2; }",
    );
    let data = b"\0\x0a\x09\x0a\x03a/B\x12\x02\x08\x01\x12\x07\x08\x80\x80\x80\x80\x80\x20";
    let text = "{'a':{'@type':'a/B','value':'CAE='},'t':{'seconds':'1099511627776'}}";
    assert_eq!(decode(&schema, data, JsonStyle::Confluent).unwrap(), json(text));
    assert_eq!(encode(&schema, text).unwrap(), data);
}

#[test]
fn a_value_that_does_not_fit_its_field_is_refused() {
    let schema = file("message A { uint32 u = 1; float f = 2; bytes b = 3; oneof o { bool x = 4; A y = 5; } }");
    for record in
        ["{'u':-1}", "{'u':1.5}", "{'u':4294967296}", "{'f':1e39}", "{'b':'?'}", "{'x':1}", "{'x':true,'y':{}}"]
    {
        assert!(encode(&schema, record).unwrap_err().starts_with("field "), "{record}");
    }
    assert_eq!(encode(&schema, "{'u':1e2,'y':null}").unwrap(), [0, 8, 100]);
    assert!(decode(&schema, &[0, 10, 0], JsonStyle::Plain).unwrap_err().contains("field u: it has the wire type"));
}
