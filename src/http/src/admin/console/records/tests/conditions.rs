//! Examples of the syntax and the meaning of conditions and columns.

use super::super::field::Condition;
use super::super::json::{DEPTH_MAX, JsonError};
use super::super::syntax::parse_expression;
use super::*;

const JSON: &[u8] =
    br#"{"id": 9007199254740993, "total": 12.50, "a.b": true, "note": null, "long": "42", "url": "a\/b",
    "customer": {"name": "J\u00fcrgen", "tags": ["new", "vip"]}, "items": [{"sku": "x-1"}, {"sku": "y-2"}],
    "price": "9.50", "big": 123456789012345678901234567890.1, "ratio": NaN, "max": Infinity, "cost": "n/a", "not": 1,
    "home town": "New York", "day": "2026-03-01", "token": "YQ==", "a=b": "x and y", "zip": "007", "half": "\ud83d"}"#;

#[test]
fn conditions_on_json_fields() {
    let holding = "id=9007199254740993|total = 12.5|total>12|total<=12.5|a.b=true|note=null|note|long=42|long>9|url=a/b|\
        $.customer.name == \"Jürgen\"|customer|customer.tags=vip|items.sku=y-2|items[0].sku=x-1|items.1|id!=x|total!=3|\
        price<10|price=95e-1|price<'10'|big>123456789012345678901234567890|max>1e999|home town = New York|not = 1|\
        day >= 2026-02-28|token=YQ==|['a=b'] = 'x and y'|zip=7|customer != null|not absent|customer.name contains ürg|\
        long=42 or id=1 and id=2|note exists AND NOT(id=1)|long=42&&zip=\"007\"";
    let failing = "id=9007199254740992|total>12.5|total=\"12.5\"|a=true|name=Jürgen|customer=vip|items[0].sku=y-2|\
        items.2|absent|absent!=1|note>0|customer.nam|id.x|price>100|cost>100|cost<100|ratio>0|zip=\"7\"|note=\"null\"|\
        (long=42 or id=1) and id=2|note contains u";
    for (conditions, expected) in [(holding, true), (failing, false)] {
        for text in conditions.split('|') {
            let expression = parse_expression(text, Case::Exact).unwrap();
            assert_eq!(expression.holds_in(JSON), Ok(expected), "{text}");
            assert!(!expected || expression.may_hold(&mut |it| it.may_occur_in(JSON)), "{text}");
        }
    }
    assert_eq!(Condition::any_field_equals("vip", Case::Exact).holds_in(JSON), Ok(true));
}

#[test]
fn syntax_that_is_not_understood_is_refused() {
    let texts = " = 1|a =|a => 1|a =< 1|a <> 1|a === 1|a !== 1|a =~ x|a ~ x|a ~= x|!a|a like x|a in (1,2)|a is null|a equals 1|\
        a = 1 b = 2|a=1,b=2|a=1 & b=2|1 < a < 5|a = x or y|a = 1 and|(a = 1|a = 1)|a = \"x|a = \"x\" y|a = \"\\q\"|a = x*|\
        a = [1]|a = {}|a[*].b = 1|a[-1] = 1|a[0:2]|a[0|a[]|a..b|$..a|a.|a.*|len(a) > 1|a + b > 1|a - b > 1|a = 1 + 2|\
        a > 1,000|a > 100 EUR|a > $5|a > 0x10|a = “x”|a≥1|a not contains x|a = 1;";
    for text in texts.split('|').chain(["a = x | y"]) {
        assert!(parse_expression(text, Case::Exact).is_err(), "{text}");
    }
    for header in ["a != 1", "a > 1", "a == 1"] {
        assert!(Filter::new(Query { header: Some(header.into()), ..Query::default() }).is_err(), "{header}");
    }
}

#[test]
fn conditions_columns_and_documents_are_bounded() {
    for (count, fits) in [(16, true), (17, false)] {
        assert_eq!(parse_expression(&vec!["a=1"; count].join("||"), Case::Exact).is_ok(), fits);
        assert_eq!(parse_expression(&("not ".repeat(count) + "a=1"), Case::Exact).is_ok(), fits);
        assert_eq!(Columns::parse(&"a,".repeat(count)).is_ok(), fits);
    }
    let nested = |depth| "[".repeat(depth) + "1" + &"]".repeat(depth);
    let holds = |depth| Condition::any_field_equals("1", Case::Exact).holds_in(nested(depth).as_bytes());
    assert_eq!([DEPTH_MAX, 100_000].map(holds), [Ok(true), Err(JsonError::TooDeep)]);
}

#[test]
fn columns_have_the_values_as_they_are_written() {
    let columns = Columns::parse("id, total,customer.name, customer.tags, items.sku, note, absent").unwrap();
    let cells = Vec::from_iter(columns.cells(JSON).map(|it| String::from_utf8(it.unwrap_or(b"-".into())).unwrap()));
    assert_eq!(cells, ["9007199254740993", "12.50", "Jürgen", r#"["new", "vip"]"#, r#"["x-1","y-2"]"#, "null", "-"]);
    assert!(Columns::parse("a = 1").is_err());
}

#[test]
fn no_condition_and_no_document_causes_a_panic() {
    let mut random = seeded();
    let pieces =
        Vec::from_iter(r#"a|ü|.|=|!|<|>|"|[|]|{|}|:|,|0|1e999|-| |$|"a":|\|\ud83d|'|(|)| or |not "#.split('|'));
    let mut text =
        || String::from_iter((0..random.random_range(0..10)).map(|_| pieces[random.random_range(0..pieces.len())]));
    for _ in 0..10_000 {
        _ = Columns::parse(&text());
        for expression in [text(), format!("a={}", text())].iter().flat_map(|it| parse_expression(it, Case::Ignored)) {
            _ = expression.holds_in(text().as_bytes());
        }
    }
    let condition = Condition::any_field_equals("1", Case::Ignored);
    for at in 0..JSON.len() {
        assert_eq!(condition.holds_in(&JSON[..at]), Err(JsonError::Malformed));
        let mut damaged = JSON.to_vec();
        damaged[at] ^= 1 << random.random_range(0..8);
        _ = condition.holds_in(&damaged);
    }
}
