//! Which records a search finds (pure). Most conditions have text that a match must contain unless it is decoded. The
//! prefilter looks for that in a whole batch, which spares parsing its records.

use super::decoder::{Decoder, Part};
use super::field::{Condition, Expression};
use super::json::{self, DEPTH_MAX, JsonError};
use super::syntax::parse_expression;
use super::text::{Case, Needle};
use crate::admin::console::{Error, Result};
use corelog_record::Record;
use memchr::memmem;
use std::ops::RangeInclusive;

/// The conditions as the user wrote them. A record must meet all.
#[derive(Debug, Default)]
pub struct Query {
    /// Anywhere in the key, the value or the headers.
    pub text: Option<String>,
    /// The whole key, as text or as a number; or any field of a decoded key.
    pub key: Option<String>,
    /// `name` or `name=value`.
    pub header: Option<String>,
    /// An [`Expression`] on the value.
    pub field: Option<String>,
    pub from_ms: Option<i64>,
    pub until_ms: Option<i64>,
    pub ignores_case: bool,
}

pub struct Filter {
    pub times: RangeInclusive<i64>,
    text: Option<Needle>,
    key: Option<Key>,
    header: Option<Header>,
    field: Option<Expression>,
}

struct Key {
    text: Needle,
    /// As Kafka's serializers write the number.
    integers: Vec<Vec<u8>>,
    any_field: Condition,
}

impl Key {
    fn new(text: &str, case: Case) -> Self {
        let int = text.parse::<i32>().map(|number| number.to_be_bytes().to_vec());
        let long = text.parse::<i64>().map(|number| number.to_be_bytes().to_vec());
        let integers = int.into_iter().chain(long).collect();
        Self { text: Needle::new(text, case), integers, any_field: Condition::any_field_equals(text, case) }
    }

    fn may_occur_in(&self, records: &[u8]) -> bool {
        self.text.may_occur_in(records) || self.integers.iter().any(|it| memmem::find(records, it).is_some())
    }

    fn matches(&self, record: &Record<'_>, decoder: &mut Decoder<'_>) -> bool {
        let Some(key) = record.key else { return false };
        let is_wanted = |json: &[u8]| self.text.equals(json) || self.any_field.holds_in(json) == Ok(true);
        self.text.equals(key)
            || self.integers.iter().any(|it| it == key)
            || json::string(key).is_some_and(|text| self.text.equals(text.as_bytes()) && str::from_utf8(key).is_ok())
            || decoder.json(record, Part::Key).is_some_and(|json| is_wanted(&json))
    }
}

struct Header {
    name: Needle,
    value: Option<Needle>,
}

impl Header {
    fn parse(text: &str, case: Case) -> Result<Self> {
        let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)));
        if name.contains(['<', '>']) || name.ends_with(['!', '~']) || value.is_some_and(|it| it.starts_with(['=', '~']))
        {
            return Err(Error::invalid("Write the header as name or name=value. It takes no other comparison."));
        }
        Ok(Self { name: Needle::new(name.trim(), case), value: value.map(|value| Needle::new(value.trim(), case)) })
    }

    fn matches(&self, record: &Record<'_>) -> bool {
        let is_wanted =
            |value: Option<&[u8]>| self.value.as_ref().is_none_or(|it| value.is_some_and(|value| it.equals(value)));
        record.headers.iter().any(|(name, value)| self.name.equals(name) && is_wanted(value))
    }
}

impl Filter {
    pub fn new(query: Query) -> Result<Self> {
        let times = query.from_ms.unwrap_or(i64::MIN)..=query.until_ms.unwrap_or(i64::MAX);
        if times.is_empty() {
            return Err(Error::invalid("The time range ends before it begins."));
        }
        let case = if query.ignores_case { Case::Ignored } else { Case::Exact };
        Ok(Self {
            times,
            text: query.text.map(|text| Needle::new(&text, case)),
            key: query.key.map(|text| Key::new(&text, case)),
            header: query.header.map(|text| Header::parse(&text, case)).transpose()?,
            field: query.field.map(|text| parse_expression(&text, case)).transpose()?,
        })
    }

    /// Whether every record matches.
    pub fn is_empty(&self) -> bool {
        !self.needs_decoding() && self.header.is_none() && self.times == (i64::MIN..=i64::MAX)
    }

    pub fn needs_decoding(&self) -> bool {
        self.text.is_some() || self.key.is_some() || self.field.is_some()
    }

    /// False if no record of a batch can match without being decoded.
    pub fn may_match_in(&self, records: &[u8]) -> bool {
        self.text.as_ref().is_none_or(|it| it.may_occur_in(records))
            && self.key.as_ref().is_none_or(|it| it.may_occur_in(records))
            && self.header.as_ref().is_none_or(|it| it.name.occurs_in(records))
            && self.field.as_ref().is_none_or(|it| it.may_hold(&mut |text| text.may_occur_in(records)))
    }

    /// All conditions but the time. The cheap ones come first.
    pub fn matches(&self, record: &Record<'_>, decoder: &mut Decoder<'_>) -> bool {
        self.header.as_ref().is_none_or(|it| it.matches(record))
            && self.key.as_ref().is_none_or(|it| it.matches(record, decoder))
            && self.text.as_ref().is_none_or(|it| has_text(record, it, decoder))
            && self.field.as_ref().is_none_or(|it| meets(record, it, decoder))
    }
}

fn has_text(record: &Record<'_>, text: &Needle, decoder: &mut Decoder<'_>) -> bool {
    let is_stored = |bytes: &[u8]| text.occurs_in(bytes) || (bytes.contains(&b'\\') && text.occurs_in_unescaped(bytes));
    // The decoder's own escapes are not the record's text, unless the user has copied one from the page.
    let is_in_json =
        |json: Vec<u8>| text.occurs_in_unescaped(&json) || (text.text().contains('\\') && text.occurs_in(&json));
    let is_decoded = |part| decoder.may_add(record, part, text) && decoder.json(record, part).is_some_and(is_in_json);
    record.value.is_some_and(is_stored)
        || record.key.is_some_and(is_stored)
        || record.headers.iter().any(|(name, value)| is_stored(name) || value.is_some_and(is_stored))
        || [Part::Value, Part::Key].into_iter().any(is_decoded)
}

fn meets(record: &Record<'_>, expression: &Expression, decoder: &mut Decoder<'_>) -> bool {
    let Some(value) = record.value else { return false };
    if !expression.may_hold(&mut |text| text.may_occur_in(value) || decoder.may_add(record, Part::Value, text)) {
        return false;
    }
    let decoded = decoder.json(record, Part::Value);
    let json = decoded.as_deref().unwrap_or(value);
    let holds = if json::has_fields(json) { expression.holds_in(json) } else { Ok(false) };
    if holds == Err(JsonError::TooDeep) {
        decoder.problem = Some(format!("its JSON has more than {DEPTH_MAX} levels"));
    }
    holds == Ok(true)
}
