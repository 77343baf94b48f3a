use super::*;

fn schema(text: &str) -> Schema {
    parse(Format::Json, &text.replace("MODERN", "'$schema':'https://json-schema.org/draft/2020-12/schema'"))
}

#[test]
fn the_text_keeps_the_order_of_members_and_the_identity_does_not() {
    let written = schema("{ 'type': 'number', 'maximum': 1.50, 'default': 1e3 }");
    assert_eq!(written.text(), json("{'type':'number','maximum':1.50,'default':1E+3}"));
    assert_eq!(written.normalized(), json("{'default':1E+3,'maximum':1.50,'type':'number'}"));
    assert_eq!(written.identity(), schema("{'default':1000,'maximum':1.5,'type':'number'}").identity());
}

#[test]
fn loosening_passes_and_tightening_fails() {
    for (loose, tight, finding) in [
        ("{}", "{'type':'string'}", "TYPE_CHANGED #/"),
        ("{'type':'number'}", "{'type':'integer'}", "TYPE_NARROWED #/type"),
        ("{'type':['null','string']}", "{'type':'string'}", "TYPE_CHANGED #/"),
        ("{'type':'string'}", "{'type':'string','enum':['a']}", "TYPE_CHANGED #/"),
        ("{'maxLength':5}", "{'maxLength':4}", "MAX_LENGTH_DECREASED #/maxLength"),
        ("{'type':'string'}", "{'type':'string','pattern':'a'}", "PATTERN_ADDED #/pattern"),
        ("{'exclusiveMinimum':-1}", "{'exclusiveMinimum':0.5}", "EXCLUSIVE_MINIMUM_INCREASED #/exclusiveMinimum"),
        ("{'multipleOf':0.1}", "{'multipleOf':0.3}", "MULTIPLE_OF_EXPANDED #/multipleOf"),
        ("{'enum':[1,2]}", "{'enum':[1.0]}", "ENUM_ARRAY_NARROWED #/enum"),
        ("{'not':{'type':'integer'}}", "{'not':{'type':'number'}}", "NOT_TYPE_EXTENDED #/not"),
        (
            "{'oneOf':[{'const':1},{'const':2},{'const':3}]}",
            "{'oneOf':[{'const':3},{'const':1}]}",
            "SUM_TYPE_NARROWED #/",
        ),
        ("{'anyOf':[{'const':1},{'const':2}]}", "{'oneOf':[{'const':1},{'const':2}]}", "COMBINED_TYPE_CHANGED #/"),
        ("{'type':'array'}", "{'type':'array','items':{}}", "SCHEMA_ADDED #/items"),
        ("{'type':'array'}", "{'type':'array','uniqueItems':true}", "UNIQUE_ITEMS_ADDED #/uniqueItems"),
        ("{'items':[{}]}", "{'items':[{},{'const':1}]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items"),
        (
            "{'properties':{'a':{}}}",
            "{'properties':{'a':{}},'required':['a']}",
            "REQUIRED_ATTRIBUTE_ADDED #/required/a",
        ),
        (
            "{'dependencies':{'a':['b']}}",
            "{'dependencies':{'a':['b','c']}}",
            "DEPENDENCY_ARRAY_EXTENDED #/dependencies",
        ),
        (
            "{'patternProperties':{'^a':{'type':'number'}}}",
            "{'patternProperties':{'^a':{'type':'number'}},'properties':{'ab':{'type':'integer'}}}",
            "TYPE_NARROWED #/properties/ab/type",
        ),
        (
            "{MODERN,'type':'object'}",
            "{MODERN,'unevaluatedProperties':false}",
            "UNEVALUATED_PROPERTIES_REMOVED #/unevaluatedProperties",
        ),
    ] {
        assert_verdicts(schema, &[(tight, loose, ""), (loose, tight, finding)]);
    }
}

