//! `tests/scenarios/registry/test_schema_tools.py` compares verdicts and stored texts with Avro's Java library.

use super::*;

fn record(fields: &str) -> Schema {
    parse(Format::Avro, &format!("{{'type':'record','name':'R','fields':[{fields}]}}"))
}

#[test]
fn a_finding_names_the_field_the_rule_and_the_remedy() {
    let findings = incompatibilities(&record("{'name':'a','type':'int'}"), &record(""), Level::Full, Policy::Strict);
    assert_eq!(
        findings.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field a has no default in the new schema, \
          and is missing in the old schema (at /a)', additionalInfo:'Give the field a default or, if it was renamed, \
          list its old name in its aliases'}"
        ]
    );
    assert_verdicts(
        record,
        &[
            ("{'name':'a','type':'int'}", "{'name':'b','type':'long','aliases':['a']}", ""),
            (
                "{'name':'a','type':{'type':'map','values':'long'}}",
                "{'name':'a','type':{'type':'map','values':'int'}}",
                "TYPE_MISMATCH /a/values",
            ),
            ("{'name':'a','type':['null','int']}", "{'name':'a','type':['int']}", "MISSING_UNION_BRANCH /a"),
        ],
    );
}

#[test]
fn normalizing_sorts_attributes_and_keeps_defaults_and_docs() {
    let schema = record("{'z':1,'doc':'d','type':{'type':'int'},'a':{'y':1,'x':2},'name':'f','default':3}");
    let with = |attributes| {
        json(&format!(
            "{{'type':'record','name':'R','fields':[{{'name':'f','type':'int','doc':'d','default':3,{attributes}}}]}}"
        ))
    };
    assert_eq!(schema.text(), with("'z':1,'a':{'y':1,'x':2}"));
    assert_eq!(schema.normalized(), with("'a':{'x':2,'y':1},'z':1"));
}

#[test]
fn references_are_named_in_the_text_and_inlined_in_the_identity() {
    let (inner, outer) = ("{'type':'fixed','name':'F','namespace':'n','size':1}", "{'type':'array','items':'n.F'}");
    let schema = parse_with(Format::Avro, outer, &[("n.F", inner)]).unwrap();
    let resolved = parse(Format::Avro, &outer.replace("'n.F'", inner));
    assert_eq!((schema.text(), schema.identity()), (json(outer).as_str(), resolved.identity()));
    assert_eq!(schema.formatted("resolved").unwrap(), resolved.text());
    assert_refused(Format::Avro, outer, "'n.F' is not defined");
}

#[test]
fn a_stored_schema_may_have_a_wrong_default() {
    let text = "{'type':'record','name':'R','fields':[{'name':'a','type':'int','default':'x'}]}";
    assert_refused(Format::Avro, text, "field 'a' of 'R' has the type int");
    assert!(Schema::parse(Format::Avro, &json(text), &[], Strictness::Lenient).is_ok());
}

#[test]
fn records_are_written_in_both_styles_and_read_from_both() {
    let schema = record(
        "{'name':'u','type':['null','string']},{'name':'l','type':{'type':'array','items':'long'},'default':[-1]},
         {'name':'d','type':{'type':'bytes','logicalType':'decimal','precision':5,'scale':2}}",
    );
    let data = [2, 2, b'x', 2, 1, 0, 4, 0xfe, 0xd4];
    for (style, text) in [
        (JsonStyle::Confluent, "{'u':{'string':'x'},'l':[-1],'d':'þÔ'}"),
        (JsonStyle::Plain, "{'u':'x','l':[-1],'d':-3.00}"),
    ] {
        assert_eq!(decode(&schema, &data, style).unwrap(), json(text));
        assert_eq!(encode(&schema, text).unwrap(), data);
    }
    assert_eq!(encode(&schema, "{'d':-3,'u':'x'}").unwrap(), data);
    assert!(
        (0..data.len()).all(|len| decode(&schema, &data[..len], JsonStyle::Plain).unwrap_err().contains("ends early"))
    );
    for (record, cause) in [
        ("{'u':null}", "field d: it is missing"),
        ("{'u':1,'d':1}", "field u: expected [null, string], found 1"),
        ("{'u':null,'d':1,'l':[1,1.5]}", "field l.1: expected long"),
        ("{'u':null,'d':0.001}", "does not fit the precision"),
        ("{'typo':1}", "field typo: the schema has no such field"),
    ] {
        assert!(encode(&schema, record).unwrap_err().contains(cause), "{record}");
    }
}
