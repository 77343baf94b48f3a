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
        ("import 'b.proto';", "the import 'b.proto' is not one of the references"),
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
    // The library would decode these options as the real ones.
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