#[test]
fn adding_and_removing_properties_depends_on_the_content_model_and_the_policy() {
    let (open, closed, one) = ("'type':'object'", "'additionalProperties':false", "'properties':{'a':{'type':'null'}}");
    for (old, new, strict, lenient) in [
        (open.to_owned(), one.to_owned(), "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a", false),
        (one.to_owned(), open.to_owned(), "", false),
        (closed.to_owned(), format!("{closed},{one}"), "", false),
        (
            format!("{closed},{one}"),
            closed.to_owned(),
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a",
            false,
        ),
        (
            closed.to_owned(),
            format!("{one},'required':['a']"),
            "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL #/properties/a",
            true,
        ),
    ] {
        let (old, new) = (schema(&format!("{{{old}}}")), schema(&format!("{{{new}}}")));
        assert_eq!(findings(&old, &new, Policy::Strict), strict);
        assert_eq!(findings(&old, &new, Policy::Lenient), if lenient { strict } else { "" });
    }
}

#[test]
fn each_branch_needs_a_partner_of_its_own() {
    assert_verdicts(
        schema,
        &[
            ("{'oneOf':[{'maximum':1},{'maximum':5}]}", "{'oneOf':[{'maximum':9},{'maximum':2}]}", ""),
            (
                "{'oneOf':[{'maximum':4},{'maximum':5}]}",
                "{'oneOf':[{'maximum':9},{'maximum':2}]}",
                "COMBINED_TYPE_SUBSCHEMAS_CHANGED #/oneOf/1, MAXIMUM_DECREASED #/oneOf/1/maximum",
            ),
        ],
    );
}

#[test]
fn a_change_is_found_through_cycles_and_references() {
    let with = |inner: &str| {
        let root = "{'$id':'http://example.invalid/a/b.json','properties':{'self':{'$ref':'#'},'x':{'$ref':'../c.json#/$defs/a%20~1b'}}}";
        parse_with(
            Format::Json,
            root,
            &[("http://example.invalid/c.json", &format!("{{'definitions':{{'a /b':{inner}}}}}"))],
        )
        .unwrap()
    };
    assert_eq!(findings(&with("{'const':1}"), &with("{'const':1}"), Policy::Strict), "");
    assert_eq!(
        findings(&with("{'const':1}"), &with("{'const':2}"), Policy::Strict),
        "ENUM_ARRAY_CHANGED #/properties/x/const"
    );
}

#[test]
fn an_unknown_target_or_a_wrong_keyword_is_refused_unless_it_is_stored() {
    for (text, cause) in [
        ("{'$ref':'https://example.invalid/a.json'}", "Nothing is fetched"),
        ("{'$ref':'file:///a.json'}", "Nothing is fetched"),
        ("{'properties':{'a':{'type':'int'}}}", "at 'a': 'type' must be"),
        ("{'required':true}", "'required' must be an array"),
        ("{'pattern':'('}", "the pattern ( is invalid"),
    ] {
        assert_refused(Format::Json, text, cause);
        assert!(Schema::parse(Format::Json, &json(text), &[], Strictness::Lenient).is_ok());
    }
    assert_refused(Format::Json, "{\n  a: 1}", "line 2, column 3");
}

#[test]
fn records_are_validated() {
    for (text, valid, invalid, cause) in [
        (
            "{'properties':{'a':{'items':{'type':'integer'}}}}",
            "{'a':[1.0]}",
            "{'a':[1,'x']}",
            "field a.1: expected integer",
        ),
        ("{'required':['a']}", "7", "{}", "field a: it is required"),
        ("{'additionalProperties':false,'patternProperties':{'^x':{}}}", "{'xy':1}", "{'yx':1}", "field yx:"),
        ("{'maxLength':1}", "'é'", "'ab'", "maxLength is 1, but found 2"),
        (
            "{'$schema':'http://json-schema.org/draft-04/schema#','minimum':1,'exclusiveMinimum':true}",
            "2",
            "1",
            "minimum",
        ),
        ("{'oneOf':[{'minimum':0},{'maximum':5}]}", "9", "3", "fits 2 branches"),
        ("{'if':{'type':'string'},'else':{'const':1}}", "1", "2", "const"),
        ("{'uniqueItems':true,'contains':{'const':1}}", "[1,2]", "[1,1.0]", "not unique"),
        ("{MODERN,'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}", "{'a':1}", "{'b':1}", "field b:"),
        (
            "{MODERN,'prefixItems':[{'$ref':'#n'}],'items':false,'$defs':{'a':{'$anchor':'n'}}}",
            "[1]",
            "[1,2]",
            "field 1:",
        ),
    ] {
        assert_eq!(encode(&schema(text), valid).unwrap(), json(valid).as_bytes());
        let error = encode(&schema(text), invalid).unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
    }
}
